import { running, SimCluster } from '../cluster.js';
import { Callers } from '../jobs/callers.js';
import { ONE_LEASE } from '../jobs/working.js';
import type { Scenario } from '../scenario.js';

/** Longer than the minute for which voters may block all keys. */
const leaseSeconds = 90;
const queue = 'jobs';

export const leaseAcrossRestart: Scenario = {
  name: 'lease-across-restart',
  summary: 'all voters are killed, and a leased task is added again; nobody gets it until the lease has expired',
  isUnrestricted: true,
  play: async (world) => {
    const cluster = await running(new SimCluster(world, { haveDisks: true }), 3);
    const callers = new Callers(world);
    const leasedMs: number[] = [];
    const addAndTake = async (): Promise<void> => {
      const task = { id: 'task', data: Buffer.from('task'), ttlSeconds: 3600, delayMs: 0, maxAttempts: 3 };
      await callers.call({ kind: 'add', queue, requestId: callers.newId(), ...task });
      const { outcome, startMs } = await callers.call({ kind: 'take', queue, leaseId: callers.newId(), leaseSeconds });
      if (outcome.kind === 'leased') leasedMs.push(leasedMs.length === 0 ? startMs : world.elapsedMs);
    };
    await world.run(10_000);
    void addAndTake();
    await world.run(2000);
    for (const node of cluster.nodes) world.kill(node);
    await cluster.startAll();
    for (let seconds = 0; seconds < leaseSeconds + 30 && leasedMs.length < 2; seconds += 5) {
      void addAndTake();
      await world.run(5000);
    }
    const [firstMs = 0, secondMs] = leasedMs;
    if (secondMs === undefined) world.violated('a task is free after its lease', `${leasedMs.length} of 2 leases`);
    else if (secondMs - firstMs < leaseSeconds * 1000)
      world.violated(ONE_LEASE, `leased at ${leasedMs.join(' and ')} ms`);
    await world.run(0);
  },
};
