// Compares the write rates of two builds at several cluster sizes.
import { kindOf } from '../../scripts/live-wire-compat/cluster/nodes.js';
import type { MeasurementPlan, MeasurementResult } from '../measurement.js';
import { cpuSecondsOf, untilRested } from '../nodes.js';
import { clusterOf } from './comparison.js';
import { rawGenerator } from './raw-client.js';
import { systemOf } from './session.js';
import { type RunningSystem, type TargetMeasurement, warmUp, withAllRunning } from './targets.js';

const SIZES = [3, 5, 16] as const;
/** Spread evenly over the nodes, because a write may cost more on a node that isn't a voter. */
const CONNECTIONS = 64;
/**
 * The rate falls with the number of nodes. Scaling the keys by this factor ÷ nodes keeps all turns about equally long.
 */
const KEYS_FACTOR = 2.25;
const REST_MS = 300;

export const sizes: TargetMeasurement = {
  id: 'sizes',
  title: `New keys with 1 KiB values, about ${CONNECTIONS} connections spread over all nodes`,
  rivals: [],
  async run(systems, { runs, loadSeconds, warmUpSeconds }, takeTurns) {
    const results: MeasurementResult[] = [];
    for (const size of SIZES) {
      const resized = systems.map(({ template }) => systemOf(kindOf(template), size));
      const result = await withAllRunning(resized, size * (runs + 1), async (running) => {
        for (const { servers } of running) await untilRested(servers.processes);
        await takeTurns(warmUp(planOf(size, warmUpSeconds)), running, 1);
        return takeTurns(planOf(size, loadSeconds), running, runs);
      });
      results.push(result);
    }
    return { id: sizes.id, title: sizes.title, subjects: systems, rows: results.flatMap(({ rows }) => rows) };
  },
};

function planOf(size: number, seconds: number): MeasurementPlan<RunningSystem> {
  const id = `sizes.${size}`;
  const share = {
    workload: 'put',
    connections: Math.round(CONNECTIONS / size),
    seconds: (seconds * KEYS_FACTOR) / size / size,
  } as const;
  return {
    id,
    title: `${size} nodes`,
    figures: [
      { id: `${id}.rate`, title: `${size} nodes: writes of new keys`, unit: '/s', better: 'higher' },
      { id: `${id}.cpu`, title: '  CPU per write, all nodes', unit: 'µs', better: 'lower' },
      { id: `${id}.unexpected`, title: '  not answered with 201', unit: '', better: 'lower' },
    ],
    run: async ({ protocol, servers, newKeys }) => {
      const cpuBefore = cpuSecondsOf(servers.processes);
      const startedMs = performance.now();
      const loads = await Promise.all(
        servers.ports.map((port) =>
          rawGenerator(protocol).run({ ...share, cluster: clusterOf({ ...servers, port }, newKeys) }),
        ),
      );
      const elapsedSeconds = (performance.now() - startedMs) / 1000;
      // Values keep spreading after their 201. That work must not slow down the other build's turn.
      await untilRested(servers.processes, REST_MS);
      const writes = loads.reduce((sum, { requests }) => sum + requests, 0);
      return {
        [`${id}.rate`]: writes / elapsedSeconds,
        [`${id}.cpu`]: ((cpuSecondsOf(servers.processes) - cpuBefore) * 1e6) / writes,
        [`${id}.unexpected`]: loads.reduce((sum, { unexpected }) => sum + unexpected, 0),
      };
    },
  };
}
