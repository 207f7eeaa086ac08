// What users get: our clients and commands, open and secure, each beside its rival.
import { execFile, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { median } from '../../scripts/lib/figures.js';
import { withFolder } from '../../scripts/lib/folder.js';
import { CLI, freePort } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { ApiClient } from '../../src/api/client/api-client.js';
import { createHttpRequest } from '../../src/network/requests/http.js';
import { isWrkInstalled, VALUE } from '../load.js';
import type { Figure, MeasurementResult, Subject } from '../measurement.js';
import { BARE_PROGRAM, type BareOrder, headersOfOurs } from '../rivals/bare-servers.js';
import { nats } from '../rivals/nats.js';
import { redis } from '../rivals/redis.js';
import { SERVERS, type System, withProcesses } from '../rivals/system.js';
import { type TakeTurns, type TargetConditions, type TargetMeasurement, warmUp } from '../rivals/targets.js';
import { type CallRow, measureCalls, type Program } from './programs.js';
import { type Credentials, isListening, type Protections, withCredentials, withNats, withOurNodes } from './servers.js';

const run = promisify(execFile);

const JS_CLIENT = [process.execPath, fileURLToPath(new URL('./js-client.js', import.meta.url))];
export const PYTHON: string = process.env['PYTHON'] ?? 'python3';
/** Relative to the repository root, which is the working directory of all tools. */
const PYTHON_CLIENT = [PYTHON, 'bench/clients/python-client.py'];
const OURS: Subject = { label: 'repram-node', template: CLI };

const JS_ROWS: readonly CallRow[] = [
  { title: 'writes, 64 at a time', call: 'put', atOnce: 64, perSecond: 8000, target: '≥ 1.2× NATS' },
  { title: 'writes, one at a time', call: 'put', atOnce: 1, perSecond: 1000, target: '≥ 0.9× NATS' },
  { title: 'reads, 64 at a time', call: 'get', atOnce: 64, perSecond: 15_000, target: '≥ 3× NATS' },
  { title: 'reads, one at a time', call: 'get', atOnce: 1, perSecond: 3000, target: '≥ 0.8× NATS' },
  { title: 'local reads, 64 at a time', call: 'getLocal', atOnce: 64, perSecond: 15_000, target: '≥ 2× NATS' },
  { title: 'local reads, one at a time', call: 'getLocal', atOnce: 1, perSecond: 3000, target: '≥ 2× NATS' },
  { title: 'creates, one at a time', call: 'create', atOnce: 1, perSecond: 600, target: '≥ 0.6× NATS' },
];

export function jsPrograms(
  systems: readonly System[],
  secure: Credentials | undefined,
  withServers: Program['withServers'] = (use) =>
    withOurNodes(SERVERS, secure ? { token: secure.token, tls: secure } : {}, use),
): readonly Program[] {
  const ours: Program = {
    ...OURS,
    command: JS_CLIENT,
    setup: { system: 'repram', secure },
    withServers,
  };
  const rivals = systems
    .filter(({ id }) => id === nats.id)
    .map(({ label, template }): Program => {
      const setup = { system: 'nats', secure } as const;
      return { label, template, command: JS_CLIENT, setup, withServers: (use) => withNats(secure, use) };
    });
  return [ours, ...rivals];
}

const javascript: TargetMeasurement = {
  id: 'javascript',
  title: 'JavaScript clients, new keys of 1 KiB, 2 of 3 copies',
  rivals: [nats],
  async run(systems, conditions, takeTurns) {
    const measure = (name: string, secure?: Credentials): Promise<MeasurementResult['rows']> => {
      // `--only reads` has the current reads without TLS.
      const rows = JS_ROWS.filter(({ call }) => secure !== undefined || call !== 'get');
      const named = rows.map((row) => ({ ...row, title: `${name}: ${row.title}` }));
      return measureCalls(jsPrograms(systems, secure), named, conditions, takeTurns);
    };
    const rows = [...(await measure('open')), ...(await withCredentials((secure) => measure('secure', secure)))];
    return { id: javascript.id, title: javascript.title, subjects: jsPrograms(systems, undefined), rows };
  },
};

const PYTHON_ROWS: readonly CallRow[] = [
  { title: 'reads, one at a time', call: 'get', atOnce: 1, perSecond: 2000, target: '≥ 0.25× Redis' },
  { title: 'local reads, one at a time', call: 'getLocal', atOnce: 1, perSecond: 4000, target: '≥ 0.5× Redis' },
  { title: 'writes, one at a time', call: 'put', atOnce: 1, perSecond: 1000, target: '≥ 0.25× Redis' },
  { title: 'asyncio: reads, 64 at a time', call: 'get', atOnce: 64, perSecond: 4000, target: '≥ 0.5× Redis' },
  { title: 'asyncio: writes, 64 at a time', call: 'put', atOnce: 64, perSecond: 3000, target: '≥ 0.5× Redis' },
];

const python: TargetMeasurement = {
  id: 'python',
  title: 'Python clients, new keys of 1 KiB, 2 of 3 copies',
  rivals: [redis],
  async run(systems, conditions, takeTurns) {
    const canRun = (code: string): boolean => spawnSync(PYTHON, ['-c', code]).status === 0;
    if (!canRun('')) return skipped(python, `${PYTHON} is not on the PATH`);
    const ours: Program = {
      ...OURS,
      command: PYTHON_CLIENT,
      setup: { system: 'repram' },
      withServers: (use) => withOurNodes(SERVERS, {}, use),
    };
    const hasLibrary = canRun('import redis.asyncio');
    const rivals = systems
      .filter(({ id }) => id === redis.id && hasLibrary)
      .map(({ label, template, withServers }): Program => {
        const setup = { system: 'redis' } as const;
        return {
          label,
          template,
          command: PYTHON_CLIENT,
          setup,
          withServers: (use) => withServers(({ ports }) => use(ports)),
        };
      });
    const subjects = [ours, ...rivals];
    const title = python.title + (hasLibrary ? '' : ` (${PYTHON} lacks redis-py)`);
    return { id: python.id, title, subjects, rows: await measureCalls(subjects, PYTHON_ROWS, conditions, takeTurns) };
  },
};

export function skipped({ id }: TargetMeasurement, why: string): MeasurementResult {
  return { id, title: `skipped ${id}: ${why}`, subjects: [], rows: [] };
}

const KEY = 'task-0000000000';

/** A server that answers reads of one key. */
interface Reader extends Subject {
  readonly url: string;
  readonly token?: string | undefined;
}

function withReader<T>(label: string, protections: Protections, use: (reader: Reader) => Promise<T>): Promise<T> {
  const { token, tls } = protections;
  return withOurNodes(1, protections, async ([port]) => {
    const url = `${tls ? 'https' : 'http'}://${LOOPBACK}:${port}`;
    const request = createHttpRequest({ ca: tls && readFileSync(tls.caFile, 'utf8') });
    await new ApiClient({ request }, { url, token, timeoutMs: 10_000 }).put(KEY, VALUE);
    return use({ label, template: CLI, url, token });
  });
}

async function compareReads(
  { id, title }: TargetMeasurement,
  target: string,
  readers: readonly Reader[],
  { runs, loadSeconds, warmUpSeconds }: TargetConditions,
  takeTurns: TakeTurns,
): Promise<MeasurementResult> {
  const figures: readonly Figure[] = [
    { id, title: 'reads, wrk with 64 connections', unit: '/s', better: 'higher', target },
  ];
  const planFor = (seconds: number) => ({
    ...{ id, title, figures },
    run: async ({ url, token }: Reader) => {
      const header = token === undefined ? [] : ['-H', `Authorization: Bearer ${token}`];
      const { stdout } = await run('wrk', ['-t1', '-c64', `-d${seconds}s`, ...header, `${url}/v1/data/${KEY}`]);
      if (stdout.includes('Non-2xx')) throw new Error(`some reads failed:\n${stdout}`);
      return { [id]: Number(/Requests\/sec:\s+(\S+)/.exec(stdout)?.[1]) };
    },
  });
  await takeTurns(warmUp(planFor(warmUpSeconds)), readers, 1);
  // wrk opens new connections for each run, and their TLS handshakes must not dominate it.
  return takeTurns(planFor(2 * loadSeconds), readers, runs);
}

const NO_WRK = 'wrk is not on the PATH';

const token: TargetMeasurement = {
  id: 'token',
  title: 'Raw HTTP reads of 1 KiB from one node',
  rivals: [],
  run: async (_, ...how) =>
    isWrkInstalled()
      ? withReader('with a token', { token: 'a-token-for-the-benchmark'.padEnd(64, '0') }, (secured) =>
          withReader('without', {}, (open) => compareReads(token, '≥ 0.85×', [secured, open], ...how)),
        )
      : skipped(token, NO_WRK),
};

const scope: TargetMeasurement = {
  id: 'scope',
  title: 'Raw HTTP reads of 1 KiB from one node, with a token for three prefixes',
  rivals: [],
  async run(_, ...how) {
    if (!isWrkInstalled()) return skipped(scope, NO_WRK);
    const plain = 'plain'.padEnd(64, '0');
    const scoped = 'scoped'.padEnd(64, '0');
    return withFolder((folder) => {
      const tokensFile = join(folder, 'tokens');
      writeFileSync(
        tokensFile,
        `${plain} plain read,write\n${scoped} scoped read keys=orders/ keys=shared/ keys=task-\n`,
      );
      return withReader('plain token', { token: plain, tokensFile }, (reader) =>
        compareReads(scope, '≥ 0.9×', [{ ...reader, label: 'scoped token', token: scoped }, reader], ...how),
      );
    });
  },
};

const https: TargetMeasurement = {
  id: 'https',
  title: 'Raw HTTPS reads of 1 KiB from one server',
  rivals: [],
  async run(_, ...how) {
    if (!isWrkInstalled()) return skipped(https, NO_WRK);
    const port = await freePort();
    const headers = await headersOfOurs();
    return withCredentials((tls) => {
      const order: BareOrder = { port, headers, body: Buffer.from(VALUE).toString(), tls };
      const bare = { label: 'bare node:https', template: 'node', url: `https://${LOOPBACK}:${port}`, token: tls.token };
      const compare = (): Promise<MeasurementResult> =>
        withReader('with TLS and a token', { token: tls.token, tls }, (ours) =>
          compareReads(https, '≥ 1×', [ours, bare], ...how),
        );
      return withProcesses([[process.execPath, BARE_PROGRAM, JSON.stringify(order)]], () => isListening(port), compare);
    });
  },
};

/** A run is the median of this many starts. */
const STARTS = 5;
const EMPTY_PROGRAM = '/dev/null';

/** Compares a Node.js process that has `args` with an empty program. */
function compareStarts(
  { id, title }: TargetMeasurement,
  measured: Subject & { readonly args: readonly string[] },
  target: string,
  runs: number,
  takeTurns: TakeTurns,
): Promise<MeasurementResult> {
  const subjects = [measured, { label: 'an empty Node.js program', template: 'node', args: [EMPTY_PROGRAM] }];
  const figures = [{ id, title: 'median', unit: 'ms', better: 'lower', target }] as const;
  const time = async ({ args }: typeof measured) => {
    const timesMs: number[] = [];
    while (timesMs.length < STARTS) {
      const startMs = performance.now();
      // A variable such as NODE_EXTRA_CA_CERTS would slow down both programs, and hide the difference.
      await run(process.execPath, args, { env: {} });
      timesMs.push(performance.now() - startMs);
    }
    return { [id]: median(timesMs) };
  };
  return takeTurns({ id, title, figures, run: time }, subjects, runs);
}

const command: TargetMeasurement = {
  id: 'command',
  title: 'A command, from start to exit',
  rivals: [],
  run: (_, { runs }, takeTurns) =>
    withReader('', {}, ({ url }) => {
      const get = { label: 'repram-node get', template: CLI, args: [CLI, 'get', KEY, '--url', url] };
      return compareStarts(command, get, '≤ 2×', runs, takeTurns);
    }),
};

const library: TargetMeasurement = {
  id: 'library',
  title: 'A program that only loads the library, from start to exit',
  rivals: [],
  run(_, { runs }, takeTurns) {
    const load = { label: "import 'repram-node'", template: 'node', args: ['--import', 'repram-node', EMPTY_PROGRAM] };
    return compareStarts(library, load, '≤ 3×', runs, takeTurns);
  },
};

export const CLIENT_TARGETS: readonly TargetMeasurement[] = [javascript, python, token, scope, https, command, library];
