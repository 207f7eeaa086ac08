import type { DetectorTiming } from '../gossip/membership/timing.js';
import { isGone, type Member } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { hasStalled } from '../gossip/peers/stalls.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { counters } from '../ports/ports.js';
import type { ReplicaOutcome } from '../ports/transport.js';
import type { QuestionOf, ReplicaAnswer, ReplicaOp, ReplicaRequest } from '../wire/requests.js';
import type { Applier } from './receiving/receiver.js';

/** Maximum number of attempts for a repair request that times out. Only members that are still `alive` are retried. */
const MAX_ATTEMPTS = 3;

/** The throughput assumed until a peer shows progress. A proxy may hide the progress of an upload. */
const SLOWEST_BYTES_PER_MS = 250;

/**
 * Returns how long a request that transfers `bytes` of entries may go without any sign of progress. After the first
 * sign, the transport waits for as long as the progress continues.
 */
export function askTimeoutMs(answerTimeoutMs: number, bytes: number): number {
  return answerTimeoutMs + bytes / SLOWEST_BYTES_PER_MS;
}

const REASONS = {
  refused: 'connection refused or address unreachable',
  reset: 'connection reset',
  timeout: 'request timed out',
  aborted: 'this node closed the connection',
  overflow: 'too much data is already queued for the peer',
  misdirected: "a different node answered at the peer's address",
  foreign: "a node from another cluster answered at the peer's address",
  stale: 'the reply arrived too late',
  busy: 'the peer is busy',
  unreadable: "the reply is malformed or not signed with one of this node's secrets",
} as const;

/** Returns a readable reason for a failed request. */
function reasonOf(outcome: Exclude<ReplicaOutcome, { readonly kind: 'ok' }>): string {
  return outcome.kind === 'rejected' ? `the peer returned status ${outcome.status}` : REASONS[outcome.kind];
}

/** Sends requests to enclave members over the replica channel. Upstream nodes don't support it. */
export class ReplicaClient {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #answerTimeoutMs: number;
  readonly #counters;

  /** @param timing the failure detector's timing. Repair requests time out after twice its probe timeout */
  constructor(ports: ClusterPorts, peers: Peers, applier: Applier, timing: DetectorTiming) {
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    this.#answerTimeoutMs = 2 * timing.timeoutMs;
    this.#counters = counters(ports.metrics, {
      repram_replica_questions_failed_total: 'Requests to other replicas that failed.',
    });
  }

  /**
   * Sends one request and waits for the reply. Requests are idempotent, so it retries once if the connection is reset.
   * Never rejects.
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
    if (outcome.kind !== 'ok') this.#counters.repram_replica_questions_failed_total.inc();
    return outcome;
  }

  /**
   * Sends a repair request that transfers `bytes` of entries in either direction. Retries after a timeout, so that one
   * lost message doesn't abort a long session. Each attempt waits longer, because the line may be busy. On failure, it
   * resolves with `undefined` and passes the reason to `tellWhy`. Never rejects.
   */
  async askForRepair<Op extends ReplicaOp>(
    member: Member,
    question: QuestionOf<Op>,
    bytes = 0,
    tellWhy: (reason: string) => void = () => undefined,
  ): Promise<ReplicaAnswer<Op> | undefined> {
    for (let attempt = 1; ; attempt++) {
      const outcome = await this.ask(member, question, askTimeoutMs(attempt * this.#answerTimeoutMs, bytes));
      if (outcome.kind === 'ok') return outcome.answer;
      if (hasStalled(outcome)) this.#peers.stalls.timedOut(member);
      if (outcome.kind !== 'timeout' || attempt === MAX_ATTEMPTS || member.state !== 'alive') {
        tellWhy(reasonOf(outcome));
        return undefined;
      }
    }
  }

  /** Sends the request once. Checks who replied, because a different node may have started at the member's address. */
  async #once<Op extends ReplicaOp>(
    member: Member,
    question: QuestionOf<Op>,
    timeoutMs: number,
  ): Promise<ReplicaOutcome<Op>> {
    const { address } = member;
    const { self, members, filter, silent, roundTrips } = this.#peers;
    const { id: from, instance, enclave, cluster } = self;
    const { purges } = this.#applier;
    const own = { from, instance, enclave, purges: purges.stamp };
    const asker = cluster === undefined ? own : Object.assign(own, { cluster });
    // Votes are a hot path, and V8 builds a new hidden class for each object that is spread and then extended.
    const request: ReplicaRequest<Op> = Object.assign(asker, question, this.#ports.clock.sent());
    const sentMs = this.#ports.clock.monotonicMs();
    const outcome = filter.answer(member, await this.#ports.transport.ask<Op>(address, request, timeoutMs));
    silent.record(member, outcome, sentMs, timeoutMs);
    if (outcome.kind !== 'ok') return outcome;
    const { answer } = outcome;
    if (answer.from !== member.id) return { kind: 'misdirected' };
    if (request.op === 'vote' || request.op === 'job') roundTrips.record(member, sentMs, request.op === 'job');
    if (!member.isNonVoting && !isGone(member)) purges.hear(answer.purges);
    purges.unconfirmed.exposeAll();
    // The reply may report that newer versions of the entries we sent have already expired.
    const expired = 'expired' in answer ? (answer.expired ?? []) : [];
    for (const version of expired) this.#applier.mergeExpired(version);
    members.heard(member.id);
    if (member.address === address) members.answered(member.id);
    return this.#mayHaveDeletedValue(answer as ReplicaAnswer) ? { kind: 'stale' } : outcome;
  }

  /** A member that has missed a purge can't answer a read with an old copy. Nor is that key known to be absent. */
  #mayHaveDeletedValue(answer: ReplicaAnswer): boolean {
    return (
      answer.op === 'read' && answer.entry !== undefined && this.#applier.purges.refuses(answer.entry, answer.purges)
    );
  }
}
