import { randomBytes } from 'node:crypto';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { endLine, headerLine, valueLine } from '../../../src/cli/values/export-format.js';
import { createSecret } from '../../../src/client/secrets.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { HttpCall } from '../../../src/network/requests/http-call.js';
import { answer, FakeWorld, jsonAnswer, run } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

const V1 = readFileSync('test/compat/export-v1.jsonl', 'utf8');
const SECRET = createSecret();

/** The commands always have a secret, which they must ignore. */
async function start(config: Partial<NodeConfig> = {}) {
  const node = await startTestNode(config);
  onTestFinished(() => node.stop());
  await node.ready;
  const env = { REPRAM_URL: `127.0.0.1:${node.port}`, REPRAM_VALUE_SECRET: SECRET };
  return { node, client: node.client, world: { env, answer: createHttpRequest() } };
}

function earlierFile(): string {
  const directory = mkdtempSync(join(tmpdir(), 'repram-export-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'values.jsonl');
  writeFileSync(file, V1, { mode: 0o644 });
  return file;
}

test('carries values, counters and expiry times to another node', async () => {
  const from = await start();
  const to = await start();
  const file = earlierFile();
  const large = randomBytes(40_000);
  await from.client.put('large', large);
  await from.client.put('empty', '');
  await from.client.put('taken', 'older');
  await from.node.encryptedClient([SECRET]).put('secret', 'in the clear');
  await from.client.increment('visits', { by: 7, initialTtl: 120 });
  await from.client.queue('mails').add('task');
  await to.client.put('taken', 'newer');

  const { stderr } = await run({ ...from.world, tty: true }, 'export', '--file', file);
  expect(stderr).toMatch(/repram-node: exported 5 values.*doesn't delete itself.*locks must.* 1 task left/s);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(readFileSync(file, 'utf8')).not.toContain('in the clear');
  expect(await run(to.world, 'import', '--file', file)).toMatchObject({
    code: 0,
    stdout: 'imported 4 values, skipped 1 existing and 0 expired\n',
    stderr: '',
  });
  expect(await to.client.getBytes('large')).toEqual(new Uint8Array(large));
  expect(await to.client.get('taken')).toBe('newer');
  expect(await to.node.encryptedClient([SECRET]).get('secret')).toBe('in the clear');
  const { value, expiresIn } = await to.client.increment('visits');
  expect([value, expiresIn > 90 && expiresIn <= 120]).toEqual([8, true]);
  expect((await run(to.world, 'import', '--file', file)).stdout).toContain('imported 0 values, skipped 5 existing');
});

test('without a terminal, an export only warns about data', async () => {
  const { client, world } = await start();
  await client.put('k', 'v');
  expect(await run(world, 'export')).toMatchObject({ code: 0, stderr: '' });
  await client.queue('mails').add('task');
  expect((await run(world, 'export')).stderr).toMatch(/^[^\n]*1 task left behind[^\n]*\n$/);
});

test('imports a file that 0.7.0 exported', async () => {
  const { node, client, world } = await start();
  const secret = 'repram-secret-a957e382d3b7ea6e945495f81d1a59771c62955b1038d678afd4d1d2b8e08ac5';
  const { code, stdout } = await run(world, 'import', '--file', 'test/compat/export-0.7.0.jsonl', '--no-exact-ttl');
  expect([code, stdout]).toEqual([0, 'imported 5 values, skipped 0 existing and 0 expired\n']);
  expect(await client.getBytes('binary')).toEqual(Uint8Array.from({ length: 256 }, (_, at) => at));
  expect(await client.get('é/鍵 🔑')).toBe('Grüße, 世界 🌍\u2028"\r\n');
  expect(await client.get('empty')).toBe('');
  expect((await client.increment('visits')).value).toBe(8);
  expect(await node.encryptedClient([secret]).get('secret')).toBe('in the clear');
});

test('pipes several pages of one prefix, and shows progress on a terminal', async () => {
  const { client, world } = await start();
  await Promise.all(Array.from({ length: 1001 }, (_, at) => client.put(`a/${at}`, 'x')));
  await client.put('b', 'x');
  const { stdout: stdin } = await run(world, 'export', 'a/');
  const { stdout, stderr } = await run({ ...world, stdin, tty: true }, 'import', '--json');
  expect(JSON.parse(stdout)).toEqual({ imported: 0, existing: 1001, expired: 0, shortened: 0 });
  expect(stderr).toContain('skipped 128 existing');
  expect((await run({ ...world, closesStdout: true }, 'export')).code).toBe(1);
});

test('skips an existing key that it has not read, even if the node would refuse its value', async () => {
  const { client, world } = await start({ maxStorageBytes: 1024 * 1024 });
  await Promise.all(['large', 'lasting', 'plain'].map((key) => client.put(key, 'own')));
  const lineOf = (key: string, size = 1, ms = 600_000) =>
    valueLine({ key, bytes: new Uint8Array(size), expiresAtMs: Date.now() + ms });
  const lines = Array.from({ length: 700 }, (_, at) => lineOf(`new/${at}`));
  lines.push(lineOf('plain'), lineOf('lasting', 1, 1e11), lineOf('large', 1024 * 1024));
  const { stdout, calls } = await run({ ...world, stdin: headerLine(0) + lines.join('') + endLine(703) }, 'import');
  expect(stdout).toBe('imported 700 values, skipped 3 existing and 0 expired\n');
  expect(calls.filter(({ path, body }) => path.startsWith('/v1/read') && String(body).includes('plain'))).toEqual([]);
});

test('imports the values of a cut file, without waiting for old locks', async () => {
  const { client, world } = await start();
  const { code, stderr, calls } = await run(
    { ...world, stdin: V1.replace(endLine(5), '') },
    'import',
    '--no-exact-ttl',
  );
  expect(code).toBe(2);
  expect(stderr).toMatch(/1 expired.*4 values will expire early.*--max-ttl.*stdin, line 7/s);
  expect(await client.keys()).toEqual(['binary', 'empty', 'greeting', 'é b/text']);
  expect(String(calls.find(({ path }) => path.startsWith('/v1/change'))?.body).match(/"hold":false/g)).toHaveLength(4);
});

test('restores the mark and the expiry of a lock, and marks nothing else', async () => {
  const from = await start();
  const to = await start();
  await from.client.claim('job', { ttl: 600 });
  await from.client.create('plain', 'v');
  const { stdout: stdin } = await run(from.world, 'export');
  expect(await run({ ...to.world, stdin }, 'import')).toMatchObject({ code: 0, stderr: '' });
  expect(await to.client.locks()).toMatchObject([{ key: 'job', expiresIn: expect.closeTo(600, -2) }]);
  await expect(to.client.put('job', 'other')).rejects.toMatchObject({ code: 'key_is_lock' });
});

test('keeps a lock taken even if its key is blocked', async () => {
  const { client, world } = await start();
  const line = valueLine({ key: 'job', bytes: Buffer.from('ann'), expiresAtMs: Date.now() + 600_000, isLock: true });
  const refusal = answer(503, 'blocked', { 'x-repram-error': 'blocked', 'retry-after': '600' });
  const blocking = (call: HttpCall) => (call.path.includes('lock=true') ? refusal : world.answer(call));
  const ran = await run({ ...world, answer: blocking, stdin: headerLine(0) + line + endLine(1) }, 'import');
  expect([ran.code, await client.get('job'), await client.locks()]).toEqual([0, 'ann', []]);
  expect(ran.stderr).toContain('is blocked after a restart');
});

test('shortens no value unless it is told to', async () => {
  const { client, world } = await start();
  const { code, stderr } = await run({ ...world, stdin: V1 }, 'import');
  expect([code, await client.keys()]).toEqual([1, []]);
  expect(stderr).toMatch(/from line 2.*at most 34560000 s.*--no-exact-ttl/s);
});

test('exits with 5 if a write of the import is not confirmed', async () => {
  const { world } = await start();
  const unknown = answer(504, 'no majority answered in time', { 'x-repram-error': 'outcome_unknown' });
  const unsure = (call: HttpCall) => (call.method === 'PUT' ? unknown : world.answer(call));
  expect(await run({ ...world, answer: unsure, stdin: backup() }, 'import', '--timeout', '1s')).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/"k" from line 2 .*may still take effect/),
  });
});

