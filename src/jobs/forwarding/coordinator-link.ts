import type { Latency } from '../../gossip/peers/latency.js';
import type { Member } from '../../gossip/peers/member.js';
import type { Clock, Timer } from '../../ports/ports.js';
import type { ReplicaClient } from '../../replication/replica-client.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { type JobCall, type JobOutcome, UNKNOWN } from '../calls.js';
import { BATCH_BYTES, decodeOutcomes, encodeCalls, RUNNING, sizeOfCall } from './call-batch.js';

/** A coordinator replies to a batch after this long even if calls are still running, so silence means trouble. */
export const REPLY_MS = 50;
/** A call's outcome is unknown once this many of its requests got no answer. */
const MAX_FAILURES = 2;
/** The pause between the probes of an avoided coordinator. */
const PROBE_MS = 250;

/** A call may wait for the two rounds of the call ahead, and then needs two of its own. */
const WINDOW_ROUNDS = 4;

export interface LinkParts {
  readonly clock: Clock;
  readonly client: Pick<ReplicaClient, 'ask'>;
  readonly latency: Pick<Latency, 'patienceMs'>;
  readonly timeoutMs: number;
  /** A call that needs a majority and changes nothing. */
  readonly probe: JobCall;
  /** Shared by all links, so that a new link to the same process repeats no serial. */
  serials: number;
}

interface OpenCall {
  readonly call: JobCall;
  readonly serial: number;
  readonly deadlineMs: number;
  readonly resolve: (outcome: JobOutcome) => void;
  onSilence: (() => void) | undefined;
  failures: number;
  /** Whether the coordinator has the call, or must not get it anymore. */
  isSent: boolean;
}

/**
 * Sends calls to one coordinator, in batches, and repeats each request until it has an outcome. If the coordinator falls
 * silent or can't decide, it is avoided until it passes a probe.
 */
export class CoordinatorLink {
  readonly instance: string;
  readonly #parts: LinkParts;
  readonly #member: Member;
  /** Lowest serial first. Bounded by the number of calls. */
  readonly #open = new Set<OpenCall>();
  #unsent: OpenCall[] = [];
  #isAvoided = false;
  /** The earliest monotonic time of the next probe. */
  #probeMs = 0;
  #silence: Timer | undefined;

  constructor(parts: LinkParts, member: Member, instance: string) {
    this.#parts = parts;
    this.#member = member;
    this.instance = instance;
  }

  /** The time that a call gets to take effect. It ends soon after the coordinator would count as silent. */
  get windowMs(): number {
    return 3 * REPLY_MS + this.#parts.latency.patienceMs(this.#member, WINDOW_ROUNDS);
  }

  /** Returns whether to send calls here. If not, it probes the coordinator now and then. */
  check(): boolean {
    if (this.#isAvoided && this.#parts.clock.monotonicMs() >= this.#probeMs) void this.#probe();
    return !this.#isAvoided;
  }

  async #probe(): Promise<void> {
    this.#probeMs = Number.POSITIVE_INFINITY;
    this.#isAvoided = isFailure(await this.ask(this.#parts.probe));
    this.#probeMs = this.#parts.clock.monotonicMs() + PROBE_MS;
  }

  /** @param onSilence called at most once. The outcome may still arrive afterwards */
  ask(call: JobCall, onSilence?: () => void): Promise<JobOutcome> {
    const { clock, timeoutMs } = this.#parts;
    return new Promise((resolve) => {
      const serial = ++this.#parts.serials;
      const deadlineMs = clock.monotonicMs() + timeoutMs + VOTE_TIMEOUT_MS;
      const open = { call, serial, deadlineMs, resolve, onSilence, failures: 0, isSent: false };
      this.#open.add(open);
      this.#queue(open);
    });
  }

  #queue(open: OpenCall): void {
    if (this.#unsent.push(open) === 1) this.#parts.clock.setTimer(0, () => this.#flush());
  }

  #flush(): void {
    let batch: OpenCall[] = [];
    let bytes: number = 0;
    for (const open of this.#unsent.splice(0)) {
      const size = sizeOfCall(open.call);
      if (batch.length > 0 && bytes + size > BATCH_BYTES) {
        void this.#request(batch);
        batch = [];
        bytes = 0;
      }
      batch.push(open);
      bytes += size;
    }
    void this.#request(batch);
    this.#listen();
  }

  #listen(): void {
    const { clock, latency } = this.#parts;
    this.#silence ??= clock.setTimer(Math.ceil(2 * REPLY_MS + latency.patienceMs(this.#member)), () => {
      // This process may have been the slow one, so first read what has arrived.
      this.#silence = clock.setTimer(0, () => this.#fellSilent());
    });
  }

  #fellSilent(): void {
    this.#silence = undefined;
    this.#isAvoided ||= this.#open.size > 0;
    for (const open of this.#open) {
      // A call on a queue now goes to the next coordinator.
      open.isSent ||= open.onSilence !== undefined && open.call.kind !== 'increment';
      open.onSilence?.();
      open.onSilence = undefined;
    }
  }

  async #request(batch: readonly OpenCall[]): Promise<void> {
    const { client } = this.#parts;
    const [first] = batch;
    const [oldest] = this.#open;
    if (first === undefined || oldest === undefined) return;
    const rows = batch.map(({ serial, call, isSent }) => ({ serial, call: isSent ? undefined : call }));
    const ticket = { to: this.instance, serial: first.serial, oldest: oldest.serial };
    const call = encodeCalls(rows);
    const result = await client.ask<'job'>(this.#member, { op: 'job', call, ticket }, VOTE_TIMEOUT_MS);
    if (result.kind !== 'ok' || result.answer.instance !== this.instance) {
      for (const open of batch) this.#update(open, ++open.failures < MAX_FAILURES ? undefined : UNKNOWN);
      return;
    }
    const outcomes = decodeOutcomes(result.answer);
    for (const [at, open] of batch.entries()) this.#update(open, outcomes[at]);
    this.#silence?.cancel();
    this.#silence = undefined;
    if (this.#open.size > 0) this.#listen();
  }

  #update(open: OpenCall, reported: JobOutcome | typeof RUNNING | undefined): void {
    open.isSent ||= reported === RUNNING;
    if (typeof reported !== 'object' && this.#parts.clock.monotonicMs() < open.deadlineMs) return this.#queue(open);
    const outcome = typeof reported === 'object' ? reported : UNKNOWN;
    this.#isAvoided ||= isFailure(outcome);
    this.#open.delete(open);
    open.resolve(outcome);
  }
}

/** Whether another coordinator might have done better. A block is the same on all of them. */
function isFailure(outcome: JobOutcome): boolean {
  if (outcome.kind === 'undecided') return outcome.blockedMs === undefined;
  return outcome.kind === 'unknown' || outcome.kind === 'declined';
}
