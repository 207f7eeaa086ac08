import type { Self } from '../gossip/peers/self.js';
import { SEND_TIMEOUT_MS } from '../gossip/peers/sender.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { Ports } from '../ports/ports.js';
import type { Store, StoreObserver } from '../ports/store.js';
import { within } from '../ports/timers.js';
import { PendingValues } from '../replication/writes/pending-values.js';
import type { JsonObject } from '../wire/fields.js';
import type { ReplicaReply, ReplicaRequest } from '../wire/requests.js';
import { VOTE_TIMEOUT_MS } from '../wire/votes.js';
import { type AdmittingStore, admit } from './admission.js';
import {
  bytesOf,
  FINISH_VOTES,
  isJobCall,
  isPlace,
  isTimed,
  type JobCall,
  type JobOutcome,
  MAX_CALLS,
  OVERLOADED,
  SHARED_COUNTER,
  UNKNOWN,
} from './calls.js';
import type { ClusterForJobs } from './cluster-for-jobs.js';
import { Batches } from './counters/batches.js';
import { decodeCalls, encodeOutcomes } from './forwarding/call-batch.js';
import { Coordinator } from './forwarding/coordinator.js';
import { REPLY_MS } from './forwarding/coordinator-link.js';
import { Forwarding } from './forwarding/forwarding.js';
import { Gate } from './forwarding/gate.js';
import { Tickets } from './forwarding/tickets.js';
import { Drafts } from './queues/drafts.js';
import { ExpiredTasks } from './queues/expired-tasks.js';
import { Queues } from './queues/queues.js';
import { type IndexedStore, TaskIndex } from './queues/task-index.js';
import { ClaimTurns } from './waiting/claim-turns.js';
import { Lines } from './waiting/lines.js';
import { Outcomes } from './waiting/outcomes.js';
import { Places } from './waiting/places.js';
import { Takes } from './waiting/takes.js';

const UNSUPPORTED: JobOutcome = { kind: 'declined', why: "another node doesn't support this call; upgrade all nodes" };

/** The only protection for a call without a deadline, such as one from curl. */
export const JUST_RESUMED = 'the node has just resumed after a pause; try again';
const THAWING: JobOutcome = { kind: 'declined', why: JUST_RESUMED };

/** The calls that may come in any number, and how many of each run at once. */
const GATED = { add: 128, take: 128, get: 128, cancel: 128, increment: 512 } as const;

interface JobsOptions {
  readonly writeTimeoutMs: number;
  /** The failure detector's timeout, which says how distant an attached node may be. */
  readonly pingTimeoutMs: number;
  readonly hasChildren: () => boolean;
}

export interface JobsPorts extends Ports {
  readonly clock: ClusterClock;
  readonly store: Store & IndexedStore & AdmittingStore & { observeReserved(observer: StoreObserver): void };
  readonly thaw?: { readonly isActive: boolean };
}

/**
 * The entry point to counters and queues. A counter is a key, and so is each task. `Forwarding` brings a call to the
 * `Coordinator`, where `Counters` and `Queues` turn it into a conditional write. Workers and claims wait in `Lines`.
 */
export class Jobs {
  readonly index: TaskIndex;
  /** Runs the takes that may wait. */
  readonly takes: Takes;
  readonly outcomes: Outcomes;
  readonly turns: ClaimTurns;
  readonly places: Places;
  readonly queues: Pick<Queues, 'page' | 'stats'>;
  readonly expired: ExpiredTasks;
  readonly #clock: ClusterClock;
  readonly #store: JobsPorts['store'];
  readonly #thaw: JobsPorts['thaw'];
  readonly #state: ClusterForJobs['state'];
  readonly #coordinator: Coordinator;
  readonly #forwarding: Forwarding;
  readonly #drafts: Drafts;
  readonly #increments: Batches;
  readonly #lines: Lines;
  readonly #tickets: Tickets;
  readonly #values: PendingValues;
  /** The other calls never wait behind these, so that no lease is lost to a burst. */
  readonly #gates: Partial<Record<JobCall['kind'], Gate>>;
  #running = 0;

