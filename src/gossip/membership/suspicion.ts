import type { Clock, Timer } from '../../ports/ports.js';
import { setMeasuredTimer, showsPause } from '../../ports/timers.js';
import { isOurs, lastSignMs, type Member } from '../peers/member.js';
import type { RoundResult } from './probe.js';
import type { ProbeParts } from './probe-parts.js';
import {
  type DetectorTiming,
  expectedConfirmations,
  STRIKES_WITHOUT_HEALTH,
  silenceMs,
  volunteerChance,
} from './timing.js';

/**
 * Three-strike eviction: a suspect is evicted only after three strikes. Each probe of this node that fails is a strike,
 * and so is each other member's report that it suspects the same node.
 */
const STRIKES_TO_EVICT = 3;

/** A report that the suspect is dead counts double, because its sender has already counted three strikes. */
const STRIKES_PER_DEAD_REPORT = 2;

/**
 * A member is evicted after this many failed probes in a row, even if it still sends messages. This takes a minute,
 * since each probe lasts two periods including the indirect probes. The limit grows with packet loss, because 30 probes
 * in a row can fail on a bad network.
 */
const UNREACHABLE_STRIKES = 30;

/** Maximum number of confirmations to count per suspect. More wouldn't shorten the suspicion timeout any further. */
const MAX_KEPT_CONFIRMATIONS = 8;

/**
 * Minimum number of periods between the first suspicion and the eviction of an unresponsive member. The member needs
 * time to refute, and other nodes need time to report signs of life. With packet loss, that takes several tries.
 */
const MIN_PERIODS = 3;
const MIN_PERIODS_UNDER_LOSS = 6;

/**
 * How many periods other nodes have to contradict a suspicion after it is announced. The wait grows with packet loss,
 * like the suspicion timeout.
 */
const REPLY_PERIODS = 2;

/**
 * Once this many members have marked a suspect dead, packet loss at this node is unlikely to be the cause. The
 * multiplier for the suspicion timeout is then capped at `HURRIED_STRETCH`.
 */
const DEATHS_TO_HURRY = 3;
const HURRIED_STRETCH = 2;

/** The state of one open suspicion, including other members' reports. */
interface Suspicion {
  readonly sinceMs: number;
  /**
   * The members that confirmed the suspicion with a failed probe of their own, and the state each one reported. Bounded
   * by `MAX_KEPT_CONFIRMATIONS`.
   */
  readonly confirmations: Map<string, 'suspect' | 'dead'>;
  /** Monotonic time of the latest sign of life that any node reported. */
  heardMs: number;
  /** How long this node was paused during the suspicion. */
  pausedMs: number;
  /** Monotonic time at which this node announced the suspicion, if it did. */
  toldMs: number | undefined;
}

/** This node's own observations of a suspect. */
export type OwnEvidence = Pick<Member, 'strikes' | 'refusals' | 'heardMs' | 'signOfLifeMs'>;

export interface Circumstances {
  /**
   * Number of members that could confirm the suspicion. They must support the protocol extension and not be suspects
   * themselves.
   */
  readonly able: number;
  /** Multiplier for the suspicion timeout, at least 1. */
  readonly stretch: number;
}

/**
 * Three-strike eviction. Collects the strikes against each suspect, and decides when to evict it. At least one of the
 * three strikes must be a failed probe by this node.
 *
 * A refused connection is certain evidence, so the eviction is immediate. After timeouts, the suspicion timeout must
 * expire too. It starts long and shrinks with each confirmation (Lifeguard's LHA-Suspicion). It runs from the last sign
 * of life that any node reports, not from the first suspicion. This limits the detection time, and a member survives
 * any shorter pause.
 */
export class Suspicions {
  readonly #clock: Clock;
  readonly #timing: DetectorTiming;
  /** Open suspicions, keyed by member id. An entry is deleted when its member stops being a suspect. */
  readonly #open = new Map<string, Suspicion>();

  constructor(clock: Clock, timing: DetectorTiming) {
    this.#clock = clock;
    this.#timing = timing;
  }

  ids(): IterableIterator<string> {
    return this.#open.keys();
  }

  get size(): number {
    return this.#open.size;
  }

