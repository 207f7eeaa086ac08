// Calls on many keys at once: `rm --prefix`, `import`, `addMany`, and the stores' `clear()`.
import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { SessionData, Store } from 'express-session';
import { Keyv, type KeyvStoreAdapter } from 'keyv';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { withFolder } from '../../scripts/lib/folder.js';
import { CLI } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { endLine, headerLine, valueLine } from '../../src/cli/values/export-format.js';
import type { Repram } from '../../src/client/types.js';
import type { ClientSetup } from '../clients/orders.js';
import { msOf } from '../jobs/own-loads.js';
import { connectRepram, TASK } from '../jobs/systems.js';
import { keyOf } from '../keys.js';
import type { Sample } from '../measurement.js';
import { AT_ONCE, expectCount, sumOver } from './rates.js';

/** The default TTL of a put. */
const HOUR_MS = 3_600_000;
/** The built package, as a program would load it. */
const PACKAGE: string = 'repram-node';

let names = 0;

/** Returns the milliseconds that each way takes for `count` new values or tasks. */
async function timeBulk(client: Repram, port: number, count: number) {
  const name = `bulk-${names++}`;
  const written = `${name}/written/`;
  const imported = `${name}/imported/`;
  const command = (...args: string[]): Promise<number> =>
    msOf(() =>
      promisify(execFile)(process.execPath, [CLI, ...args, '--url', `http://${LOOPBACK}:${port}`], { env: {} }),
    );

  const put = async (index: number): Promise<void> => void (await client.put(written + keyOf(index), TASK));
  const puts = await msOf(() => concurrently(count, AT_ONCE, put));
  const rm = await command('rm', '--prefix', written, '--yes');
  expectCount('keys after rm', (await client.keys(written)).length, 0);

  const bytes = Buffer.from(TASK);
  const expiresAtMs = Date.now() + HOUR_MS;
  // An export is sorted by key.
  const keys = Array.from({ length: count }, (_, index) => imported + keyOf(index)).sort();
  const lines = [headerLine(Date.now()), ...keys.map((key) => valueLine({ key, bytes, expiresAtMs })), endLine(count)];
  const restore = await withFolder(async (folder) => {
    const file = join(folder, 'values.jsonl');
    await writeFile(file, lines.join(''));
    return command('import', '--file', file);
  });
  expectCount('imported keys', (await client.keys(imported)).length, count);

  const queue = client.queue(name);
  const tasks = keys.map(() => ({ value: TASK }));
  const addMany = await msOf(() => queue.addMany(tasks));
  expectCount('added tasks', (await queue.stats()).waiting, count);
  return { puts, rm, import: restore, addMany };
}

/** A command's start-up is its time for a single key, and is subtracted. */
export async function bulkTimes(client: Repram, port: number, count: number): Promise<Sample> {
  const startUp = await timeBulk(client, port, 1);
  const { puts, addMany, ...commands } = await timeBulk(client, port, count);
  const times = { rm: commands.rm - startUp.rm, import: commands.import - startUp.import, addMany };
  const ratios = Object.entries(times).map(([id, ms]) => [`${id}.ratio`, ms / puts]);
  return { puts, ...times, ...Object.fromEntries(ratios) };
}

type Stores = readonly [KeyvStoreAdapter, Store];

async function connectStores(system: ClientSetup['system'], port: number): Promise<Stores> {
  if (system === 'repram') {
    const client = await connectRepram([port], 0);
    const store = async (name: string) => new (await import(`${PACKAGE}/${name}`)).RepramStore(client);
    return Promise.all([store('keyv'), store('express-session')]);
  }
  const require = createRequire(import.meta.url);
  const url = `redis://${LOOPBACK}:${port}`;
  const client = await require('redis').createClient({ url }).connect();
  return [new (require('@keyv/redis').default)(url), new (require('connect-redis').RedisStore)({ client })];
}

async function timeClears([values, sessions]: Stores, count: number): Promise<Record<'keyv' | 'sessions', number>> {
  const cache = new Keyv({ store: values, throwOnErrors: true });
  const keys = Array.from({ length: count }, () => keyOf(names++));
  const forEachKey = (call: (key: string) => Promise<unknown>): Promise<void> =>
    concurrently(count, AT_ONCE, async (index) => void (await call(keys[index] as string)));
  const cached = async (): Promise<number> => (await cache.getMany(keys)).filter(Boolean).length;
  await forEachKey((key) => cache.set(key, TASK, HOUR_MS));
  expectCount('cached values', await cached(), count);
  const keyv = await msOf(() => cache.clear());
  expectCount('cached values', await cached(), 0);

  const { set, length, clear } = sessions as Required<Store>;
  const stored = async (): Promise<number> => Number(await promisify(length).call(sessions));
  const session = { cookie: { originalMaxAge: HOUR_MS, expires: new Date(Date.now() + HOUR_MS) }, user: TASK };
  await forEachKey((key) => promisify(set).call(sessions, key, { ...session } as SessionData));
  expectCount('sessions', await stored(), count);
  const sessionsMs = await msOf(() => promisify(clear).call(sessions));
  expectCount('sessions', await stored(), 0);
  return { keyv, sessions: sessionsMs };
}

/** A turn returns the mean time over the servers. */
export async function clearTurns({ system, ports }: ClientSetup): Promise<(count: number) => Promise<Sample>> {
  const stores = await Promise.all(ports.map((port) => connectStores(system, port)));
  return async (count) => {
    const { keyv, sessions } = await sumOver(stores, (pair) => timeClears(pair, count));
    return { keyv: keyv / ports.length, sessions: sessions / ports.length };
  };
}
