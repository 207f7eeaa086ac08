// Checks that our codecs and signatures read everything that real Sopholeth nodes sent.
import { describe, expect, test } from 'vitest';
import { verifyBody } from '../../src/network/envelope/authentication.js';
import { signatureIn } from '../../src/network/envelope/upstream-signature.js';
import { createFrameCodec } from '../../src/tree/messages/codecs.js';
import { decodeMessage } from '../../src/wire/message-codec.js';
import { decodeBootstrapAnswer, decodeBootstrapRequest } from '../../src/wire/node-info.js';
import { OPEN, plain, signerOf } from '../support/frames.js';
import { loadRecordings, SOPHOLETH_RECORDINGS } from '../support/recordings.js';

const records = SOPHOLETH_RECORDINGS.flatMap((name) => {
  const file = loadRecordings(name);
  return file.records.map((record, index) => ({ ...record, at: `${name}[${index}]`, secret: file.secret }));
});
const ofKind = (start: string) => records.filter(({ kind }) => kind.startsWith(start));
const messages = ofKind('recv POST /v1/gossip/message');
const joins = ofKind('recv POST /v1/bootstrap');
const frames = ofKind('ws recv');

/** The address at which a node must be dialled. */
function routeOf({ address, http_port, http_origin }) {
  if (http_origin === undefined) return { address, httpPort: http_port };
  const { hostname, port } = new URL(http_origin);
  return { address: hostname, httpPort: Number(port) };
}

const nodeOf = (json) => ({ id: json.id, enclave: json.enclave, ...routeOf(json) });

function messageOf(json) {
  const { type, from, to, key, data = '', ttl, timestamp, message_id, in_reply_to, node_info } = json;
  return {
    ...(type === 'SYNC_REQUEST' ? { type: 'SYNC', isRequest: true } : { type }),
    from,
    timestampS: timestamp,
    messageId: message_id,
    ...(to && { to }),
    ...(key && { key }),
    ...(type === 'PUT' && { data: [...Buffer.from(data, 'base64')], ttlSeconds: ttl }),
    ...(in_reply_to && { inReplyTo: in_reply_to }),
    ...(node_info && { nodeInfo: nodeOf(node_info) }),
  };
}

/** What the payload of each type of frame must decode to. */
const FRAMES = {
  hello: (json) => ({ nodeId: json.node_id, enclave: json.enclave, inbound: false }),
  welcome: ({ topology, your_position }) => ({
    parentId: your_position.parent_id,
    depth: your_position.depth,
    topology: topology.map(({ node_info }) => nodeOf(node_info)),
  }),
  goodbye: (json) => ({ reason: json.reason, alternatives: json.alternative_parents.map(nodeOf) }),
  put: (json) => ({ message: messageOf(json) }),
};

test('the recordings have every type of message and frame, with and without a secret', () => {
  const typesOf = (isSigned: boolean) => {
    const sent = [...messages, ...frames].filter(({ secret }) => (secret !== '') === isSigned);
    return [...new Set(sent.map(({ body, frame }) => JSON.parse(body ?? frame).type))].sort();
  };
  const all = ['ACK', 'PING', 'PONG', 'PUT', 'SYNC', 'SYNC_REQUEST', 'goodbye', 'hello', 'put', 'welcome'];
  expect([typesOf(false), typesOf(true)]).toEqual([all, all]);
});

describe('our codecs read', () => {
  test.each(messages)('the message $at', ({ body }) => {
    expect(plain(decodeMessage(Buffer.from(body)))).toMatchObject({ ok: true, message: messageOf(JSON.parse(body)) });
  });

  test.each(joins)('the join request $at', ({ body }) => {
    const json = JSON.parse(body);
    const request = { nodeId: json.node_id, enclave: json.enclave, gossipPort: json.gossip_port, ...routeOf(json) };
    expect(decodeBootstrapRequest(Buffer.from(body))).toMatchObject({ ok: true, request });
  });

  test.each(ofKind('sent POST /v1/bootstrap').filter(({ status }) => status === 200))(
    'the answer to the join request $at',
    ({ response }) => {
      const { success, peers } = JSON.parse(response);
      const expected = success
        ? { ok: true, skipped: 0, answer: { peers: peers.map(nodeOf) } }
        : { ok: false, error: 'Invalid answer: success' };
      expect(decodeBootstrapAnswer(Buffer.from(response))).toMatchObject(expected);
    },
  );

  test.each(frames)('the frame $at', ({ frame, secret }) => {
    const { type, payload } = JSON.parse(frame);
    const decoded = createFrameCodec('json', secret === '' ? OPEN : signerOf(secret)).decode(frame);
    expect(plain(decoded)).toMatchObject({ ok: true, frame: { type, ...FRAMES[type](payload) } });
  });
});

describe('only the right secret verifies', () => {
  test.each([...joins, ...messages].filter(({ secret }) => secret !== ''))('the request $at', (record) => {
    const verify = (secret: string) => verifyBody(secret, Buffer.from(record.body), signatureIn(record.headers));
    expect([verify(record.secret), verify('another')]).toEqual(['ok', 'invalid']);
  });

  test.each(frames.filter(({ secret }) => secret !== ''))('the frame $at', ({ frame }) => {
    expect(createFrameCodec('json', signerOf('another')).decode(frame)).toEqual({ ok: false, fault: 'unsigned' });
  });
});