test('names the value that does not fit', async () => {
  const { world } = await start({ maxStorageBytes: 1024 * 1024 });
  const line = valueLine({ key: 'large', bytes: new Uint8Array(1024 * 1024), expiresAtMs: Date.now() + 600_000 });
  const full = await run({ ...world, stdin: headerLine(0) + line + endLine(1) }, 'import');
  expect(full).toMatchObject({
    code: 1,
    pauses: [],
    stderr: expect.stringContaining('"large" from line 2'),
  });
});

test.each([
  ['failed', 4],
  ['empty', 1],
  ['interrupted', 130],
])('an earlier file survives if the export is %s', async (kind, code) => {
  const file = earlierFile();
  const world: FakeWorld = new FakeWorld({
    answer: () => {
      if (kind === 'interrupted') world.signal('SIGINT');
      return kind === 'empty' ? jsonAnswer({ keys: [] }) : answer(401);
    },
  });
  expect((await world.run('export', '--file', file)).code).toBe(code);
  expect(readFileSync(file, 'utf8')).toBe(V1);
  expect(readdirSync(dirname(file))).toEqual(['values.jsonl']);
});

test('an export succeeds if it may not count the tasks', async () => {
  const world = {
    answer: ({ path }: HttpCall) => (path.startsWith('/v1/keys') ? jsonAnswer({ keys: [] }) : answer(403)),
  };
  expect(await run(world, 'export')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('counting their tasks failed'),
  });
});

