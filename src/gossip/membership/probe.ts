import type { Peers } from '../peers.js';
import { type Clock, type Ports, sample } from '../ports/ports.js';
import type { SendOutcome } from '../ports/transport.js';
import { within } from '../timers.js';
import { MAX_PROBE_TIMEOUT_MS } from '../wire/limits.js';
import type { PingAckMessage, PingReqMessage } from '../wire/message.js';
import { isCapable, isGone, isLive, type Member, speaksExtension } from './member.js';
import type { DetectorTiming, LocalHealth } from './timing.js';
import type { UpdateSender } from './update-sender.js';

/**
 * A timer shows that this node stood still when it fires late by this part of its time, and by `LATE_MS` at least.
 */
const LATE_SHARE = 0.25;
const LATE_MS = 100;

/**
 * What a round of probing says about a member.
 *
 * - `answered`: it answered this node. `vouched`: it answered another member.
 * - `refused`: certain failure: nobody listens there, the connection broke, or the request was rejected.
 * - `misdirected`: another node answers at its address.
 * - `silent`: neither the direct nor an indirect probe was answered in time.
 * - `absent`: the same, and every helper reported so: a few lost messages do not explain it.
 * - `open`: no result: the member is busy, the clocks differ, or this node itself was late.
 */
export type RoundResult = 'answered' | 'vouched' | 'refused' | 'misdirected' | 'silent' | 'absent' | 'open';

/**
 * One round of SWIM's failure detector: a direct probe, then indirect ones through other members (Das et al., DSN
 * 2002, section 3.1). The direct request goes on meanwhile, and a late answer counts.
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

  /** @param isAccused whether others hear that the member is suspect or dead. It is told, and refutes */
  async run(member: Member, isAccused: boolean): Promise<RoundResult> {
    // Whoever has not answered yet may have just started, on a machine where others do too. To ask it again would only add to that.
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

  /** Timers that fire late show that this node stood still. What it did not hear meanwhile proves nothing. */
  #wasLate(startedMs: number, allowedMs: number): boolean {
    const lateMs = this.#clock.monotonicMs() - startedMs - allowedMs;
    return this.#health.isConsidered && lateMs > Math.max(LATE_MS, allowedMs * LATE_SHARE);
  }

  #excuse(): RoundResult {
    this.#health.degrade();
    return 'open';
  }
}

/** Whether the member should answer. The silence of a dead or unverified member is no fault of this node. */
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

/** Most probes made for others at a time. Further requests are refused at once. */
export const MAX_INDIRECT_PROBES = 256;

/** Part of its time that a helper gives the target. The rest is for the way there and back (as in memberlist). */
const TARGET_SHARE = 0.8;

/** What the helpers found: an answer, or how many of them did not report at all. */
export type IndirectResult = { readonly acked: true } | { readonly acked: false; readonly missing: number };

interface IndirectRound {
  /** Ids of the helpers that have not answered yet. */
  readonly awaited: Set<string>;
  readonly settle: (result: IndirectResult) => void;
}

/**
 * Asks other members to probe one that does not answer, and probes for others (SWIM's ping-req). A lost message or a
 * broken path between two nodes does not make a member dead.
 */
export class IndirectProbes {
  readonly #ports: Pick<Ports, 'clock' | 'rng'>;
  readonly #timing: DetectorTiming;
  readonly #peers: Peers;
  /** Requests that wait for answers, by message id. Bounded by the probes under way. */
  readonly #waiting = new Map<string, IndirectRound>();
  #underWay = 0;

  constructor(ports: Pick<Ports, 'clock' | 'rng'>, timing: DetectorTiming, peers: Peers) {
    this.#ports = ports;
    this.#timing = timing;
    this.#peers = peers;
  }

  /** Random live members that know indirect probes. */
  helpersFor(target: Member): readonly Member[] {
    const able = this.#peers.members.live().filter(isCapable);
    return sample(
      this.#ports.rng,
      able.filter((member) => member !== target),
      this.#timing.indirectProbes,
    );
  }

  /** Asks the helpers. Resolves with the first answer of the target to one of them, or after `timeoutMs`. */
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

