// Many clients read, change and write one key.
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import type { ClientSetup } from '../clients/orders.js';
import { msOf } from '../jobs/own-loads.js';
import { connectRepram } from '../jobs/systems.js';
import type { Sample } from '../measurement.js';
import { expectCount } from './rates.js';

const KEY = 'busy';

/** Adds one to the key, retries after conflicts, and returns the new value. */
type Raise = () => Promise<number | undefined>;

async function repramRaise(ports: readonly number[], at: number): Promise<Raise> {
  const client = await connectRepram(ports, at);
  return async () => (await client.update(KEY, (entry) => (entry?.json<number>() ?? 0) + 1))?.value;
}

async function redisRaise([port]: readonly number[]): Promise<Raise> {
  const { createClient, WatchError } = await import('@redis/client');
  const client = await createClient({ url: `redis://${LOOPBACK}:${port}` }).connect();
  return async () => {
    for (;;) {
      const [, text] = await Promise.all([client.watch(KEY), client.get(KEY)]);
      const value = Number(text) + 1;
      try {
        await client.multi().set(KEY, value).exec();
        return value;
      } catch (error) {
        if (!(error instanceof WatchError)) throw error;
      }
    }
  };
}

/** The clients are spread over the servers, and each makes one call at a time. */
export async function updateTurns(
  { system, ports }: ClientSetup,
  clients: number,
): Promise<(count: number) => Promise<Sample>> {
  const connect = system === 'repram' ? repramRaise : redisRaise;
  const raises = await Promise.all(Array.from({ length: clients }, (_, at) => connect(ports, at)));
  let total = 0;
  return async (count) => {
    let left = count;
    let highest = 0;
    const run = async (raise: Raise): Promise<void> => {
      while (left-- > 0) {
        const value = (await raise()) ?? 0;
        highest = Math.max(highest, value);
      }
    };
    const ms = await msOf(() => Promise.all(raises.map(run)));
    total += count;
    expectCount('applied updates', highest, total);
    return { update: ms / count };
  };
}
