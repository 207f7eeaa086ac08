import { createHash, randomUUID } from 'node:crypto';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { run } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  // The client waits until the node can vote.
  await node.client.create('ready', 1);
});
afterAll(() => node.stop());

const INVENTED = [
  'deploy-production',
  '550e8400-e29b-41d4-a716-446655440000',
  '7c9e6679-7425-40de-944b-e07fc1f90ae7',
  '0b9d5c1e73a84f269e41c58d27f6a3b01234',
  '0b9d5c1e73a84f269e41c58d27f6a3b01234.1772442900000',
];
/** A node of 0.9.0 issued this id. */
const ISSUED = '282d423346e8be7c319368711efa4a326f8a';
const LEFT = { remaining_ttl_seconds: expect.toSatisfy((seconds) => seconds > 500) };

/** Connects two agents whose calls all name the same new key. */
async function agents(hasSession = true) {
  const key = randomUUID();
  async function agent() {
    const options = hasSession ? {} : { versionNegotiation: { mode: { pin: '2026-07-28' } } };
    const client = new Client({ name: 'agent', version: '1' }, options);
    const transport = new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`));
    await client.connect(transport);
    onTestFinished(() => client.close());
    expect(transport.sessionId !== undefined).toBe(hasSession);
    return async (tool: string, lock_id?: string, args = {}) => {
      const { content } = await client.callTool({ name: `repram_${tool}`, arguments: { key, lock_id, ...args } });
      return JSON.parse(content[0].text);
    };
  }
  return { key, ada: await agent(), bob: await agent() };
}

describe.each([true, false])('with a session: %s', (hasSession) => {
  test.each(INVENTED)('every tool refuses the invented id %s', async (id) => {
    const { key, ada } = await agents(hasSession);
    for (const tool of ['lock', 'renew_lock', 'unlock'])
      expect(await ada(tool, id)).toEqual({ code: 'bad_usage', error: expect.stringContaining('Leave it empty') });
    expect(await node.client.exists(key)).toBe(false);
  });

  test.each(['', ISSUED, `${ISSUED}.1000000000000`])('agents that both start with "%s" take turns', async (id) => {
    const { ada, bob } = await agents(hasSession);
    const held = await ada('lock', id);
    const waiting = await bob('lock', id);
    expect([held.locked, waiting.locked]).toEqual([true, false]);
    expect(await bob('lock', waiting.lock_id)).toMatchObject({ locked: false, lock_id: waiting.lock_id });
    for (const other of [waiting.lock_id, ISSUED]) {
      expect(await bob('renew_lock', other)).toMatchObject({ renewed: false });
      expect(await bob('unlock', other)).toMatchObject({ unlocked: false });
    }
    expect(await ada('unlock', held.lock_id)).toEqual({ unlocked: true });
    // The second call stands for a repeat after a lost result.
    for (const _ of [1, 2]) expect(await bob('lock', waiting.lock_id)).toMatchObject({ locked: true });
    expect(await ada('renew_lock', held.lock_id)).toMatchObject({ renewed: false });
  });

  test('an id works after a reconnect', async () => {
    const { ada, bob: reconnected } = await agents(hasSession);
    const { lock_id } = await ada('lock');
    expect(await reconnected('lock', lock_id)).toMatchObject({ locked: true, lock_id });
    expect(await reconnected('unlock', lock_id)).toEqual({ unlocked: true });
  });

  test('a lock is written and read in the form of 0.9.0', async () => {
    const { key, ada } = await agents(hasSession);
    const markOf = (id: string) => `agent ${createHash('sha256').update(id).digest('hex').slice(0, 32)}`;
    const value = hasSession ? [{ value: markOf(ISSUED) }, { value: markOf('session 1') }] : markOf(ISSUED);
    await node.client.create(key, { holder: 'a'.repeat(32), value });
    expect(await ada('renew_lock', ISSUED)).toMatchObject({ renewed: true });
    expect(await ada('unlock', ISSUED)).toEqual({ unlocked: true });
    const { lock_id } = await ada('lock');
    expect(await node.client.get(key)).toContain(`"value":"${markOf(lock_id)}"${hasSession ? '}' : ','}`);
  });

  test('a refusal and the listing show the name of the MCP client, and not its marks', async () => {
    const { key, ada, bob } = await agents(hasSession);
    await ada('lock');
    expect(await bob('lock')).toMatchObject({ locked: false, holder: 'agent' });
    expect(await bob('list_locks', undefined, { key: undefined, prefix: key })).toEqual({
      locks: [{ key, holder: 'agent', held_since: expect.any(String), waiting: expect.any(Boolean), ...LEFT }],
    });
  });
});

test('a holder that asks again learns that, but not its id, and every refusal has the time left', async () => {
  const { ada, bob } = await agents();
  const { lock_id } = await ada('lock');
  const own = await ada('lock');
  const other = await bob('lock');
  expect(own).toMatchObject({ locked: false, held_by_this_session: true, ...LEFT });
  expect(own.reason).toContain('already holds the lock');
  expect(JSON.stringify(own)).not.toContain(lock_id);
  expect(await ada('unlock', own.lock_id)).toMatchObject({ unlocked: false, held_by_this_session: true, ...LEFT });
  expect(other).toEqual({
    locked: false,
    lock_id: expect.any(String),
    reason: expect.any(String),
    holder: 'agent',
    ...LEFT,
  });
  expect(await bob('renew_lock', other.lock_id)).toMatchObject({ renewed: false, ...LEFT });
  await ada('unlock', lock_id);
  expect(await ada('unlock', lock_id)).toMatchObject({ unlocked: false, remaining_ttl_seconds: 0 });
});

test.each(['lock', 'renew_lock'])('after %s, no note is stored or deleted under the key', async (last) => {
  const { key, ada, bob } = await agents();
  const { lock_id } = await ada('lock');
  if (last === 'renew_lock') await ada(last, lock_id);
  const { version: only_if_version } = await bob('retrieve');
  const refused = { code: 'key_is_lock', error: expect.stringMatching(/another key.*repram_unlock/) };
  for (const condition of [{}, { only_if_version }]) {
    expect(await bob('store', undefined, { data: 'note', ...condition })).toEqual(refused);
    expect(await bob('delete', undefined, condition)).toEqual(refused);
  }
  await expect(node.client.put(key, 'note')).rejects.toMatchObject({ code: 'key_is_lock' });
  expect(await ada('unlock', lock_id)).toEqual({ unlocked: true });
  expect(await bob('store', undefined, { data: 'note' })).toMatchObject({ key });
});

test("an agent can't delete a lock by its version, whatever the lock's value", async () => {
  const { key, bob } = await agents();
  await fetch(`${node.url}/v1/data/${key}?lock=true`, {
    method: 'PUT',
    headers: { 'if-none-match': '*' },
    body: 'ada',
  });
  const { version: only_if_version } = await bob('retrieve');
  expect(await bob('delete', undefined, { only_if_version })).toMatchObject({ code: 'key_is_lock' });
  expect(await node.client.get(key)).toBe('ada');
});

test('a lock above a day is refused', async () => {
  const { ada } = await agents();
  const tooLong = { ttl_seconds: 86_401 };
  const refused = { code: 'ttl_too_long' };
  expect(await ada('lock', undefined, tooLong)).toMatchObject(refused);
  const { lock_id } = await ada('lock', undefined, { ttl_seconds: 86_400 });
  expect(await ada('renew_lock', lock_id, tooLong)).toMatchObject(refused);
});

test.each(['step 1', '', '{"holder":"ada"}'])(
  'every tool says that the forced note %j replaced the lock',
  async (note) => {
    const { key, ada, bob } = await agents();
    const { lock_id } = await ada('lock');
    await node.client.put(key, note, { force: true });
    const reason = expect.stringContaining('holds a note');
    expect(await ada('renew_lock', lock_id)).toEqual({ renewed: false, reason, ...LEFT });
    expect(await ada('unlock', lock_id)).toEqual({ unlocked: false, reason, ...LEFT });
    expect(await bob('lock')).toMatchObject({ locked: false, reason });
    expect((await node.client.getEntry(key)).text()).toBe(note);
  },
);

test.each([false, true])("a program's claim counts as a lock (encrypted: %s)", async (isEncrypted) => {
  const { key, ada } = await agents();
  const client = isEncrypted ? node.encryptedClient([`repram-secret-${'a'.repeat(64)}`]) : node.client;
  await using _claim = await client.claim(key);
  const { reason } = await ada('lock');
  expect(reason).toContain('still taken');
  expect(reason.includes('cannot decrypt')).toBe(isEncrypted);
});

test('each local process is a session of its own', async () => {
  const params = { name: 'repram_lock', arguments: { key: randomUUID() } };
  const stdin = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params });
  for (const locked of [true, false]) {
    const { stdout } = await run({ client: node.client, env: { REPRAM_URL: node.url }, stdin }, 'mcp');
    const answer = JSON.parse(JSON.parse(stdout).result.content[0].text);
    expect([answer.locked, answer.held_by_this_session]).toEqual([locked, undefined]);
  }
});
