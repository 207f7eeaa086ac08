import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { PeerHandler, refusesUnsigned } from '../../../../src/api/peers/peer-handler.js';
import { selfBootstrapRequest } from '../../../../src/gossip/peers/self.js';
import { signBody, verifyBody } from '../../../../src/network/envelope/authentication.js';
import { BOOTSTRAP_PATH, MESSAGE_PATH, REPLICA_PATH } from '../../../../src/network/envelope/paths.js';
import type { PeerReply } from '../../../../src/network/http/replies.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { decodeNodesAnswer, encodeMessage } from '../../../../src/wire/message-codec.js';
import { encodeBootstrapRequest } from '../../../../src/wire/node-info.js';
import { decodeReplicaAnswer, encodeReplicaRequest } from '../../../../src/wire/replica-codec.js';
import { ClusterBench, infoOf, putOf, SELF } from '../../../support/cluster-bench.js';
import { entry } from '../../../support/entries.js';
import { now } from '../../../support/now.js';
import { peerGuards } from '../../../support/peer-guards.js';

const SECRET = 'secret';
const PUT = encodeMessage(putOf('peer', 'm', { wantsReply: true }));
const JOIN = encodeBootstrapRequest(
  selfBootstrapRequest({
    ...SELF,
    id: 'peer',
    address: { host: 'peer.test', port: 8080 },
    instance: 'bbbb',
    seeking: true,
  }),
);

let bench: ClusterBench;
beforeEach(() => {
  bench = new ClusterBench();
});
afterEach(() => bench.cluster.life.stop());

function handler(...secrets: string[]): PeerHandler {
  const guards = peerGuards(secrets, {
    clock: bench.clock,
    log: bench.log,
    metrics: bench.metrics,
    maxAgeMs: secrets.length === 0 ? 0 : 300_000,
  });
  return new PeerHandler(bench.metrics, { self: SELF, cluster: bench.cluster, ...guards });
}

/** A member's "give" request, sent `agoMs` milliseconds ago. */
function giveOf(agoMs = 0, parts: { readonly from?: string; readonly enclave?: string } = {}): Uint8Array {
  const sentMs = bench.clock.nowMs() - agoMs;
  const entries = [entry(bench.clock.nowMs())];
  return encodeReplicaRequest({
    op: 'give',
    from: 'peer',
    enclave: 'default',
    ...parts,
    sentMs,
    clusterMs: sentMs,
    entries,
  });
}

/** Calls the handler, which must answer synchronously. */
function ask(handler: PeerHandler, ...question: Parameters<PeerHandler['answer']>): PeerReply {
  return now(handler.answer(...question));
}

function textOf({ status, body }: PeerReply): readonly [number, string] {
  return [status, Buffer.from(body).toString()];
}

/** A join request from an upstream node that is embedded in another program. */
const EMBEDDED = Buffer.from('{"node_id":"agent","address":"localhost","gossip_port":0,"http_port":0}');

test('an attached node refers embedded upstream nodes to its parent, and rejects other joiners', () => {
  const status = { parent: { id: 'parent' } };
  const tree = { role: 'transient', transient: { members: [infoOf('parent')], status } } as never;
  const guards = peerGuards([], { ...bench, maxAgeMs: 0 });
  const attached = new PeerHandler(bench.metrics, { cluster: bench.cluster, ...guards, tree });
  const answer = ask(attached, BOOTSTRAP_PATH, EMBEDDED, undefined);
  expect(answer.status).toBe(200);
  expect(JSON.parse(textOf(answer)[1])).toMatchObject({ success: true, peers: [{ id: 'parent' }] });
  expect(ask(attached, BOOTSTRAP_PATH, JOIN, undefined).status).toBe(403);
  status.parent.id = 'peer';
  expect(textOf(ask(attached, BOOTSTRAP_PATH, JOIN, undefined))).toEqual([
    421,
    'Misdirected: this node is attached to you',
  ]);
});

