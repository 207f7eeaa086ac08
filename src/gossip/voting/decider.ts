import type { ClusterClock } from '../cluster-clock.js';
import type { Ports } from '../ports/ports.js';
import type { Entry, Store } from '../ports/store.js';
import type { Self } from '../self.js';
import { backoffMs } from '../timers.js';
import { compareVersions, DELETED, isDeletion, isShareable, type Reading, type Version } from '../version.js';
import type { PollOutcome, Polls } from './polls.js';
import {
  type Ballot,
  type Decided,
  entryOf,
  isLive,
  MAX_FORMER,
  NO_CHANGE_SUFFIX,
  type StepResult,
} from './register.js';

/** Pause before a further attempt: others may want the same key. */
const PAUSE = { baseMs: 2, capMs: 200 } as const;

/** What is there now, as far as a majority of the voters knows. */
export type Present = Entry | undefined;

/** What somebody wants to become of a key. */
export interface Proposal {
  /**
   * What is to take the place of what is there: a value, nothing at all, or `keep`.
   *
   * @param present its `bytes` are empty, unless an older node wrote them
   */
  plan(present: Present): Plan;
  /** Whether all nodes are to be told what was decided, as whoever had it decided may be gone. */
  readonly isToBeTold?: true;
  /** It only finishes or voids what others have started, and never makes a new version. */
  readonly isConcluding?: true;
}

/** Afterwards, no earlier proposal can be decided any more. */
export const CONCLUDE: Proposal = { plan: () => 'keep', isConcluding: true };

/** Has everybody told what was decided. */
export const RECALL: Proposal = { plan: () => 'keep', isToBeTold: true };

export type Plan = { readonly bytes: Uint8Array; readonly ttlSeconds: number } | 'nothing' | 'keep';

/**
 * - `changed`: so it was decided; `entry` is the value, or the deletion.
 * - `kept`: nothing was to be changed. `version` is that of what is there, or of its end. `lineage`: the last decisions, newest first.
 * - `undecided`: no majority could be asked, and nothing has changed.
 * - `unknown`: voters were asked to accept it, and it is not known whether a majority has.
 * - `full`: voters have no capacity, and nothing has changed.
 */
export type Verdict =
  | { readonly kind: 'changed'; readonly entry: Entry; readonly former: Present }
  | {
      readonly kind: 'kept';
      readonly present: Present;
      readonly version: Version | undefined;
      readonly lineage: readonly Version[];
    }
  | { readonly kind: 'undecided' | 'unknown' | 'full' };

type Told = Extract<StepResult, { readonly kind: 'told' }>;

/** What the voters have said. */
interface Knowledge {
  /** What was accepted last. It may have been decided. */
  readonly decided: Decided | undefined;
  /** Whether it was decided, as all have accepted it, or one knows: and nothing since. */
  readonly isAgreed: boolean;
  /** The newest that there is: what was decided, or a plain write since. */
  readonly newest: Decided | undefined;
}

/** Spreads a value or a deletion that was decided. If it returns a promise, the verdict waits for that. */
type OnDecided = (entry: Entry) => Promise<unknown> | undefined;

interface DeciderPorts extends Pick<Ports, 'rng'> {
  readonly clock: ClusterClock;
  readonly store: Store;
}

/**
 * Has the voters decide what a key holds: a proposer of CASPaxos. Of a majority it asks what was accepted last, applies the change to that, and
 * asks a majority to accept the result. Whatever others have begun meanwhile is finished or made void first.
 */
export class Decider {
  readonly #ports: DeciderPorts;
  readonly #self: Self;
  readonly #polls: Polls;
  readonly #timeoutMs: number;
  readonly #onDecided: OnDecided;

  constructor(ports: DeciderPorts, self: Self, polls: Polls, timeoutMs: number, onDecided: OnDecided) {
    this.#ports = ports;
    this.#self = self;
    this.#polls = polls;
    this.#timeoutMs = timeoutMs;
    this.#onDecided = onDecided;
  }

