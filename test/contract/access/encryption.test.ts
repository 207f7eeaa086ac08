import { inspect } from 'node:util';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { connect, createSecret } from '../../../src/client/index.js';
import type { RunningNode } from '../../../src/node/node.js';
import { callTool } from '../../support/call-tool.js';
import { startTestNode } from '../support/test-node.js';

const secret = createSecret();

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());
afterEach(() => vi.unstubAllEnvs());

const failure = (call) => call.then(String, ({ name }) => name);

describe.each([
  ['fetch', false],
  ['a session', WebSocket],
])('an encrypting client over %s', (name, socket) => {
  const client = (options) => connect(`127.0.0.1:${node.port}`, { WebSocket: socket, ...options });
  const keyOf = (key) => `${name}/${key}`;

  test('encrypts in every kind of write', async () => {
    const repram = client({ secret });
    const plain = client();
    const key = keyOf('writes');
    const writes = [
      () => repram.create(key, 'private 0'),
      () => repram.replace(key, 'private 1', { etag: '*' }),
      () => repram.put(key, 'private 2'),
      async () => (await repram.keep(key, () => 'private 3')).stop(),
    ];
    for (const [at, write] of writes.entries()) {
      await write();
      expect(await repram.get(key)).toBe(`private ${at}`);
      const stored = await plain.getEntry(key);
      expect([stored.encrypted, stored.size, Buffer.from(stored.bytes()).includes('private')]).toEqual([
        true,
        53,
        false,
      ]);
    }
  });

  test('waits, watches and lists', async () => {
    const repram = client({ secret });
    const key = keyOf('inbox/1');
    const changes = repram.watch(keyOf('inbox/'), { existing: true });
    const change = changes.next();
    const awaited = repram.wait(key);
    const { version } = await repram.put(key, { n: 1 });
    expect(await awaited).toMatchObject({ encrypted: true, size: 7, version });
    expect((await awaited).json()).toEqual({ n: 1 });
    expect((await change).value).toMatchObject({ kind: 'written', key });
    await changes.return();
    expect(await repram.keys(keyOf('inbox/'))).toEqual([key]);
  });

  test('names each reason why it cannot read a value', async () => {
    const repram = client({ secret });
    const plain = client();
    const [own, moved, open] = ['own', 'moved', 'open'].map(keyOf);
    await repram.put(own, 'private');
    await plain.put(moved, await plain.getBytes(own));
    await plain.put(open, 'public');
    const reads = [plain.get(own), plain.getJson(own), client({ secret: createSecret() }).getBytes(own)];
    expect(await Promise.all([...reads, repram.get(moved), repram.wait(open)].map(failure))).toEqual([
      'SecretNeeded',
      'SecretNeeded',
      'WrongSecret',
      'Damaged',
      'NotEncrypted',
    ]);
    expect([await repram.get(keyOf('absent')), (await plain.getEntry(open)).encrypted]).toEqual([undefined, false]);
  });

  test('shares a claim with clients that have another secret or none', async () => {
    const key = keyOf('lock');
    const clients = [client({ secret }), client({ secret: createSecret() }), client()];
    for (const holder of clients) {
      const claim = await holder.claim(key, { wait: 0, value: 'mine' });
      expect(await holder.getJson(key)).toMatchObject({ value: 'mine' });
      for (const other of clients) expect(await other.claim(key, { wait: 0 })).toBeUndefined();
      await claim.release();
    }
  });
});

test("a JSON error doesn't quote the decrypted value", async () => {
  const repram = node.encryptedClient(secret);
  await repram.put('token', 'private');
  expect(inspect(await repram.getJson('token').catch((error) => error))).toMatch(/^(?!.*private).*not valid JSON/s);
});

test('an inbox skips the notes that it cannot decrypt', async () => {
  const repram = node.encryptedClient(secret);
  await node.client.put('box/a', 'plain');
  await repram.put('box/b', 'private');
  const wait = (notes, prefix) =>
    callTool('repram_wait', { prefix, timeout_seconds: 0 }, { notes, signal: new AbortController().signal });
  expect(await wait(repram, 'box/')).toMatchObject({ data: 'private', skipped: expect.stringContaining('["box/a"]') });
  expect(await wait(node.client, 'box/b')).toMatch(/^null — no readable value.*"box\/b"/);
});

test('a client recognises its encrypted claim although the response was lost', async () => {
  let isLost = false;
  const losingOneResponse = async (url, init) => {
    const response = await fetch(url, init);
    if (isLost || init.method !== 'PUT') return response;
    isLost = true;
    throw new TypeError('fetch failed');
  };
  const claim = await connect(`127.0.0.1:${node.port}`, { secret, fetch: losingOneResponse }).claim('lost', {
    wait: 0,
  });
  expect([isLost, claim?.key]).toEqual([true, 'lost']);
  await claim.release();
});

test("clients take the secret from the environment, but a test node's own client doesn't", async () => {
  vi.stubEnv('REPRAM_VALUE_SECRET', secret);
  const url = `127.0.0.1:${node.port}`;
  await connect(url).put('from-environment', 'private');
  const readers = [node.encryptedClient(secret), connect(url, { secret: false }), node.client];
  expect(await Promise.all(readers.map((reader) => failure(reader.get('from-environment'))))).toEqual([
    'private',
    'SecretNeeded',
    'SecretNeeded',
  ]);
});
