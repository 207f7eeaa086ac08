import type { Entry } from '../../basics/entry.js';
import { isLock, type Version } from '../../basics/version.js';
import type { Update } from '../../consensus/conditional-writer.js';
import type { Receipts } from '../../consensus/deciding/receipts.js';
import { isAvailable } from '../../gossip/peers/member.js';
import { KEEP_TTL, type NewValue } from '../../wire/conditional-change.js';
import { textOf } from '../../wire/fields.js';
import { isRepeat, type RequestId, readRequestId } from '../../wire/request-id.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { type CallOf, type Count, type Increment, type JobOutcome, REFUSALS, SHARED_COUNTER } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';

/** A longer value is no number, so it isn't decoded. */
const MAX_NUMBER_BYTES = 32;
/** A counter is shared if another node has written it within this time, plus the time that its write took. */
const SHARED_MS = 1000;
const MAX_RACED = 1024;

function numberIn(present: Entry | undefined): number | undefined {
  if (present === undefined) return 0;
  if (isLock(present.version)) return undefined;
  const text = present.bytes.byteLength <= MAX_NUMBER_BYTES ? (textOf(present.bytes) ?? '').trim() : '';
  return /^-?\d+$/.test(text) && Number.isSafeInteger(Number(text)) ? Number(text) : undefined;
}

/** A limit is a maximum. A call that counts down can use a limit of 0 or less as a minimum. */
function passesLimit(next: number, { by, limit }: Increment): boolean {
  if (limit === undefined) return false;
  return by < 0 ? limit <= 0 && next < limit : next > limit;
}

/** The result of applying a batch of increments to one value of the counter. */
interface Tally {
  readonly counts: readonly Count[];
  readonly plan: NewValue | 'keep';
}

function countAfter(value: number | undefined, step: Increment): Count {
  if (value === undefined) return { value: 0, refusal: REFUSALS.notANumber };
  const next = value + step.by;
  if (passesLimit(next, step)) return { value, refusal: REFUSALS.limit };
  return Number.isSafeInteger(next) ? { value: next, refusal: undefined } : { value, refusal: REFUSALS.range };
}

function repeatedCount(receipt: number | 'unsure' | 'reused'): Count {
  if (typeof receipt === 'number') return { value: receipt, refusal: undefined };
  return { value: 0, refusal: REFUSALS.unsure, ...(receipt === 'reused' && { isReused: true }) };
}

/** Applies the increments in order, and adds their receipts. One that has a receipt already gets its first result. */
function tallyOf(
  present: Entry | undefined,
  steps: readonly Increment[],
  ids: readonly (RequestId | undefined)[] = [],
  receipts?: Receipts,
): Tally {
  let value = numberIn(present);
  let first: Increment | undefined;
  const counts = steps.map((step, at): Count => {
    const id = ids[at];
    const earlier = id && receipts?.countOf(id, step.by, step.limit);
    if (earlier !== undefined) return repeatedCount(earlier);
    const count = countAfter(value, step);
    if (count.refusal !== undefined) return count;
    value = count.value;
    // Adding 0 only looks at a counter, so it neither creates one nor chooses its TTL.
    if (present !== undefined || step.by !== 0) first ??= step;
    if (id) receipts?.addCount(id, value, step.by, step.limit);
    return count;
  });
  if (first === undefined) return { counts, plan: 'keep' };
  const bytes = Buffer.from(String(value));
  return { counts, plan: { bytes, ttlSeconds: present ? KEEP_TTL : first.ttlSeconds, holdSeconds: 0 } };
}

/** Decides a batch of increments with one conditional write. */
export class Counters {
  readonly #parts: JobParts;
  readonly #isCoordinator: () => boolean;
  /** The counters for which this node has just raced with another. Bounded by `MAX_RACED`. */
  readonly #raced = new Set<string>();

  constructor(parts: JobParts, isCoordinator: () => boolean) {
    this.#parts = parts;
    this.#isCoordinator = isCoordinator;
  }

