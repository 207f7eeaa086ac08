import { withFolder } from '../../scripts/lib/folder.js';
import { freePorts } from '../../scripts/lib/node-process.js';
import { LINE_END, LOOPBACK, PROBE_TIMEOUT_MS, RawConnection } from '../../scripts/lib/raw-connection.js';
import { VALUE } from '../load.js';
import { type BenchOperation, type Protocol, REPLICATION_TIMEOUT_MS, SMALL_VALUE, TTL_SECONDS } from './raw-client.js';
import { SERVERS, type Servers, type System, withProcesses } from './system.js';

/** A write is a SET pipelined with a WAIT for one replica. */
const resp: Protocol = {
  PUT: {
    request: (key) =>
      Buffer.concat([command('SET', key, VALUE, 'EX', TTL_SECONDS), command('WAIT', 1, REPLICATION_TIMEOUT_MS)]),
    judge: (answer) => {
      const [set = '', replicas = '', ...more] = answer.toString('latin1').split(LINE_END);
      if (more.length === 0) return undefined;
      return set === '+OK' && Number(replicas.slice(1)) >= 1;
    },
  },
  GET: {
    request: (key) => command('GET', key),
    judge: (answer) => {
      const lineBytes = answer.indexOf(LINE_END);
      if (lineBytes < 0) return undefined;
      // The first line is `$1024` for a value, `$-1` for a missing key, or `-ERR …`.
      const valueBytes = Number(answer.toString('latin1', 1, lineBytes));
      if (!(valueBytes >= 0)) return false;
      return answer.length >= lineBytes + valueBytes + 2 * LINE_END.length ? true : undefined;
    },
  },
};

const smallWrite: BenchOperation = {
  request: (key) => command('SET', key, SMALL_VALUE, 'EX', TTL_SECONDS),
  judge: (answer) => (answer.includes(LINE_END) ? answer.toString('latin1') === `+OK${LINE_END}` : undefined),
};

const PROGRAM = 'redis-server';

/** A primary that receives the writes, and two replicas. */
export const redis: System = {
  id: 'redis',
  label: 'Redis',
  template: PROGRAM,
  program: PROGRAM,
  protocol: resp,
  loads: ['put', 'overwrite', 'get'],
  standalone: {
    smallWrite,
    withServer: (use) => withRedis(1, ({ processes, port }) => use(processes[0]?.pid ?? 0, port)),
  },
  withServers: (use) => withRedis(SERVERS, use),
};

/** The first server is the primary. */
export function withRedis<T>(count: number, use: (servers: Servers) => Promise<T>): Promise<T> {
  return withFolder(async (folder) => {
    const ports = await freePorts(count);
    const [port = 0] = ports;
    const commands = ports.map((own) => serverCommand(own, port, folder));
    return withProcesses(
      commands,
      () => hasReplicas(port, count - 1),
      (processes) => use({ processes, port, ports }),
    );
  });
}

/** Starts replicas of a primary that has none, and waits until they have loaded its data. */
export function withReplicas<T>(primary: number, count: number, use: () => Promise<T>): Promise<T> {
  return withFolder(async (folder) => {
    const ports = await freePorts(count);
    const commands = ports.map((own) => serverCommand(own, primary, folder));
    return withProcesses(commands, async () => (await Promise.all(ports.map(isSynced))).every(Boolean), use);
  });
}

function serverCommand(port: number, primary: number, folder: string): readonly string[] {
  return [
    ...[PROGRAM, '--port', String(port), '--bind', LOOPBACK, '--dir', folder],
    ...['--save', '', '--appendonly', 'no', '--repl-diskless-sync-delay', '0', '--repl-diskless-load', 'on-empty-db'],
    ...(port === primary ? [] : ['--replicaof', LOOPBACK, String(primary)]),
  ];
}

async function isSynced(port: number): Promise<boolean> {
  const connection = new RawConnection(port, PROBE_TIMEOUT_MS);
  try {
    return await connection.ask(command('INFO', 'replication'), (answer) => answer.includes('master_link_status:up'));
  } finally {
    connection.close();
  }
}

async function hasReplicas(port: number, replicas: number): Promise<boolean> {
  const connection = new RawConnection(port, PROBE_TIMEOUT_MS);
  try {
    const isAnswered = (answer: Buffer) => answer.toString('latin1').endsWith(`:${replicas}\r\n`);
    const probe = Buffer.concat([command('SET', 'probe', ''), command('WAIT', replicas, 1000)]);
    return await connection.ask(probe, isAnswered);
  } finally {
    connection.close();
  }
}

function command(...words: readonly (string | number | Uint8Array)[]): Uint8Array {
  const parts = words.flatMap((word) => {
    const bytes = word instanceof Uint8Array ? word : Buffer.from(String(word));
    return [Buffer.from(`$${bytes.byteLength}${LINE_END}`), bytes, Buffer.from(LINE_END)];
  });
  return Buffer.concat([Buffer.from(`*${words.length}${LINE_END}`), ...parts]);
}
