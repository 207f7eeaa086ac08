import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { MAX_BOOTSTRAP_ANSWER_BYTES, MAX_BOOTSTRAP_PEERS, MAX_UPDATES } from '../../../src/basics/limits.js';
import type { NodeInfo, ReplyMessage } from '../../../src/wire/message.js';
import {
  decodeAnswer,
  decodeNodesAnswer,
  encodeAnswer,
  encodeNodesAnswer,
  MAX_ANSWER_BYTES,
} from '../../../src/wire/message-codec.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import { messages, nodeInfos } from '../../support/messages.js';
import { forAll } from '../../support/property.js';

const REPLIES: readonly string[] = ['ACK', 'PONG'] satisfies readonly ReplyMessage['type'][];
const replies = messages.filter((message): message is ReplyMessage => REPLIES.includes(message.type));

const ACK = '{"type":"ACK","from":"a","timestamp":1,"message_id":"m","to":"b"}';

describe('answers', () => {
  it('match the wire v1 answer if there is no reply', () => {
    expect(Buffer.from(encodeAnswer()).toString()).toBe('{"success":true}');
    expect(decodeAnswer(encodeAnswer())).toBeUndefined();
  });

  forAll([replies])('round-trip a reply and stay readable to upstream nodes', (reply) => {
    const bytes = encodeAnswer(reply);
    expect(JSON.parse(Buffer.from(bytes).toString())).toMatchObject({ success: true });
    if (bytes.byteLength <= MAX_ANSWER_BYTES) expect(decodeAnswer(bytes)).toEqual(reply);
  });

  forAll([fc.oneof(fc.uint8Array(), fc.json().map(Buffer.from))])('never make the decoder throw', (b) => {
    expect(() => decodeAnswer(b)).not.toThrow();
    expect(() => decodeNodesAnswer(b)).not.toThrow();
  });

  it.each([
    ["an upstream node's answer", '{"success":true}'],
    ['invalid JSON', `{"success":true,"x":{"reply":${ACK}`],
    ['not an object', `[${ACK}]`],
    ['no extension', `{"success":true,"reply":${ACK}}`],
    ['an extension that is not an object', '{"success":true,"x":"reply"}'],
    ['a reply that is not an object', '{"success":true,"x":{"reply":[1,2,3]}}'],
    ['a malformed reply', '{"success":true,"x":{"reply":{"type":"ACK","from":"a"}}}'],
    ['an unknown type', '{"success":true,"x":{"reply":{"type":"RUMOUR","from":"a"}}}'],
    ['too long', `{"success":true,"x":{"reply":${ACK}},"pad":"${'x'.repeat(MAX_ANSWER_BYTES)}"}`],
  ])('yield no reply for: %s', (_name, text) => {
    expect(decodeAnswer(Buffer.from(text))).toBeUndefined();
  });

  it('fit a PONG with the maximum number of updates', () => {
    const info: NodeInfo = { id: 'n', address: 'h', port: 1, httpPort: 2, enclave: 'e' };
    const extension = { incarnation: Number.MAX_SAFE_INTEGER, instance: 'a'.repeat(16), protocol: PROTOCOL };
    const updates = Array.from(
      { length: MAX_UPDATES },
      () => ({ kind: 'alive', info: { ...info, extension } }) as const,
    );
    const pong = { type: 'PONG', from: 'a', timestampS: 1, messageId: 'm', to: 'b', updates } as const;
    expect(decodeAnswer(encodeAnswer(pong))).toEqual(pong);
  });

  it('yield the reply even if newer nodes add fields', () => {
    const text = `{"success":true,"news":1,"x":{"more":{},"reply":${ACK}}}`;
    expect(decodeAnswer(Buffer.from(text))).toMatchObject({ type: 'ACK', messageId: 'm' });
  });
});

