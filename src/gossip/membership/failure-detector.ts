import { sameHostPort } from '../../basics/address.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters, type Timer } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import { isGone, isLive, type Member, type MemberEvent, type MemberEventKind } from '../peers/member.js';
import type { MemberTable } from '../peers/member-table.js';
import type { Peers } from '../peers/peers.js';
import { REFUSALS_TO_EVICT } from '../peers/transitions.js';
import { isUpstreamTransient } from '../peers/upstream-transients.js';
import type { ProbeRound, RoundResult } from './probe.js';
import { DeadMemberRetry, outOfTurn, ProbeLane, ProbeRota } from './probe-queue.js';
import type { SuspicionWatch } from './suspicion.js';
import { type DetectorTiming, type LocalHealth, restMs } from './timing.js';

/**
 * Maximum number of concurrent probes. Verified and unverified members have separate limits, so that a flood of
 * second-hand reports can't delay the probing of verified members.
 */
export const MAX_PROBES_IN_FLIGHT = 64;

/** A timer that fires more than this many milliseconds late indicates an overloaded machine. */
const BEHIND_MS = 10;

/** Minimum interval between probes of a dead member that other nodes keep reporting as alive. */
const MENTIONED_PROBE_INTERVAL_MS = 10_000;

/** How long a member must be unresponsive before another node at its address counts as its replacement. */
export const SUCCESSION_SILENCE_MS = 60_000;

/** After these events, no probe has tested the member's process at its address. */
const UNTESTED: ReadonlySet<MemberEventKind> = new Set(['joined', 'returned', 'restarted', 'moved']);

type DetectorParts = { readonly round: ProbeRound; readonly watch: SuspicionWatch; readonly health: LocalHealth };

/**
 * Decides which member to probe and when. `ProbeRound` runs the probes, and `SuspicionWatch` evaluates the failures.
 *
 * Members are probed in rotation, and suspects that failed a local probe are probed every period. New members and
 * members whose connection dropped are probed immediately. Dead members are probed too, to find nodes that restarted
 * without seeds or were on the other side of a partition.
 */
export class FailureDetector {
  readonly #ports: ClusterPorts;
  readonly #timing: DetectorTiming;
  readonly #members: MemberTable;
  readonly #parts: DetectorParts;
  readonly #rota: ProbeRota;
  readonly #dead: DeadMemberRetry;
  readonly #ticker: Ticker;
  readonly #counters;
  readonly #verifiedLane = new ProbeLane(MAX_PROBES_IN_FLIGHT);
  readonly #unverifiedLane = new ProbeLane(MAX_PROBES_IN_FLIGHT);
  /** Time of each member's last probe triggered by `hint`, within the last period. Bounded by the member table. */
  readonly #hintedMs = new Map<string, number>();
  /**
   * Members for which `hint` was called again in the same period. Bounded by the member table and cleared on every
   * tick.
   */
  readonly #hinted = new Set<string>();
  /**
   * When each dead member was last probed because another node mentioned it. Bounded by the member table and pruned on
   * every tick.
   */
  readonly #mentionedMs = new Map<string, number>();

  /** Retry timers for members that refused a probe, by id. Bounded by the member table. */
  readonly #secondLooks = new Map<string, Timer>();
  #stopped = false;
  #isBehind = false;
  /** Ticks are skipped until this monotonic time. */
  #restsUntilMs = Number.NEGATIVE_INFINITY;

