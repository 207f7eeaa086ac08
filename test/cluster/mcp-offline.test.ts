import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request as httpRequest } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { CLI, freePorts } from '../../scripts/lib/node-process.js';
import { connect } from '../../src/client/index.js';
import { listening } from '../support/listening.js';
import { ProcessCluster } from '../support/process-cluster.js';

const OPS = 'o'.repeat(32);
const ADA = 'a'.repeat(32);
const OUTDATED = { outdated_since: expect.stringMatching(/^\d{4}-.*Z$/), warning: expect.stringContaining('outdated') };
const SOON = { timeout: 30_000 };

function request(id: number, name: string, args: object): string {
  return JSON.stringify({
    jsonrpc: '2.0',
    id,
    method: 'tools/call',
    params: { name: `repram_${name}`, arguments: args },
  });
}

function resultIn(message: string) {
  const [{ text }] = JSON.parse(message).result.content;
  return text.startsWith('{') ? JSON.parse(text) : text;
}

/** Starts `repram-node mcp`. The SDK's client wouldn't show its exit code. */
function startAgent(env: Readonly<Record<string, string>>, ...flags: string[]) {
  const child = spawn(process.execPath, [CLI, 'mcp', ...flags], { env });
  onTestFinished(() => void child.kill('SIGKILL'));
  const stderr = child.stderr.toArray();
  const closed = once(child, 'close');
  const calls: ((line: string) => void)[] = [];
  createInterface(child.stdout).on('line', (line) => calls[JSON.parse(line).id - 1](line));
  return {
    call: (name: string, args: object = {}) =>
      new Promise<string>((resolve) => child.stdin.write(`${request(calls.push(resolve), name, args)}\n`)).then(
        resultIn,
      ),
    async exit() {
      child.stdin.end();
      return { code: (await closed)[0], stderr: (await stderr).join('') };
    },
  };
}

async function callOverHttp(url: string, name: string, args: object) {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`${url}/mcp`, { method: 'POST', headers, body: request(1, name, args) });
  return resultIn(/^data: (.*)$/m.exec(await response.text())[1]);
}

function newCluster(env: Readonly<Record<string, string>> = {}): ProcessCluster {
  const cluster = new ProcessCluster({ REPRAM_PROFILE: 'local', ...env });
  onTestFinished(() => cluster.stop());
  return cluster;
}

