import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withFolder } from '../../scripts/lib/folder.js';
import { freePorts } from '../../scripts/lib/node-process.js';
import { LINE_END, LOOPBACK, PROBE_TIMEOUT_MS, RawConnection } from '../../scripts/lib/raw-connection.js';
import { VALUE } from '../load.js';
import { type BenchOperation, greet, type Protocol, TTL_SECONDS } from './raw-client.js';
import { SERVERS, type Servers, type System, withProcesses } from './system.js';

/** A NATS key-value bucket is a stream with one subject per key. */
export const BUCKET = 'bench';
const STREAM = `KV_${BUCKET}`;
const SUBJECT = `$KV.${BUCKET}`;

/** With this header, NATS accepts a message only if the subject is empty. This is how its clients create a key. */
const IF_ABSENT = `NATS/1.0${LINE_END}Nats-Expected-Last-Subject-Sequence: 0${LINE_END}${LINE_END}`;

/** Matches the sequence number of an accepted message. A rejection has sequence number 0. */
const TAKEN = /"seq": ?[1-9]/;

/** A put is a message that the stream acknowledges. A read is a direct get, which any replica can answer. */
const protocol: Protocol = {
  greeting: {
    request: (_key, connection) => {
      const options = { verbose: false, pedantic: false, headers: true, no_responders: true, protocol: 1 };
      return Buffer.from(`CONNECT ${JSON.stringify(options)}\r\nSUB ${inbox(connection)} 1\r\nPING\r\n`);
    },
    judge: (answer) => (answer.includes('-ERR') ? false : answer.includes('PONG') || undefined),
  },
  PUT: {
    request: (key, connection) => publish(`${SUBJECT}.${key}`, connection, VALUE),
    judge: saying(TAKEN),
  },
  GET: {
    request: (key, connection) => publish(`$JS.API.DIRECT.GET.${STREAM}.${SUBJECT}.${key}`, connection),
    judge: (answer) => {
      const reply = replyIn(answer);
      return reply && reply.payload.length === VALUE.byteLength;
    },
  },
  CREATE: {
    request: (key, connection) => publish(`${SUBJECT}.${key}`, connection, VALUE, IF_ABSENT),
    judge: saying(TAKEN),
    judgeRefusal: saying(/"err_code": ?10071\b/),
    statusIn: (answer) => `error ${/"err_code": ?(\d+)/.exec(answer.toString('latin1'))?.[1] ?? 'without a code'}`,
  },
};

function saying(words: RegExp): BenchOperation['judge'] {
  return (answer) => {
    const reply = replyIn(answer);
    return reply && words.test(reply.payload.toString('latin1'));
  };
}

const PROGRAM = 'nats-server';

/** The settings that NATS clients use for a key-value bucket. */
const STREAM_CONFIG = {
  name: STREAM,
  subjects: [`${SUBJECT}.>`],
  storage: 'memory',
  num_replicas: SERVERS,
  max_age: TTL_SECONDS * 1e9,
  max_msgs_per_subject: 1,
  retention: 'limits',
  discard: 'new',
  deny_delete: true,
  allow_rollup_hdrs: true,
  allow_direct: true,
};

/** A cluster with one in-memory bucket. Requests go to the bucket's leader, which is the fastest path. */
export const nats: System = {
  id: 'nats',
  label: 'NATS',
  template: PROGRAM,
  program: PROGRAM,
  protocol,
  loads: ['put', 'overwrite', 'get', 'create'],
  withServers: (use) => withBucket(use),
};

/** @param adapt changes the configuration of the server at `index` */
export function withBucket<T>(
  use: (servers: Servers) => Promise<T>,
  adapt: (config: NatsConfig, index: number) => object = (config) => config,
): Promise<T> {
  return withFolder(async (folder) => {
    const ports = await freePorts(2 * SERVERS);
    const clientPorts = ports.slice(0, SERVERS);
    const routes = ports.slice(SERVERS);
    const commands = clientPorts.map((port, index) => {
      const file = join(folder, `${port}.conf`);
      writeFileSync(file, JSON.stringify(adapt(configOf(port, routes, index, folder), index)));
      return [PROGRAM, '--config', file];
    });
    let leader = 0;
    const isReady = async (): Promise<boolean> => {
      leader = await leaderOfBucket(clientPorts[0] ?? 0);
      return leader !== 0;
    };
    return withProcesses(commands, isReady, (processes) => use({ processes, port: leader, ports: clientPorts }));
  });
}

