import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, onTestFinished, test } from 'vitest';
import { MEMBERS_STATUS, OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask } from '../support/ask.js';
import { startReplaced } from '../support/replaced-node.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { TreeNodes } from '../support/tree-nodes.js';
import { watchLane } from '../support/watch-lane.js';

const nodes = new TreeNodes();
afterEach(() => nodes.stop());

const addressOf = ({ port }: RunningNode) => `127.0.0.1:${port}`;

function parsed(line: string | undefined) {
  if (line === undefined) return undefined;
  const [tag, clusterId, enclave, self, ...members] = line.split(' ');
  return { tag, clusterId, enclave, self, members };
}

async function listOf(node: RunningNode, tag = '0', headers: readonly string[] = [], path = '/v1/data/key') {
  const answer = await ask(node.port, 'GET', path, { headers: [`X-REPRAM-Members: ${tag}`, ...headers] });
  return parsed(answer.headers['x-repram-members']);
}

async function follow(node: RunningNode, token = '') {
  const { ws, answers, closed } = await openSession(node.port);
  onTestFinished(() => ws.close());
  const { TOKEN, MEMBERS, GET } = OPERATIONS;
  const calls = [
    { operation: TOKEN, key: '', body: token },
    { operation: MEMBERS, key: '', body: '0' },
    { operation: GET, key: 'key' },
  ];
  ws.send(encodeCalls(calls.map((call, id) => [id, call])));
  await expect.poll(() => answers.has(2)).toBe(true);
  const list = () =>
    answers.get(1)?.status === MEMBERS_STATUS ? parsed(`${Buffer.from(answers.get(1).body)}`) : undefined;
  return { list, closed };
}

test('a node lists the members of its enclave, and only for a client that asks and lacks the list', async () => {
  const [a, b] = await nodes.substrates('a', 'b');
  const child = await nodes.child('child', [a]);
  await nodes.substrate('elsewhere', [a], { enclave: 'other' });
  const clusterId = (await ask(a.port, 'GET', '/v1/health')).headers['x-repram-cluster-id'];
  const list = await listOf(a);
  expect(list).toMatchObject({ clusterId, enclave: 'default', self: addressOf(a) });
  expect(list.members).toEqual([a, b].map(addressOf).sort());
  expect(await listOf(child)).toBeUndefined();
  expect((await ask(a.port, 'GET', '/v1/data/key')).headers).not.toHaveProperty('x-repram-members');

  const laneServed = watchLane();
  expect(await listOf(b, list.tag)).toBeUndefined();
  expect(laneServed()).toBe(true);
});

test('an idle session hears of a new member, and of its node leaving', async () => {
  const [a] = await nodes.substrates('a');
  const { list, closed } = await follow(a);
  expect(list().members).toEqual([addressOf(a)]);
  const b = await nodes.substrate('b', [a]);
  await expect.poll(() => list().members).toEqual([a, b].map(addressOf).sort());
  await Promise.all([a.stop(), closed]);
  expect(list()).toMatchObject({ self: addressOf(a), members: [addressOf(b)] });
  await expect.poll(async () => (await listOf(b)).members).toEqual([addressOf(b)]);
});

test('a replaced node names the other members in its redirect', async () => {
  const replaced = await startReplaced();
  onTestFinished(replaced.stop);
  const [source, target] = replaced.nodes;
  await expect.poll(async () => (await listOf(source)).members).toEqual([addressOf(target)]);
});

test('a client needs a valid token for the list', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'members-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const token = 'token-of-the-reader';
  await writeFile(join(directory, 'tokens'), `${token} reader read\n`);
  const node = await nodes.substrate('a', [], { clientTokensFile: join(directory, 'tokens') });
  await node.ready;
  expect((await listOf(node, '0', [`Authorization: Bearer ${token}`])).members).toEqual([addressOf(node)]);
  expect((await follow(node, token)).list().members).toEqual([addressOf(node)]);
  expect(await listOf(node)).toBeUndefined();
  expect(await listOf(node, '0', [], '/v1/metrics')).toBeUndefined();
  expect(await listOf(node, '0', ['Authorization: Bearer wrong'])).toBeUndefined();
  expect((await follow(node, 'wrong')).list()).toBeUndefined();
});