  constructor(ports: ClusterPorts, timing: DetectorTiming, { self, members }: Peers, parts: DetectorParts) {
    this.#ports = ports;
    this.#timing = timing;
    this.#members = members;
    this.#parts = parts;
    this.#rota = new ProbeRota(self.id, timing.periodMs);
    this.#dead = new DeadMemberRetry(ports, members);
    this.#ticker = new Ticker(ports.clock, timing.periodMs, (lateMs) => this.#tick(lateMs));
    this.#counters = counters(ports.metrics, {
      repram_ping_failures_total: 'Failed probes of live members.',
      repram_probes_queued_total: 'Times that probes were queued because too many were in flight.',
    });
    members.subscribe((event) => this.memberChanged(event));
  }

  start(): void {
    this.#stopped = false;
    this.#ticker.start();
  }

  stop(): void {
    this.#stopped = true;
    this.#ticker.stop();
    this.#verifiedLane.clear();
    this.#unverifiedLane.clear();
    this.#hinted.clear();
    for (const timer of this.#secondLooks.values()) timer.cancel();
    this.#secondLooks.clear();
  }

  memberChanged({ kind, member }: MemberEvent): void {
    if (!isLive(member)) this.#parts.health.forget(member.id);
    if (UNTESTED.has(kind)) this.#soon(member.id);
    if (kind === 'mentioned' && member.state === 'dead')
      this.#soonUnlessRecent(member.id, this.#mentionedMs, MENTIONED_PROBE_INTERVAL_MS);
    else if (kind === 'spoke' || kind === 'mentioned') this.hint(member.id);
    if (kind === 'verified') this.#probePredecessors(member);
  }

  /** A new member may have replaced the dead members at its address. Their regular probe could be minutes away. */
  #probePredecessors({ address }: Member): void {
    for (const dead of this.#members.dead()) if (sameHostPort(dead.address, address)) this.hint(dead.id);
  }

  /** Probes a member ahead of its turn. If the member is already being probed, the new probe runs afterwards. */
  #soon(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined || isGone(member) || this.#stopped) return;
    this.#laneOf(member).add(id);
    this.#work(this.#laneOf(member));
  }

  /**
   * Signals that a member's state may have changed: its connection dropped, or it sent a message while marked dead. The
   * first hint in a period triggers a probe immediately and later hints wait for the next tick. Otherwise a peer that
   * closes its connection after every reply would be probed in a tight loop.
   */
  hint(id: string): void {
    if (!this.#soonUnlessRecent(id, this.#hintedMs, this.#timing.periodMs)) this.#hinted.add(id);
  }

  /** Probes a member, unless `times` shows such a probe within the interval. Returns whether it did. */
  #soonUnlessRecent(id: string, times: Map<string, number>, intervalMs: number): boolean {
    const nowMs = this.#ports.clock.monotonicMs();
    if (nowMs - (times.get(id) ?? Number.NEGATIVE_INFINITY) < intervalMs) return false;
    times.set(id, nowMs);
    this.#soon(id);
    return true;
  }

  /**
   * Runs one probe period. An overloaded machine probes less often, because its false suspicions would only add to the
   * load. Missing replies alone don't slow the probes, because other nodes may be waiting for this node to confirm a
   * suspicion.
   */
  #tick(lateMs: number): void {
    this.#isBehind = lateMs > BEHIND_MS;
    if (!this.#isBehind) this.#unverifiedLane.widen(MAX_PROBES_IN_FLIGHT);
    const nowMs = this.#ports.clock.monotonicMs();
    if (nowMs < this.#restsUntilMs) return;
    this.#restsUntilMs = nowMs + restMs(this.#timing, lateMs);
    this.#members.forgetDead();
    for (const id of this.#mentionedMs.keys())
      if (this.#members.get(id)?.state !== 'dead') this.#mentionedMs.delete(id);
    this.#followHints();
    const live = this.#members.live();
    for (const member of live) if (member.state === 'suspect') this.#enqueueSuspect(member);
    const next = this.#rota.next(live, this.#ports.clock.clusterMs());
    if (next?.state === 'alive') this.#enqueue(next);
    for (const member of outOfTurn(live, (other) => this.#laneOf(other).isUnderProbe(other.id))) this.#enqueue(member);
    for (const dead of this.#dead.next()) this.#enqueue(dead);
    this.#work(this.#verifiedLane);
    this.#work(this.#unverifiedLane);
  }

  #followHints(): void {
    const nowMs = this.#ports.clock.monotonicMs();
    for (const [id, atMs] of this.#hintedMs) if (nowMs - atMs >= this.#timing.periodMs) this.#hintedMs.delete(id);
    for (const id of this.#hinted) {
      this.#hintedMs.set(id, nowMs);
      this.#soon(id);
    }
    this.#hinted.clear();
  }

  /** Queues a regular probe, unless the member's previous probe is still in flight. */
  #enqueue(member: Member): void {
    const lane = this.#laneOf(member);
    if (!lane.isUnderProbe(member.id)) lane.add(member.id);
  }

  #enqueueSuspect(member: Member): void {
    if (!this.#secondLooks.has(member.id) && this.#parts.watch.wantsProbe(member)) this.#enqueue(member);
  }

  #laneOf(member: Member): ProbeLane {
    return member.verified ? this.#verifiedLane : this.#unverifiedLane;
  }

  #work(lane: ProbeLane): void {
    for (let id = lane.next(); id !== undefined; id = lane.next()) {
      const member = this.#members.get(id);
      if (member === undefined) lane.done(id);
      else void this.#probe(member).then(() => this.#probed(lane, member.id));
    }
    if (lane.isCongested) this.#counters.repram_probes_queued_total.inc();
  }

  #probed(lane: ProbeLane, id: string): void {
    lane.done(id);
    this.#work(lane);
  }

  async #probe(member: Member): Promise<void> {
    const { address } = member;
    const startedMs = this.#ports.clock.monotonicMs();
    const isTurn = member.state === 'alive';
    const isNewcomer = !member.verified;
    const result = await this.#parts.round.run(member, this.#parts.watch.isAccused(member));
    if (isNewcomer) this.#pace(result);
    if (member.address !== address) {
      if (!this.#stopped) this.#laneOf(member).add(member.id);
      return;
    }
    if (isTurn && isLive(member) && result !== 'open') this.#parts.health.turned(member.id, isSilence(result));
    if (result === 'vouched') this.#members.vouched(member.id);
    else if (result === 'answered') await this.#awaitPong(member, startedMs);
    else if (result !== 'open') this.#failed(member, result);
  }

  /**
   * Adjusts how many unverified members are probed at once. If many nodes start on one machine and all probe each
   * other, few replies arrive in time. Each reply therefore halves the limit while the machine is overloaded. A refused
   * connection raises the limit, because such probes are cheap.
   */
  #pace(result: RoundResult): void {
    if (result === 'refused') this.#unverifiedLane.widen(1);
    else if (result === 'answered' && this.#isBehind) this.#unverifiedLane.narrow();
  }

  /**
   * Waits for the PONG after the PING was accepted, because it may arrive as a separate request. The count of failed
   * probes is already reset. A missing PONG has two possible causes: another node has taken over the address, or the
   * member doesn't know this node yet.
   */
  async #awaitPong(member: Member, startedMs: number): Promise<void> {
    if (member.heardMs >= startedMs) return;
    await this.#ports.clock.sleep(this.#timing.timeoutMs);
    if (member.heardMs >= startedMs) return;
    if (this.#isSucceeded(member)) this.#members.replaced(member.id);
    else this.#members.mute(member.id);
  }

  /**
   * Whether another node has taken over the member's address. That is the case if the member has sent nothing for
   * `SUCCESSION_SILENCE_MS`, while another node has sent messages from its address.
   *
   * The silence is measured from the member's last message. `sinceMs` is only used if it never sent one, because a
   * reply from the new node resets `sinceMs`.
   */
  #isSucceeded(member: Member): boolean {
    const silentSinceMs = Number.isFinite(member.heardMs) ? member.heardMs : member.sinceMs;
    if (this.#ports.clock.monotonicMs() - silentSinceMs < SUCCESSION_SILENCE_MS) return false;
    const spoke = (other: Member) => other !== member && other.introduced && other.heardMs > silentSinceMs;
    return this.#members.live().some((other) => spoke(other) && sameHostPort(other.address, member.address));
  }

  /**
   * Records a failed probe. At most one is recorded per half period, so that probes that fail together count once. If
   * another node answers at the member's address, the member is marked as replaced. That takes three such probes, or
   * one if the member is already dead. An upstream transient is only evicted: it may be running behind NAT, with the
   * default address `localhost:8080`.
   */
  #failed(member: Member, result: Exclude<RoundResult, 'answered' | 'vouched' | 'open'>): void {
    const sinceLastMs = this.#ports.clock.monotonicMs() - member.failedProbeMs;
    if (member.strikes > 0 && sinceLastMs < this.#timing.periodMs / 2) return;
    if (isLive(member)) this.#counters.repram_ping_failures_total.inc();
    const isCertain = !isSilence(result);
    const isEnough = member.state === 'dead' || member.refusals + 1 >= REFUSALS_TO_EVICT;
    if (result === 'misdirected' && isEnough && !isUpstreamTransient(member)) this.#members.replaced(member.id);
    else this.#parts.watch.probeFailed(member, result === 'misdirected' ? 'refused' : result);
    if (isCertain && isLive(member)) this.#lookAgain(member.id);
    this.#ports.log.debug('probe failed', { peer: member.id, result, failedProbes: member.strikes });
  }

  /**
   * Retries a refused probe after half a period. Refusals are fast, so there is no need to wait for the member's turn.
   */
  #lookAgain(id: string): void {
    if (this.#secondLooks.has(id) || this.#stopped) return;
    const timer = this.#ports.clock.setTimer(this.#timing.periodMs / 2, () => {
      this.#secondLooks.delete(id);
      this.#soon(id);
    });
    this.#secondLooks.set(id, timer);
  }
}

function isSilence(result: RoundResult): boolean {
  return result === 'silent' || result === 'absent';
}
