// How soon a watcher on another node hears of a write.
import { setTimeout as delay } from 'node:timers/promises';
import { median } from '../../scripts/lib/figures.js';
import type { Repram } from '../../src/client/types.js';
import { msOf } from '../jobs/own-loads.js';
import { TASK } from '../jobs/systems.js';
import type { Sample } from '../measurement.js';

/** A watch gathers events that follow each other closely. This pause makes each write a single event. */
const PAUSE_MS = 25;
const TIMEOUT_MS = 10_000;

let watches = 0;

/** Each client writes `count` keys while the next one watches. Both times start when `put` is called. */
export async function watchDelay(clients: readonly Repram[], count: number): Promise<Sample> {
  const writeMs: number[] = [];
  const heardMs: number[] = [];
  for (const [at, writer] of clients.entries()) {
    const watcher = clients[(at + 1) % clients.length] as Repram;
    const prefix = `watched-${watches++}/`;
    const signal = AbortSignal.timeout(TIMEOUT_MS + 10 * count * PAUSE_MS);
    const changes = watcher.watch(prefix, { existing: true, signal });
    const hear = async (key: string): Promise<void> => {
      for (;;) {
        const { done, value } = await changes.next();
        if (done) throw new Error(`the watcher never heard of ${key}`);
        if (value.key === key) return;
      }
    };
    // The first key shows that the watch has started.
    await writer.put(prefix, TASK);
    await hear(prefix);
    for (let index = 0; index < count; index++) {
      await delay(PAUSE_MS);
      const key = prefix + index;
      const [heard, write] = await Promise.all([msOf(() => hear(key)), msOf(() => writer.put(key, TASK))]);
      heardMs.push(heard);
      writeMs.push(write);
    }
    await changes.return();
  }
  const write = median(writeMs);
  const heard = median(heardMs);
  return { write, heard, ratio: heard / write };
}
