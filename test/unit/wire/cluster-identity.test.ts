import { describe, expect, it } from 'vitest';
import { MAX_HASH, MAX_INSTANCE_BYTES, MAX_SEED_DIGESTS } from '../../../src/basics/limits.js';
import type { BootstrapRequest, NodeExtension } from '../../../src/wire/message.js';
import {
  decodeBootstrapAnswer,
  decodeBootstrapRequest,
  encodeBootstrapAnswer,
  encodeBootstrapRequest,
} from '../../../src/wire/node-info.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import { decodeReplicaRequest, encodeReplicaRequest } from '../../../src/wire/replica-codec.js';
import { readUpdate, updateJson } from '../../../src/wire/update-codec.js';
import { otherCluster } from '../../support/formation.js';
import { timeOf } from '../../support/virtual-clock.js';

const bytes = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const jsonOf = (body: Uint8Array) => JSON.parse(Buffer.from(body).toString());

const TOO_LONG = 'x'.repeat(MAX_INSTANCE_BYTES + 1);
const PROCESS = { incarnation: 1, instance: 'i', protocol: PROTOCOL };
const JOINER = { nodeId: 'j', address: 'h', gossipPort: 1, httpPort: 2, enclave: 'e', extension: PROCESS };

/** Decodes a bootstrap request that has these fields in its `x`. */
const requestWith = (x: object) =>
  decodeBootstrapRequest(bytes({ ...jsonOf(encodeBootstrapRequest(JOINER)), x: { ...PROCESS, ...x } }));

function expectRoundTrip(request: BootstrapRequest, x: object): void {
  const body = encodeBootstrapRequest(request);
  expect(jsonOf(body).x).toEqual({ ...PROCESS, ...x });
  expect(decodeBootstrapRequest(body)).toEqual({ ok: true, request });
}

describe("a node's cluster identity", () => {
  it.each<[Partial<NodeExtension>, object]>([
    [{}, {}],
    [{ identity: { id: '', epoch: 0 } }, { cluster_id: '' }],
    [{ identity: { id: 'c1', epoch: 0 } }, { cluster_id: 'c1' }],
    [{ identity: { id: 'c1', epoch: 3 } }, { cluster_id: 'c1', epoch: 3 }],
    [{ returning: true }, { returning: true }],
  ])('%j is sent as %j and read back', (parts, x) => {
    expectRoundTrip({ ...JOINER, extension: { ...PROCESS, ...parts } }, x);
  });

  it.each([{ cluster_id: null }, { epoch: 3 }, { returning: false }])('is absent if a node sends %j', (x) => {
    expect(requestWith(x)).toEqual({ ok: true, request: JOINER });
  });

  it.each([
    ['cluster_id', 7],
    ['cluster_id', TOO_LONG],
    ['cluster_id', 'two\nlines'],
    ['epoch', -1],
    ['epoch', 1.5],
    ['epoch', '1'],
    ['epoch', 2 ** 53],
    ['returning', 'yes'],
  ])('is rejected if %s is %j', (field, value) => {
    const result = requestWith({ cluster_id: 'c1', [field]: value });
    expect(result).toEqual({ ok: false, error: `Invalid request: x.${field}` });
  });

  it('causes only its own entry in a node list to be skipped if it is malformed', () => {
    const peer = (id: string, clusterId: unknown) => ({
      ...{ id, address: 'h', port: 1, http_port: 2 },
      x: { ...PROCESS, cluster_id: clusterId },
    });
    expect(decodeBootstrapAnswer(bytes({ success: true, peers: [peer('bad', 7), peer('good', 'c1')] }))).toMatchObject({
      skipped: 1,
      answer: { peers: [{ id: 'good', extension: { identity: { id: 'c1', epoch: 0 } } }] },
    });
  });
});

