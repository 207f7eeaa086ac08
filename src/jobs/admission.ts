import type { Clock } from '../ports/ports.js';
import type { Store } from '../ports/store.js';
import { bytesOf, type CallOf, type JobCall, type JobOutcome } from './calls.js';
import { type Item, sizeOf, sizeOfNew } from './log/ledger.js';
import { EMPTY_LOG_BYTES } from './log/log-room.js';
import type { Logs } from './log/logs.js';
import type { QueueLog } from './log/queue-log.js';

/** How long an admitted call may take to reach this node's copy of its queue. */
const PENDING_MS = 30_000;
/** The number of charges that `review` looks at. */
const REVIEW_SLICE = 2000;
/** Stands for the id in the charge of whoever has started a queue. Its log may outlast its tasks by a day. */
const WHOLE_LOG = '';

type Refusal = 'full' | 'share' | undefined;

export interface AdmittingStore extends Pick<Store, 'get'> {
  /** Like `Store.admitsFrom`, but says why a write is refused. */
  lackOfRoomFor(address: string, key: string, valueBytes: number): Refusal;
  lackOfRoomBeside(address: string, bytes: number): Refusal;
  chargeBeside(address: string, bytes: number): void;
}

/** What an address has added to one task. */
interface Charge {
  readonly queue: string;
  readonly id: string;
  readonly address: string;
  readonly bytes: number;
  /** Until this monotonic time, the task may still be on its way. */
  readonly pendingMs: number;
}

/** Applies fair share to counters and queues. A task has no key for the store to charge, so this class does that. */
export class Admission {
  readonly #clock: Clock;
  readonly #store: AdmittingStore;
  readonly #logs: Logs;
  /** By queue, id and address. Bounded by the storage cap, and by the calls of `PENDING_MS`. */
  readonly #charges = new Map<string, Map<string, Charge>>();
  #reviewing: Iterator<Map<string, Charge>, unknown> | undefined;

  constructor(clock: Clock, store: AdmittingStore, logs: Logs) {
    this.#clock = clock;
    this.#store = store;
    this.#logs = logs;
    logs.onItem = (log, id) => this.#changed(log, id);
  }

  /** Runs a call if the store admits what it would add. A refused `retry` runs without its message, as on a full node. */
  async admit(address: string, call: JobCall, run: (call: JobCall) => Promise<JobOutcome>): Promise<JobOutcome> {
    if (call.kind === 'list') return this.#admitList(address, call, run);
    const refusal = this.#chargeOrRefuse(address, call);
    if (refusal === undefined) return this.#settled(address, call, await run(call));
    return call.kind === 'retry' ? run({ ...call, data: undefined }) : refused(refusal);
  }