/** Returns a member that needs a secret or a token. It isn't started yet. */
async function securedMember() {
  const folder = mkdtempSync(join(tmpdir(), 'repram-mcp-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const tokens = join(folder, 'tokens');
  const grant = (line: string) => writeFileSync(tokens, `${OPS} ops read,write\n${line}\n`, { mode: 0o600 });
  grant(`${ADA} ada read,write keys=ada/`);
  const env = { REPRAM_CLUSTER_SECRET: 's'.repeat(64), REPRAM_CLIENT_TOKENS_FILE: tokens };
  const member = newCluster(env).add('member', (await freePorts(1))[0]);
  const ops = connect(member.url, { token: OPS });
  onTestFinished(() => ops.close());
  return { member, ops, revoke: () => grant('') };
}

test('an agent survives the loss of a parent, fails without a majority, and works offline only through its own node', async () => {
  const cluster = await newCluster().start(3);
  const [first, second, last] = cluster.nodes;
  const attached = startAgent({ REPRAM_PEERS: first.endpoint });
  const client = startAgent({ REPRAM_URL: last.url });
  const plan = { key: 'plan' };
  await client.call('store', { ...plan, data: 'old' });
  const current = await attached.call('retrieve', plan);
  expect([current.data, current.warning]).toEqual(['old', undefined]);
  const shared = cluster.add('shared', (await freePorts(1))[0], {
    REPRAM_PEERS: last.endpoint,
    REPRAM_INBOUND: 'false',
  });
  await shared.start();
  expect(await callOverHttp(shared.url, 'retrieve', plan)).toMatchObject({ data: 'old' });

  await first.kill();
  expect(await attached.call('increment', { key: 'count' })).toMatchObject({ value: 1 });

  await second.kill();
  // While the agent's node looks for a parent, it is offline.
  const metrics = async () => (await fetch(`${last.url}/v1/metrics`)).text();
  await expect.poll(metrics, { timeout: 30_000 }).toMatch(/^repram_tree_children 2$/m);
  const reads = [
    ['retrieve', plan],
    ['exists', plan],
    ['retrieve_many', { keys: ['plan'] }],
    ['list_keys', {}],
    ['wait', { ...plan, timeout_seconds: 0 }],
    ['wait', { prefix: 'pl', timeout_seconds: 0 }],
  ] as const;
  const draft = { key: 'draft', data: 'x' };
  const overHttp = (name: string, args: object) => callOverHttp(last.url, name, args);
  const withoutMajority = [overHttp, client.call, attached.call].map(async (call) => {
    const [stored, ...answers] = await Promise.all([
      call('store', draft),
      ...reads.map(([name, args]) => call(name, args)),
    ]);
    expect(answers).toMatchObject(reads.map(() => ({ code: 'unavailable' })));
    // An attached node may already know that its parent has no majority.
    if (call !== attached.call || stored.code !== 'unavailable')
      expect(stored).toEqual({ code: 'unconfirmed', error: expect.stringContaining('may still take effect') });
  });
  await Promise.all(withoutMajority);
  const refused = { code: 'unavailable', error: expect.stringMatching(/^this call needs the cluster.*majority/) };
  for (const name of ['retrieve', 'delete', 'lock', 'increment'])
    expect(await attached.call(name, plan)).toEqual(refused);

  await last.kill();
  await expect
    .poll(() => attached.call('retrieve', { key: 'other' }), SOON)
    .toMatch(/^null .*outdated.*offline.*since/);
  for (const name of ['delete', 'lock', 'increment'])
    expect(await attached.call(name, plan)).toEqual({ code: 'unavailable', error: expect.stringContaining('offline') });
  for (const [name, args] of reads) expect(await attached.call(name, args)).toMatchObject(OUTDATED);
  for (const [name, args] of [...reads, ['store', draft]] as const)
    expect(await callOverHttp(shared.url, name, args)).toMatchObject({ code: 'unavailable' });
  expect(await attached.call('delete')).toMatchObject({ code: 'bad_usage' });
  const unconfirmed = { quorum: false, warning: expect.stringContaining('offline') };
  expect(await attached.call('store', { ...plan, data: 'new' })).toMatchObject(unconfirmed);
  expect(await attached.exit()).toEqual({ code: 75, stderr: expect.stringContaining('some notes may be lost') });
});

test('after a restart, an edited note is not blocked, but a lock is', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'repram-mcp-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const member = newCluster({ REPRAM_DATA_DIR: folder }).add('member', (await freePorts(1))[0]);
  const call = (name: string, args: object) => callOverHttp(member.url, name, args);
  await member.start();
  const note = { key: 'plan', data: 'x' };
  const lock = { key: 'plan.lock' };
  await call('store', note);
  const { version: only_if_version } = await call('retrieve', { key: note.key });
  expect(await call('store', { ...note, only_if_version })).toMatchObject({ stored: true });
  expect(await call('lock', lock)).toMatchObject({ locked: true });
  await member.stop();
  await member.start();
  expect(await call('store', { ...note, only_if_absent: true })).toMatchObject({ stored: true });
  // The node has forgotten the lock's value, but the holder may still be working.
  await call('store', { ...note, ...lock });
  await call('delete', lock);
  expect(await call('lock', lock)).toMatchObject({ code: 'blocked' });
});

test('a wait goes on when its node goes offline, and reads are current again once the node is back', async () => {
  const [member] = (await newCluster().start(1)).nodes;
  const ada = startAgent({ REPRAM_PEERS: member.endpoint });
  expect(await ada.call('exists', { key: 'note' })).toEqual({ exists: false });
  const waits = [{ key: 'note' }, { prefix: 'no' }].map((args) => ada.call('wait', { ...args, timeout_seconds: 60 }));
  member.signal('SIGSTOP');
  expect(await ada.call('list_keys')).toMatchObject({ keys: [], ...OUTDATED });
  expect(await ada.call('store', { key: 'note', data: 'x' })).toMatchObject({ quorum: false });
  for (const wait of waits) expect(await wait).toMatchObject({ data: 'x', ...OUTDATED });
  member.signal('SIGCONT');
  await expect.poll(() => ada.call('list_keys'), SOON).toEqual({ keys: ['note'] });
});

test('an agent that starts offline becomes a client, delivers its notes, and names those that were rejected', async () => {
  const { member, ops } = await securedMember();
  const ada = startAgent({ REPRAM_PEERS: member.endpoint, REPRAM_CLIENT_TOKEN: ADA });
  for (const key of ['ada/note', 'payroll'])
    expect(await ada.call('store', { key, data: 'offline', ttl_seconds: 600 })).toMatchObject({ quorum: false });
  expect(await ada.call('retrieve', { key: 'ada/note' })).toMatchObject({ data: 'offline', ...OUTDATED });
  expect(await ada.call('retrieve', { key: 'ada/reply' })).toMatchObject({ code: 'unavailable' });
  const waiting = ada.call('wait', { key: 'ada/reply', timeout_seconds: 60 });

  await member.start();
  const note = await ops.wait('ada/note');
  expect([note.text(), note.ttl < 600]).toEqual(['offline', true]);
  await ops.put('ada/reply', 'thanks');
  expect(await waiting).toMatchObject({ data: 'thanks', lost_notes: ['payroll'] });
  expect(await ada.call('delete', { key: 'payroll' })).toMatchObject({ code: 'out_of_scope' });
  expect(await ada.call('store', { data: 'x' })).toMatchObject({ key: expect.stringMatching(/^ada\//) });
  expect(await ada.exit()).toEqual({ code: 75, stderr: expect.stringMatching(/lost the note .payroll/) });
});

test('an agent that starts offline lists and waits for its own notes, and learns that its list may be incomplete', async () => {
  const member = newCluster().add('member', (await freePorts(1))[0]);
  const ada = startAgent({ REPRAM_PEERS: member.endpoint });
  const incomplete = { ...OUTDATED, incomplete: true };
  const waits = ['own/', 'other/'].map((prefix) => ada.call('wait', { prefix, timeout_seconds: 60 }));
  for (const key of ['own/1', 'own/2', 'plan']) await ada.call('store', { key, data: key });
  expect(await waits[0]).toMatchObject({ key: 'own/1', ...incomplete });
  expect(await ada.call('list_keys', { prefix: 'own/' })).toMatchObject({ keys: ['own/1', 'own/2'], ...incomplete });
  const entries = [{ data: 'own/2' }, { data: 'plan' }];
  expect(await ada.call('list_keys', { cursor: 'own/1', values: true })).toMatchObject({ entries, ...incomplete });
  expect(await ada.call('wait', { prefix: 'other/', timeout_seconds: 0.1 })).toMatch(/^null .*offline.*more keys/);

  await member.start();
  const other = connect(member.url);
  onTestFinished(() => other.close());
  await other.put('other/1', 'hello');
  expect(await waits[1]).toMatchObject({ data: 'hello' });
  expect(await ada.call('list_keys')).not.toHaveProperty('incomplete');
});

test('behind a proxy that serves only clients, the later write wins over a note that was stored offline', async () => {
  const { member, ops } = await securedMember();
  let isOpen = false;
  const proxy = createServer((req, res) => {
    const { method, headers, url } = req;
    if (!isOpen || headers.upgrade) return void res.writeHead(404).end();
    const far = httpRequest(member.url + url.replace('/notes', ''), { method, headers });
    req.pipe(far).on('response', (answer) => answer.pipe(res.writeHead(answer.statusCode, answer.headers)));
    far.on('error', () => res.destroy());
  });
  onTestFinished(() => void proxy.close());
  const ada = startAgent({
    REPRAM_PEERS: `http://127.0.0.1:${await listening(proxy)}/notes`,
    REPRAM_CLIENT_TOKEN: ADA,
  });
  await member.start();
  await ops.put('ada/a', 'earlier');
  for (const key of ['ada/a', 'ada/b']) await ada.call('store', { key, data: 'offline' });
  // The two processes' clocks may differ by a few milliseconds.
  const storedMs = Date.now();
  await expect.poll(() => Date.now(), SOON).toBeGreaterThan(storedMs + 100);
  await ops.put('ada/b', 'later');

  isOpen = true;
  const entries = [{ data: 'offline' }, { data: 'later' }];
  await expect.poll(() => ada.call('list_keys', { prefix: 'ada/', values: true }), SOON).toMatchObject({ entries });
  expect(await ada.exit()).toMatchObject({ code: 0 });
});

test('followed prefixes stay readable offline, until the token is revoked', async () => {
  const { member, ops, revoke } = await securedMember();
  await member.start();
  await expect.poll(() => member.isReady(), SOON).toBe(true);
  const env = { REPRAM_PEERS: member.endpoint, REPRAM_CLIENT_TOKEN: ADA };
  const ada = startAgent(env, '--follow', 'ada/in/', '--follow', 'ada/out/');
  const incoming = { key: 'ada/in/1' };
  const outgoing = { key: 'ada/out/1' };
  await ada.call('store', { ...outgoing, data: 'question' });
  expect(await ada.call('retrieve', outgoing)).toMatchObject({ data: 'question' });
  const waits = [ada.call('wait', { prefix: 'ada/in/' }), ada.call('wait', incoming)];
  await ops.put(incoming.key, 'answer');
  for (const wait of waits) expect(await wait).toMatchObject({ data: 'answer' });

  // The tools don't show when the mirrors have their first copy, so this may take several attempts.
  const readOffline = async () => {
    member.signal('SIGCONT');
    await expect.poll(() => ada.call('exists', { key: 'ada/other' }), SOON).toEqual({ exists: false });
    member.signal('SIGSTOP');
    const read = () => ada.call('retrieve_many', { keys: [incoming.key, outgoing.key] });
    await expect.poll(read, SOON).toSatisfy((answer: object) => 'warning' in answer || 'error' in answer);
    return read();
  };
  await expect
    .poll(readOffline, SOON)
    .toMatchObject({ entries: [{ data: 'answer' }, { data: 'question' }], ...OUTDATED });
  const unreachable = { code: 'not_reachable', error: expect.stringContaining('needs the cluster') };
  expect(await Promise.all([ada.call('delete', incoming), ada.call('list_keys')])).toEqual([unreachable, unreachable]);

  member.signal('SIGCONT');
  await expect.poll(() => ada.call('list_keys', { prefix: 'ada/in/' }), SOON).toEqual({ keys: [incoming.key] });
  revoke();
  await expect.poll(() => ada.call('retrieve', incoming), SOON).toMatchObject({ code: 'forbidden' });
  expect(await ada.exit()).toMatchObject({ code: 0 });
});
