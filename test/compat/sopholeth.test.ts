import { expect, test } from 'vitest';
import { memberInfo } from '../../src/gossip/peers/member.js';
import { clusterFileText, readClusterFile } from '../../src/host/data-dir/cluster-file.js';
import { decodeMessage, encodeMessage } from '../../src/wire/message-codec.js';
import { encodeBootstrapRequest, nodeInfoJson } from '../../src/wire/node-info.js';
import { ClusterBench, infoOf } from '../support/cluster-bench.js';

const decode = (fields) =>
  decodeMessage(Buffer.from(JSON.stringify({ from: 's0', timestamp: 1, message_id: 'm', ...fields })));
const syncWith = (origin) =>
  decode({ type: 'SYNC_REQUEST', node_info: { id: 's0', address: 'localhost', http_port: 8080, http_origin: origin } });

test.each([
  ['', 'localhost', 8080, undefined],
  ['http://Proxy.test', 'proxy.test', 80, undefined],
  ['http://[fd00::1]:81/', '[fd00::1]', 81, 'http://[fd00::1]:81'],
  ['http://[fd00::1]', '[fd00::1]', 80, 'http://[fd00::1]:80'],
  ['https://[fd00::1]', '[fd00::1]', 443, 'https://[fd00::1]:443'],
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

test.each([400, 500])('a member that gets %i does not end the answer to a SYNC_REQUEST', async (status) => {
  const bench = new ClusterBench();
  await bench.verify(infoOf('disputed'), infoOf('other'));
  bench.transport.onSend = (_, { nodeInfo }) =>
    nodeInfo?.id === 'disputed' ? { kind: 'rejected', status } : { kind: 'ok' };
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

test.each([
  ['fd00::1', '[fd00::1]', 'http://[fd00::1]:8080'],
  ['10.0.0.1', '10.0.0.1', undefined],
])('a join request from %s has the address %s and the origin %s', (address, sent, origin) => {
  const request = { nodeId: 'a', address, gossipPort: 0, httpPort: 8080, enclave: 'default' };
  const json = JSON.parse(String(encodeBootstrapRequest(request)));
  expect([json.address, json.http_origin]).toEqual([sent, origin]);
});

test.each([
  ['true', 'true'],
  ['false', 'false'],
  ['', undefined],
  [7, undefined],
])('the inbound field %j is passed on as %j', (inbound, passedOn) => {
  const bench = new ClusterBench();
  const sync = decode({ type: 'SYNC', node_info: { id: 's0', address: 's0.test', http_port: 8080, inbound } });
  bench.cluster.inbox.receive(sync.message);
  expect(nodeInfoJson(memberInfo(bench.member('s0'))).inbound).toBe(passedOn);
});

test('a node whose description is rejected logs the reason once', async () => {
  const bench = new ClusterBench();
  await bench.verify(infoOf('s0'), infoOf('s1'));
  bench.transport.onSend = () => ({ kind: 'rejected', status: 400, reason: '"id is 200 bytes, limit is 128"' });
  for (const id of ['s0', 's1']) bench.cluster.members.mute(id);
  await bench.clock.run(0);
  expect(bench.transport.of('SYNC')).toHaveLength(2);
  expect(JSON.stringify(bench.log.lines).match(/limit is 128/g)).toHaveLength(1);
});