  /** A voter needs no coordinator for a counter that nobody else is using. */
  isShared({ key, steps }: CallOf<'increment'>, voters: number): boolean {
    const version = this.#parts.store.lastVersion(key);
    // If each winner of a race went on alone, the race would never end.
    if (this.#raced.delete(key)) return true;
    if (version?.origin === this.#parts.self.id) return false;
    // A burst often reaches all nodes at once, and a race among many voters costs more than the hop.
    return this.#isOthers(version) || (steps.length > 1 && voters > 3);
  }

  /** Sends this node's next increments of the counter to the coordinator. */
  markShared(key: string): void {
    if (this.#raced.size >= MAX_RACED) this.#raced.clear();
    this.#raced.add(key);
  }

  #isOthers(version: Version | undefined): version is Version {
    if (version === undefined || version.origin === this.#parts.self.id) return false;
    const { latency, members } = this.#parts.cluster;
    return this.#parts.clock.sinceMs(version.ms) < SHARED_MS + latency.patienceMs(members.get(version.origin), 2);
  }

  /** A distant node may never win a race, so it hands its increments back to be sent to the coordinator. */
  #lost(key: string, untilMs: number | undefined, isOpen: boolean, haveIds: boolean): 'give-up' | 'retry' {
    this.markShared(key);
    this.#tellWinner(key);
    const isPast = this.#parts.clock.isPast(untilMs);
    // Only a repeat can settle an open attempt elsewhere, and a repeat needs ids and time.
    const givesUp = isOpen ? !this.#isCoordinator() && haveIds && !isPast : !this.#isCoordinator() || isPast;
    return givesUp ? 'give-up' : 'retry';
  }

  /** A node that wins every race sees only its own writes, so the loser must tell it that the counter is shared. */
  #tellWinner(key: string): void {
    const { members, replicaClient } = this.#parts.cluster;
    const version = this.#parts.store.lastVersion(key);
    const winner = this.#isOthers(version) ? members.get(version.origin) : undefined;
    if (winner && isAvailable(winner))
      void replicaClient.ask(winner, { op: 'job', call: { kind: SHARED_COUNTER, key } }, VOTE_TIMEOUT_MS);
  }

  async increment({ key, steps, untilMs }: CallOf<'increment'>): Promise<JobOutcome> {
    const ids = steps.map(({ id }) => readRequestId(id));
    // Any attempt may win, so each keeps its own counts.
    const attempts = new Map<Receipts | undefined, readonly Count[]>();
    const plan: Update['plan'] = (present, _heldMs, receipts) => {
      const tally = tallyOf(present, steps, ids, receipts);
      attempts.set(receipts, tally.counts);
      return tally.plan;
    };
    const likely = tallyOf(this.#parts.store.get(key), steps).plan;
    const ttlSeconds = likely === 'keep' || likely.ttlSeconds === KEEP_TTL ? undefined : likely.ttlSeconds;
    const update = {
      plan,
      ttlSeconds,
      isUnfenced: true,
      isSmall: true,
      isRepeat: ids.some(isRepeat),
      isLikelyKept: likely === 'keep',
      onRefused: (isOpen: boolean) => this.#lost(key, untilMs, isOpen, ids.every(Boolean)),
      untilMs,
    };
    const outcome = await this.#parts.cluster.conditional.update(key, update);
    if (outcome.kind !== 'changed' && outcome.kind !== 'kept') return outcome;

    const former = outcome.kind === 'changed' ? outcome.former : outcome.present;
    const entry = outcome.kind === 'changed' ? outcome.entry : undefined;
    if (this.#isOthers(former?.version)) this.markShared(key);
    const counts = attempts.get(outcome.receipts) ?? [];
    const { expiresAtMs = 0, ttlSeconds: mostSeconds = 0 } = entry ?? former ?? {};
    const leftMs = Math.max(0, Math.min(expiresAtMs - this.#parts.clock.nowMs(), mostSeconds * 1000));
    return { kind: 'counted', counts, leftMs, entry };
  }
}
