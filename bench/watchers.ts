import { once } from 'node:events';
import { type ClientRequest, get, type IncomingMessage } from 'node:http';
import { residentMiB } from '../scripts/lib/node-process.js';
import { clusterOfNodes, fill, loadFigures, loadSample, runWarmLoad } from './load.js';
import type { Conditions, Measurement, Sample } from './measurement.js';
import { withNode } from './nodes.js';

const WATCHERS = 1000;

/** The prefixes to watch in each row. The load's keys start with `task-` and ten digits, the first of them below 5. */
const CASES: Readonly<Record<string, { readonly title: string; readonly prefixes: readonly string[] }>> = {
  none: { title: 'no watcher', prefixes: [] },
  one: { title: 'one watcher of other keys', prefixes: ['inbox/'] },
  others: { title: `${WATCHERS} watchers of other keys`, prefixes: many((at) => `inbox/${at}/`) },
  own: {
    title: `${WATCHERS} watchers of their own keys`,
    prefixes: many((at) => `task-${String(at).padStart(4, '0')}`),
  },
};

function many(prefixOf: (at: number) => string): readonly string[] {
  return Array.from({ length: WATCHERS }, (_, at) => prefixOf(at));
}

/** Measures what open `/v1/watch` streams add to the cost of a write. */
export const watchers: Measurement = {
  id: 'watchers',
  title: 'PUT 1 KiB, one node, 16 connections',
  figures: () =>
    Object.entries(CASES).flatMap(([id, { title }]) => [
      ...loadFigures(`watchers.${id}`, 'overwrite', title),
      { id: `watchers.${id}.rss`, title: '  resident memory', unit: 'MiB', better: 'lower' } as const,
    ]),
  run: async (conditions: Conditions): Promise<Sample> => {
    const samples: Sample[] = [];
    for (const [id, { prefixes }] of Object.entries(CASES)) samples.push(await measure(conditions, id, prefixes));
    return Object.assign({}, ...samples);
  },
};

function measure(conditions: Conditions, id: string, prefixes: readonly string[]): Promise<Sample> {
  return withNode(conditions.kind, async (node) => {
    await fill(node.base);
    const streams: ClientRequest[] = [];
    try {
      for (const prefix of prefixes) {
        const stream = get(new URL(`/v1/watch?prefix=${prefix}`, node.base), { agent: false });
        streams.push(stream.on('error', () => undefined));
        const [answer] = (await once(stream, 'response')) as [IncomingMessage];
        // Version 0.1 and upstream nodes don't serve this many watchers.
        if (answer.resume().statusCode !== 200) return {};
      }
      const load = { cluster: clusterOfNodes([node], 0), workload: 'overwrite', connections: 16 } as const;
      const result = await runWarmLoad(conditions, load);
      return { ...loadSample(`watchers.${id}`, result), [`watchers.${id}.rss`]: residentMiB(node.pid) };
    } finally {
      for (const stream of streams) stream.destroy();
    }
  });
}