describe('answers that list nodes', () => {
  const node = '{"id":"n","address":"h","port":1,"http_port":2,"enclave":"e"}';
  const info: NodeInfo = { id: 'n', address: 'h', port: 1, httpPort: 2, enclave: 'e' };
  const many = (count: number): NodeInfo[] => Array.from({ length: count }, (_, i) => ({ ...info, id: `n${i}` }));

  it('have the expected JSON form', () => {
    expect(Buffer.from(encodeNodesAnswer([info])).toString()).toBe(`{"success":true,"x":{"nodes":[${node}]}}`);
  });

  forAll([fc.array(nodeInfos, { maxLength: 8 })])('round-trip the nodes and contain no reply', (nodes) => {
    const bytes = encodeNodesAnswer(nodes);
    expect(JSON.parse(Buffer.from(bytes).toString())).toMatchObject({ success: true });
    expect(decodeNodesAnswer(bytes)).toEqual({ nodes, skipped: 0 });
    expect(decodeAnswer(bytes)).toBeUndefined();
  });

  it('round-trip removals', () => {
    const tombstone = { id: 'gone', incarnation: 3, removedAtMs: 5, expiresAtMs: 6, leftMs: 1, by: 'n' };
    const bytes = encodeNodesAnswer([info], [{ kind: 'removed', tombstone }]);
    expect(decodeNodesAnswer(bytes)).toEqual({ nodes: [info], skipped: 0, updates: [{ kind: 'removed', tombstone }] });
  });

  it.each(['1', '"x"', '{}', '[1]', '[{"k":"removed"}]'])('yield their nodes even if the news field is %s', (news) => {
    const text = `{"success":true,"x":{"nodes":[${node}],"news":${news}}}`;
    expect(decodeNodesAnswer(Buffer.from(text))).toEqual({ nodes: [info], skipped: 0 });
  });

  it('are truncated to just under the size limit', () => {
    const longest = 'ü'.repeat(128);
    const nodes = many(MAX_BOOTSTRAP_PEERS).map((each) => ({ ...each, enclave: longest, address: 'h'.repeat(253) }));
    const bytes = encodeNodesAnswer(nodes);
    expect(bytes.byteLength).toBeLessThanOrEqual(MAX_BOOTSTRAP_ANSWER_BYTES);
    expect(bytes.byteLength).toBeGreaterThan(MAX_BOOTSTRAP_ANSWER_BYTES - 1000);
  });

  it('are limited to MAX_BOOTSTRAP_PEERS nodes when encoded and decoded', () => {
    const nodes = many(MAX_BOOTSTRAP_PEERS + 5);
    expect(decodeNodesAnswer(encodeNodesAnswer(nodes))).toEqual({ nodes: nodes.slice(0, -5), skipped: 0 });
    const text = `{"x":{"nodes":[${Array(MAX_BOOTSTRAP_PEERS + 5).fill(node)}]}}`;
    expect(decodeNodesAnswer(Buffer.from(text))).toMatchObject({ skipped: 5 });
  });

  it('skip malformed entries and count them', () => {
    const text = `{"success":true,"x":{"nodes":[null,5,[],{},{"id":"m","address":"a/b","http_port":1},${node}]}}`;
    expect(decodeNodesAnswer(Buffer.from(text))).toEqual({ nodes: [info], skipped: 5 });
  });

  it.each([
    ["an upstream node's answer", '{"success":true}'],
    ['invalid JSON', `{"success":true,"x":{"nodes":[${node}]}`],
    ['nodes that are not an array', `{"success":true,"x":{"nodes":{"0":${node}}}}`],
    ['no extension', `{"success":true,"nodes":[${node}]}`],
    ['a bootstrap answer', `{"success":true,"peers":[${node}]}`],
    ['too many values', `{"success":true,"x":{"nodes":[${node}]},"pad":[${'1,'.repeat(200_000)}1]}`],
    ['too long', `{"success":true,"x":{"nodes":[${node}]},"pad":"${'x'.repeat(MAX_BOOTSTRAP_ANSWER_BYTES)}"}`],
  ])('yield no nodes for: %s', (_name, text) => {
    expect(decodeNodesAnswer(Buffer.from(text))).toBeUndefined();
  });
});