interface NatsConfig {
  readonly cluster: object;
  readonly jetstream: object;
}

export function configOf(
  port: number,
  routes: readonly number[],
  index: number,
  folder: string,
): NatsConfig & Record<string, unknown> {
  return {
    server_name: String(port),
    listen: `${LOOPBACK}:${port}`,
    cluster: {
      name: 'bench',
      listen: `${LOOPBACK}:${routes[index]}`,
      routes: routes.map((route) => `nats://${LOOPBACK}:${route}`),
    },
    jetstream: { store_dir: join(folder, String(port)), max_memory_store: 2 ** 30, max_file_store: 2 ** 30 },
  };
}

interface StreamInfo {
  readonly cluster?: { readonly leader?: string; readonly replicas?: readonly { readonly current: boolean }[] };
}

/** Creates the bucket if it doesn't exist. Returns the leader's port once all replicas are current, otherwise 0. */
async function leaderOfBucket(port: number): Promise<number> {
  const connection = new RawConnection(port, PROBE_TIMEOUT_MS);
  try {
    await greet(connection, protocol, 0);
    let info: StreamInfo = {};
    const judge = (answer: Buffer): boolean | undefined => {
      const reply = replyIn(answer);
      if (reply === undefined) return undefined;
      info = JSON.parse(reply.payload.toString() || '{}') as StreamInfo;
      return true;
    };
    await connection.ask(
      publish(`$JS.API.STREAM.CREATE.${STREAM}`, 0, Buffer.from(JSON.stringify(STREAM_CONFIG))),
      judge,
    );
    await connection.ask(publish(`$JS.API.STREAM.INFO.${STREAM}`, 0), judge);
    const { leader = '0', replicas = [] } = info.cluster ?? {};
    return replicas.length === SERVERS - 1 && replicas.every(({ current }) => current) ? Number(leader) : 0;
  } finally {
    connection.close();
  }
}

function inbox(connection: number): string {
  return `_INBOX.bench.${connection}`;
}

function publish(
  subject: string,
  connection: number,
  payload: Uint8Array = new Uint8Array(0),
  headers = '',
): Uint8Array {
  const sizes = headers === '' ? payload.byteLength : `${headers.length} ${headers.length + payload.byteLength}`;
  const line = `${headers === '' ? '' : 'H'}PUB ${subject} ${inbox(connection)} ${sizes}${LINE_END}`;
  return Buffer.concat([Buffer.from(line + headers), payload, Buffer.from(LINE_END)]);
}

interface NatsReply {
  /** The reply's body, without headers. Empty if the server returned an error. */
  readonly payload: Buffer;
}

/** The server sends this two seconds after a client connects. We needn't reply, because it waits minutes for a PONG. */
const PING = `PING${LINE_END}`;

/**
 * Parses `MSG subject sid bytes` or `HMSG subject sid header-bytes bytes` and the payload that follows. Returns
 * `undefined` if the reply is incomplete. Allows repeated spaces, because a server that has the value itself puts two
 * spaces before the sizes.
 */
function replyIn(answer: Buffer): NatsReply | undefined {
  const from = answer.toString('latin1', 0, PING.length) === PING ? PING.length : 0;
  const lineEnd = answer.indexOf(LINE_END, from);
  if (lineEnd < 0) return undefined;
  const [kind, ...fields] = answer.toString('latin1', from, lineEnd).split(/ +/);
  if (kind !== 'MSG' && kind !== 'HMSG') return { payload: Buffer.alloc(0) };
  const start = lineEnd + LINE_END.length;
  const end = start + Number(fields.at(-1));
  if (answer.length < end + LINE_END.length) return undefined;
  return { payload: answer.subarray(start + (kind === 'HMSG' ? Number(fields.at(-2)) : 0), end) };
}
