import type { Member } from '../membership/member.js';
import type { DetectorTiming } from '../membership/timing.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Counter } from '../ports/ports.js';
import type { ReplicaOutcome } from '../ports/transport.js';
import type { Applier } from './receiver.js';
import type { QuestionOf, ReplicaOp, ReplicaReply, ReplicaRequest } from './requests.js';

/** How often a question of repair is asked when it times out, while its member is not even suspect. */
const MAX_ATTEMPTS = 3;

/** The slowest connection that questions of repair wait for, in bytes a millisecond. */
const SLOWEST_BYTES_PER_MS = 250;

/** The timeout of a question that carries so many bytes of entries, there or back, in milliseconds. */
export function askTimeoutMs(answerTimeoutMs: number, bytes: number): number {
  return answerTimeoutMs + bytes / SLOWEST_BYTES_PER_MS;
}

const REASONS = {
  refused: 'nothing listens at its address, or the network does not lead there',
  reset: 'the connection broke',
  timeout: 'it did not answer in time',
  aborted: 'this node has closed the connection',
  overflow: 'too much is on its way there already',
  misdirected: 'another node answers at its address',
  foreign: 'a node of another cluster answers at its address',
  stale: 'its answer came too late to count',
  busy: 'it has too much to do',
  unreadable: 'its answer cannot be read, or is not signed with a secret of this node',
} as const;

/** Why a question was not answered, for people. */
function reasonOf(outcome: Exclude<ReplicaOutcome, { readonly kind: 'ok' }>): string {
  return outcome.kind === 'rejected' ? `it answers with status ${outcome.status}` : REASONS[outcome.kind];
}

/** Asks members of the enclave what they hold. Only members that know the extension can be asked. */
export class ReplicaClient {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #answerTimeoutMs: number;
  readonly #failed: Counter;

  /** @param timing a question of repair has twice the time of a probe */
  constructor(ports: GossipPorts, peers: Peers, applier: Applier, timing: DetectorTiming) {
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    this.#answerTimeoutMs = 2 * timing.timeoutMs;
    this.#failed = ports.metrics.counter(
      'repram_replica_questions_failed_total',
      'Questions to other replicas that were not answered.',
    );
  }

  /**
   * Asks one question and waits for its answer. Where the connection breaks, it asks once more over a new one:
   * questions may safely come twice. Never rejects.
   */
  async ask<Op extends ReplicaOp>(
    member: Member,
    question: QuestionOf<Op>,
    timeoutMs: number,
  ): Promise<ReplicaOutcome<Op>> {
    const { clock } = this.#ports;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    let outcome = await this.#once(member, question, timeoutMs);
    const remainingMs = deadlineMs - clock.monotonicMs();
    if (outcome.kind === 'reset' && remainingMs > 0) outcome = await this.#once(member, question, remainingMs);
    if (outcome.kind !== 'ok') this.#failed.inc();
    return outcome;
  }

  /**
   * Asks a question of repair, which carries `bytes` of entries there or back. One lost message must not end a
   * session of many, so it asks again after a timeout. `undefined`: no answer came, and `tellWhy` is told the reason.
   * Never rejects.
   */
  async askForRepair<Op extends ReplicaOp>(
    member: Member,
    question: QuestionOf<Op>,
    bytes = 0,
    tellWhy: (reason: string) => void = () => undefined,
  ): Promise<ReplicaReply<Op> | undefined> {
    for (let attempt = 1; ; attempt++) {
      const outcome = await this.ask(member, question, askTimeoutMs(this.#answerTimeoutMs, bytes));
      if (outcome.kind === 'ok') return outcome.answer;
      if (outcome.kind !== 'timeout' || attempt === MAX_ATTEMPTS || member.state !== 'alive') {
        tellWhy(reasonOf(outcome));
        return undefined;
      }
    }
  }

  /** Another node may have come up at the address of the member. Its answer is not that of the member. */
  async #once<Op extends ReplicaOp>(
    member: Member,
    question: QuestionOf<Op>,
    timeoutMs: number,
  ): Promise<ReplicaOutcome<Op>> {
    const { address } = member;
    const { self, members } = this.#peers;
    const { id: from, instance, enclave, cluster } = self;
    const asker = { from, instance, enclave, ...(cluster !== undefined && { cluster }) };
    const request: ReplicaRequest<Op> = { ...question, ...asker, ...this.#ports.clock.sent() };
    const outcome = await this.#ports.transport.ask<Op>(address, request, timeoutMs);
    if (outcome.kind !== 'ok') return outcome;
    const { answer } = outcome;
    if (answer.from !== member.id) return { kind: 'misdirected' };
    // The answer tells of newer versions, now expired, of the entries that were given.
    const expired = 'expired' in answer ? (answer.expired ?? []) : [];
    for (const version of expired) this.#applier.mergeExpired(version);
    members.heard(member.id);
    if (member.address === address) members.answered(member.id);
    return outcome;
  }
}
