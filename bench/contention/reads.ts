// Current reads of old keys, of keys that were just written, and of one key that changes all the time.
import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import type { ClientSetup } from '../clients/orders.js';
import { msOf } from '../jobs/own-loads.js';
import { connectRepram } from '../jobs/systems.js';
import { keyOf } from '../keys.js';
import type { Sample } from '../measurement.js';
import { BUCKET } from '../rivals/nats.js';
import { NATS_DOMAIN } from '../transients/sites.js';
import { AT_ONCE, sumOver, wakeUp } from './rates.js';

const VALUE_BYTES = 1024;
const OLD_KEYS = 2000;
/** Time for the old keys to reach every copy. The warm-up adds to it. */
const AGING_MS = 2000;
/** Reads on each server with `--seconds 1`. */
const READS = { old: 6000, recent: 2000, single: 600, singleRecent: 300 } as const;
const CHANGING = 'changing';
/** The changing key is read for a fixed time, because its rate varies too much for a fixed count. */
const CHANGING_MS = 400;

/** Each value has 1 KiB and starts with its version. */
export interface VersionedValues {
  /** Resolves once two servers have the value. */
  write(key: string, version: number): Promise<unknown>;
  /** Returns 0 if the key is missing. */
  read(key: string): Promise<number>;
}

export interface ReadRoute {
  readonly reader: VersionedValues;
  /** A client of another server. */
  readonly writer: VersionedValues;
}

function valueWith(version: number): Uint8Array {
  const value = Buffer.allocUnsafe(VALUE_BYTES).fill('x');
  value.writeUInt32BE(version);
  return value;
}

function versionIn(value: Uint8Array | undefined): number {
  if (value === undefined) return 0;
  if (value.length !== VALUE_BYTES) throw new Error(`a value has ${value.length} bytes`);
  return new DataView(value.buffer, value.byteOffset).getUint32(0);
}

async function connectValues(system: ClientSetup['system'], port: number): Promise<VersionedValues> {
  if (system === 'repram') {
    const repram = await connectRepram([port], 0);
    return {
      write: (key, version) => repram.put(key, valueWith(version)),
      read: async (key) => versionIn(await repram.getBytes(key)),
    };
  }
  const connection = await (await import('nats')).connect({ servers: `${LOOPBACK}:${port}` });
  const bucket = await connection.jetstream({ domain: NATS_DOMAIN }).views.kv(BUCKET);
  return {
    write: (key, version) => bucket.put(key, valueWith(version)),
    read: async (key) => versionIn((await bucket.get(key))?.value),
  };
}

let keys = OLD_KEYS;
let versions = 0;

/** Returns the milliseconds of each load, and how many reads missed a write that was confirmed before they started. */
export async function timeReads({ reader, writer }: ReadRoute, scale: number) {
  let outdated = 0;
  let writes = 0;
  let reads = 0;
  let confirmed = 0;
  const read = async (key: string, expected: number): Promise<void> => {
    if ((await reader.read(key)) < expected) outdated++;
  };
  const time = (count: number, atOnce: number, keyAt: (index: number) => string): Promise<number> =>
    msOf(() => concurrently(scale * count, atOnce, (index) => read(keyAt(index), 1)));
  const oldKey = (index: number): string => keyOf(index % OLD_KEYS);
  const old = await time(READS.old, AT_ONCE, oldKey);
  const single = await time(READS.single, 1, oldKey);

  const first = keys;
  await concurrently(scale * READS.recent, AT_ONCE, async () => void (await reader.write(keyOf(keys++), 1)));
  const recent = await time(READS.recent, AT_ONCE, (index) => keyOf(first + index));

  let singleRecent = 0;
  for (let left = scale * READS.singleRecent; left > 0; left--) {
    const key = keyOf(keys++);
    await reader.write(key, 1);
    singleRecent += await msOf(() => read(key, 1));
  }

  const change = async (): Promise<void> => {
    await writer.write(CHANGING, ++versions);
    confirmed = versions;
  };
  await change();
  const endMs = performance.now() + scale * CHANGING_MS;
  const keepChanging = async (): Promise<void> => {
    for (; performance.now() < endMs; writes++) await change();
  };
  const keepReading = async (): Promise<void> => {
    for (; performance.now() < endMs; reads++) await read(CHANGING, confirmed);
  };
  const [changing] = await Promise.all([msOf(() => concurrently(AT_ONCE, AT_ONCE, keepReading)), keepChanging()]);
  return { old, single, singleRecent, recent, changing, reads, writes, outdated };
}

/** Reads through each of the first `readers` ports. The changing key is written through the next port. */
export async function readTurns(
  { system, ports }: ClientSetup,
  readers: number,
): Promise<(scale: number) => Promise<Sample>> {
  const clients = await Promise.all(ports.map((port) => connectValues(system, port)));
  const clientAt = (at: number): VersionedValues => clients[at % clients.length] as VersionedValues;
  const routes = clients.slice(0, readers).map((reader, at) => ({ reader, writer: clientAt(at + 1) }));
  await concurrently(OLD_KEYS, AT_ONCE, async (index) => void (await clientAt(index).write(keyOf(index), 1)));
  await delay(AGING_MS);
  return async (scale) => {
    await Promise.all(clients.map(({ read }) => wakeUp(read)));
    const sums = await sumOver(routes, (route) => timeReads(route, scale));
    const { outdated, reads, writes, changing } = sums;
    if (system === 'repram' && outdated > 0) throw new Error(`${outdated} reads were outdated`);
    const loads = Object.keys(READS) as (keyof typeof READS)[];
    const rates = loads.map((load) => [load, (1000 * scale * readers * READS[load]) / sums[load]]);
    return {
      ...Object.fromEntries(rates),
      changing: (1000 * reads) / changing,
      writes: (1000 * writes) / changing,
      outdated,
    };
  };
}
