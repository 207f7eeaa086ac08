import type { Peers } from '../peers.js';
import { type Clock, type Ports, sample } from '../ports/ports.js';
import type { SendOutcome } from '../ports/transport.js';
import { within } from '../timers.js';
import { MAX_PROBE_TIMEOUT_MS } from '../wire/limits.js';
import type { PingAckMessage, PingReqMessage } from '../wire/message.js';
import { isCapable, isGone, isLive, type Member, speaksExtension } from './member.js';
import type { DetectorTiming, LocalHealth } from './timing.js';
import type { UpdateSender } from './update-sender.js';

/** This node counts as stalled if a timer is late by both this fraction of its duration and `LATE_MS`. */
const LATE_SHARE = 0.25;
const LATE_MS = 100;

/**
 * The outcome of a probe round.
 *
 * - `answered`: the member answered this node.
 * - `vouched`: the member answered an indirect probe.
 * - `refused`: a certain failure. Nothing is listening, the connection broke, or the request was rejected.
 * - `misdirected`: another node answers at the member's address.
 * - `silent`: the direct and indirect probes all timed out.
 * - `absent`: like `silent`, but every helper reported the failure, so a few lost messages can't explain it.
 * - `open`: inconclusive. The member is busy, the clocks differ, or this node was stalled.
 */
export type RoundResult = 'answered' | 'vouched' | 'refused' | 'misdirected' | 'silent' | 'absent' | 'open';

/**
 * One round of SWIM's failure detector: a direct probe, then indirect probes through other members (Das et al., DSN
 * 2002, section 3.1). The direct request stays open during the indirect probes, and a late reply still counts.
 */
export class ProbeRound {
  readonly #clock: Clock;
  readonly #timing: DetectorTiming;
  readonly #peers: Peers;
  readonly #health: LocalHealth;
  readonly #indirect: Pick<IndirectProbes, 'helpersFor' | 'ask'>;
  readonly #updates: Pick<UpdateSender, 'along'>;

  constructor(
    clock: Clock,
    timing: DetectorTiming,
    peers: Peers,
    health: LocalHealth,
    indirect: Pick<IndirectProbes, 'helpersFor' | 'ask'>,
    updates: Pick<UpdateSender, 'along'>,
  ) {
    this.#clock = clock;
    this.#timing = timing;
    this.#peers = peers;
    this.#health = health;
    this.#indirect = indirect;
    this.#updates = updates;
  }

  /**
   * @param isAccused true if the member is reported as suspect or dead. The probe then includes that report, so that
   * the member can refute it
   */
  async run(member: Member, isAccused: boolean): Promise<RoundResult> {
    // An unverified member may have just started on a machine that is busy starting other nodes. Use the longest
    // timeout, because retries would only add load.
    const timeoutMs = member.verified
      ? Math.min(MAX_PROBE_TIMEOUT_MS, this.#timing.timeoutMs * this.#health.timeoutFactor)
      : MAX_PROBE_TIMEOUT_MS;
    const helpers = isExpected(member) ? this.#indirect.helpersFor(member) : [];
    const startedMs = this.#clock.monotonicMs();
    const allowedMs = helpers.length === 0 ? timeoutMs : 2 * timeoutMs;
    const direct = this.#ask(member, isAccused, allowedMs);
    const first = await within(this.#clock, direct, timeoutMs);
    const result = first === undefined ? await this.#askOthers(member, helpers, direct, timeoutMs) : resultOf(first);
    if (result === 'answered' || result === 'vouched') this.#health.answered();
    if (result !== 'silent' && result !== 'absent') return result;
    return this.#wasLate(startedMs, allowedMs) ? this.#excuse() : result;
  }

  #ask(member: Member, isAccused: boolean, timeoutMs: number): Promise<SendOutcome> {
    const { composer, sender } = this.#peers;
    const accused = isAccused && speaksExtension(member) && { accused: member.extension.incarnation };
    return sender.once(member, composer.ping(member.id, { ...accused, ...this.#updates.along(member) }), timeoutMs);
  }

  async #askOthers(
    member: Member,
    helpers: readonly Member[],
    direct: Promise<SendOutcome>,
    timeoutMs: number,
  ): Promise<RoundResult> {
    if (helpers.length === 0) {
      if (isExpected(member)) this.#health.degrade();
      return 'silent';
    }
    const others = this.#indirect.ask(member, helpers, timeoutMs);
    const late = direct.then(resultOf);
    const vouched = others.then((found) => (found.acked ? 'vouched' : late));
    const answer = late.then((result) => (result === 'silent' ? vouched : result));
    const result = await Promise.race([answer, vouched]);
    if (result !== 'silent') return result;
    const found = await others;
    if (found.acked) return 'vouched';
    this.#health.degrade(found.missing);
    return found.missing === 0 ? 'absent' : 'silent';
  }

  /** Whether this node was stalled during the probe. If so, a missing reply proves nothing. */
  #wasLate(startedMs: number, allowedMs: number): boolean {
    const lateMs = this.#clock.monotonicMs() - startedMs - allowedMs;
    return this.#health.isConsidered && lateMs > Math.max(LATE_MS, allowedMs * LATE_SHARE);
  }

  #excuse(): RoundResult {
    this.#health.degrade();
    return 'open';
  }
}

/** Whether a reply is expected. Timeouts from dead or unverified members don't count against this node's health. */
function isExpected(member: Member): boolean {
  return isLive(member) && member.verified;
}

function resultOf(outcome: SendOutcome): RoundResult {
  switch (outcome.kind) {
    case 'ok':
      return 'answered';
    case 'busy':
    case 'overflow':
    case 'aborted':
    case 'stale':
      return 'open';
    case 'timeout':
      return 'silent';
    case 'misdirected':
      return 'misdirected';
    default:
      return 'refused';
  }
}

/** Maximum number of concurrent probes on behalf of other nodes. Further requests fail immediately. */
export const MAX_INDIRECT_PROBES = 256;

/**
 * During an indirect probe, the helper waits this fraction of the timeout for the target. The remainder covers the
 * round trip to the helper (as in memberlist).
 */
const TARGET_SHARE = 0.8;

/**
 * The result of an indirect probe. If the target answered no helper, `missing` is the number of helpers that never
 * reported back.
 */
export type IndirectResult = { readonly acked: true } | { readonly acked: false; readonly missing: number };

interface IndirectRound {
  /** Ids of the helpers that haven't reported yet. */
  readonly awaited: Set<string>;
  readonly settle: (result: IndirectResult) => void;
}

/**
 * Implements SWIM's ping-req: asks other members to probe an unresponsive member, and serves their requests in turn.
 * This keeps a lost message or a broken link between two nodes from evicting a member.
 */
export class IndirectProbes {
  readonly #ports: Pick<Ports, 'clock' | 'rng'>;
  readonly #timing: DetectorTiming;
  readonly #peers: Peers;
  /** Pending requests, by message id. Bounded by the number of probes in flight. */
  readonly #waiting = new Map<string, IndirectRound>();
  #underWay = 0;