  /** Opens a suspicion, discarding any earlier evidence. */
  open(id: string): void {
    const suspicion = {
      sinceMs: this.#clock.monotonicMs(),
      confirmations: new Map(),
      heardMs: Number.NEGATIVE_INFINITY,
      pausedMs: 0,
      toldMs: undefined,
    };
    this.#open.set(id, suspicion);
  }

  close(id: string): void {
    this.#open.delete(id);
  }

  /** Records a member's `suspect` or `dead` report about a suspect. Returns whether the report is new. */
  confirm(id: string, by: string, claim: 'suspect' | 'dead'): boolean {
    const confirmations = this.#open.get(id)?.confirmations;
    const before = confirmations?.get(by);
    if (confirmations === undefined || before === claim || before === 'dead') return false;
    if (before === undefined && confirmations.size >= MAX_KEPT_CONFIRMATIONS && !makeRoom(confirmations, claim))
      return false;
    confirmations.set(by, claim);
    return true;
  }

  /**
   * Records that some node saw a sign of life from the suspect at `heardMs`. Returns true if that is at least `byMs`
   * later than the previous sign of life.
   */
  heard(id: string, heardMs: number, byMs: number): boolean {
    const suspicion = this.#open.get(id);
    if (suspicion === undefined || heardMs <= suspicion.heardMs) return false;
    const isNew = heardMs >= suspicion.heardMs + byMs;
    suspicion.heardMs = heardMs;
    return isNew;
  }

  /** Records that this node announces the suspicion. Returns false if it already has. */
  tell(id: string): boolean {
    const suspicion = this.#open.get(id);
    if (suspicion === undefined || suspicion.toldMs !== undefined) return false;
    suspicion.toldMs = this.#clock.monotonicMs();
    return true;
  }

  /**
   * Whether other nodes know about the suspicion. If they don't, the suspect only has to answer this node to clear it.
   */
  isPublic(id: string): boolean {
    const suspicion = this.#open.get(id);
    return suspicion !== undefined && (suspicion.toldMs !== undefined || suspicion.confirmations.size > 0);
  }

  confirmations(id: string): number {
    return this.#open.get(id)?.confirmations.size ?? 0;
  }

  /** Whether another member has marked the suspect dead. */
  isHeldForDead(id: string): boolean {
    return this.#claims(id) > 0;
  }

