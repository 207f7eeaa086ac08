import type { SendOutcome } from '../../ports/transport.js';
import { isLive, type Member } from '../peers/member.js';
import type { IndirectResult } from './indirect-probes.js';
import type { ProbeParts } from './probe-parts.js';

/**
 * - `available`: the member answers this node or another node.
 * - `slow`: it answers, but only after the probe timeout.
 * - `refusing`: something is listening at its address but rejects the probe.
 * - `unavailable`: it is down. Either its machine refuses connections and other nodes confirm that, or it is
 *   unresponsive and the failure detector has marked it dead.
 * - `unknown`: too early to tell. The member may be paused, or this node may be cut off.
 */
export type Presence = 'available' | 'slow' | 'refusing' | 'unavailable' | 'unknown';

export interface PresenceFinding {
  readonly presence: Presence;
  readonly detail: string;
  /** The server at the address rejected the message. The failure detector counts that as a definite failure. */
  readonly isRejected?: true;
  /** The member's machine confirms that the process has exited. A member that only times out may just be cut off. */
  readonly hasEnded?: true;
}

/** Checks on demand whether a member is up, by probing it directly and indirectly in parallel. */
export class PresenceCheck {
  readonly #parts: ProbeParts;

  constructor(parts: ProbeParts) {
    this.#parts = parts;
  }

  async find(member: Member, withinMs: number): Promise<PresenceFinding> {
    const { clock, timing, indirect } = this.#parts;
    const { composer, sender } = this.#parts.peers;
    const helpers = indirect.helpersFor(member);
    const others = helpers.length === 0 ? undefined : indirect.ask(member, helpers, withinMs);
    const startedMs = clock.monotonicMs();
    const outcome = await sender.once(member, composer.ping(member), withinMs);
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    return known(outcome, tookMs, timing.timeoutMs) ?? judged(member, outcome, await others, helpers.length);
  }

  /** Probes the members and returns how many answer. */
  async countAnswering(members: readonly Member[], withinMs: number): Promise<number> {
    const { composer, sender } = this.#parts.peers;
    const outcomes = await Promise.all(members.map((member) => sender.once(member, composer.ping(member), withinMs)));
    return outcomes.filter(({ kind }) => kind === 'ok' || kind === 'busy' || kind === 'stale').length;
  }

  /**
   * Like `find`, but retries an inconclusive result until the failure detector has had time to decide.
   *
   * @param onWait receives the interim result before each retry
   */
  async findForCertain(member: Member, withinMs: number, onWait: (detail: string) => void): Promise<PresenceFinding> {
    const { periodMs, maxSilencePeriods } = this.#parts.timing;
    const untilMs = this.#parts.clock.monotonicMs() + maxSilencePeriods * periodMs;
    for (;;) {
      const finding = await this.find(member, withinMs);
      const isOver = !isLive(member) || this.#parts.clock.monotonicMs() >= untilMs;
      if (finding.presence !== 'unknown' || isOver) return finding;
      onWait(finding.detail);
      await this.#parts.clock.sleep(periodMs / 2);
    }
  }
}

/** Interprets a reply from the member's address. Returns `undefined` if there was no reply. */
function known(outcome: SendOutcome, tookMs: number, timeoutMs: number): PresenceFinding | undefined {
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
function judged(
  { state }: Member,
  outcome: SendOutcome,
  others: IndirectResult | undefined,
  helpers: number,
): PresenceFinding {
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
