import { type Ports, randomInt } from '../../ports/ports.js';
import { lastSignMs, type Member } from '../peers/member.js';
import { MAX_MEMBERS, type MemberTable } from '../peers/member-table.js';
import { isUpstreamTransient } from '../peers/upstream-transients.js';

/**
 * Number of probe periods between routine probes. A lower value detects an unresponsive member sooner, but costs
 * proportionally more messages.
 */
const TURN_PERIODS = 2;

/**
 * Schedules who probes whom. In turn n, each node probes the member n places after itself in id order. All nodes use
 * cluster time, so every member is probed by exactly one other node per turn.
 *
 * Random selection, as in SWIM (Das et al., DSN 2002), misses more than a third of the members in each turn. It needs
 * twice as many probes to detect a failure equally fast.
 */
export class ProbeRota {
  readonly #selfId: string;
  readonly #turnMs: number;
  #turn = 0;
  /** The array that `#others` was computed from. */
  #members: readonly Member[] = [];
  /** The members in id order, starting after this node's id and wrapping around. */
  #others: readonly Member[] = [];

  constructor(selfId: string, periodMs: number) {
    this.#selfId = selfId;
    this.#turnMs = TURN_PERIODS * periodMs;
  }

  /**
   * Returns the member to probe now, if any. Call once per period. Normally there is one probe per turn. While any
   * member is suspect, the other periods also get a probe, of the member halfway around the ring.
   *
   * @param members must never be mutated, because the sorted order is cached per array
   */
  next(members: readonly Member[], clusterMs: number): Member | undefined {
    const turn = Math.floor(clusterMs / this.#turnMs);
    const isBetween = turn === this.#turn;
    if (isBetween && members.every(({ state }) => state === 'alive')) return undefined;
    this.#turn = turn;
    if (members !== this.#members) this.#follow(members);
    const place = isBetween ? turn + Math.floor(members.length / 2) : turn;
    return this.#others[place % members.length];
  }

  #follow(members: readonly Member[]): void {
    const sorted = members.toSorted((a, b) => (a.id < b.id ? -1 : 1));
    const own = sorted.filter(({ id }) => id < this.#selfId).length;
    this.#members = members;
    this.#others = [...sorted.slice(own), ...sorted.slice(0, own)];
  }
}

/** With several suspects, each one adds this many probes per period. That is as many as its indirect probes cost. */
const PROBES_PER_SUSPECT = 3;

/**
 * Returns the members to probe out of turn in this period, longest silent first.
 *
 * Several silent suspects suggest a partition, if this node has timed out on one of them itself. It only knows that it
 * is in the minority once it suspects the whole other side, and the rota alone would take longer the larger the cluster
 * is. Members that have shown a sign of life since the first suspicion are skipped, so each gets about one extra probe.
 */
export function outOfTurn(live: readonly Member[], isUnderProbe: (member: Member) => boolean): readonly Member[] {
  const suspects = live.filter(({ state, verified, refusals }) => state === 'suspect' && verified && refusals === 0);
  if (suspects.length < 2 || suspects.every(({ strikes }) => strikes === 0)) return [];
  const firstMs = suspects.reduce((ms, { sinceMs }) => Math.min(ms, sinceMs), Number.POSITIVE_INFINITY);
  return live
    .filter((member) => member.state === 'alive' && lastSignMs(member) < firstMs && !isUnderProbe(member))
    .sort((a, b) => lastSignMs(a) - lastSignMs(b))
    .slice(0, PROBES_PER_SUSPECT * suspects.length);
}

/**
 * A queue of members to probe, at most `most` at a time. A member is never probed twice concurrently: if it is added
 * during its probe, it is probed again afterwards. Bounded by the member table.
 */
export class ProbeLane {
  readonly #most: number;
  #width: number;
  readonly #queued = new Set<string>();
  readonly #underProbe = new Set<string>();

  constructor(most: number) {
    this.#most = most;
    this.#width = most;
  }

  add(id: string): void {
    this.#queued.add(id);
  }

  /** Whether members are waiting because the concurrency limit is reached. */
  get isCongested(): boolean {
    return this.#queued.size > 0 && this.#underProbe.size >= this.#width;
  }

  isUnderProbe(id: string): boolean {
    return this.#underProbe.has(id);
  }

  /** Returns the next id to probe, if any. It counts as in flight until `done` is called. */
  next(): string | undefined {
    if (this.#underProbe.size >= this.#width) return undefined;
    for (const id of this.#queued) {
      if (this.#underProbe.has(id)) continue;
      this.#queued.delete(id);
      this.#underProbe.add(id);
      return id;
    }
    return undefined;
  }

  done(id: string): void {
    this.#underProbe.delete(id);
  }

  /** Halves the concurrency limit. */
  narrow(): void {
    this.#width = Math.max(1, Math.floor(this.#width / 2));
  }

  /** Raises the concurrency limit, up to `most`. */
  widen(by: number): void {
    this.#width = Math.min(this.#most, this.#width + by);
  }

  clear(): void {
    this.#queued.clear();
  }
}

/** A member that died less than this long ago may be probed in any period. */
const LATELY_MS = 60_000;

/** Interval between probes of members that have been dead for more than `LATELY_MS`, with ±25% jitter. */
const RETRY_INTERVAL_MS = 10_000;
const JITTER = 0.25;

/**
 * Chooses which dead member to probe next. After a partition, each side has marked the other dead, and a single
 * successful probe reunites them. Members that restarted or were falsely evicted usually return within seconds, so
 * long-dead members are probed rarely.
 */
export class DeadMemberRetry {
  readonly #ports: Pick<Ports, 'clock' | 'rng'>;
  readonly #members: MemberTable;
  #turn: number;
  #transientTurn = 0;
  #nextMs: number;

  constructor(ports: Pick<Ports, 'clock' | 'rng'>, members: MemberTable) {
    this.#ports = ports;
    this.#members = members;
    // Random start, so that nodes don't all probe the same member first.
    this.#turn = randomInt(ports.rng, MAX_MEMBERS);
    this.#nextMs = this.#ports.clock.monotonicMs() + this.#pauseMs();
  }

  /**
   * Returns the dead members to probe now. Call once per period. Upstream transients have their own turns, so that many
   * closed laptops can't delay the end of a partition.
   */
  next(): readonly Member[] {
    const nowMs = this.#ports.clock.monotonicMs();
    const isTime = nowMs >= this.#nextMs;
    if (isTime) this.#nextMs = nowMs + this.#pauseMs();
    const isDue = (member: Member) => member.verified && (isTime || nowMs - member.sinceMs < LATELY_MS);
    const due = this.#members.dead().filter(isDue);
    const transients = isTime ? [...this.#members.all()].filter(isDeadTransient) : [];
    const member = due.length === 0 ? undefined : due[this.#turn++ % due.length];
    const transient = transients.length === 0 ? undefined : transients[this.#transientTurn++ % transients.length];
    return [member, transient].filter((each) => each !== undefined);
  }

  #pauseMs(): number {
    return RETRY_INTERVAL_MS * (1 + JITTER * (2 * this.#ports.rng.next() - 1));
  }
}

function isDeadTransient(member: Member): boolean {
  return member.state === 'dead' && isUpstreamTransient(member);
}