describe('without a secret', () => {
  test('rejects a joiner that signs, since it would reject our replies, but admits an embedded upstream node', () => {
    const refused = [403, 'Signed, and this node has no cluster secret'];
    expect(textOf(ask(handler(), BOOTSTRAP_PATH, JOIN, signBody('s', JOIN)))).toEqual(refused);
    expect(ask(handler(), BOOTSTRAP_PATH, EMBEDDED, 'ab').status).toBe(200);
  });

  test('accepts a write, and acknowledges it unsigned', () => {
    expect(ask(handler(), BOOTSTRAP_PATH, JOIN, undefined).status).toBe(200);
    const answer = ask(handler(), MESSAGE_PATH, PUT, undefined);
    expect(answer.status).toBe(200);
    expect(answer.headers).toEqual({ 'content-type': 'application/json' });
    expect(textOf(answer)[1]).toContain('"reply"');
    expect(bench.store.get('k')).toBeDefined();
  });

  test('answers a SYNC with the known nodes, but only once per interval', () => {
    const nodeInfo = infoOf('peer', { incarnation: 1 });
    const body = encodeMessage({
      type: 'SYNC',
      from: 'peer',
      timestampS: 1,
      messageId: '',
      nodeInfo,
      wantsReply: true,
    });
    const answer = ask(handler(), MESSAGE_PATH, body, undefined);
    expect(decodeNodesAnswer(answer.body)?.nodes.map(({ id }) => id)).toEqual(['self']);
    expect(answer.headers).toEqual({ 'content-type': 'application/json' });
    expect(textOf(ask(handler(), MESSAGE_PATH, body, undefined))).toEqual([200, '{"success":true}']);
  });

  test('accepts and ignores an unknown message type', () => {
    const body = Buffer.from('{"type":"GREETING","from":"peer"}');
    expect(textOf(ask(handler(), MESSAGE_PATH, body, undefined))).toEqual([200, '{"success":true}']);
    expect(bench.metrics.value('repram_unknown_messages_total')).toBe(1);
  });

  test.each([MESSAGE_PATH, BOOTSTRAP_PATH, REPLICA_PATH] as const)(
    'rejects and counts garbage posted to %s',
    (path) => {
      expect(ask(handler(), path, Buffer.from('rubbish'), undefined).status).toBe(400);
      expect(bench.metrics.value('repram_malformed_messages_total')).toBe(1);
    },
  );

  test('returns 421 if a node dials itself as a seed', () => {
    const body = encodeBootstrapRequest(selfBootstrapRequest(SELF));
    expect(ask(handler(), BOOTSTRAP_PATH, body, undefined).status).toBe(421);
  });
});

describe('replica requests', () => {
  beforeEach(() => bench.cluster.members.learn(infoOf('peer', { incarnation: 1 }), 'direct'));

  test('are answered in CBOR', () => {
    const answer = ask(handler(), REPLICA_PATH, giveOf(), undefined);
    expect(answer).toMatchObject({ status: 200, headers: { 'content-type': 'application/cbor' } });
    expect(decodeReplicaAnswer(answer.body, 'give', new ClusterClock(bench.clock))).toMatchObject({
      taken: 1,
      from: 'self',
      instance: SELF.instance,
    });
    expect(bench.store.get('k')).toBeDefined();
  });

  test.each([
    [{ from: 'nobody' }, 'Not a member: join the cluster first'],
    [{ enclave: 'other' }, 'Wrong enclave or cluster: this node does not replicate your data'],
  ])('with %j are rejected and change nothing', (parts, text) => {
    expect(textOf(ask(handler(), REPLICA_PATH, giveOf(0, parts), undefined))).toEqual([403, text]);
    expect(bench.store.get('k')).toBeUndefined();
  });

  test('get 503 while draining if they carry values, but reads are answered', () => {
    bench.cluster.state.apply({ kind: 'draining' });
    expect(textOf(ask(handler(), REPLICA_PATH, giveOf(), undefined))).toEqual([503, 'Shutting down']);
    const sentMs = bench.clock.nowMs();
    const read = encodeReplicaRequest({
      op: 'read',
      key: 'k',
      from: 'peer',
      enclave: 'default',
      sentMs,
      clusterMs: sentMs,
    });
    expect(ask(handler(), REPLICA_PATH, read, undefined).status).toBe(200);
  });

  test('must be signed and recent if there is a secret, and get signed responses', () => {
    expect(ask(handler(SECRET), REPLICA_PATH, giveOf(), undefined).status).toBe(403);
    const old = giveOf(600_000);
    const refusal = ask(handler(SECRET), REPLICA_PATH, old, signBody(SECRET, old));
    expect(textOf(refusal)).toEqual([403, 'Stale message']);
    expect(refusal.headers['x-repram-time']).toBe(String(bench.clock.nowMs()));
    expect(bench.store.get('k')).toBeUndefined();
    const recent = giveOf();
    const answer = ask(handler(SECRET), REPLICA_PATH, recent, signBody(SECRET, recent));
    expect(answer.status).toBe(200);
    expect(verifyBody(SECRET, answer.body, answer.headers['x-repram-signature'])).toBe('ok');
  });
});

