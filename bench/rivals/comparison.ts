import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { loadFigures, loadSample, runLoad } from '../load.js';
import type { Conditions, Figure, MeasurementPlan, Sample, Subject } from '../measurement.js';
import { bareGo, bareHttp } from './bare-servers.js';
import { nats } from './nats.js';
import { creationGenerator, fill, rawGenerator } from './raw-client.js';
import { redis } from './redis.js';
import { ours, session } from './session.js';
import { LOAD_NAMES, type LoadName, type Servers, type System, versionOf } from './system.js';

/** Allows one failed start, which can happen if another program has just taken the server's port. */
const MOST_FAILURES = 2;

/**
 * Wraps a plan so that a failing subject loses only its own samples. After its second failure the subject is skipped.
 *
 * @param failed called for every failure
 */
export function tolerant<S extends Subject>(
  plan: MeasurementPlan<S>,
  failed: (subject: S, error: unknown) => void,
): MeasurementPlan<S> {
  const failures = new Map<S, number>();
  return {
    ...plan,
    run: async (subject) => {
      const before = failures.get(subject) ?? 0;
      if (before >= MOST_FAILURES) return {};
      try {
        return await plan.run(subject);
      } catch (error) {
        failures.set(subject, before + 1);
        failed(subject, error);
        return {};
      }
    },
  };
}

const RIVALS: readonly System[] = [session, redis, nats, bareHttp, bareGo];

/** The names that `--only` accepts with `--rivals`. */
export const COMPARED: readonly string[] = [...RIVALS.map(({ id }) => id), ...LOAD_NAMES];

interface Found {
  /** The systems to compare, with repram-node first in the list. */
  readonly systems: readonly System[];
  /** Programs that aren't installed. */
  readonly missing: readonly string[];
}

/** @param only names of rivals and loads. A load name selects the rivals that support that load */
export function findSystems(only: readonly string[]): Found {
  const names = loadsOf(only);
  const able = RIVALS.filter(({ loads }) => loads.some((name) => names.includes(name)));
  const wanted = chosen(able, ({ id }) => only.includes(id));
  const isInstalled = ({ program }: System): boolean => program === undefined || versionOf(program) !== undefined;
  const installed = wanted.filter(isInstalled);
  return {
    systems: [ours, ...installed.map(withVersion)],
    missing: wanted.filter((rival) => !installed.includes(rival)).map(({ template }) => template),
  };
}

function withVersion(system: System): System {
  if (system.program === undefined) return system;
  return { ...system, label: `${system.label} ${versionOf(system.program)}` };
}

/** Returns the wanted items, or all items if none is wanted. */
function chosen<T>(all: readonly T[], isWanted: (one: T) => boolean): readonly T[] {
  return all.some(isWanted) ? all.filter(isWanted) : all;
}

function loadsOf(only: readonly string[]): readonly LoadName[] {
  return chosen(LOAD_NAMES, (name) => only.includes(name));
}

interface LoadPlan {
  readonly method: 'PUT' | 'GET';
  readonly connections: readonly number[];
  readonly titles: { readonly rate: string; readonly cpu: string; readonly unexpected: string };
}

const WRITE_CPU = 'CPU per write, all servers';
const READ_TITLES = { cpu: 'CPU per read, all servers', unexpected: 'no value returned' };

const LOADS: Readonly<Record<LoadName, LoadPlan>> = {
  put: {
    method: 'PUT',
    connections: [16, 64],
    titles: {
      rate: 'writes, 2 of 3 copies',
      cpu: WRITE_CPU,
      unexpected: 'no second copy',
    },
  },
  get: { method: 'GET', connections: [16, 64], titles: { ...READ_TITLES, rate: 'reads' } },
  /** In this load, the latency of each connection's first read includes the time to open all connections. */
  crowd: { method: 'GET', connections: [1000], titles: { ...READ_TITLES, rate: 'reads, all opened at once' } },
  create: {
    method: 'PUT',
    connections: [16, 64],
    titles: { rate: 'creations', cpu: WRITE_CPU, unexpected: 'new key rejected, or existing key accepted' },
  },
};

const WARM_UP_CONNECTIONS = 64;

/**
 * Runs the same loads on each system, with a client that costs the same CPU for all of them.
 *
 * @param only if this contains load names, only those loads run
 */
export function comparison(
  conditions: Pick<Conditions, 'loadSeconds' | 'warmUpSeconds'>,
  only: readonly string[],
): MeasurementPlan<System> {
  const names = loadsOf(only);
  return {
    id: 'rivals',
    title: '1 KiB, three servers, values in memory',
    figures: names.flatMap((name) => LOADS[name].connections.flatMap((connections) => figuresOf(name, connections))),
    run: (system) =>
      system.withServers((servers) =>
        measure(
          system,
          servers,
          conditions,
          names.filter((name) => system.loads.includes(name)),
        ),
      ),
  };
}

function figuresOf(name: LoadName, connections: number): readonly Figure[] {
  const { titles } = LOADS[name];
  return loadFigures(`${name}.${connections}`, { ...titles, rate: `${connections} connections: ${titles.rate}` });
}

async function measure(
  { protocol, loads }: System,
  { processes, port }: Servers,
  { loadSeconds, warmUpSeconds }: Pick<Conditions, 'loadSeconds' | 'warmUpSeconds'>,
  names: readonly LoadName[],
): Promise<Sample> {
  const url = new URL(`http://${LOOPBACK}:${port}`);
  const samples: Sample[] = [];
  const warm = new Set<string>();
  if (loads.includes('put')) await fill(protocol, port, WARM_UP_CONNECTIONS);
  for (const name of names) {
    const { method } = LOADS[name];
    const isCreation = name === 'create';
    const generator = isCreation ? creationGenerator(protocol) : rawGenerator(protocol);
    const kind = isCreation ? name : method;
    if (!warm.has(kind)) {
      await generator.run({ url, method, connections: WARM_UP_CONNECTIONS, seconds: warmUpSeconds });
    }
    warm.add(kind);
    for (const connections of LOADS[name].connections) {
      const result = await runLoad({ generator, loadSeconds }, processes, { url, method, connections });
      samples.push(loadSample(`${name}.${connections}`, result));
    }
  }
  return Object.assign({}, ...samples);
}
