import { execFileSync } from 'node:child_process';
import {
  closeSync,
  constants,
  mkdtempSync,
  openSync,
  readFileSync,
  readSync,
  rmSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { connect, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { CLI, eventually, freePort, NodeProcess } from '../../scripts/lib/node-process.js';
import { closedPort } from '../support/closed-port.js';

let node: NodeProcess;
let directory: string;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'repram-surroundings-'));
  await fresh({});
});
afterEach(async () => {
  await node.kill();
  rmSync(directory, { recursive: true });
});

async function fresh(env: Readonly<Record<string, string>>): Promise<NodeProcess> {
  node = new NodeProcess('alone', await freePort(), env);
  return node;
}

/** Runs a shell script in which `"$0" "$1"` starts the node. */
const shell = (script: string) => ({ command: ['sh', '-c', script, process.execPath, CLI] });

async function stopsInOrder(): Promise<void> {
  node.signal('SIGTERM');
  expect(await node.exited()).toBe(0);
}

describe.runIf(process.platform === 'linux')('a node with an unwritable log', () => {
  it.each(['json', 'pretty'])('keeps running if every log write fails (%s)', async (format) => {
    await (await fresh({ REPRAM_LOG_FORMAT: format })).start(shell('exec "$0" "$1" 2>/dev/full'));
    expect(await node.put('k', 'v')).toBe(201);
    await eventually(
      async () => (await node.metric('repram_log_lines_dropped_total')) > 0,
      'the dropped lines to be counted',
    );
    await stopsInOrder();
  });

  it('keeps running while the log reader stalls, and logs again when it resumes', async () => {
    const path = join(directory, 'log');
    execFileSync('mkfifo', [path]);
    const reader = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
    const stderr = openSync(path, 'w');
    const pageful = Buffer.alloc(4096);
    const read = Buffer.alloc(1024 * 1024);
    expect(() => {
      for (;;) writeSync(reader, pageful);
    }).toThrow('EAGAIN');
    await node.start({ stderr });
    expect(await node.put('k', 'v')).toBe(201);
    readSync(reader, read);
    const said = (): boolean => read.toString('utf8', 0, readSync(reader, read)).includes('node started');
    await eventually(() => {
      try {
        return said();
      } catch {
        return false;
      }
    }, 'the buffered log line');
    writeSync(reader, pageful);
    await stopsInOrder();
    closeSync(reader);
    closeSync(stderr);
  });

  it('keeps running if the disk is full, and reports when it can log again', async () => {
    const path = join(directory, 'log');
    const seedless = { REPRAM_PEERS: `127.0.0.1:${await closedPort()}`, REPRAM_LOG_LEVEL: 'debug' };
    await (await fresh(seedless)).start(shell(`ulimit -f 1; exec "$0" "$1" 2>>${path}`));
    await eventually(
      async () => (await node.metric('repram_log_lines_dropped_total')) > 0,
      'the dropped lines to be counted',
    );
    truncateSync(path);
    await eventually(() => readFileSync(path, 'utf8').includes('logging resumed'), 'logging to resume');
    await stopsInOrder();
  });
});

describe.runIf(process.platform !== 'win32')('signals', () => {
  it('a node run by npm stops when npm gets SIGTERM', async () => {
    await node.start({ command: ['npx', 'repram-node'] });
    node.signal('SIGTERM');
    await node.exited();
    await eventually(async () => !(await node.isUp()), 'the node to stop');
  });

  it('a background node outlives its shell and ignores SIGHUP', async () => {
    await (await fresh({ npm_lifecycle_script: 'repram-node &' })).start(shell('"$0" "$1" & echo $! >&2'));
    await node.exited();
    const pid = Number(node.log.split('\n')[0]);
    process.kill(pid, 'SIGHUP');
    expect(await node.put('k', 'v')).toBe(201);
    process.kill(pid, 'SIGTERM');
    await eventually(() => node.log.includes('stopped'), 'the node to stop');
  });

  it('SIGTERM stops the process even before the program has loaded', async () => {
    const preload = join(directory, 'preload.cjs');
    const end = 'queueMicrotask(() => process.kill(process.pid, "SIGTERM"))';
    writeFileSync(preload, `process.on("newListener", (name) => name === "SIGTERM" && ${end})`);
    await (await fresh({ NODE_OPTIONS: `--require=${preload}` })).spawn();
    expect([await node.exited(), node.log]).toEqual([143, '']);
  });
});

describe.runIf(process.platform === 'linux')('a node with few file descriptors', () => {
  it('survives a connection flood at startup, and logs how to raise the limit', async () => {
    await node.spawn(shell('ulimit -n 64; exec "$0" "$1"'));
    const sockets = Array.from({ length: 120 }, () => new Socket().on('error', () => undefined));
    const isBound = (): Promise<boolean> =>
      new Promise((resolve) => {
        const socket = connect(node.port, '127.0.0.1', () => resolve(true)).on('error', () => resolve(false));
        sockets.push(socket);
      });
    await eventually(isBound, 'the port to be open');
    for (const socket of sockets) if (socket.pending) socket.connect(node.port, '127.0.0.1');
    await eventually(() => node.log.includes('ulimit -n'), 'the warning');
    for (const socket of sockets) socket.destroy();
    await eventually(() => node.isUp(), 'the node to accept connections again');
    expect(await node.put('k', 'v')).toBe(201);
    expect(node.log.match(/ulimit -n/g)).toHaveLength(1);
    await stopsInOrder();
  });
});

describe.runIf(process.platform === 'linux')('a node with little memory', () => {
  it('rejects writes before it runs out, and keeps every accepted value', async () => {
    // Node.js 24 and later reserve 512 MiB for code.
    const limitKiB = 300_000 + (Number.parseInt(process.versions.node, 10) >= 24 ? 512 * 1024 : 0);
    await node.start(shell(`ulimit -d ${limitKiB}; exec "$0" "$1"`));
    const value = Buffer.alloc(2 ** 20, 'v');
    const written: string[] = [];
    let status = 201;
    for (let i = 0; status === 201; i++) {
      status = await node.put(`k${i}`, value);
      if (status === 201) written.push(`k${i}`);
    }
    expect(status).toBe(507);
    expect(node.log.match(/nearly full/g)).toHaveLength(1);
    const { storage } = await node.json<{ storage: object }>('/v1/status');
    expect(storage).toMatchObject({ keys: written.length, max_bytes: await node.metric('repram_store_max_bytes') });
    for (const key of written) expect((await node.get(key))?.length, key).toBe(value.length);
    await stopsInOrder();
  });
});

it('a node starts without a home directory and in a deleted working directory', async () => {
  const preload = join(directory, 'preload.cjs');
  const homeless = 'require("node:os").homedir = () => { throw new Error("uv_os_homedir returned ENOENT"); };';
  writeFileSync(preload, `${homeless} require("node:module").syncBuiltinESMExports();`);
  const omega = {
    REPRAM_OMEGA_FILE: join(directory, 'list'),
    REPRAM_OMEGA_PUBKEY: 'XpmblLJAa1k1U4VaIfpDWZGg0xTifxLAG/Bmadz/mLM=',
  };
  await fresh({ ...omega, NODE_OPTIONS: `--require=${preload}` });
  await node.start(shell(`mkdir ${directory}/gone; cd ${directory}/gone; rmdir ${directory}/gone; exec "$0" "$1"`));
  await stopsInOrder();
});
