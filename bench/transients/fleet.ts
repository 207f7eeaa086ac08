// Many laptops that each follow a small part of the data: mirrors, beside NATS watches behind leaf nodes.
import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { eventually } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { AT_ONCE } from '../contention/rates.js';
import { connectRepram } from '../jobs/systems.js';
import type { Figure, Sample, Subject } from '../measurement.js';
import { cpuSecondsOf } from '../nodes.js';
import { BUCKET, nats } from '../rivals/nats.js';
import type { System } from '../rivals/system.js';
import { type TargetMeasurement, warmUp } from '../rivals/targets.js';
import { CountingRelay } from './counting-relay.js';
import { NATS_DOMAIN, type Site, withNatsSite, withOurSite } from './sites.js';

const FOLLOWERS = 30;
/** Each prefix holds 1 MiB. */
const PREFIXES = 150;
const KEYS_A_PREFIX = 1024;
/** Random bytes, so a mirror gets them in base64. */
const VALUE: Buffer = randomBytes(1024);

const WRITES = 20_000;
/** Time for the last copies to arrive, so that their CPU time counts. */
const SETTLE_MS = 200;
const COPY_TIMEOUT_MS = 120_000;

const prefixOf = (at: number): string => `team${at}.`;
const keyOf = (at: number): string => prefixOf(Math.floor(at / KEYS_A_PREFIX)) + (at % KEYS_A_PREFIX);

interface Client {
  put(key: string): Promise<unknown>;
  /** Starts a copy. The returned function counts its values. */
  follow(prefix: string): Promise<() => Promise<number>>;
  close(): Promise<void>;
}

/** @param at the position of the port to try first */
async function ourClient(ports: readonly number[], at: number): Promise<Client> {
  const repram = await connectRepram(ports, at);
  return {
    put: (key) => repram.put(key, VALUE),
    async follow(prefix) {
      const mirror = repram.mirror(prefix);
      return async () => (mirror.isCurrent ? (await mirror.list(prefix, { values: true })).length : 0);
    },
    close: () => repram.close(),
  };
}

async function natsClient(ports: readonly number[], at: number): Promise<Client> {
  const connection = await (await import('nats')).connect({ servers: `${LOOPBACK}:${ports[at]}` });
  const bucket = await connection.jetstream({ domain: NATS_DOMAIN, timeout: COPY_TIMEOUT_MS }).views.kv(BUCKET);
  return {
    put: (key) => bucket.put(key, VALUE),
    async follow(prefix) {
      const copy = new Map<string, Uint8Array>();
      const changes = await bucket.watch({ key: `${prefix}>` });
      void (async () => {
        for await (const { key, value } of changes) copy.set(key, value);
      })();
      return async () => copy.size;
    },
    close: () => connection.close(),
  };
}

interface Fleet {
  /** What each follower received until it had its copy. */
  readonly startBytes: number;
  /** Overwrites keys that nobody follows. Returns the members' CPU time, and each follower's bytes, per write. */
  write(count: number): Promise<Readonly<Record<'micros' | 'bytes', number>>>;
}

function withFleet<T>({ id }: System, followers: number, use: (fleet: Fleet) => Promise<T>): Promise<T> {
  const isNats = id === nats.id;
  const relay = new CountingRelay();
  const clients: Client[] = [];
  const connect: typeof ourClient = async (ports, at) => {
    const client = await (isNats ? natsClient : ourClient)(ports, at);
    clients.push(client);
    return client;
  };
  const measure = async ({ members, transients }: Site): Promise<T> => {
    const writer = await connect([members.port], 0);
    await concurrently(PREFIXES * KEYS_A_PREFIX, AT_ONCE, async (at) => void (await writer.put(keyOf(at))));
    const ports = isNats ? transients.ports : await relay.open(members.ports);
    for (let at = 0; at < followers; at++) {
      const count = await (await connect(ports, at)).follow(prefixOf(at));
      await eventually(async () => (await count()) === KEYS_A_PREFIX, 'a complete copy', COPY_TIMEOUT_MS);
    }
    let written = 0;
    const nextKey = () => keyOf(FOLLOWERS * KEYS_A_PREFIX + (written++ % ((PREFIXES - FOLLOWERS) * KEYS_A_PREFIX)));
    const write: Fleet['write'] = async (count) => {
      const seconds = cpuSecondsOf(members.processes);
      const { bytes } = relay;
      await concurrently(count, AT_ONCE, async () => void (await writer.put(nextKey())));
      await delay(SETTLE_MS);
      return {
        micros: (1e6 * (cpuSecondsOf(members.processes) - seconds)) / count,
        bytes: (relay.bytes - bytes) / followers / count,
      };
    };
    return use({ startBytes: relay.bytes / followers, write });
  };
  const run = (site: Site) => measure(site).finally(() => Promise.all(clients.map((client) => client.close())));
  return (isNats ? withNatsSite(followers, run, relay.open) : withOurSite(0, run)).finally(() => relay.close());
}

/** The baseline needs its own cluster, because a node keeps recording changes after its last watcher has left. */
interface Pair extends Subject {
  readonly followed: Fleet;
  readonly alone: Fleet;
}

function withPairs<T>([system, ...others]: readonly System[], use: (pairs: readonly Pair[]) => Promise<T>): Promise<T> {
  if (system === undefined) return use([]);
  return withFleet(system, 0, (alone) =>
    withFleet(system, FOLLOWERS, (followed) =>
      withPairs(others, (pairs) => use([{ ...system, followed, alone }, ...pairs])),
    ),
  );
}

const FIGURES: readonly Figure[] = [
  { id: 'start', title: 'a follower receives at its start', unit: 'MiB', better: 'lower', target: '< 2' },
  { id: 'unrelated', title: '  and per unrelated write', unit: 'B', better: 'lower', target: '< 10' },
  { id: 'alone', title: "members' CPU per write without followers", unit: 'µs', better: 'lower' },
  { id: 'members', title: '  with followers ÷ that', unit: '', better: 'lower', target: '≤ 1.1' },
];

async function turn({ followed, alone }: Pair, count: number): Promise<Sample> {
  const { micros } = await alone.write(count);
  const cost = await followed.write(count);
  return { start: followed.startBytes / 2 ** 20, unrelated: cost.bytes, alone: micros, members: cost.micros / micros };
}

const NAMES = { id: 'fleet', title: `${FOLLOWERS} followers of 1 MiB each on a cluster of ${PREFIXES} MiB` };

const planFor = (scale: number) => ({ ...NAMES, figures: FIGURES, run: (pair: Pair) => turn(pair, scale * WRITES) });

export const fleet: TargetMeasurement = {
  ...NAMES,
  rivals: [nats],
  run: (systems, { runs, loadSeconds, warmUpSeconds }, takeTurns) =>
    withPairs(systems, async (pairs) => {
      await takeTurns(warmUp(planFor(warmUpSeconds)), pairs, 1);
      return takeTurns(planFor(loadSeconds), pairs, runs);
    }),
};