  constructor(ports: Pick<Ports, 'clock' | 'rng'>, timing: DetectorTiming, peers: Peers) {
    this.#ports = ports;
    this.#timing = timing;
    this.#peers = peers;
  }

  /** Picks random live members that support indirect probes. */
  helpersFor(target: Member): readonly Member[] {
    const able = this.#peers.members.live().filter(isCapable);
    return sample(
      this.#ports.rng,
      able.filter((member) => member !== target),
      this.#timing.indirectProbes,
    );
  }

  /** Asks the helpers to probe `target`. Resolves on the first success, when all have failed, or after `timeoutMs`. */
  async ask(target: Member, helpers: readonly Member[], timeoutMs: number): Promise<IndirectResult> {
    const { composer, sender } = this.#peers;
    const request = composer.pingReq(target.id, Math.round(timeoutMs * TARGET_SHARE));
    const awaited = new Set(helpers.map((helper) => helper.id));
    const answer = new Promise<IndirectResult>((settle) => this.#waiting.set(request.messageId, { awaited, settle }));
    for (const helper of helpers) void sender.once(helper, request, timeoutMs);
    const result = await within(this.#ports.clock, answer, timeoutMs);
    this.#waiting.delete(request.messageId);
    return result ?? { acked: false, missing: awaited.size };
  }

  /** Handles a helper's report. Late reports are ignored. */
  receiveAck(message: PingAckMessage): void {
    const round = this.#waiting.get(message.messageId);
    if (round === undefined || !round.awaited.delete(message.from)) return;
    if (message.acked) round.settle({ acked: true });
    else if (round.awaited.size === 0) round.settle({ acked: false, missing: 0 });
  }

  /**
   * Probes a member on another member's behalf. Ignores requests from strangers, and reports failure for unknown
   * targets.
   */
  receiveRequest(message: PingReqMessage): void {
    const { members } = this.#peers;
    const asker = members.get(message.from);
    if (asker === undefined || isGone(asker)) return;
    const target = members.get(message.to);
    if (target === undefined || this.#underWay >= MAX_INDIRECT_PROBES) return this.#answer(asker, message, false);
    this.#underWay++;
    void this.#probe(target, message.timeoutMs).then((acked) => {
      this.#underWay--;
      this.#answer(asker, message, acked);
    });
  }

  async #probe(target: Member, timeoutMs: number): Promise<boolean> {
    const { sender, composer } = this.#peers;
    const { kind } = await sender.once(target, composer.ping(target.id), timeoutMs);
    return kind === 'ok' || kind === 'stale';
  }

  #answer(asker: Member, request: PingReqMessage, acked: boolean): void {
    const { sender, composer } = this.#peers;
    void sender.once(asker, composer.pingAck(request, acked), request.timeoutMs);
  }
}

/**
 * - `available`: the member answers this node or another node.
 * - `slow`: it answers, but only after the probe timeout.
 * - `refusing`: something is listening at its address but rejects the probe.
 * - `unavailable`: it is down. Either its machine refuses connections and other nodes confirm that, or it is
 *   unresponsive and the failure detector has marked it dead.
 * - `unknown`: too early to tell. The member may be paused, or this node may be cut off.
 */