  /** Extends all deadlines after this node was paused for `ms`, since it couldn't receive messages during that time. */
  postpone(ms: number): void {
    for (const suspicion of this.#open.values()) suspicion.pausedMs += ms;
  }

  /**
   * Whether the suspect has had time to refute, or has been silent for the minimum suspicion timeout. An eviction can
   * take several times as long on the small side of a partition, where many failed probes look like packet loss.
   */
  isOverdue(id: string, own: OwnEvidence): boolean {
    const suspicion = this.#open.get(id);
    if (suspicion === undefined) return false;
    const unrefutedMs = suspicion.sinceMs + MIN_PERIODS * this.#timing.periodMs;
    const silentMs = Math.max(suspicion.heardMs, lastSignMs(own)) + silenceMs(this.#timing, 0, 0);
    return this.#clock.monotonicMs() >= Math.min(unrefutedMs, silentMs) + suspicion.pausedMs;
  }

  /** Whether there is enough evidence to evict. This always requires a failed probe by this node. */
  isDue(id: string, own: OwnEvidence, circumstances: Circumstances): boolean {
    const suspicion = this.#open.get(id);
    if (suspicion === undefined || own.strikes === 0) return false;
    if (own.strikes >= UNREACHABLE_STRIKES * circumstances.stretch) return true;
    const deaths = this.#claims(id);
    if (own.refusals > 0 && own.refusals + STRIKES_PER_DEAD_REPORT * deaths >= STRIKES_TO_EVICT) return true;
    const reportedStrikes = suspicion.confirmations.size + (STRIKES_PER_DEAD_REPORT - 1) * deaths;
    if (own.strikes + reportedStrikes < STRIKES_TO_EVICT) return false;
    if (deaths === 0 && !this.#wasUncontradicted(suspicion, circumstances)) return false;
    return this.#clock.monotonicMs() >= this.deadlineMs(id, own, circumstances);
  }

  /**
   * Whether other nodes have had time to contradict the announced suspicion. They may have seen a sign of life that
   * this node missed, but they only report it once they hear of the suspicion.
   */
  #wasUncontradicted({ toldMs, pausedMs }: Suspicion, { able, stretch }: Circumstances): boolean {
    if (able === 0) return true;
    if (toldMs === undefined) return false;
    const replyMs = REPLY_PERIODS * stretch * this.#timing.periodMs;
    return this.#clock.monotonicMs() >= toldMs + replyMs + pausedMs;
  }

  /** Returns the monotonic time at which the suspicion timeout expires, or Infinity if the member isn't a suspect. */
  deadlineMs(id: string, own: OwnEvidence, { able, stretch: ownStretch }: Circumstances): number {
    const suspicion = this.#open.get(id);
    if (suspicion === undefined) return Number.POSITIVE_INFINITY;
    const isHurried = this.#claims(id) >= DEATHS_TO_HURRY;
    const stretch = isHurried ? Math.min(ownStretch, HURRIED_STRETCH) : ownStretch;
    const lastMs = Math.max(suspicion.heardMs, lastSignMs(own));
    const lengthMs = silenceMs(this.#timing, suspicion.confirmations.size, expectedConfirmations(able)) * stretch;
    const leastPeriods = stretch > 1 ? MIN_PERIODS_UNDER_LOSS * stretch : MIN_PERIODS;
    const leastMs = leastPeriods * this.#timing.periodMs;
    return Math.max(lastMs + lengthMs, suspicion.sinceMs + leastMs) + suspicion.pausedMs;
  }

  #claims(id: string): number {
    let deaths = 0;
    for (const claim of this.#open.get(id)?.confirmations.values() ?? []) if (claim === 'dead') deaths++;
    return deaths;
  }
}

/** Makes room for a `dead` report by dropping a `suspect` report, which is weaker evidence. */
function makeRoom(confirmations: Map<string, 'suspect' | 'dead'>, claim: 'suspect' | 'dead'): boolean {
  if (claim === 'suspect') return false;
  for (const [by, said] of confirmations) if (said === 'suspect') return confirmations.delete(by);
  return false;
}

/** If this node hasn't probed a suspect yet, it does so this many periods before the suspicion times out. */
const LAST_LOOK_PERIODS = 2;

/**
 * A suspicion is announced after this many probes in a row time out. A timeout counts twice if all indirect probes
 * reported failure too.
 */
const STRIKES_TO_TELL = 2;

export type ProbeFailure = Extract<RoundResult, 'refused' | 'silent' | 'absent'>;

interface Outlook {
  readonly atMs: number;
  readonly isCutOff: boolean;
  readonly able: number;
}

/**
 * Tracks each suspect from the first failed probe or report until it is cleared or marked dead. Feeds the evidence to
 * `Suspicions`, announces suspicions to other members, and evicts the suspect when the evidence is sufficient.
 */
export class SuspicionWatch {
  readonly suspicions: Suspicions;
  readonly #parts: ProbeParts;
  #timer: Timer | undefined;
  #stopped = false;
  #taken: Outlook = { atMs: Number.NEGATIVE_INFINITY, isCutOff: false, able: 0 };

  constructor(parts: ProbeParts) {
    this.#parts = parts;
    this.suspicions = new Suspicions(parts.clock, parts.timing);
  }

  start(): void {
    this.#stopped = false;
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Handles another node's report that `member` is unresponsive. */
  accuse(member: Member): void {
    if (this.#parts.members.accuse(member.id) === 'suspected') this.#open(member);
  }

  probeFailed(member: Member, failure: ProbeFailure): void {
    const { members, health, updates } = this.#parts;
    if (members.probeFailed(member.id, failure === 'refused') === 'suspected') this.#open(member);
    if (member.state !== 'suspect') return;
    const isTold = this.#isWorthTelling(member, failure) && this.suspicions.tell(member.id);
    if (isTold) updates.accuse('suspect', member);
    const isEnough = !health.isConsidered && member.strikes >= STRIKES_WITHOUT_HEALTH;
    if (isEnough) members.markDead(member.id);
    else this.judge(member);
  }

  /** Lowers this node's local health when another member suspects it, because the problem may be on this node. */
  selfAccused(): void {
    this.#parts.health.degrade();
  }

  /** Whether the member is dead, or is a suspect that other nodes know about. */
  isAccused({ id, state }: Member): boolean {
    return state === 'dead' || (state === 'suspect' && this.suspicions.isPublic(id));
  }

  /** Marks the suspect dead if there is enough evidence. */
  judge(member: Member): void {
    if (this.suspicions.isDue(member.id, member, this.#circumstances(member))) this.#parts.members.markDead(member.id);
  }

  /**
   * Whether this node should probe the suspect in this period.
   *
   * If its own last probe failed, it keeps probing. It probes less often as more members fail, so that an overloaded
   * machine can catch up. If it only knows the suspicion from gossip, it probes with a small probability, and always
   * once before an eviction.
   */
  wantsProbe(member: Member): boolean {
    const { clock, rng, timing, members, health } = this.#parts;
    if (member.strikes > 0) return rng.next() * health.silenceFactor(member.id) < 1;
    if (this.suspicions.isHeldForDead(member.id)) return true;
    const circumstances = this.#circumstances(member);
    const lacksConfirmations = this.suspicions.confirmations(member.id) < expectedConfirmations(circumstances.able);
    if (lacksConfirmations && rng.next() < volunteerChance(members.live().length)) return true;
    const lastLookMs = this.suspicions.deadlineMs(member.id, member, circumstances);
    return clock.monotonicMs() >= lastLookMs - LAST_LOOK_PERIODS * timing.periodMs;
  }

  /**
   * Whether to announce the suspicion. One refused connection is enough. A single timeout is usually just a lost
   * message, so it normally takes two. It takes one fewer if other nodes already suspect the member, and one more under
   * heavy packet loss.
   */
  #isWorthTelling({ id, strikes }: Member, failure: ProbeFailure): boolean {
    if (failure === 'refused') return true;
    let needed = STRIKES_TO_TELL;
    if (this.#parts.health.silenceFactor(id) > 1) needed++;
    if (this.suspicions.isPublic(id)) needed--;
    if (failure === 'absent') needed--;
    return strikes >= needed;
  }

  #circumstances(member: Member): Circumstances {
    const { able, isCutOff } = this.#outlook();
    if (isCutOff) return { able: 0, stretch: 1 };
    const stretch = this.#parts.health.silenceFactor(member.id);
    return { able: member.isRoot ? this.#parts.members.witnessesOf(member).filter(isAble).length : able, stretch };
  }

  /**
   * Returns how many members could confirm a suspicion, and whether this node is cut off. It is cut off if no member
   * has shown a sign of life for the minimum suspicion timeout, and then doesn't wait for confirmations. Cached for one
   * gossip interval.
   */
  #outlook(): Outlook {
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs - this.#taken.atMs < this.#parts.timing.gossipIntervalMs) return this.#taken;
    const live = this.#parts.members.live();
    const lastMs = live.reduce((ms, member) => Math.max(ms, lastSignMs(member)), 0);
    const isCutOff = nowMs - lastMs >= silenceMs(this.#parts.timing, 0, 0);
    this.#taken = { atMs: nowMs, isCutOff, able: live.filter(isAble).length };
    return this.#taken;
  }

  #open({ id }: Member): void {
    this.suspicions.open(id);
    if (!this.#stopped) this.#timer ??= this.#schedule();
  }

  #schedule(): Timer {
    return setMeasuredTimer(this.#parts.clock, this.#parts.timing.gossipIntervalMs, (lateMs) => this.#look(lateMs));
  }

  #look(lateMs: number): void {
    this.#timer = undefined;
    if (showsPause(lateMs) && this.#parts.health.isConsidered) {
      this.#parts.health.degrade();
      this.suspicions.postpone(lateMs);
    }
    for (const id of [...this.suspicions.ids()]) {
      const member = this.#parts.members.get(id);
      if (member?.state !== 'suspect') this.suspicions.close(id);
      else this.judge(member);
      if (member !== undefined && this.suspicions.isOverdue(id, member)) this.#parts.members.markOverdue(id);
    }
    if (this.suspicions.size > 0 && !this.#stopped) this.#timer = this.#schedule();
  }
}

/** Upstream nodes can't confirm a suspicion, because they don't report unresponsive members. */
function isAble(member: Member): boolean {
  return member.state === 'alive' && isOurs(member);
}
