// How long new nodes take from their start until they have all data, beside the full sync of Redis replicas.
import { randomBytes } from 'node:crypto';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { AT_ONCE } from '../contention/rates.js';
import { connectRepram } from '../jobs/systems.js';
import { keyOf } from '../keys.js';
import type { Sample } from '../measurement.js';
import { untilRested } from '../nodes.js';
import { TTL_SECONDS } from '../rivals/raw-client.js';
import { redis, withRedis, withReplicas } from '../rivals/redis.js';
import type { System } from '../rivals/system.js';
import type { TargetMeasurement } from '../rivals/targets.js';
import { withJoiners, withOurSite } from './sites.js';

/** Random, because Redis compresses each value for its sync. */
const VALUE: Buffer = randomBytes(1024);

interface Part {
  readonly id: string;
  readonly title: string;
  readonly role: 'member' | 'transient';
  readonly nodes: number;
  readonly values: number;
  readonly mostMs: number;
}

async function entriesOn(port: number): Promise<number> {
  const metrics = await (await fetch(`http://${LOOPBACK}:${port}/v1/metrics`)).text();
  return Number(/^repram_store_entries (\d+)/m.exec(metrics)?.[1] ?? 0);
}

function ourCopyMs({ role, nodes, values }: Part): Promise<number> {
  return withOurSite(0, async ({ members }) => {
    const client = await connectRepram(members.ports, 0);
    await concurrently(values, AT_ONCE, async (at) => void (await client.put(keyOf(at), VALUE, { ttl: TTL_SECONDS })));
    await client.close();
    await untilRested(members.processes);
    const startMs = performance.now();
    return withJoiners(members, nodes, role, async ({ ports }) => {
      const ms = performance.now() - startMs;
      for (const port of ports) if ((await entriesOn(port)) < values) throw new Error('a ready node lacks values');
      return ms;
    });
  });
}

function redisCopyMs({ nodes, values }: Part): Promise<number> {
  return withRedis(1, async ({ port }) => {
    const client = await (await import('redis')).createClient({ url: `redis://${LOOPBACK}:${port}` }).connect();
    await concurrently(values, AT_ONCE, async (at) => void (await client.setEx(keyOf(at), TTL_SECONDS, VALUE)));
    await client.close();
    const startMs = performance.now();
    return withReplicas(port, nodes, async () => performance.now() - startMs);
  });
}

/** Each run needs new servers, so this does a third of `--runs`. */
function measurementOf(part: Part): TargetMeasurement {
  const { id, title, mostMs } = part;
  const figures = [
    { id, title: 'from the start until ready', unit: 'ms', better: 'lower', target: `≤ ${mostMs}` },
  ] as const;
  const run = async (system: System): Promise<Sample> => ({
    [id]: await (system.id === redis.id ? redisCopyMs : ourCopyMs)(part),
  });
  return {
    ...{ id, title, rivals: [redis] },
    run: (systems, { runs }, takeTurns) => takeTurns({ id, title, figures, run }, systems, Math.ceil(runs / 3)),
  };
}

const PARTS: readonly Part[] = [
  {
    id: 'copy',
    title: 'A new member copies 100,000 values of 1 KiB',
    role: 'member',
    nodes: 1,
    values: 100_000,
    mostMs: 4000,
  },
  {
    id: 'copy8',
    title: 'Eight new transients copy 40 MiB each',
    role: 'transient',
    nodes: 8,
    values: 40 * 1024,
    mostMs: 7000,
  },
];

export const CATCH_UP: readonly TargetMeasurement[] = PARTS.map(measurementOf);