describe("a joiner's links", () => {
  it.each([
    [{ isSeed: false, seedDigests: [] }, { seeds: [] }],
    [
      { isSeed: true, expects: 'n1', seedDigests: [0, MAX_HASH] },
      { seed: true, expects: 'n1', seeds: [0, MAX_HASH] },
    ],
  ])('%j are sent as %j and read back', (links, x) => {
    expectRoundTrip({ ...JOINER, links }, x);
  });

  it('drop digests that are malformed or over the limit', () => {
    const malformed = requestWith({ seeds: [-1, 1.5, '2', null, MAX_HASH + 1, 7] });
    expect(malformed).toMatchObject({ request: { links: { seedDigests: [7] } } });
    const many = Array.from({ length: MAX_SEED_DIGESTS + 1 }, (_, n) => n);
    expect(requestWith({ seeds: many })).toMatchObject({ request: { links: { seedDigests: many.slice(0, -1) } } });
  });

  it.each([
    ['seeds', 7],
    ['seed', 1],
    ['expects', 7],
  ])('are rejected if %s is %j', (field, value) => {
    expect(requestWith({ seeds: [], [field]: value })).toEqual({ ok: false, error: `Invalid request: x.${field}` });
  });
});

describe('the description of another cluster in a bootstrap answer', () => {
  const NO_FLAGS = { cluster_id: 'c2', provisional: false, knows: false, wants: false };

  it.each([
    [{ identity: { id: 'c2', epoch: 4 } }, { epoch: 4 }],
    [{ isProvisional: true }, { provisional: true }],
    [{ knowsYou: true }, { knows: true }],
    [{ wantsYou: true }, { wants: true }],
  ])('%j is sent as %j and read back', (parts, fields) => {
    const answer = { peers: [], other: otherCluster('c2', parts) };
    const body = encodeBootstrapAnswer(answer);
    expect(jsonOf(body).x).toEqual({ other: { ...NO_FLAGS, ...fields } });
    expect(decodeBootstrapAnswer(body)).toEqual({ ok: true, answer, skipped: 0 });
  });

  it.each([
    [{}, ''],
    [{ cluster_id: 7 }, ''],
    [{ cluster_id: TOO_LONG }, ''],
    [{ cluster_id: 'c2', epoch: -1, provisional: 1, knows: 'yes', wants: [] }, 'c2'],
  ])('still means "not admitted" if it is malformed: %j', (other, id) => {
    const result = decodeBootstrapAnswer(bytes({ success: true, peers: [], x: { other } }));
    expect(result).toEqual({ ok: true, answer: { peers: [], other: otherCluster(id) }, skipped: 0 });
  });
});

describe('the update "restored"', () => {
  const JSON_FORM = { k: 'restored', id: 'n', inc: 5, instance: 'i', at: 1000, until: 2000, left: 900, by: 'a' };

  it('has the fields of a removal, and survives a round trip', () => {
    const tombstone = {
      id: 'n',
      incarnation: 5,
      instance: 'i',
      removedAtMs: 1000,
      expiresAtMs: 2000,
      leftMs: 900,
      by: 'a',
    };
    expect(updateJson({ kind: 'restored', tombstone })).toEqual(JSON_FORM);
    expect(readUpdate(JSON_FORM)).toEqual({ kind: 'restored', tombstone });
  });

  it.each([{ id: '' }, { inc: -1 }, { instance: TOO_LONG }, { at: '1000' }, { until: null }, { by: 7 }])(
    'is skipped if it has %j',
    (parts) => {
      expect(readUpdate({ ...JSON_FORM, ...parts })).toBeUndefined();
    },
  );
});

describe('the instance in a replica request', () => {
  const NOW_MS = 1_800_000_000_000;
  const READ = { op: 'read', key: 'k', from: 'a', enclave: 'default', sentMs: NOW_MS, clusterMs: NOW_MS } as const;
  const decode = (body: Uint8Array) => decodeReplicaRequest(body, timeOf(NOW_MS));

  it.each([READ, { ...READ, instance: 'abc' }])('is optional, and survives a round trip: %j', (request) => {
    expect(decode(encodeReplicaRequest(request))).toStrictEqual({ ok: true, request });
  });

  it.each(['', TOO_LONG, 'two\nlines', 7])('is rejected if it is %j', (instance) => {
    const body = encodeReplicaRequest({ ...READ, instance: instance as string });
    expect(decode(body)).toEqual({ ok: false, error: 'Invalid request: instance' });
  });
});
