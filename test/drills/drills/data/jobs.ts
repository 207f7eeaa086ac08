import { randomUUID } from 'node:crypto';
import { withFolder } from '../../../../scripts/lib/folder.js';
import type { Figure } from '../../figures.js';
import { Choices } from '../../history/choices.js';
import { CallErrors, clientOf } from '../../jobs/clients.js';
import { CounterLoad } from '../../jobs/counter-load.js';
import { JobFaults } from '../../jobs/faults.js';
import { QueueLoad } from '../../jobs/queue-load.js';
import { isInside, NamespaceNetwork } from '../../network.js';
import { type DrillCluster, loopbackPlaces, withCluster } from '../../nodes.js';
import type { Drill } from '../../options.js';

export const jobs: Drill = {
  name: 'jobs',
  title: 'Clients use counters and a queue, while nodes and workers fail',
  isolated: 'where-possible',
  async run({ nodes, seconds, seed, environment }, progress, print) {
    progress(`seed ${seed}`);
    const network = isInside() ? new NamespaceNetwork(nodes) : undefined;
    const places = network?.places ?? (await loopbackPlaces(nodes));
    const urls = places.map(({ host, port }) => `http://${host}:${port}`);
    const adminToken = randomUUID();
    const play = async (cluster: DrillCluster): Promise<readonly Figure[]> => {
      const faults = new JobFaults({ cluster, network, choices: new Choices(seed), progress }, adminToken);
      await faults.untilRecovered();
      const clients = urls.map((_, first) => clientOf(urls, first));
      const errors = new CallErrors();
      const counters = new CounterLoad(errors);
      const queue = new QueueLoad(urls, errors);
      const stop = new AbortController();
      await Promise.all([
        counters.run(clients, stop.signal),
        queue.run(clients, stop.signal),
        faults.run(seconds * 1000).finally(() => stop.abort()),
      ]);
      const reader = clientOf(urls, 0);
      const figures = [...(await queue.finish(reader, print)), ...(await counters.judge(reader, print))];
      for (const line of errors.lines) print(line);
      return [...faults.figures, ...figures];
    };
    return withFolder((folder) =>
      withCluster(places, { ...environment, REPRAM_ADMIN_TOKEN: adminToken }, play, folder),
    );
  },
};