test.each(['export', 'import'])('%s needs a file or a pipe on a terminal', async (command) => {
  expect(await run({ tty: true }, command)).toMatchObject({ code: 2, stderr: expect.stringContaining('--file FILE') });
});

test.each([
  [{ waiting: 'catching up' }, /may lack values \(catching up\); check "repram-node status"/],
  [
    { quorum: { needed: 2, live: 1 }, alone: { cause: 'lost', detail: 'none has answered' } },
    /it is cut off .*; export again/,
  ],
  [{ parent_cut_off: true }, /its parent is cut off .*; export again/],
  [
    { attachment: 'searching', alone: { cause: 'lost', detail: 'none has answered' } },
    /can't be counted.*it is offline.*--url/s,
  ],
])('an export warns only if its node may lack values: %j', async (fields, text) => {
  const { world } = await start();
  expect((await run(world, 'export')).stderr).not.toContain('warning');
  const status = JSON.parse((await run(world, 'status', '--json')).stdout);
  const troubled = (call: HttpCall) =>
    call.path.startsWith('/v1/status') ? jsonAnswer({ ...status, ...fields }) : world.answer(call);
  expect(await run({ ...world, answer: troubled }, 'export')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(text),
  });
});

test.each([
  ['test/missing.jsonl', 'ENOENT'],
  ['test', 'EISDIR'],
])('names the file %s if it cannot be read', async (file, code) => {
  expect(await run({}, 'import', '--file', file)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(`cannot read "${file}" (${code}): expected a readable file`),
  });
});

test('an export from a node that may lack values keeps an earlier file', async () => {
  const { world, client } = await start();
  const file = earlierFile();
  await client.put('only', 'one');
  const status = { ...JSON.parse((await run(world, 'status', '--json')).stdout), parent_cut_off: true };
  const cutOff = (call: HttpCall) => (call.path.startsWith('/v1/status') ? jsonAnswer(status) : world.answer(call));
  const { code, stderr } = await run({ ...world, answer: cutOff }, 'export', '--file', file);
  expect([code, stderr]).toEqual([1, expect.stringContaining('may lack values')]);
  expect(readFileSync(file, 'utf8')).toBe(V1);
});