  /**
   * Has it decided. Only one proposal of this node for a key should be under way: several would only hold each other up. Never rejects.
   */
  async decide(key: string, proposal: Proposal): Promise<Verdict> {
    const attempt = new Attempt(this.#ports, this.#self, this.#polls, key, proposal);
    const deadlineMs = this.#ports.clock.monotonicMs() + this.#timeoutMs;
    for (let attempts = 0; ; attempts++) {
      const verdict = await attempt.run();
      if (typeof verdict === 'object') return this.#told(attempt, verdict);
      if (this.#ports.clock.monotonicMs() >= deadlineMs) return { kind: attempt.isOpen ? 'unknown' : 'undecided' };
      if (verdict !== 'at-once') await this.#ports.clock.sleep(backoffMs(this.#ports.rng, attempts, PAUSE));
    }
  }

  #told({ finished }: Attempt, verdict: Verdict): Verdict | Promise<Verdict> {
    if (finished !== undefined) void this.#onDecided(finished);
    const spreading = verdict.kind === 'changed' ? this.#onDecided(verdict.entry) : undefined;
    return spreading?.then(() => verdict) ?? verdict;
  }

  /**
   * What is there. `undefined`: that is not certain without a vote. It costs one question, and changes nothing.
   */
  async look(key: string): Promise<{ readonly newest: Decided | undefined } | undefined> {
    const { clock } = this.#ports;
    const outcome = await this.#polls.ask({ kind: 'look', key, ballot: LOWEST });
    if (outcome.kind !== 'majority') return undefined;
    const { decided, isAgreed, newest } = knowledgeOf(outcome.told);
    const hasEnded = decided !== undefined && !isDeletion(decided.version) && !isLive(decided, clock.nowMs());
    return newest !== decided || (isAgreed && !hasEnded) ? { newest } : undefined;
  }
}

const LOWEST: Ballot = { ms: 0, logical: 0, origin: 'look' };

/** Why an attempt has to be followed by another one; `at-once`: nothing stands against that. */
type Again = PollOutcome['kind'] | 'at-once';

/** What voters were asked to accept for a proposal, and what there was before. */
interface Asked {
  readonly decided: Decided;
  readonly former: Present;
}

/** One proposal, through all its attempts. */
class Attempt {
  /** What somebody else had begun, and this proposal has finished. */
  finished: Entry | undefined;
  readonly #ports: DeciderPorts;
  readonly #self: Self;
  readonly #polls: Polls;
  readonly #key: string;
  readonly #proposal: Proposal;
  /** Bounded by the time limit. */
  readonly #asked: Asked[] = [];
  /** The next ballot comes after this. */
  #above: Reading | undefined;
  #needsValue = false;
  #isFull = false;

  constructor(ports: DeciderPorts, self: Self, polls: Polls, key: string, proposal: Proposal) {
    this.#ports = ports;
    this.#self = self;
    this.#polls = polls;
    this.#key = key;
    this.#proposal = proposal;
  }

  /** Whether voters may have accepted something, or may yet. */
  get isOpen(): boolean {
    return this.#asked.length > 0;
  }

