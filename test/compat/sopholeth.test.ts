import { expect, test } from 'vitest';
import { memberInfo } from '../../src/gossip/peers/member.js';
import { clusterFileText, readClusterFile } from '../../src/host/data-dir/cluster-file.js';
import { decodeMessage, encodeMessage } from '../../src/wire/message-codec.js';
import { nodeInfoJson } from '../../src/wire/node-info.js';
import { ClusterBench, infoOf } from '../support/cluster-bench.js';

const decode = (fields) =>
  decodeMessage(Buffer.from(JSON.stringify({ from: 's0', timestamp: 1, message_id: 'm', ...fields })));
const syncWith = (origin) =>
  decode({ type: 'SYNC_REQUEST', node_info: { id: 's0', address: 'localhost', http_port: 8080, http_origin: origin } });

test.each([
  ['', 'localhost', 8080, undefined],
  ['http://Proxy.test', 'proxy.test', 80, undefined],
  ['http://[fd00::1]:81/', '[fd00::1]', 81, undefined],
  ['https://proxy.test', 'proxy.test', 443, 'https://proxy.test:443'],
])('a member with the origin "%s" is passed on at %s:%i', (origin, address, port, passedOn) => {
  const bench = new ClusterBench();
  bench.cluster.inbox.receive(syncWith(origin).message);
  expect(nodeInfoJson(memberInfo(bench.member('s0')))).toMatchObject({
    address,
    http_port: port,
    http_origin: passedOn,
  });
});

test.each([7, 'ftp://a.test', 'http://a.test/path', 'http://me@a.test', 'http://a.test:0', 'https://'])(
  'the origin %j is rejected',
  (origin) => {
    expect(syncWith(origin)).toEqual({ ok: false, error: 'Invalid message: node_info.http_origin' });
  },
);

test('the data directory remembers an HTTPS origin', () => {
  const members = [{ id: 's0', enclave: 'e', address: { host: 'a.test', port: 443, url: 'https://a.test:443' } }];
  const record = { identity: { id: 'c', epoch: 0 }, network: 'private', seeds: '', enclave: 'e', members };
  expect(readClusterFile(clusterFileText(record))).toEqual(record);
});

test('a report without an HTTPS origin does not turn HTTPS off', () => {
  const bench = new ClusterBench();
  for (const parts of [{}, { isHttps: true }, {}]) bench.cluster.members.learn(infoOf('s0', parts), 'hearsay');
  expect(bench.member('s0').address.url).toBe('https://s0.test:8080');
});

test.each([
  [undefined, [1]],
  [7, [8]],
  [8, []],
  [1e15, []],
  [-1, []],
])('in a large enclave, a write with %s hops is stored, and forwarded with %j', async (hops, forwarded) => {
  const bench = new ClusterBench();
  await bench.verify(...Array.from({ length: 12 }, (_, index) => infoOf(`s${index}`)));
  bench.cluster.inbox.receive(decode({ type: 'PUT', key: 'k', ttl: 600, hops }).message);
  await bench.clock.run(0);
  const sent = bench.transport.of('PUT').map(({ message }) => JSON.parse(String(encodeMessage(message))).hops);
  expect([...new Set(sent)]).toEqual(forwarded);
  expect([bench.store.get('k')?.ttlSeconds, bench.transport.of('ACK').length]).toEqual([600, 1]);
});

test('a disputed member does not end the answer to a SYNC_REQUEST', async () => {
  const bench = new ClusterBench();
  await bench.verify(infoOf('disputed'), infoOf('other'));
  bench.transport.onSend = (_, { nodeInfo }) =>
    nodeInfo?.id === 'disputed' ? { kind: 'rejected', status: 500 } : { kind: 'ok' };
  bench.cluster.inbox.receive(syncWith('').message);
  await bench.clock.run(0);
  expect(bench.transport.of('SYNC').map(({ message }) => message.nodeInfo.id)).toEqual(['disputed', 'other', 'self']);
});

test('the PONG to an upstream node names its PING and its recipient', async () => {
  const bench = new ClusterBench();
  await bench.verify(infoOf('s0'));
  bench.cluster.inbox.receive(decode({ type: 'PING', to: 'self', message_id: 'probe-7' }).message);
  await bench.clock.run(0);
  const pongs = bench.transport.of('PONG').map(({ message }) => JSON.parse(String(encodeMessage(message))));
  expect(pongs).toMatchObject([{ from: 'self', to: 's0', in_reply_to: 'probe-7', node_info: { id: 'self' } }]);
});
