// Calls through a transient, beside direct calls on a cluster that has no transients.

import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { AT_ONCE, wakeUp } from '../contention/rates.js';
import { msOf } from '../jobs/own-loads.js';
import { connectRepram, NAME, TASK } from '../jobs/systems.js';
import { keyOf, MAX_NEW_KEYS, NEW_KEYS_PER_SECOND, NewKeys } from '../keys.js';
import { VALUE } from '../load.js';
import type { Figure, Sample, Subject } from '../measurement.js';
import { cpuSecondsOf } from '../nodes.js';
import { clusterOf } from '../rivals/comparison.js';
import { BUCKET, nats } from '../rivals/nats.js';
import { type Protocol, rawGenerator } from '../rivals/raw-client.js';
import type { System } from '../rivals/system.js';
import { type TargetMeasurement, warmUp } from '../rivals/targets.js';
import { NATS_DOMAIN, type Site, withNatsSite, withOurSite } from './sites.js';

const OWN_CALLS = { lock: 'locks', increment: 'increments', task: 'tasks' } as const;
type OwnCall = keyof typeof OWN_CALLS;
/** Resolves with whether the call worked. */
type Call = (key: string) => Promise<boolean>;
type Client = Record<'put' | 'get', Call> & Partial<Record<OwnCall, Call>> & { close(): Promise<void> };

const READ_KEY = 'read';
/** Time for the last copies to arrive, so that their CPU time counts. */
const SETTLE_MS = 200;

async function ourClient(port: number): Promise<Client> {
  const repram = await connectRepram([port], 0);
  const queue = repram.queue(NAME);
  return {
    put: async (key) => (await repram.put(key, VALUE)).quorum,
    get: async () => (await repram.getBytes(READ_KEY))?.length === VALUE.length,
    lock: async (key) => {
      await (await repram.claim(key)).release();
      return true;
    },
    increment: async (key) => (await repram.increment(key)).value === 1,
    task: async () => {
      await queue.add(TASK);
      return (await queue.take({ wait: 30 }))?.done() ?? false;
    },
    close: () => repram.close(),
  };
}

async function natsClient(port: number): Promise<Client> {
  const connection = await (await import('nats')).connect({ servers: `${LOOPBACK}:${port}` });
  const bucket = await connection.jetstream({ domain: NATS_DOMAIN }).views.kv(BUCKET);
  return {
    put: async (key) => (await bucket.put(key, VALUE)) > 0,
    get: async () => (await bucket.get(READ_KEY))?.value.length === VALUE.length,
    close: () => connection.close(),
  };
}

/** Calls per second, and microseconds of CPU time per call. */
type Cost = Readonly<Record<'rate' | 'members' | 'transients', number>>;
/** `raw` is a write over plain sockets, with one connection for each call at a time. */
type Load = (call: 'raw' | 'put' | OwnCall, count: number, atOnce?: number) => Promise<Cost>;

function loadOf({ members, transients }: Site, client: Client, protocol: Protocol): Load {
  let keys = 0;
  const rawKeys = new NewKeys(1);
  const writeRaw = async (count: number, connections: number): Promise<number> => {
    const seconds = count / NEW_KEYS_PER_SECOND;
    const { perSecond, unexpected } = await rawGenerator(protocol).run({
      cluster: clusterOf(members, rawKeys),
      workload: 'put',
      connections,
      seconds,
    });
    if (unexpected > 0) throw new Error(`${unexpected} writes failed`);
    return (1000 * count) / perSecond;
  };
  return async (call, count, atOnce = AT_ONCE) => {
    await client.put(READ_KEY);
    await wakeUp(client.get);
    const before = { members: cpuSecondsOf(members.processes), transients: cpuSecondsOf(transients.processes) };
    const once = async (call: keyof Omit<Client, 'close'>): Promise<void> => {
      if (!(await client[call]?.(keyOf(2 * MAX_NEW_KEYS + keys++)))) throw new Error(`a ${call} failed`);
    };
    const ms = await (call === 'raw'
      ? writeRaw(count, atOnce)
      : msOf(() => concurrently(count, atOnce, () => once(call))));
    await delay(SETTLE_MS);
    return {
      rate: (1000 * count) / ms,
      members: (1e6 * (cpuSecondsOf(members.processes) - before.members)) / count,
      transients: (1e6 * (cpuSecondsOf(transients.processes) - before.transients)) / count,
    };
  };
}

/** How many transients a cluster has, and where its client connects. */
interface Layout {
  readonly transients: number;
  readonly entry: keyof Site;
}

const DIRECT: Layout = { transients: 0, entry: 'members' };
const THROUGH: Layout = { transients: 1, entry: 'transients' };

function withLoad<T>(
  { id, protocol }: System,
  { transients, entry }: Layout,
  use: (load: Load) => Promise<T>,
): Promise<T> {
  const [withSite, connect] = id === nats.id ? [withNatsSite, natsClient] : [withOurSite, ourClient];
  return withSite(transients, async (site) => {
    const client = await connect(site[entry].port);
    return use(loadOf(site, client, protocol)).finally(() => client.close());
  });
}

/** Two clusters of one system. */
interface Pair extends Subject {
  readonly direct: Load;
  readonly measured: Load;
}