  /** A helper reports. A report that nobody waits for comes too late. */
  receiveAck(message: PingAckMessage): void {
    const round = this.#waiting.get(message.messageId);
    if (round === undefined || !round.awaited.delete(message.from)) return;
    if (message.acked) round.settle({ acked: true });
    else if (round.awaited.size === 0) round.settle({ acked: false, missing: 0 });
  }

  /** Probes a member for another one. Requests of strangers are ignored, and those about unknown targets refused. */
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
 * - `available`: it answers, this node or others.
 * - `slow`: it answers, later than a probe waits.
 * - `refusing`: it is there, and refuses to answer as a member.
 * - `unavailable`: it is not there. Its machine refuses connections, and others say the same; or it is silent, and the
 *   failure detector has marked it dead.
 * - `unknown`: nobody can tell yet. It may be standing still for a moment, or this node may be the one that is cut off.
 */
export type Presence = 'available' | 'slow' | 'refusing' | 'unavailable' | 'unknown';

export interface Finding {
  readonly presence: Presence;
  readonly detail: string;
  /** What answers there does not take the message. For the failure detector that is as certain as no answer. */
  readonly isRejected?: true;
  /** Its machine itself says that the process has ended. Whoever is merely silent may be cut off. */
  readonly hasEnded?: true;
}

/** Finds out at once whether a member is there, by asking it and by having others ask it, all at the same time. */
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

  /** How many of the members answer a probe right now. */
  async countAnswering(members: readonly Member[], withinMs: number): Promise<number> {
    const { composer, sender } = this.#peers;
    const outcomes = await Promise.all(
      members.map((member) => sender.once(member, composer.ping(member.id), withinMs)),
    );
    return outcomes.filter(({ kind }) => kind === 'ok' || kind === 'busy' || kind === 'stale').length;
  }

  /**
   * Like `find`, but if the answer is unclear it asks again, until the failure detector has had time to decide.
   *
   * @param onWait is told what is known meanwhile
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

/** What the answer of the member itself says, or that of what stands in its place. */
function known(outcome: SendOutcome, tookMs: number, timeoutMs: number): Finding | undefined {
  switch (outcome.kind) {
    case 'ok':
      return { presence: tookMs <= timeoutMs ? 'available' : 'slow', detail: `it answered after ${tookMs} ms` };
    case 'misdirected':
      return { presence: 'unavailable', detail: 'another node answers at its address', hasEnded: true };
    case 'foreign':
      return { presence: 'unavailable', detail: 'a node of another cluster answers at its address', hasEnded: true };
    case 'busy':
      return { presence: 'refusing', detail: 'it is there, and too busy to answer' };
    case 'stale':
      return { presence: 'refusing', detail: 'it is there, and its clock differs too much' };
    case 'rejected':
      return {
        presence: 'refusing',
        detail: `it is there, and answers with status ${outcome.status}`,
        isRejected: true,
      };
    default:
      return undefined;
  }
}

/**
 * Without an answer, the word of the others counts too: the path from here may be broken. Silence is no proof before the
 * failure detector says so: a process may stand still for seconds.
 */
function judged({ state }: Member, outcome: SendOutcome, others: IndirectResult | undefined, helpers: number): Finding {
  if (others?.acked) return { presence: 'available', detail: 'it answers others, not this node' };
  const isRefused = outcome.kind === 'refused' || outcome.kind === 'reset';
  const what = isRefused ? 'nothing answers there' : 'it is silent';
  const reported = others === undefined ? 0 : helpers - others.missing;
  const isDead = state === 'dead';
  const isCertain = isRefused ? isDead || reported > 0 || helpers === 0 : isDead && reported > 0;
  const hasEnded = outcome.kind === 'refused' && !outcome.unreachable;
  if (isCertain) return { presence: 'unavailable', detail: what + alsoSaid(reported), ...(hasEnded && { hasEnded }) };
  if (reported === 0)
    return { presence: 'unknown', detail: `${what}, and no other node could say whether it is there` };
  return { presence: 'unknown', detail: `${what}${alsoSaid(reported)}, which may be a pause` };
}

function alsoSaid(reported: number): string {
  if (reported === 0) return '';
  return reported === 1 ? ', and one other node says the same' : `, and ${reported} other nodes say the same`;
}
