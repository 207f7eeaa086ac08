import { Agent } from 'node:http';
import { percentile } from '../scripts/lib/figures.js';
import type { KindNode } from '../scripts/live-wire-compat/cluster/nodes.js';
import { keyOf, MAX_NEW_KEYS } from './keys.js';
import { pathOf, put } from './load.js';
import type { Conditions, Figure, Measurement, Sample } from './measurement.js';
import { cpuSecondsOf, untilRested, withNodes } from './nodes.js';

const SIZES = [3, 6, 12, 16, 24] as const;
const WRITERS = 8;
const VALUE: Uint8Array = Buffer.alloc(64, 'x');

/** Sends small writes round-robin to all nodes, to measure the cost per node as the enclave grows. */
export const enclave: Measurement = {
  id: 'enclave',
  title: `PUT 64 B round-robin to all nodes, ${WRITERS} writers`,
  figures: () => SIZES.flatMap(figuresOf),
  run: async (conditions: Conditions): Promise<Sample> => {
    const samples: Sample[] = [];
    for (const size of SIZES) {
      samples.push(await withNodes(conditions.kind, size, (nodes) => measure(nodes, conditions)));
    }
    return Object.assign({}, ...samples);
  },
};

function figuresOf(size: number): readonly Figure[] {
  const id = `enclave.${size}`;
  return [
    { id: `${id}.rate`, title: `${size} nodes: writes of new keys`, unit: '/s', better: 'higher' },
    { id: `${id}.p99`, title: '  latency, 99th percentile', unit: 'ms', better: 'lower' },
    { id: `${id}.first`, title: '  slowest first write to a node', unit: 'ms', better: 'lower' },
    { id: `${id}.cpu`, title: '  CPU per write per node', unit: 'µs', better: 'lower' },
    { id: `${id}.unexpected`, title: '  not answered with 201', unit: '', better: 'lower' },
  ];
}

async function measure(nodes: readonly KindNode[], conditions: Conditions): Promise<Sample> {
  const agent = new Agent({ keepAlive: true });
  try {
    await untilRested(nodes);
    const writers = new Writers(nodes, agent);
    const firstMs: number[] = [];
    for (const node of nodes) firstMs.push((await writers.write(node)) ?? Number.NaN);
    await writers.run(conditions.warmUpSeconds);
    writers.unexpected = 0;
    const before = cpuSecondsOf(nodes);
    const startedMs = performance.now();
    const latenciesMs = (await writers.run(conditions.loadSeconds)).sort((a, b) => a - b);
    const elapsedSeconds = (performance.now() - startedMs) / 1000;
    const id = `enclave.${nodes.length}`;
    return {
      [`${id}.rate`]: latenciesMs.length / elapsedSeconds,
      [`${id}.p99`]: percentile(latenciesMs, 99),
      [`${id}.first`]: Math.max(...firstMs),
      [`${id}.cpu`]: ((cpuSecondsOf(nodes) - before) * 1e6) / latenciesMs.length / nodes.length,
      [`${id}.unexpected`]: writers.unexpected,
    };
  } finally {
    agent.destroy();
  }
}

class Writers {
  unexpected = 0;
  readonly #nodes: readonly KindNode[];
  readonly #agent: Agent;
  #count = 0;

  constructor(nodes: readonly KindNode[], agent: Agent) {
    this.#nodes = nodes;
    this.#agent = agent;
  }

  /**
   * Each writer sends to the next node as soon as its previous write is answered. Resolves with the latency of every
   * successful write. Stops early after half of `MAX_NEW_KEYS`, because the warm-up may use the other half.
   */
  async run(seconds: number): Promise<number[]> {
    const endMs = performance.now() + seconds * 1000;
    const endCount = this.#count + MAX_NEW_KEYS / 2;
    const latenciesMs: number[] = [];
    const work = async (): Promise<void> => {
      while (performance.now() < endMs && this.#count < endCount) {
        const node = this.#nodes[this.#count % this.#nodes.length];
        const elapsedMs = node && (await this.write(node));
        if (elapsedMs !== undefined) latenciesMs.push(elapsedMs);
      }
    };
    await Promise.all(Array.from({ length: WRITERS }, work));
    return latenciesMs;
  }

  /** Resolves with the latency, or `undefined` if the write failed. */
  async write({ base }: KindNode): Promise<number | undefined> {
    const startedMs = performance.now();
    const status = await put(this.#agent, new URL(pathOf(keyOf(this.#count++)), base), VALUE);
    if (status === 201) return performance.now() - startedMs;
    this.unexpected += 1;
    return undefined;
  }
}