describe('while draining', () => {
  test.each([
    ['a write', MESSAGE_PATH, PUT],
    ['a join request', BOOTSTRAP_PATH, JOIN],
  ] as const)('%s gets 503', (_, path, body) => {
    bench.cluster.state.apply({ kind: 'draining' });
    const answer = ask(handler(), path, body, undefined);
    expect(textOf(answer)).toEqual([503, 'Shutting down']);
    expect(answer.headers).toMatchObject({ 'retry-after': '1', connection: 'close' });
    expect(bench.store.get('k')).toBeUndefined();
  });

  test('other messages are still accepted, because pending writes need their acknowledgements', () => {
    bench.cluster.state.apply({ kind: 'draining' });
    const ping = encodeMessage({ type: 'PING', from: 'peer', timestampS: 1, messageId: 'p', to: '' });
    expect(ask(handler(), MESSAGE_PATH, ping, undefined).status).toBe(200);
  });
});

describe('with a secret', () => {
  test('accepts a signed message, and signs the reply', () => {
    expect(ask(handler(SECRET), BOOTSTRAP_PATH, JOIN, signBody(SECRET, JOIN)).status).toBe(200);
    const answer = ask(handler(SECRET), MESSAGE_PATH, PUT, signBody(SECRET, PUT));
    expect(answer.status).toBe(200);
    expect(verifyBody(SECRET, answer.body, answer.headers['x-repram-signature'])).toBe('ok');
  });

  test('signs a node list like any other reply', () => {
    const nodeInfo = infoOf('peer', { incarnation: 1 });
    const body = encodeMessage({
      type: 'SYNC',
      from: 'peer',
      timestampS: bench.clock.nowMs() / 1000,
      messageId: '',
      nodeInfo,
      wantsReply: true,
    });
    const answer = ask(handler(SECRET), MESSAGE_PATH, body, signBody(SECRET, body));
    expect(decodeNodesAnswer(answer.body)).toMatchObject({ nodes: [{ id: 'self' }], sentMs: bench.clock.nowMs() });
    expect(verifyBody(SECRET, answer.body, answer.headers['x-repram-signature'])).toBe('ok');
  });

  test.each([
    ['missing', undefined, 'Missing signature'],
    ['empty', '', 'Missing signature'],
    ['made with a different secret', signBody('other', PUT), 'Invalid signature'],
  ])('rejects a message whose signature is %s', (_, signature, text) => {
    const answer = ask(handler(SECRET), MESSAGE_PATH, PUT, signature);
    expect(textOf(answer)).toEqual([403, text]);
    expect(refusesUnsigned(answer)).toBe(true);
    expect(bench.metrics.value('repram_signature_failures_total')).toBe(1);
    expect(bench.store.get('k')).toBeUndefined();
  });

  test('rejects an unsigned request before reading its body, and counts it once', () => {
    expect(handler(SECRET).checkIsSigned(undefined)).toMatchObject({ status: 403 });
    expect(bench.metrics.value('repram_signature_failures_total')).toBe(1);
    expect(handler(SECRET).checkIsSigned('any')).toBeUndefined();
    expect(handler().checkIsSigned(undefined)).toBeUndefined();
  });

  test('does not treat other 403 responses as signature failures', () => {
    const own = encodeBootstrapRequest(selfBootstrapRequest({ ...SELF, id: 'peer', instance: 'bbbb', seeking: true }));
    const answer = ask(handler(SECRET), BOOTSTRAP_PATH, own, signBody(SECRET, own));
    expect(answer.status).toBe(403);
    expect(refusesUnsigned(answer)).toBe(false);
  });
});