const HOUR_MS = 3_600_000;
const IDENTITY = { status: 'healthy', node_id: 'n1', network: 'private', enclave: 'east' };

/** A node with one value. Without `status`, a proxy hides that route. */
function fakeNode({ status, topology, age = 0 }: { status?: object | undefined; topology?: object; age?: number }) {
  const keys = [{ key: 'k', value: 'new', size: 3, original_ttl: 86_400, remaining_ttl: 86_400 - age, etag: '"1"' }];
  return {
    answer: ({ path }: HttpCall) => {
      if (path.startsWith('/v1/keys')) return jsonAnswer({ keys });
      if (path.startsWith('/v1/topology')) return jsonAnswer({ ...IDENTITY, peers: [], ...topology });
      return status && path.startsWith('/v1/status') ? jsonAnswer({ ...IDENTITY, ...status }) : answer(404);
    },
  };
}

function backup({ ageMs = HOUR_MS, leftMs = HOUR_MS, enclave = 'east', value = 'old' } = {}): string {
  const line = valueLine({ key: 'k', bytes: Buffer.from(value), expiresAtMs: Date.now() + leftMs });
  return headerLine(Date.now() - ageMs, enclave) + line + endLine(1);
}

function keptBeside(file: string): Buffer[] {
  const names = readdirSync(dirname(file)).filter((name) => name.endsWith('.kept'));
  return names.map((name) => readFileSync(join(dirname(file), name)));
}

const RESTARTED = { uptime: '60s' };
const RUNNING = { uptime: '9000s' };

test.each([
  ['keeps', 'after an empty start', backup(), RESTARTED, 0],
  ['keeps', 'after a loss', backup(), { ...RUNNING, loss: { age: 60, detail: '' } }, 0],
  ['keeps', 'without a status', backup(), undefined, 0],
  ['keeps', 'of another enclave', backup({ enclave: 'west' }), RUNNING, 7200],
  ['keeps', 'from the future', backup({ ageMs: -HOUR_MS }), RESTARTED, 0],
  ['keeps', 'with a damaged line', backup().replace('old', 'odd'), RESTARTED, 0],
  ['keeps', 'in UTF-16', Buffer.from(`\ufeff${backup().replaceAll('\n', '\r\n')}`, 'utf16le'), RESTARTED, 0],
  ['replaces', 'without a restart', backup(), RUNNING, 0],
  ['replaces', 'after a rolling restart', backup(), RESTARTED, 7200],
  ['replaces', 'that has expired', backup({ leftMs: -1 }), RESTARTED, 0],
])('an export %s a backup %s', async (verb, _, content, status, age) => {
  const file = earlierFile();
  writeFileSync(file, content);
  const { code, stderr } = await run(fakeNode({ status, age }), 'export', '--file', file);
  expect([code, stderr.includes('kept the earlier export')]).toEqual([0, verb === 'keeps']);
  expect(keptBeside(file)).toEqual(verb === 'keeps' ? [Buffer.from(content)] : []);
  expect(readFileSync(file, 'utf8')).toContain('"new"');
});

test('an export follows symlinks to a new file, and refuses a loop', async () => {
  const directory = dirname(earlierFile());
  const at = (name: string): string => join(directory, name);
  mkdirSync(at('disk/deep'), { recursive: true });
  const links = { link: at('short/next'), short: 'disk/deep', 'disk/deep/next': '../backup', loop: 'loop' };
  for (const [name, target] of Object.entries(links)) symlinkSync(target, at(name));
  expect((await run(fakeNode({ status: RUNNING }), 'export', '--file', at('link'))).code).toBe(0);
  expect(readFileSync(at('disk/backup'), 'utf8')).toContain('"new"');
  expect((await run(fakeNode({ status: RUNNING }), 'export', '--file', at('loop'))).code).toBe(1);
  for (const [name, target] of Object.entries(links)) expect(readlinkSync(at(name))).toBe(target);
});

