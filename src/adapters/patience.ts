import { durationText } from '../basics/duration.js';
import { NotReachable, OutcomeUnknown, type Repram, Unconfirmed, type Written } from '../client/index.js';
import { afterSilence } from '../client/time.js';

/** A visitor can't wait for the client's timeout. A cut-off node may hold a write for 5 s, and a failover takes 2 s. */
const SILENCE_MS = 7000;

type Call<T> = (signal: AbortSignal) => Promise<T>;

const ofClients = new WeakMap<Repram, Patience>();

/** All stores on a client share what they know about its cluster. */
export function patienceOf(client: Repram): Patience {
  const patience = ofClients.get(client) ?? new Patience();
  ofClients.set(client, patience);
  return patience;
}

/**
 * Ends calls early if the cluster has no majority. While a majority answers other calls, a slow call is probably just
 * queued, so only the client's timeout applies.
 */
export class Patience {
  /** The number of calls that a majority has answered. */
  #answers = 0;

  /** Runs a quorum read. */
  read<T>(call: Call<T>, silenceMs: number = SILENCE_MS): Promise<T> {
    return this.#run(call, silenceMs, NotReachable);
  }

  /** Runs a plain write. Some clusters and clients let it succeed without a majority. */
  put(call: Call<Written>): Promise<Written> {
    return this.#run(call, SILENCE_MS, Unconfirmed, ({ quorum }) => quorum);
  }

  /** Runs a write that needs a vote. */
  change<T>(call: Call<T>): Promise<T> {
    return this.#run(call, SILENCE_MS, OutcomeUnknown);
  }

  /** Runs such a write for each item, with one signal. It throws only after all have ended, so that none comes later. */
  changeEach<Item, T>(items: readonly Item[], call: (item: Item, signal: AbortSignal) => Promise<T>): Promise<T[]> {
    const counted = (result: T): T => {
      this.#answers++;
      return result;
    };
    return this.change(async (signal) => {
      const calls = items.map((item) => call(item, signal).then(counted));
      await Promise.allSettled(calls);
      return Promise.all(calls);
    });
  }

  async #run<T>(
    call: Call<T>,
    silenceMs: number,
    Failure: new (message: string) => Error,
    isFromMajority: (result: T) => boolean = () => true,
  ): Promise<T> {
    const controller = new AbortController();
    const onSilence = (): void => controller.abort(new Failure(silenceText(silenceMs)));
    const cancel = afterSilence(silenceMs, () => this.#answers, onSilence);
    try {
      const result = await call(controller.signal);
      if (isFromMajority(result)) this.#answers++;
      return result;
    } finally {
      cancel();
    }
  }
}

function silenceText(ms: number): string {
  return `the call did not succeed within ${durationText(ms)}; the nodes may be down, blocked or rate limiting this client; run 'repram-node status'`;
}
