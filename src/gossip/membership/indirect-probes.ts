import { type Ports, sample } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { PingAckMessage, PingReqMessage } from '../../wire/message.js';
import { isAvailable, isGone, type Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { DetectorTiming } from './timing.js';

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

/** The asking side of `IndirectProbes`. */
export type HelperProbes = Pick<IndirectProbes, 'helpersFor' | 'ask'>;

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

  /** Picks random live members that support indirect probes. A root asks only roots about another root. */
  helpersFor(target: Member): readonly Member[] {
    const able = this.#peers.members.witnessesOf(target).filter((member) => member !== target && isAvailable(member));
    return sample(this.#ports.rng, able, this.#timing.indirectProbes);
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
    const { kind } = await sender.once(target, composer.ping(target), timeoutMs);
    return kind === 'ok' || kind === 'stale';
  }

  #answer(asker: Member, request: PingReqMessage, acked: boolean): void {
    const { sender, composer } = this.#peers;
    void sender.once(asker, composer.pingAck(request, acked), request.timeoutMs);
  }
}
