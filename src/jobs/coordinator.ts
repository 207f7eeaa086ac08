import { isReservedKey } from '../gossip/basics/reserved-keys.js';
import type { Gossip } from '../gossip/gossip.js';
import { isAvailableFor, type Member } from '../gossip/peers/member.js';
import type { Self } from '../gossip/peers/self.js';
import type { ClusterClock } from '../gossip/ports/cluster-clock.js';
import type { Store } from '../gossip/ports/store.js';
import { within } from '../gossip/ports/timers.js';
import { Batches } from './batches.js';
import type { JobCall, JobOutcome } from './calls.js';
import { Counters } from './counters.js';
import { Queues } from './queues.js';
import type { TaskIndex } from './task-index.js';

/** How long a new coordinator may look for tasks that it has missed, before it hands out those that it has. */
const TAKEOVER_MS = 1000;

/** The calls that rely on the index being complete. */
const READS_INDEX: ReadonlySet<JobCall['kind']> = new Set(['take', 'release', 'stats', 'aside']);

const PARTIAL: JobOutcome = {
  kind: 'unsure',
  why: 'the node may lack tasks, because it is full or has a lower --max-ttl than other nodes',
};

/** A running voter that could coordinate. `member` is absent for this node. */
export interface Candidate {
  readonly instance: string;
  readonly member?: Member;
}

/**
 * Runs calls on counters and queues for the whole enclave. Nodes send their calls to the first running voter, so that
 * they don't compete for the same keys. That only saves time: nobody is elected, and any number of nodes may coordinate
 * at once.
 */
export class Coordinator {
  readonly #clock: ClusterClock;
  readonly #self: Self;
  readonly #gossip: Gossip;
  readonly #increments: Batches;
  readonly #index: TaskIndex;
  readonly #queues: Queues;
  /** The last takeover, and the situation in which it started. */
  #takeover: { readonly situation: string; readonly finished: Promise<void> } | undefined;

  constructor(
    ports: { readonly clock: ClusterClock; readonly store: Store },
    self: Self,
    gossip: Gossip,
    index: TaskIndex,
  ) {
    this.#clock = ports.clock;
    this.#self = self;
    this.#gossip = gossip;
    this.#index = index;
    const counters = new Counters(ports, gossip.conditional);
    this.#increments = new Batches((call) => counters.increment(call));
    this.#queues = new Queues(ports, gossip.conditional, index);
  }

  /** The running voters, in the order of the list. */
  get candidates(): readonly Candidate[] {
    const { voterTable, members } = this.#gossip;
    const candidates: Candidate[] = [];
    for (const { id, instance } of voterTable.list?.voters ?? []) {
      const member = members.get(id);
      if (instance === this.#self.instance) candidates.push({ instance });
      else if (member?.extension?.instance === instance && isAvailableFor(member, 'jobs'))
        candidates.push({ instance, member });
    }
    return candidates;
  }

  /** Never rejects. */
  async run(call: JobCall): Promise<JobOutcome> {
    const why = this.#objectionTo(call);
    if (why !== undefined) {
      this.#takeover = undefined;
      return { kind: 'declined', why };
    }
    if (call.kind === 'increment') return this.#increments.add(call);
    if (READS_INDEX.has(call.kind)) await this.#takeOver();
    const outcome = await this.#queues.run(call);
    return outcome.kind === 'empty' && this.#index.isPartial ? PARTIAL : outcome;
  }

  #objectionTo({ kind }: JobCall): string | undefined {
    const { serving, voterTable, repair } = this.#gossip;
    if (serving.refusal !== undefined) return 'the node is leaving the cluster';
    if (voterTable.isMinority) return 'no majority of the voters is answering';
    return READS_INDEX.has(kind) && !repair.hasCaughtUp ? 'the node is still catching up' : undefined;
  }

  /**
   * Catches up if another node may have coordinated since the last call: the list has changed, this node has moved up,
   * or it has been suspected. A task that it has missed would otherwise be overtaken by later ones.
   */
  #takeOver(): Promise<void> {
    const { candidates } = this;
    const place = candidates.findIndex(({ member }) => member === undefined);
    const situation = `${this.#gossip.voterTable.list?.number} ${place} ${this.#self.incarnation}`;
    if (this.#takeover?.situation !== situation) this.#takeover = { situation, finished: this.#catchUp(candidates) };
    return this.#takeover.finished;
  }

  async #catchUp(candidates: readonly Candidate[]): Promise<void> {
    const { conditional, repair } = this.#gossip;
    const late = new AbortController();
    const copies = candidates.map(({ member, instance }) => member && repair.takeFrom(member, instance, late.signal));
    await within(this.#clock, Promise.all([conditional.finishVotes(isReservedKey), ...copies]), TAKEOVER_MS);
    late.abort();
  }
}
