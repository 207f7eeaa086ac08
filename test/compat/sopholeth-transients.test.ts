import { afterEach, beforeEach, expect, test } from 'vitest';
import { MAX_ID_BYTES, MAX_KEY_BYTES } from '../../src/basics/limits.js';
import { createFrameCodec } from '../../src/tree/messages/codecs.js';
import { MAX_VALUE_BYTES_IN_FRAME } from '../../src/wire/sopholeth.js';
import { answerOf, type ClusterBench, infoOf, putOf } from '../support/cluster-bench.js';
import { OPEN } from '../support/frames.js';
import { helloOf } from '../support/raw-child.js';
import { TextLink, TreeBench } from '../support/tree-bench.js';

const LAPTOP = infoOf('laptop', { inbound: false });

let parent: TreeBench;
let bench: ClusterBench;

beforeEach(() => {
  parent = new TreeBench();
  bench = parent.bench;
});

afterEach(() => parent.stop());

function attach(fields = {}): TextLink {
  const link = new TextLink();
  parent.tree.accept(link);
  link.receive('hello', helloOf('laptop', { address: 'laptop.test', http_port: 8080, x: undefined, ...fields }));
  return link;
}

async function evict(outcome = { kind: 'refused' }): Promise<void> {
  bench.transport.onSend = () => outcome;
  bench.cluster.life.start();
  await bench.clock.run(10_000);
}

test.each([
  ['its address', {}],
  ['its origin', { address: 'localhost', http_origin: 'http://laptop.test:8080' }],
])('a transient that is a live member attaches with %s', async (_, fields) => {
  await bench.verify(LAPTOP);
  expect(attach(fields).sent.map(({ type }) => type)).toEqual(['welcome', 'topology_sync']);
});

test.each([
  ['another address', LAPTOP, { address: 'stranger.test' }],
  ['one of our processes', LAPTOP, { x: { incarnation: 1, instance: 'i', at: 1, protocol: 20 } }],
  ['a substrate', infoOf('laptop', { inbound: true }), {}],
  ['one of our members', infoOf('laptop', { incarnation: 1 }), {}],
])('the id of a live member is refused if there is %s on one side', async (_, member, fields) => {
  await bench.verify(member);
  expect(attach(fields).sent).toMatchObject([{ type: 'goodbye', payload: { reason: 'id taken' } }]);
});

test.each([
  ['laptop.test', []],
  ['stranger.test', [{ reason: 'id taken' }]],
])('if the member answers only later, the child from %s gets the goodbyes %j', async (address, goodbyes) => {
  const link = attach({ address });
  await bench.verify(LAPTOP);
  expect(link.of('goodbye')).toMatchObject(goodbyes);
});

test.each([
  [{ kind: 'ok' }, 'id-taken', 'laptop.test'],
  [{ kind: 'refused' }, 'welcome', 'twin.test'],
  [{ kind: 'misdirected' }, 'welcome', 'twin.test'],
])('if a PING to a transient ends as %j, a joiner with its id gets %s', async (outcome, decision, host) => {
  await bench.verify(LAPTOP);
  bench.transport.onSend = (to, message) => (to.host === 'laptop.test' ? outcome : answerOf(to, message));
  const request = { nodeId: 'laptop', address: 'twin.test', gossipPort: 0, httpPort: 8080, enclave: 'default' };
  const joining = bench.cluster.joinAdmission.receive({ ...request, inbound: false });
  await bench.clock.run(0);
  expect([(await joining).kind, bench.member('laptop').address.host]).toEqual([decision, host]);
});

test.each(['refused', 'misdirected'])('a transient whose probes are %s is not missed, and can return', async (kind) => {
  const { members } = bench.cluster;
  await bench.verify(LAPTOP);
  expect(members.replicaCount()).toBe(2);
  await evict({ kind });
  expect([bench.member('laptop').state, members.dead(), members.replicaCount()]).toEqual(['dead', [], 1]);
  bench.transport.onSend = answerOf;
  await bench.clock.run(60_000);
  expect([bench.member('laptop').state, members.replicaCount()]).toEqual(['alive', 2]);
});

test('a dead substrate still counts', async () => {
  await bench.verify(infoOf('server', { inbound: true }));
  await evict();
  expect([bench.cluster.members.dead().length, bench.cluster.members.replicaCount()]).toEqual([1, 2]);
});

test('a transient behind NAT gets its PONGs, ACKs and members through its socket', async () => {
  const { inbox, members } = bench.cluster;
  members.learn(LAPTOP, 'direct');
  await evict();
  const link = attach();
  const envelope = { from: 'laptop', timestampS: 1, messageId: 'probe' };
  inbox.receive({ type: 'PING', ...envelope, to: 'self' });
  inbox.receive(putOf('laptop', 'write'));
  inbox.receive({ type: 'SYNC', ...envelope, nodeInfo: LAPTOP, isRequest: true });
  await bench.clock.run(10);
  expect(link.of('pong')).toMatchObject([{ to: 'laptop', in_reply_to: 'probe' }]);
  expect(link.of('ack')).toMatchObject([{ to: 'laptop', message_id: 'write' }]);
  expect(link.of('topology_sync')).toMatchObject([
    { type: 'SYNC_REQUEST' },
    { type: 'SYNC', node_info: { id: 'self' } },
  ]);
  expect([link.of('put'), bench.member('laptop').state]).toEqual([[], 'dead']);
});

test('a transient gets every write that fits in a frame of 10 MiB', async () => {
  await bench.verify(LAPTOP);
  const link = attach();
  const largest = putOf('"'.repeat(MAX_ID_BYTES), '\u0001'.repeat(2048), {
    key: '\u0001'.repeat(MAX_KEY_BYTES),
    data: new Uint8Array(MAX_VALUE_BYTES_IN_FRAME),
  });
  parent.tree.substrate.sendDown(putOf('a', 'too-large', { data: new Uint8Array(MAX_VALUE_BYTES_IN_FRAME + 1) }));
  parent.tree.substrate.sendDown(putOf('a', 'refused', { key: 'a/b' }));
  parent.tree.substrate.sendDown(largest);
  await bench.clock.run(10);
  expect(link.of('put').map(({ key }) => key)).toEqual([largest.key]);
  const roomForExtension = 2048;
  expect(Buffer.byteLength(JSON.stringify(link.sent.at(-1))) + roomForExtension).toBeLessThan(10 * 1024 * 1024);
});

test('our children learn that a transient accepts no children, and no goodbye suggests it', async () => {
  await bench.verify(LAPTOP, infoOf('proxied', { inbound: true, isHttps: true }));
  const link = parent.child('child');
  void parent.tree.substrate.releaseChildren(1000);
  const codec = createFrameCodec('json', OPEN);
  const [, view, goodbye] = link.sent.map((frame) => codec.decode(JSON.stringify(frame)).frame);
  expect(view.members.filter(({ inbound }) => inbound === false)).toMatchObject([{ id: 'laptop' }]);
  expect(goodbye.alternatives).toMatchObject([{ id: 'proxied', isHttps: true }]);
});