test.each([
  ['EBUSY', 'rename', 'mount its directory'],
  ['EROFS', 'open', 'directory must be writable'],
] as const)('an export explains %s from a mounted file, and keeps it', async (code, call, advice) => {
  const file = earlierFile();
  // Mounting a file needs root, so the test injects the error instead.
  const spy = vi.spyOn(files, call);
  spy.mockRejectedValueOnce(Object.assign(new Error(code), { code, syscall: '', path: 'x.partial' }));
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
  const ran = await run(fakeNode({ status: RUNNING }), 'export', '--file', file);
  expect(ran).toMatchObject({ code: 1, stderr: expect.stringContaining(advice) });
  expect([readFileSync(file, 'utf8'), readdirSync(dirname(file))]).toEqual([V1, ['values.jsonl']]);
});

test('a kept backup survives later exports and crashes, and kept files are bounded', async () => {
  const file = earlierFile();
  const real = Buffer.from(backup({ value: 'the real backup' }));
  const exportAgain = () => run(fakeNode({ status: RESTARTED }), 'export', '--file', file);
  writeFileSync(file, real);
  writeFileSync(`${file}.until-20200101T000000Z.0123abcd.kept`, V1);
  for (let runs = 0; runs < 3; runs++) expect((await exportAgain()).stderr).toMatch(/is kept in ".*\.kept"/);
  expect(keptBeside(file)).toEqual([real]);
  for (let crashes = 0; crashes < 6; crashes++) {
    writeFileSync(file, backup());
    await exportAgain();
  }
  expect(keptBeside(file)).toHaveLength(5);
  expect(keptBeside(file)).toContainEqual(real);
});

test('an export refuses its file before it reads a second page', async () => {
  const { client, world } = await start();
  await Promise.all(Array.from({ length: 1001 }, (_, at) => client.put(`a/${at}`, 'x')));
  const waiting = (call: HttpCall) =>
    call.path.startsWith('/v1/status') ? jsonAnswer({ ...IDENTITY, waiting: 'catching up' }) : world.answer(call);
  const { code, calls } = await run({ ...world, answer: waiting }, 'export', '--file', earlierFile());
  expect([code, calls.filter(({ path }) => path.startsWith('/v1/keys')).length]).toEqual([1, 1]);
});

test('an export records its enclave, names the others, and warns without a status', async () => {
  const peer = (enclave: string) => ({ id: `${enclave}-1`, address: '127.0.0.1', http_port: 1, enclave });
  const topology = { peers: [peer('east'), peer('west')], dead: [peer('north')] };
  const { stdout, stderr } = await run(fakeNode({ topology }), 'export');
  expect(stdout).toContain('"enclave":"east"');
  expect(stderr.match(/(?<=to save enclave ")\w+/g)).toEqual(['north', 'west']);
  expect(stderr).toMatch(/warning: cannot tell whether .* has all values/);
});

const blocked = { seconds: 3600, keys: 2 };
const assessment = { state: 'degraded', detail: 'blocked', advice: '"repram-node begin --url n2"', blocked };

test.each([
  [/2 keys are blocked.*"repram-node begin --url http/, { topology: { blocked } }, blocked],
  [/blocked; "repram-node begin --url n2"/, { status: { assessment } }, blocked],
  [/cannot tell whether keys are blocked/, {}, undefined],
  [/from enclave "east", but was imported into "west"/, { status: {}, topology: { enclave: 'west' } }, undefined],
])('an import warns: %s', async (warning, node, expected) => {
  const stdin = headerLine(0, 'east') + endLine(0);
  const { code, stdout, stderr } = await run({ ...fakeNode(node), stdin }, 'import', '--json');
  expect([code, JSON.parse(stdout).blocked, stderr]).toEqual([0, expected, expect.stringMatching(warning)]);
});