  constructor(ports: JobsPorts, self: Self, cluster: ClusterForJobs, options: JobsOptions) {
    const { writeTimeoutMs, pingTimeoutMs, hasChildren } = options;
    const timeoutMs = writeTimeoutMs || SEND_TIMEOUT_MS;
    const parts = { ...ports, self, cluster };
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#thaw = ports.thaw;
    this.#state = cluster.state;
    this.index = new TaskIndex(ports, () => cluster.state.now.isCache);
    this.#drafts = new Drafts(parts);
    this.expired = new ExpiredTasks(parts, this.index);
    const queues = new Queues(parts, this.index, this.#drafts, this.expired);
    this.queues = queues;
    this.#coordinator = new Coordinator(parts, this.index, queues);
    this.#forwarding = new Forwarding(parts, this.#coordinator, timeoutMs);
    this.#increments = new Batches(ports.clock, (call) => this.#send(call));
    this.#tickets = new Tickets(ports, self.instance);
    this.#values = new PendingValues(ports);
    this.#gates = Object.fromEntries(
      Object.entries(GATED).map(([kind, most]) => [kind, new Gate(ports.clock, timeoutMs, most)]),
    );
    this.places = new Places(parts, hasChildren);
    this.#lines = new Lines({
      clock: ports.clock,
      places: this.places,
      instance: self.instance,
      leastPatienceMs: pingTimeoutMs / 10,
      patienceMs: (id) => cluster.latency.patienceMs(cluster.members.get(id), 2),
    });
    this.turns = new ClaimTurns(parts, this.places, this.#lines);
    this.takes = new Takes(ports.clock, this.index, this.#lines, (call) => this.run(call));
    this.outcomes = new Outcomes(ports.clock, this.index, (call) => this.run(call));
    for (const observer of [this.index, this.outcomes, this.places, this.expired])
      ports.store.observeReserved(observer);
    cluster.repair.missedWrites.gaps.subscribe(() => this.outcomes.wakeAll());
    cluster.replica.onJob = (request, isAttached) => this.#receive(request, isAttached);
  }

  /**
   * Runs a call of a client or an attached node. Never rejects.
   *
   * @param source the caller's address, if `Store.admitsFrom` applies to the call
   */
  run(call: JobCall, source?: string): Promise<JobOutcome> {
    if (source !== undefined) return admit(this.#store, source, call, (admitted) => this.run(admitted));
    if (isTimed(call) && call.untilMs === undefined && this.#thaw?.isActive) return Promise.resolve(THAWING);
    if (call.kind === 'increment') return this.#increments.add(call);
    const run = (): Promise<JobOutcome> => this.#limited(call, () => this.#send(call));
    return call.kind === 'release' ? this.takes.end(call).then(run) : run();
  }

  stop(): void {
    this.#tickets.stop();
    this.#lines.stop();
    this.expired.stop();
  }

  #send(call: JobCall): Promise<JobOutcome> {
    const forward = (sent: JobCall): Promise<JobOutcome> => this.#forwarding.send(sent);
    const send = (): Promise<JobOutcome> =>
      call.kind === 'add' ? this.#drafts.add(call, this.#coordinator.isSelf, forward) : forward(call);
    return this.#gates[call.kind]?.pass(bytesOf(call), send) ?? send();
  }

  /** A flood of new work leaves room for the calls of workers that have a lease. */
  async #limited(call: JobCall, run: () => Promise<JobOutcome>): Promise<JobOutcome> {
    const [bytes, most] = [bytesOf(call), call.kind in GATED ? MAX_CALLS : 2 * MAX_CALLS];
    if (this.#running >= most || (bytes > 0 && !this.#values.take(bytes, bytes))) return OVERLOADED;
    this.#running++;
    const outcome = await run();
    this.#running--;
    this.#values.release(bytes);
    return outcome;
  }

  async #receive(request: ReplicaRequest<'job'>, isAttached: boolean): Promise<ReplicaReply<'job'>> {
    const { call, ticket, instance, clusterMs = 0, source } = request;
    if (isAttached) return this.#receiveOfAttached(call, source);
    if (call['kind'] === FINISH_VOTES.kind) return this.#coordinator.finishVotes().then(() => ({ op: 'job' }));
    if (call['kind'] === SHARED_COUNTER) return this.#receiveShared(call);
    const rows = decodeCalls(call);
    if (rows === undefined || ticket === undefined || instance === undefined) return replyOf(UNSUPPORTED);
    // The sender of an old request may have moved on to another coordinator. If it hasn't, it asks again.
    if (this.#clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS) return { op: 'job' };
    const { to, oldest } = ticket;
    const outcomes: (JobOutcome | undefined)[] = [];
    const running = rows.map(async ({ serial, call: each }, at) => {
      outcomes[at] = undefined;
      outcomes[at] = await this.#tickets.once(instance, { to, serial, oldest }, () => this.#coordinate(each, source));
    });
    await within(this.#clock, Promise.all(running), REPLY_MS);
    // The sender may be cut off too. It only finds that out when it asks the other voters.
    return encodeOutcomes(this.#state.now.isCutOff ? outcomes.map((outcome) => outcome ?? UNKNOWN) : outcomes);
  }

  #receiveShared({ key }: JsonObject): ReplicaReply<'job'> {
    // Only stored keys count, which bounds their length.
    if (typeof key === 'string' && this.#store.lastVersion(key) !== undefined)
      this.#coordinator.counters.markShared(key);
    return { op: 'job' };
  }

  async #receiveOfAttached(call: JsonObject, source: string | undefined): Promise<ReplicaReply<'job'>> {
    if (isJobCall(call)) return replyOf(await this.run(call, source));
    if (!isPlace(call)) return replyOf(UNSUPPORTED);
    this.places.publish(call, source);
    return { op: 'job' };
  }

  #coordinate(call: JsonObject | undefined, source: string | undefined): Promise<JobOutcome> {
    if (call === undefined || !isJobCall(call)) return Promise.resolve(call ? UNSUPPORTED : UNKNOWN);
    const run = (job: JobCall): Promise<JobOutcome> => this.#limited(job, () => this.#coordinator.run(job));
    return source === undefined ? run(call) : admit(this.#store, source, call, run);
  }
}

function replyOf({ entry, ...outcome }: JobOutcome): ReplicaReply<'job'> {
  return entry === undefined ? { op: 'job', outcome } : { op: 'job', outcome, entry };
}
