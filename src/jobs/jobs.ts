import type { Self } from '../gossip/peers/self.js';
import { SEND_TIMEOUT_MS } from '../gossip/peers/sender.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { Ports } from '../ports/ports.js';
import type { LogKeeper, StoreObserver } from '../ports/store.js';
import { within } from '../ports/timers.js';
import type { JobSender } from '../replication/replica-handler.js';
import { PendingValues } from '../replication/writes/pending-values.js';
import type { JsonObject } from '../wire/fields.js';
import { PREVIOUS_PROTOCOL } from '../wire/protocol.js';
import type { ReplicaReply, ReplicaRequest } from '../wire/requests.js';
import { VOTE_TIMEOUT_MS } from '../wire/votes.js';
import { Admission, type AdmittingStore } from './admission.js';
import {
  bytesOf,
  isJobCall,
  isPlace,
  isTimed,
  type JobCall,
  type JobOutcome,
  MAX_CALLS,
  OVERLOADED,
  QUEUE_NAMES,
  SHARED_COUNTER,
  UNKNOWN,
} from './calls.js';
import type { ClusterForJobs, JobParts } from './cluster-for-jobs.js';
import { Batches } from './counters/batches.js';
import { decodeCalls, encodeOutcomes } from './forwarding/call-batch.js';
import { Coordinator } from './forwarding/coordinator.js';
import { REPLY_MS } from './forwarding/coordinator-link.js';
import { Forwarding } from './forwarding/forwarding.js';
import { Gate } from './forwarding/gate.js';
import { Tickets } from './forwarding/tickets.js';
import { Gaps } from './log/gaps.js';
import { HeadGuard } from './log/head-guard.js';
import { LogWriter } from './log/log-writer.js';
import { Logs } from './log/logs.js';
import { Conversion } from './older/conversion.js';
import { outcomeForOlder, runSingly } from './older/older-calls.js';
import { FINISH_VOTES } from './older/survey.js';
import { QueueCopies } from './queues/queue-copies.js';
import { QueueListing } from './queues/queue-listing.js';
import { Queues } from './queues/queues.js';
import { Upkeep } from './queues/upkeep.js';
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

interface ObservedStore {
  setKeeper(keeper: LogKeeper): void;
  observeReserved(observer: StoreObserver): void;
}

export interface JobsPorts extends Ports {
  readonly clock: ClusterClock;
  readonly store: JobParts['store'] & AdmittingStore & ObservedStore;
  readonly thaw?: { readonly isActive: boolean };
}

/**
 * The entry point to counters and queues. A counter is a key, and a queue is a log. `Forwarding` brings a call to the
 * `Coordinator`, where `Counters` and `Queues` turn it into a conditional write. Workers and claims wait in `Lines`.
 */
export class Jobs {
  readonly copies: QueueCopies;
  readonly logs: Logs;
  /** Runs the takes that may wait. */
  readonly takes: Takes;
  readonly outcomes: Outcomes;
  readonly turns: ClaimTurns;
  readonly places: Places;
  readonly #clock: ClusterClock;
  readonly #store: JobsPorts['store'];
  readonly #thaw: JobsPorts['thaw'];
  readonly #state: ClusterForJobs['state'];
  readonly #coordinator: Coordinator;
  readonly #forwarding: Forwarding;
  readonly #admission: Admission;
  readonly #conversion: Conversion;
  readonly #listing: QueueListing;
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
    const logs = new Logs(parts);
    const conversion = new Conversion(parts, logs);
    const gaps = new Gaps(parts, logs);
    const guard = new HeadGuard(parts, logs, gaps);
    const writer = new LogWriter(parts, logs, conversion);
    const upkeep = new Upkeep({ ...parts, logs, writer, gaps, conversion });
    const queues = new Queues(parts, logs, writer, upkeep);
    this.logs = logs;
    this.copies = new QueueCopies(parts, logs, conversion);
    this.#conversion = conversion;
    this.#admission = new Admission(ports.clock, ports.store, logs);
    this.#listing = new QueueListing(parts, logs, queues, conversion);
    this.#coordinator = new Coordinator({ ...parts, queues, listing: this.#listing, conversion });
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
    this.takes = new Takes(ports.clock, this.copies, this.#lines, (call) => this.run(call));
    this.outcomes = new Outcomes(ports.clock, this.copies, (call) => this.run(call));

    ports.store.setKeeper(logs);
    for (const observer of [this.outcomes, this.places, conversion]) ports.store.observeReserved(observer);
    logs.onChange = (queue) => this.takes.changed(queue);
    logs.onTick = () => {
      this.#admission.review();
      void upkeep.tick();
    };
    conversion.onChange = (queue, id) => {
      this.takes.changed(queue);
      if (id !== undefined) this.outcomes.wake(queue, id);
    };
    cluster.registers.guard = {
      verdictOn: (step, own) => guard.verdictOn(step, own),
      isClosedToOlder: (key) => conversion.isClosedToOlder(key),
      hasLogs: () => logs.hasHeads,
    };
    cluster.repair.missedWrites.gaps.subscribe(() => this.outcomes.wakeAll());
    cluster.replica.onJob = (request, sender) => this.#receive(request, sender);
  }