describe('with several secrets', () => {
  test('accepts a message signed with any of them, and signs the reply with the first', () => {
    const join = ask(handler('new', 'old'), BOOTSTRAP_PATH, JOIN, signBody('old', JOIN));
    expect([join.status, verifyBody('new', join.body, join.headers['x-repram-signature'])]).toEqual([200, 'ok']);
    const answer = ask(handler('new', 'old'), MESSAGE_PATH, PUT, signBody('old', PUT));
    expect(verifyBody('new', answer.body, answer.headers['x-repram-signature'])).toBe('ok');
    expect(bench.metrics.value('repram_signatures_verified_total', { secret: '2' })).toBe(2);
  });
});

describe('an old message', () => {
  const syncOf = (ageMs: number) =>
    encodeMessage({
      type: 'SYNC',
      from: 'peer',
      timestampS: Math.floor((bench.clock.nowMs() - ageMs) / 1000),
      messageId: '',
      nodeInfo: infoOf('peer', { incarnation: 1 }),
    });

  test("is rejected with this node's time, and changes nothing", () => {
    const body = syncOf(600_000);
    const answer = ask(handler(SECRET), MESSAGE_PATH, body, signBody(SECRET, body));
    expect(textOf(answer)).toEqual([403, 'Stale message']);
    expect(answer.headers['x-repram-time']).toBe(String(bench.clock.nowMs()));
    expect(refusesUnsigned(answer)).toBe(false);
    expect(bench.metrics.value('repram_stale_messages_total')).toBe(1);
    expect(bench.cluster.members.get('peer')).toBeUndefined();
  });

  test.each([
    ['this node', 'self', 'peer', [403, 'Stale message']],
    ['another node', 'former', 'peer', [421, 'Misdirected: this is not the node you addressed']],
    ['another node, with a bad signature', 'former', 'stranger', [403, 'Invalid signature']],
  ] as const)('gets the right rejection if it is a PING for %s', (_whom, to, signer, expected) => {
    const timestampS = Math.floor(bench.clock.nowMs() / 1000) - 600;
    const nodeInfo = infoOf('peer', { incarnation: 1 });
    const body = encodeMessage({ type: 'PING', from: 'peer', timestampS, messageId: 'p', to, nodeInfo });
    const answer = ask(handler(SECRET), MESSAGE_PATH, body, signBody(signer === 'peer' ? SECRET : 'other', body));
    expect(textOf(answer)).toEqual(expected);
    expect(bench.cluster.members.get('peer')).toBeUndefined();
  });

  test('is accepted within the age limit', () => {
    const body = syncOf(200_000);
    expect(ask(handler(SECRET), MESSAGE_PATH, body, signBody(SECRET, body)).status).toBe(200);
    expect(bench.cluster.members.get('peer')).toBeDefined();
  });

  test('is not checked for age if its signature is invalid', () => {
    const body = syncOf(600_000);
    expect(textOf(ask(handler(SECRET), MESSAGE_PATH, body, signBody('other', body)))[1]).toBe('Invalid signature');
    expect(bench.metrics.value('repram_stale_messages_total')).toBe(0);
  });

  test('is still accepted if it is a write, because its version decides', () => {
    ask(handler(SECRET), BOOTSTRAP_PATH, JOIN, signBody(SECRET, JOIN));
    const body = encodeMessage(putOf('peer', 'late', { timestampS: 1 }));
    expect(ask(handler(SECRET), MESSAGE_PATH, body, signBody(SECRET, body)).status).toBe(200);
  });
});

test('the time that a body took to arrive does not count towards its age', async () => {
  await bench.verify(infoOf('peer'));
  const peers = handler();
  expect(ask(peers, REPLICA_PATH, giveOf(200_000), undefined, 195_000).status).toBe(200);
  expect(textOf(ask(peers, REPLICA_PATH, giveOf(200_000), undefined, 100_000))).toEqual([403, 'Stale message']);
});
