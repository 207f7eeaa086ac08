import type { Gossip } from '../gossip/gossip.js';
import type { Self } from '../gossip/peers/self.js';
import { SEND_TIMEOUT_MS } from '../gossip/peers/sender.js';
import type { ClusterClock } from '../gossip/ports/cluster-clock.js';
import type { Ports } from '../gossip/ports/ports.js';
import type { Store, StoreObserver } from '../gossip/ports/store.js';
import { within } from '../gossip/ports/timers.js';
import { PendingValues } from '../gossip/replication/writes/writer.js';
import type { ReplicaReply, ReplicaRequest } from '../gossip/wire/requests.js';
import { VOTE_TIMEOUT_MS } from '../gossip/wire/votes.js';
import { Batches } from './batches.js';
import { isJobCall, type JobCall, type JobOutcome, MAX_CALLS, OVERLOADED } from './calls.js';
import { Coordinator } from './coordinator.js';
import { Forwarding } from './forwarding.js';
import { Gate } from './gate.js';
import { Outcomes } from './outcomes.js';
import { Queues } from './queues.js';
import { Takes } from './takes.js';
import { type IndexedStore, TaskIndex } from './task-index.js';
import { TaskKeys } from './task-keys.js';
import { Tickets } from './tickets.js';

/** A member gets a reply after this long even if its call is still running. Peers take a slow connection for broken. */
const REPLY_MS = 250;

const UNSUPPORTED: JobOutcome = { kind: 'declined', why: "another node doesn't support this call; upgrade all nodes" };

/** The calls that do harm if they run after their client has moved on. The others only read, or need a lease. */
const HARMFUL_IF_LATE: ReadonlySet<JobCall['kind']> = new Set([
  'add',
  'take',
  'restore',
  'cancel',
  'clear',
  'increment',
]);
const THAWING: JobOutcome = { kind: 'declined', why: 'the node has just resumed after a pause; try again' };

/** The calls that may come in any number. */
const GATED: readonly JobCall['kind'][] = ['add', 'take', 'get', 'cancel'];

export interface JobsPorts extends Ports {
  readonly clock: ClusterClock;
  readonly store: Store & IndexedStore & { observeReserved(observer: StoreObserver): void };
  readonly standstill?: { readonly isThawing: boolean };
}

/**
 * The entry point to counters and queues. A counter is a key, and so is each task. `Forwarding` brings a call to the
 * `Coordinator`, where `Counters` and `Queues` turn it into a conditional write.
 */
export class Jobs {
  readonly index: TaskIndex;
  /** Runs the takes that may wait. */
  readonly takes: Takes;
  readonly outcomes: Outcomes;
  readonly queues: Pick<Queues, 'listed'>;
  readonly #clock: ClusterClock;
  readonly #standstill: JobsPorts['standstill'];
  readonly #coordinator: Coordinator;
  readonly #forwarding: Forwarding;
  readonly #increments: Batches;
  readonly #tickets: Tickets;
  readonly #values: PendingValues;
  /** The other calls never wait behind these, so that no lease is lost to a burst. */
  readonly #gates: Partial<Record<JobCall['kind'], Gate>>;
  #running = 0;

  constructor(ports: JobsPorts, self: Self, gossip: Gossip, writeTimeoutMs: number, maxTtlSeconds: number) {
    const timeoutMs = writeTimeoutMs || SEND_TIMEOUT_MS;
    this.#clock = ports.clock;
    this.#standstill = ports.standstill;
    this.index = new TaskIndex(ports);
    const queues = new Queues(ports.clock, new TaskKeys(ports, gossip.conditional, maxTtlSeconds), this.index);
    this.queues = queues;
    this.#coordinator = new Coordinator(ports, self, gossip, this.index, queues);
    this.#forwarding = new Forwarding(ports, gossip, this.#coordinator, timeoutMs);
    this.#increments = new Batches((call) => this.#forwarding.send(call));
    this.#tickets = new Tickets(ports.clock, self.instance);
    this.#values = new PendingValues(ports);
    this.#gates = Object.fromEntries(GATED.map((kind) => [kind, new Gate(ports.clock, timeoutMs)]));
    this.takes = new Takes(ports.clock, this.index, (call) => this.run(call));
    this.outcomes = new Outcomes(ports.clock, this.index, (call) => this.run(call));
    ports.store.observeReserved(this.index);
    ports.store.observeReserved(this.outcomes);
    gossip.replica.onJob = (request, isAttached) => this.#receive(request, isAttached);
  }

  /** Runs a call of a client or an attached node. Never rejects. */
  async run(call: JobCall): Promise<JobOutcome> {
    if (HARMFUL_IF_LATE.has(call.kind) && this.#standstill?.isThawing) return THAWING;
    if (call.kind === 'increment') return this.#increments.add(call);
    if (call.kind === 'release') await this.takes.end(call.leaseId);
    const send = (): Promise<JobOutcome> => this.#forwarding.send(call);
    return this.#limited(call, () => this.#gates[call.kind]?.pass(bytesOf(call), send) ?? send());
  }

  stop(): void {
    this.#tickets.stop();
  }

  async #limited(call: JobCall, run: () => Promise<JobOutcome>): Promise<JobOutcome> {
    const bytes = bytesOf(call);
    if (this.#running >= MAX_CALLS || !this.#values.take(bytes, bytes)) return OVERLOADED;
    this.#running++;
    const outcome = await run();
    this.#running--;
    this.#values.release(bytes);
    return outcome;
  }

  async #receive(request: ReplicaRequest<'job'>, isAttached: boolean): Promise<ReplicaReply<'job'>> {
    const { call, ticket, instance, clusterMs = 0 } = request;
    if (!isJobCall(call)) return replyOf(UNSUPPORTED);
    if (isAttached) return replyOf(await this.run(call));
    if (ticket === undefined || instance === undefined) return replyOf(UNSUPPORTED);
    // The sender of an old request may have moved on to another coordinator. If it hasn't, it asks again.
    if (this.#clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS) return { op: 'job' };
    const run = (): Promise<JobOutcome> => this.#limited(call, () => this.#coordinator.run(call));
    const outcome = await within(this.#clock, this.#tickets.once(instance, ticket, run), REPLY_MS);
    return outcome === undefined ? { op: 'job' } : replyOf(outcome);
  }
}

function bytesOf(call: JobCall): number {
  return 'data' in call ? (call.data?.byteLength ?? 0) : 0;
}

function replyOf({ entry, ...outcome }: JobOutcome): ReplicaReply<'job'> {
  return entry === undefined ? { op: 'job', outcome } : { op: 'job', outcome, entry };
}
