import { MAX_PROBE_TIMEOUT_MS } from '../../basics/limits.js';
import { showsPause, within } from '../../ports/timers.js';
import type { SendOutcome } from '../../ports/transport.js';
import { isLive, isOurs, type Member } from '../peers/member.js';
import type { ProbeParts } from './probe-parts.js';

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
  readonly #parts: ProbeParts;

  constructor(parts: ProbeParts) {
    this.#parts = parts;
  }

  /**
   * @param isAccused true if the member is reported as suspect or dead. The probe then includes that report, so that
   * the member can refute it
   */
  async run(member: Member, isAccused: boolean): Promise<RoundResult> {
    const { clock, timing, health, indirect } = this.#parts;
    // An unverified member may have just started on a machine that is busy starting other nodes. Use the longest
    // timeout, because retries would only add load.
    const timeoutMs = member.verified
      ? Math.min(MAX_PROBE_TIMEOUT_MS, timing.timeoutMs * health.timeoutFactor)
      : MAX_PROBE_TIMEOUT_MS;
    const helpers = isExpected(member) ? indirect.helpersFor(member) : [];
    const startedMs = clock.monotonicMs();
    const allowedMs = helpers.length === 0 ? timeoutMs : 2 * timeoutMs;
    const direct = this.#ask(member, isAccused, allowedMs);
    const first = await within(clock, direct, timeoutMs);
    const result = first === undefined ? await this.#askOthers(member, helpers, direct, timeoutMs) : resultOf(first);
    if (result === 'answered' || result === 'vouched') health.answered();
    if (result !== 'silent' && result !== 'absent') return result;
    const lateMs = clock.monotonicMs() - startedMs - allowedMs;
    if (!health.isConsidered || !showsPause(lateMs, allowedMs)) return result;
    health.degrade();
    return 'open';
  }

  #ask(member: Member, isAccused: boolean, timeoutMs: number): Promise<SendOutcome> {
    const { composer, sender } = this.#parts.peers;
    const accused = isAccused && isOurs(member) && { accused: member.extension.incarnation };
    return sender.once(member, composer.ping(member, { ...accused, ...this.#parts.updates.along(member) }), timeoutMs);
  }

  async #askOthers(
    member: Member,
    helpers: readonly Member[],
    direct: Promise<SendOutcome>,
    timeoutMs: number,
  ): Promise<RoundResult> {
    if (helpers.length === 0) {
      if (isExpected(member)) this.#parts.health.degrade();
      return 'silent';
    }
    const others = this.#parts.indirect.ask(member, helpers, timeoutMs);
    const late = direct.then(resultOf);
    const vouched = others.then((found) => (found.acked ? 'vouched' : late));
    const answer = late.then((result) => (result === 'silent' ? vouched : result));
    const result = await Promise.race([answer, vouched]);
    if (result !== 'silent') return result;
    const found = await others;
    if (found.acked) return 'vouched';
    this.#parts.health.degrade(found.missing);
    return found.missing === 0 ? 'absent' : 'silent';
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