  async run(): Promise<Verdict | Again> {
    const origin = this.#self.instance + (this.#proposal.isConcluding ? NO_CHANGE_SUFFIX : '');
    const ballot = this.#ports.clock.version(origin, this.#above);
    const { list } = this.#polls;
    const withValue = this.#needsValue;
    const promises = this.#heard(await this.#polls.ask({ kind: 'prepare', key: this.#key, ballot, withValue }));
    if (promises.kind === 'full' && !this.isOpen) return { kind: 'full' };
    if (promises.kind !== 'majority') return promises.kind;
    // New voters learn what was accepted, but not what was promised.
    if (this.#polls.list !== list) return 'at-once';
    const knowledge = knowledgeOf(promises.told);
    const { decided, newest } = knowledge;
    const earlier = this.#fateOfEarlier(decided);
    if (earlier === 'unknown') return { kind: 'unknown' };
    if (earlier !== undefined) return (await this.#finish(ballot, decided)) ?? changed(this.#key, earlier);
    const nowMs = this.#ports.clock.nowMs();
    const present = newest && isLive(newest, nowMs) ? entryOf(this.#key, newest) : undefined;
    const plan = this.#isFull ? 'keep' : this.#proposal.plan(present);
    if (plan === 'keep' || (plan === 'nothing' && present === undefined)) return this.#keep(ballot, knowledge, present);
    return this.#change(ballot, newest, present, plan);
  }

  /**
   * Whether an earlier attempt of this proposal has been decided: what was accepted last is its own, or has taken the place of that.
   */
  #fateOfEarlier(decided: Decided | undefined): Asked | 'unknown' | undefined {
    const [first] = this.#asked;
    if (decided === undefined || first === undefined) return undefined;
    const { version, former } = decided;
    const own = this.#asked.find((each) => [version, ...former].some((known) => isSame(known, each.decided.version)));
    // Before what is remembered, it may have been decided.
    const oldest = former.length === MAX_FORMER ? former.at(-1) : undefined;
    const isBeyond = oldest !== undefined && compareVersions(oldest, first.decided.version) > 0;
    return own ?? (isBeyond ? 'unknown' : undefined);
  }

  /** What is there has to be certain before anybody is told of it: a later question must not find something older. */
  async #keep(ballot: Ballot, { decided, isAgreed, newest }: Knowledge, present: Present): Promise<Verdict | Again> {
    const { isToBeTold, isConcluding } = this.#proposal;
    const isWhole = present === undefined || newest?.bytes !== undefined;
    if (isToBeTold && !isWhole) return this.#askForValue();
    const nowMs = this.#ports.clock.nowMs();
    const hasEnded = decided !== undefined && !isDeletion(decided.version) && !isLive(decided, nowMs);
    const isOverwritten = newest !== decided;
    const isCertain = isOverwritten || (isAgreed && !hasEnded);
    const gone = hasEnded && !isOverwritten && !isConcluding ? this.#deletion(ballot, decided) : undefined;
    const version = gone?.version ?? newest?.version;
    const verdict: Verdict = this.#isFull
      ? { kind: 'full' }
      : { kind: 'kept', present, version, lineage: lineageOf(decided) };
    if (isCertain && !this.isOpen && !isToBeTold && !isConcluding) return verdict;
    if (gone === undefined) return (await this.#finish(ballot, decided)) ?? verdict;
    const votes = this.#heard(await this.#polls.ask({ kind: 'accept', key: this.#key, ballot, decided: gone }));
    return votes.kind === 'majority' ? verdict : votes.kind;
  }

  /** Voters were not asked for the value yet, or none of those that answered has it. */
  #askForValue(): Again {
    const again = this.#needsValue ? 'silent' : 'at-once';
    this.#needsValue = true;
    return again;
  }

  /** Has the voters accept once more what was accepted last. `undefined` once that is decided. */
  async #finish(ballot: Ballot, decided: Decided | undefined): Promise<Again | undefined> {
    const own = this.#asked.find((each) => isSame(each.decided.version, decided?.version));
    const whole = own?.decided ?? decided;
    const needsValue = whole !== undefined && whole.bytes === undefined && isLive(whole, this.#ports.clock.nowMs());
    if (needsValue && !this.#needsValue) {
      this.#needsValue = true;
      return 'at-once';
    }
    const votes = this.#heard(await this.#polls.ask({ kind: 'accept', key: this.#key, ballot, decided: whole }));
    if (votes.kind !== 'majority') return votes.kind;
    if (whole !== undefined && own === undefined && (whole.bytes !== undefined || isDeletion(whole.version)))
      this.finished = entryOf(this.#key, whole);
    return undefined;
  }

  async #change(
    ballot: Ballot,
    newest: Decided | undefined,
    present: Present,
    plan: Exclude<Plan, 'keep'>,
  ): Promise<Verdict | Again> {
    // Versions of a key rise by a millisecond at least, so that this time alone is a fencing number.
    if (newest !== undefined && ballot.ms <= newest.version.ms) {
      this.#above = { ms: newest.version.ms + 1, logical: 0 };
      return 'at-once';
    }
    // The tag of such a version is also that of the bytes, which voters do not tell.
    if (isShareable(ballot)) {
      this.#above = ballot;
      return 'at-once';
    }
    const decided = plan === 'nothing' ? this.#deletion(ballot, newest) : this.#value(ballot, newest, plan);
    const asked = { decided, former: present };
    this.#asked.push(asked);
    const votes = this.#heard(await this.#polls.ask({ kind: 'accept', key: this.#key, ballot, decided }));
    if (votes.kind === 'majority') return changed(this.#key, asked);
    this.#isFull = votes.kind === 'full';
    return votes.kind;
  }

  #value({ ms, logical }: Ballot, newest: Decided | undefined, { bytes, ttlSeconds }: Exclude<Plan, string>): Decided {
    // The clock counts whole milliseconds, and the one that has begun may be nearly over.
    const expiresAtMs = this.#ports.clock.nowMs() + 1 + ttlSeconds * 1000;
    const version = { ms, logical, origin: this.#self.id };
    const untilMs = Math.max(expiresAtMs, newest?.untilMs ?? 0);
    return { version, former: formerOf(newest), ttlSeconds, expiresAtMs, untilMs, bytes };
  }

  /** It lives for as long as anybody may hold what it deletes. */
  #deletion({ ms, logical, origin }: Ballot, newest: Decided | undefined): Decided {
    const nowMs = this.#ports.clock.nowMs();
    const ttlSeconds = Math.max(1, Math.ceil(((newest?.untilMs ?? nowMs) - nowMs) / 1000));
    const untilMs = nowMs + ttlSeconds * 1000;
    return {
      version: { ms, logical, origin: DELETED + origin },
      former: formerOf(newest),
      ttlSeconds,
      expiresAtMs: untilMs,
      untilMs,
    };
  }

  #heard(outcome: PollOutcome): PollOutcome {
    if (outcome.kind === 'refused') this.#above = outcome.promised;
    return outcome;
  }
}

function changed(key: string, { decided, former }: Asked): Verdict {
  return { kind: 'changed', entry: entryOf(key, decided), former };
}

function lineageOf(decided: Decided | undefined): readonly Version[] {
  return decided === undefined ? [] : [decided.version, ...decided.former];
}

function formerOf(newest: Decided | undefined): readonly Version[] {
  return lineageOf(newest).slice(0, MAX_FORMER);
}

function isSame(a: Version, b: Version | undefined): boolean {
  return b !== undefined && compareVersions(a, b) === 0;
}

function knowledgeOf(told: readonly Told[]): Knowledge {
  const [first] = told;
  let last = first;
  let newest: Decided | undefined;
  for (const each of told) {
    if (
      each.accepted !== undefined &&
      (last?.accepted === undefined || compareVersions(each.accepted, last.accepted) > 0)
    )
      last = each;
  }
  const accepted = last?.accepted;
  const isAgreed = told.every((each) =>
    accepted === undefined ? each.accepted === undefined : isSame(accepted, each.accepted),
  );
  const isDecided = told.some((each) => each.isDecided && accepted !== undefined && isSame(accepted, each.accepted));
  // Of the lifetimes that voters count for one decision, the one that ends first counts: none ends too early.
  const same = told.filter((each) => accepted !== undefined && isSame(accepted, each.accepted));
  const decided = same.map((each) => each.decided).reduce(soonest, undefined);
  newest = decided;
  for (const { held } of told) {
    const isNewer = held !== undefined && (newest === undefined || compareVersions(held.version, newest.version) > 0);
    if (isNewer) newest = { ...held, former: formerOf(decided) };
  }
  return { decided, isAgreed: isAgreed || isDecided, newest };
}

/** With the value, where either has it. */
function soonest(a: Decided | undefined, b: Decided | undefined): Decided | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  const bytes = a.bytes ?? b.bytes;
  const first = a.expiresAtMs <= b.expiresAtMs ? a : b;
  return { ...first, untilMs: Math.max(a.untilMs, b.untilMs), ...(bytes && { bytes }) };
}