  async #admitList(
    address: string,
    list: CallOf<'list'>,
    run: (call: JobCall) => Promise<JobOutcome>,
  ): Promise<JobOutcome> {
    const refusals = list.calls.map((call) => this.#chargeOrRefuse(address, call));
    const calls = list.calls.filter((_, at) => refusals[at] === undefined);
    const outcome = calls.length > 0 ? await run({ ...list, calls }) : undefined;
    const results = calls.map((call, at) =>
      this.#settled(address, call, (outcome?.kind === 'list' ? outcome.outcomes[at] : outcome) as JobOutcome),
    );
    if (outcome !== undefined && outcome.kind !== 'list') return outcome;
    const admitted = results.values();
    return {
      kind: 'list',
      outcomes: refusals.map((why) => (why ? refused(why) : (admitted.next().value as JobOutcome))),
    };
  }

  /** Charges the address at once, so that a burst of calls can't pass its share. */
  #chargeOrRefuse(address: string, call: JobCall): Refusal {
    if (call.kind === 'increment') {
      // An existing counter grows by a few digits at most, and adding 0 creates none.
      const isNew = this.#store.get(call.key) === undefined && call.steps.some(({ by }) => by !== 0);
      return isNew ? this.#store.lackOfRoomFor(address, call.key, 1) : undefined;
    }
    if (!isGrowing(call)) return undefined;
    const { queue, id } = call;
    const bytes = growthOf(call, this.#logs.get(queue)?.ledger.get(id));
    if (bytes <= 0) return undefined;
    const startsLog = !(this.#logs.get(queue)?.head || this.#charges.has(nameOf({ queue, id: WHOLE_LOG })));
    const refusal = this.#store.lackOfRoomBeside(address, bytes + (startsLog ? EMPTY_LOG_BYTES : 0));
    if (refusal !== undefined) return refusal;
    const pendingMs = this.#clock.monotonicMs() + PENDING_MS;
    if (startsLog) this.#set({ queue, id: WHOLE_LOG, address, bytes: EMPTY_LOG_BYTES, pendingMs });
    const former = this.#charges.get(nameOf(call))?.get(address)?.bytes ?? 0;
    this.#set({ queue, id, address, bytes: former + bytes, pendingMs });
    return undefined;
  }

  /** Takes back the charge of a call that has stored nothing. */
  #settled(address: string, call: JobCall, outcome: JobOutcome): JobOutcome {
    const mayHaveGrown = outcome.kind === 'added' ? outcome.isNew : outcome.kind === 'ok' || outcome.kind === 'unknown';
    const charge = !mayHaveGrown && isGrowing(call) ? this.#charges.get(nameOf(call))?.get(address) : undefined;
    if (charge !== undefined) this.#limit(charge);
    return outcome;
  }

  #changed({ queue }: QueueLog, id: string): void {
    if (this.#charges.size === 0) return;
    for (const charge of this.#charges.get(nameOf({ queue, id }))?.values() ?? []) this.#limit(charge);
  }

  /** Finds the charges for tasks that never arrived, or that went with their whole log. */
  review(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#reviewing ??= this.#charges.values();
    for (let left = REVIEW_SLICE; left > 0 && this.#reviewing !== undefined; left--) {
      const next: IteratorResult<Map<string, Charge>, unknown> = this.#reviewing.next();
      if (next.done) this.#reviewing = undefined;
      else for (const charge of next.value.values()) if (charge.pendingMs <= nowMs) this.#limit(charge);
    }
  }

  /** An address is never charged more than its task takes. */
  #limit(charge: Charge): void {
    const log = this.#logs.get(charge.queue);
    if (charge.id === WHOLE_LOG && log?.head) return;
    const item = log?.ledger.get(charge.id);
    this.#set({ ...charge, bytes: Math.min(charge.bytes, item ? sizeOf(item) : 0) });
  }

  #set(charge: Charge): void {
    const { address, bytes } = charge;
    const name = nameOf(charge);
    const charges = this.#charges.get(name) ?? new Map<string, Charge>();
    this.#store.chargeBeside(address, bytes - (charges.get(address)?.bytes ?? 0));
    if (bytes > 0) charges.set(address, charge);
    else charges.delete(address);
    if (charges.size > 0) this.#charges.set(name, charges);
    else this.#charges.delete(name);
  }
}

type GrowingCall = CallOf<'add' | 'done' | 'retry'>;

function isGrowing(call: JobCall): call is GrowingCall {
  return call.kind === 'add' || ((call.kind === 'done' || call.kind === 'retry') && call.data !== undefined);
}

/** Returns how much the call would add to what this node knows of its task. */
function growthOf(call: GrowingCall, item: Item | undefined): number {
  if (call.kind === 'add') return sizeOfNew(call.id, call.requestId, bytesOf(call)) - (item ? sizeOf(item) : 0);
  return bytesOf(call) - ((call.kind === 'done' ? item?.data : item?.message)?.length ?? 0);
}

function nameOf({ queue, id }: Pick<Charge, 'queue' | 'id'>): string {
  return `${queue}/${id}`;
}

function refused(refusal: NonNullable<Refusal>): JobOutcome {
  return { kind: 'full', isOverShare: refusal === 'share' };
}