  /**
   * Runs a call of a client or an attached node. Never rejects.
   *
   * @param source the caller's address, if `Store.admitsFrom` applies to the call
   */
  run(call: JobCall, source?: string): Promise<JobOutcome> {
    if (source !== undefined) return this.#admission.admit(source, call, (admitted) => this.run(admitted));
    if (isTimed(call) && call.untilMs === undefined && this.#thaw?.isActive) return Promise.resolve(THAWING);
    if (call.kind === 'increment') return this.#increments.add(call);
    if (call.kind === 'list' && this.#conversion.callsOlder) return runSingly(call, (single) => this.run(single));
    const run = (): Promise<JobOutcome> => this.#limited(call, () => this.#send(call));
    return call.kind === 'release' ? this.takes.end(call).then(run) : run();
  }

  stop(): void {
    this.#tickets.stop();
    this.#lines.stop();
    this.logs.stop();
  }

  #send(call: JobCall): Promise<JobOutcome> {
    const send = (): Promise<JobOutcome> => this.#forwarding.send(call);
    return this.#gates[firstKindOf(call)]?.pass(bytesOf(call), send) ?? send();
  }

  /** A flood of new work leaves room for the calls of workers that have a lease. */
  async #limited(call: JobCall, run: () => Promise<JobOutcome>): Promise<JobOutcome> {
    const bytes = bytesOf(call);
    const count = call.kind === 'list' ? call.calls.length : 1;
    const most = firstKindOf(call) in GATED ? MAX_CALLS : 2 * MAX_CALLS;
    if (this.#running >= most || (bytes > 0 && !this.#values.take(bytes, bytes))) return OVERLOADED;
    this.#running += count;
    const outcome = await run();
    this.#running -= count;
    this.#values.release(bytes);
    return outcome;
  }

  async #receive(request: ReplicaRequest<'job'>, sender: JobSender): Promise<ReplicaReply<'job'>> {
    const { call, ticket, instance, clusterMs = 0, source } = request;
    if (sender.isAttached) return this.#receiveOfAttached(call, sender, source);
    if (call['kind'] === FINISH_VOTES.kind)
      return { op: 'job', outcome: { isFinished: await this.#conversion.finishVotes() } };
    if (call['kind'] === QUEUE_NAMES)
      return { op: 'job', outcome: { names: this.#listing.ownNames(String(call['first'])) } };
    if (call['kind'] === SHARED_COUNTER) return this.#receiveShared(call);
    const rows = decodeCalls(call);
    if (rows === undefined || ticket === undefined || instance === undefined) return replyOf(UNSUPPORTED);
    // The sender of an old request may have moved on to another coordinator. If it hasn't, it asks again.
    if (this.#clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS) return { op: 'job' };
    const { to, oldest } = ticket;
    const outcomes: (JobOutcome | undefined)[] = [];
    const running = rows.map(async ({ serial, call: each }, at) => {
      outcomes[at] = undefined;
      outcomes[at] = await this.#tickets.once(instance, { to, serial, oldest }, () =>
        this.#coordinate(each, sender, source),
      );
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

  async #receiveOfAttached(
    call: JsonObject,
    sender: JobSender,
    source: string | undefined,
  ): Promise<ReplicaReply<'job'>> {
    if (isJobCall(call)) return replyOf(await this.#answer(call, sender, this.run(call, source)));
    if (!isPlace(call)) return replyOf(UNSUPPORTED);
    this.places.publish(call, source);
    return { op: 'job' };
  }

  #coordinate(call: JsonObject | undefined, sender: JobSender, source: string | undefined): Promise<JobOutcome> {
    if (call === undefined || !isJobCall(call)) return Promise.resolve(call ? UNSUPPORTED : UNKNOWN);
    const run = (job: JobCall): Promise<JobOutcome> => this.#limited(job, () => this.#coordinator.run(job));
    return this.#answer(call, sender, source === undefined ? run(call) : this.#admission.admit(source, call, run));
  }

  #answer(call: JobCall, { protocol }: JobSender, running: Promise<JobOutcome>): Promise<JobOutcome> {
    if (protocol !== PREVIOUS_PROTOCOL) return running;
    return running.then((outcome) => outcomeForOlder(call, outcome, this.#clock.nowMs()));
  }
}

/** A list is limited like its first call. */
function firstKindOf(call: JobCall): JobCall['kind'] {
  return call.kind === 'list' ? (call.calls[0]?.kind ?? call.kind) : call.kind;
}

function replyOf({ entry, ...outcome }: JobOutcome): ReplicaReply<'job'> {
  return entry === undefined ? { op: 'job', outcome } : { op: 'job', outcome, entry };
}
