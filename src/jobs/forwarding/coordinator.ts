import type { RunningVoter } from '../../gossip/peers/latency.js';
import { whyBehind, whyNotServing } from '../../gossip/state/node-state.js';
import type { JobCall, JobOutcome } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { Batches } from '../counters/batches.js';
import { Counters } from '../counters/counters.js';
import type { Conversion } from '../older/conversion.js';
import type { QueueListing } from '../queues/queue-listing.js';
import type { Queues } from '../queues/queues.js';

interface QueueParts {
  readonly queues: Queues;
  readonly listing: QueueListing;
  readonly conversion: Conversion;
}

/**
 * Runs calls on counters and queues for the whole enclave. Nodes send their calls to the first candidate, so that
 * they don't compete for the same keys. That only saves time: nobody is elected, and any number of nodes may coordinate
 * at once.
 */
export class Coordinator {
  readonly counters: Pick<Counters, 'isShared' | 'markShared'>;
  readonly #parts: JobParts & QueueParts;
  readonly #increments: Batches;

  constructor(parts: JobParts & QueueParts) {
    this.#parts = parts;
    const counters = new Counters(parts, () => parts.cluster.latency.votersInOrder[0]?.member === undefined);
    this.counters = counters;
    this.#increments = new Batches(parts.clock, (call) => counters.increment(call));
  }

  /** Returns the voters to ask, in order. */
  candidatesFor({ kind }: JobCall): readonly RunningVoter[] {
    const { cluster, conversion } = this.#parts;
    return kind === 'increment' ? cluster.latency.votersInOrder : conversion.withQueues(cluster.latency.votersInOrder);
  }

  /** Never rejects. */
  run(call: JobCall): Promise<JobOutcome> {
    const why = this.#objectionTo(call);
    if (why !== undefined) return Promise.resolve({ kind: 'declined', why });
    if (call.kind === 'increment') return this.#increments.add(call);
    return call.kind === 'queues' ? this.#parts.listing.page(call) : this.#parts.queues.run(call);
  }

  #objectionTo({ kind }: JobCall): string | undefined {
    const state = this.#parts.cluster.state.now;
    if (whyNotServing(state) !== undefined) return 'the node is leaving the cluster';
    if (whyBehind(state) === 'no-majority') return 'no majority of the voters is answering';
    return kind === 'increment' || this.#parts.conversion.isSwitched ? undefined : 'no voter of 0.10.0 is answering';
  }
}