export type Presence = 'available' | 'slow' | 'refusing' | 'unavailable' | 'unknown';

export interface Finding {
  readonly presence: Presence;
  readonly detail: string;
  /** The server at the address rejected the message. The failure detector counts that as a definite failure. */
  readonly isRejected?: true;
  /** The member's machine confirms that the process has exited. A member that only times out may just be cut off. */
  readonly hasEnded?: true;
}

/** Checks on demand whether a member is up, by probing it directly and indirectly in parallel. */
export class PresenceCheck {
  readonly #clock: Clock;
  readonly #timing: DetectorTiming;
  readonly #peers: Peers;
  readonly #indirect: Pick<IndirectProbes, 'helpersFor' | 'ask'>;

  constructor(
    clock: Clock,
    timing: DetectorTiming,
    peers: Peers,
    indirect: Pick<IndirectProbes, 'helpersFor' | 'ask'>,
  ) {
    this.#clock = clock;
    this.#timing = timing;
    this.#peers = peers;
    this.#indirect = indirect;
  }

  async find(member: Member, withinMs: number): Promise<Finding> {
    const { composer, sender } = this.#peers;
    const helpers = this.#indirect.helpersFor(member);
    const others = helpers.length === 0 ? undefined : this.#indirect.ask(member, helpers, withinMs);
    const startedMs = this.#clock.monotonicMs();
    const outcome = await sender.once(member, composer.ping(member.id), withinMs);
    const tookMs = Math.round(this.#clock.monotonicMs() - startedMs);
    return known(outcome, tookMs, this.#timing.timeoutMs) ?? judged(member, outcome, await others, helpers.length);
  }

  /** Probes the members and returns how many answer. */
  async countAnswering(members: readonly Member[], withinMs: number): Promise<number> {
    const { composer, sender } = this.#peers;
    const outcomes = await Promise.all(
      members.map((member) => sender.once(member, composer.ping(member.id), withinMs)),
    );
    return outcomes.filter(({ kind }) => kind === 'ok' || kind === 'busy' || kind === 'stale').length;
  }

  /**
   * Like `find`, but retries an inconclusive result until the failure detector has had time to decide.
   *
   * @param onWait receives the interim result before each retry
   */
  async findForCertain(member: Member, withinMs: number, onWait: (detail: string) => void): Promise<Finding> {
    const { periodMs, maxSilencePeriods } = this.#timing;
    const untilMs = this.#clock.monotonicMs() + maxSilencePeriods * periodMs;
    for (;;) {
      const finding = await this.find(member, withinMs);
      const isOver = !isLive(member) || this.#clock.monotonicMs() >= untilMs;
      if (finding.presence !== 'unknown' || isOver) return finding;
      onWait(finding.detail);
      await this.#clock.sleep(periodMs / 2);
    }
  }
}

/** Interprets a reply from the member's address. Returns `undefined` if there was no reply. */
function known(outcome: SendOutcome, tookMs: number, timeoutMs: number): Finding | undefined {
  switch (outcome.kind) {
    case 'ok':
      return { presence: tookMs <= timeoutMs ? 'available' : 'slow', detail: `it answered after ${tookMs} ms` };
    case 'misdirected':
      return { presence: 'unavailable', detail: 'another node answers at its address', hasEnded: true };
    case 'foreign':
      return { presence: 'unavailable', detail: 'a node of another cluster answers at its address', hasEnded: true };
    case 'busy':
      return { presence: 'refusing', detail: 'it is running but too busy to answer' };
    case 'stale':
      return { presence: 'refusing', detail: 'it is running but its clock is too far off' };
    case 'rejected':
      return {
        presence: 'refusing',
        detail: `it is running but answers with status ${outcome.status}`,
        isRejected: true,
      };
    default:
      return undefined;
  }
}

/**
 * Decides a member's status when it didn't reply. The indirect probes count too, because only this node's link may be
 * broken. A process can pause for seconds, so a timeout is inconclusive until the failure detector marks the member
 * dead.
 */
function judged({ state }: Member, outcome: SendOutcome, others: IndirectResult | undefined, helpers: number): Finding {
  if (others?.acked) return { presence: 'available', detail: 'it answers other nodes but not this one' };
  const isRefused = outcome.kind === 'refused' || outcome.kind === 'reset';
  const what = isRefused ? 'connections to it fail' : 'it is not answering';
  const reported = others === undefined ? 0 : helpers - others.missing;
  const isDead = state === 'dead';
  const isCertain = isRefused ? isDead || reported > 0 || helpers === 0 : isDead && reported > 0;
  const hasEnded = outcome.kind === 'refused' && !outcome.unreachable;
  if (isCertain) return { presence: 'unavailable', detail: what + alsoSaid(reported), ...(hasEnded && { hasEnded }) };
  if (reported === 0) return { presence: 'unknown', detail: `${what}, and no other node could check it` };
  return { presence: 'unknown', detail: `${what}${alsoSaid(reported)}; it may only be paused` };
}

function alsoSaid(reported: number): string {
  if (reported === 0) return '';
  return reported === 1 ? ', as 1 other node confirms' : `, as ${reported} other nodes confirm`;
}