function withPairs<T>(
  [system, ...others]: readonly System[],
  layout: Layout,
  use: (pairs: readonly Pair[]) => Promise<T>,
): Promise<T> {
  if (system === undefined) return use([]);
  return withLoad(system, layout, (measured) =>
    withLoad(system, DIRECT, (direct) =>
      withPairs(others, layout, (pairs) => use([{ ...system, direct, measured }, ...pairs])),
    ),
  );
}

interface Part extends Omit<TargetMeasurement, 'run'> {
  readonly layout: Layout;
  readonly figures: readonly Figure[];
  /** @param scale the value of `--seconds` or `--warm-up` */
  turn(pair: Pair, scale: number): Promise<Sample>;
}

function measurementOf({ id, title, rivals, layout, figures, turn }: Part): TargetMeasurement {
  const planFor = (scale: number) => ({ id, title, figures, run: (pair: Pair) => turn(pair, scale) });
  return {
    ...{ id, title, rivals },
    run: (systems, { runs, loadSeconds, warmUpSeconds }, takeTurns) =>
      withPairs(systems, layout, async (pairs) => {
        await takeTurns(warmUp(planFor(warmUpSeconds)), pairs, 1);
        return takeTurns(planFor(loadSeconds), pairs, runs);
      }),
  };
}

function rate(id: string, title: string, target?: string): Figure {
  return { id, title, unit: '/s', better: 'higher', ...(target && { target }) };
}

function ratio(id: string, title: string, most: number): Figure {
  return { id, title, unit: '', better: 'lower', target: `≤ ${most}` };
}

const WRITES = 10_000;
const FEW = 1500;
const DIRECT_CPU: Figure = { id: 'direct', title: "members' CPU per direct write", unit: 'µs', better: 'lower' };

const WRITE_ROWS = [
  { title: 'raw, 64 connections', via: 'direct', call: 'raw', atOnce: AT_ONCE, least: 1 },
  { title: 'JavaScript, 64 at a time', via: 'direct', call: 'put', atOnce: AT_ONCE, least: 1.2 },
  { title: 'the same through a transient', via: 'measured', call: 'put', atOnce: AT_ONCE, least: 1.1 },
  { title: 'one at a time through a transient', via: 'measured', call: 'put', atOnce: 1, least: 0.8 },
] as const;

const PARTS: readonly Part[] = [
  {
    id: 'writes',
    title: 'New keys of 1 KiB on three members',
    rivals: [nats],
    layout: THROUGH,
    figures: WRITE_ROWS.flatMap(({ title, least }, at): Figure[] => [
      rate(`${at}`, title, `≥ ${least}× NATS`),
      { id: `${at}.cpu`, title: '  CPU per write, all threads of all servers', unit: 'µs', better: 'lower' },
    ]),
    async turn(pair, scale) {
      const sample: Record<string, number> = {};
      for (const [at, { via, call, atOnce }] of WRITE_ROWS.entries()) {
        const cost = await pair[via](call, scale * (atOnce > 1 ? WRITES : FEW), atOnce);
        sample[at] = cost.rate;
        sample[`${at}.cpu`] = cost.members + cost.transients;
      }
      return sample;
    },
  },
  {
    id: 'link',
    title: 'New keys of 1 KiB through a transient or a leaf node',
    rivals: [nats],
    layout: THROUGH,
    figures: [
      DIRECT_CPU,
      ratio('members', "  members' CPU through the transient ÷ that", 1.25),
      ratio('transient', "  the transient's CPU ÷ that", 0.6),
    ],
    async turn({ direct, measured }, scale) {
      const { members } = await direct('put', scale * WRITES);
      const many = await measured('put', scale * WRITES);
      return { direct: members, members: many.members / members, transient: many.transients / members };
    },
  },
  {
    id: 'link-idle',
    title: 'Direct writes beside eight idle transients or leaf nodes',
    rivals: [nats],
    layout: { transients: 8, entry: 'members' },
    figures: [DIRECT_CPU, ratio('members', '  with eight transients ÷ with none', 1.15)],
    async turn({ direct, measured }, scale) {
      const { members } = await direct('put', scale * WRITES);
      return { direct: members, members: (await measured('put', scale * WRITES)).members / members };
    },
  },
  {
    id: 'link-calls',
    title: 'Other calls through a transient, 64 at a time',
    rivals: [],
    layout: THROUGH,
    figures: Object.entries(OWN_CALLS).flatMap(([call, title]) => [
      rate(call, title),
      rate(`${call}.direct`, '  direct'),
      ratio(`${call}.members`, "  members' CPU ÷ for a direct call", 1.5),
    ]),
    async turn({ direct, measured }, scale) {
      const sample: Record<string, number> = {};
      for (const call of Object.keys(OWN_CALLS) as OwnCall[]) {
        const count = scale * FEW * (call === 'increment' ? 3 : 1);
        const near = await direct(call, count);
        const far = await measured(call, count);
        sample[call] = far.rate;
        sample[`${call}.direct`] = near.rate;
        sample[`${call}.members`] = far.members / near.members;
      }
      return sample;
    },
  },
];

export const LINK: readonly TargetMeasurement[] = PARTS.map(measurementOf);
