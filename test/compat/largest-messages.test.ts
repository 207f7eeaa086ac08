// During an upgrade, a node of 0.10.0 may receive our messages, and rejects those beyond its limits. If a new field
// doesn't fit, nest it in another field, or send it only to nodes whose protocol version has room for it.

import { decode } from 'cbor-x';
import { describe, expect, test } from 'vitest';
import * as limits from '../../src/basics/limits.js';
import { MAX_MEMBERS } from '../../src/gossip/peers/member-table.js';
import { MAX_CALLS } from '../../src/jobs/calls.js';
import { encodeCalls, encodeOutcomes } from '../../src/jobs/forwarding/call-batch.js';
import { entryCost, MAX_PAGE_BYTES } from '../../src/replication/pages.js';
import { briefInfo, MAX_BATCH_WRITES } from '../../src/tree/frame.js';
import { createFrameCodec } from '../../src/tree/messages/codecs.js';
import { decodeCbor, encodeCbor } from '../../src/wire/cbor.js';
import { countsAtMost } from '../../src/wire/fields.js';
import { BRANCHES, DIGEST_BYTES, LEAVES } from '../../src/wire/key-space.js';
import { encodeMessage, encodeNodesAnswer } from '../../src/wire/message-codec.js';
import { encodeBootstrapAnswer, encodeBootstrapRequest } from '../../src/wire/node-info.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { encodeReplicaAnswer, encodeReplicaRequest } from '../../src/wire/replica-codec.js';
import { MAX_LISTED_VOTERS } from '../../src/wire/voter-list-codec.js';
import { OPEN } from '../support/frames.js';

const MIB = 2 ** 20;

/** These limits are those of 0.10.0. They are copies, and must not follow the source. */
const RELEASED = {
  keys: 64,
  depth: 8,
  replica: { bytes: 16 * MIB, values: 262_144 },
  frame: { bytes: 24 * MIB, values: 8192 },
  welcome: { bytes: 24 * MIB, values: 320_000 },
  gossip: { bytes: 13.4 * MIB, values: 8192 },
  join: { bytes: 16 * 1024, values: 8192 },
  nodeList: { bytes: 4 * MIB, values: 160_000 },
};

function measure(value, depth = 1, size = { keys: 0, depth: 0, values: 0 }) {
  size.values++;
  size.depth = Math.max(size.depth, depth);
  if (typeof value !== 'object' || value instanceof Uint8Array) return size;
  const keys = Array.isArray(value) ? 0 : Object.keys(value).length;
  size.values += keys;
  size.keys = Math.max(size.keys, keys);
  for (const item of Object.values(value)) measure(item, depth + 1, size);
  return size;
}

function expectCborWithin(bounds, bytes) {
  const size = { ...measure(decode(bytes)), bytes: bytes.length };
  for (const name in size) expect(size[name], name).toBeLessThanOrEqual(bounds[name] ?? RELEASED[name]);
}

function expectJsonWithin(bounds, bytes) {
  expect(bytes.length).toBeLessThanOrEqual(bounds.bytes);
  expect(countsAtMost(String(bytes), bounds.values)).toBe(true);
}

/** Throws if an encoder reads a field that the sample lacks. So a new field can't get past this test. */
function complete(sample) {
  return new Proxy(sample, {
    get(_, name) {
      if (typeof name === 'string' && !(name in sample)) throw new Error(`add the field "${name}" to this sample`);
      return sample[name];
    },
  });
}

const all = (value, names) => Object.fromEntries(names.split(' ').map((name) => [name, value]));
const flags = (names) => all(true, names);
const numbers = (names) => all(1_800_000_000_000, names);
const texts = (names) => all('n'.repeat(limits.MAX_ID_BYTES), names);
const times = (count, item) => Array(Math.ceil(count)).fill(item);

const key = 'k'.repeat(limits.MAX_KEY_BYTES);
const bytes = new Uint8Array(limits.MAX_VALUE_BYTES);
const version = { ms: 1_800_000_000_000, logical: 1, ...texts('origin') };
const era = { ...numbers('losses sinceMs'), ...texts('by') };
const purges = { era: { era, number: 1 }, ...numbers('ms valuesMs checkedMs') };
const witness = { ...texts('instance'), list: { era, number: 1 }, listSize: 3 };

describe('replica channel', () => {
  const small = {
    key: 'k',
    bytes: new Uint8Array(),
    version,
    ttlSeconds: 1,
    ...numbers('createdMs expiresAtMs keptUntilMs'),
  };
  const entry = complete({ ...small, key, bytes });
  // A bulk reply can hold four pages.
  const page = times((4 * MAX_PAGE_BYTES) / entryCost('k', 0), small);
  const entries = [...page, entry];
  const expired = page;
  const voter = { ...texts('id instance address'), ...numbers('incarnation rootListS'), isNamed: true };
  const voters = times(MAX_LISTED_VOTERS, voter);
  const list = complete({
    era,
    voters,
    former: voters,
    tieBreaker: voter,
    unproven: { era, number: 1, hasReplaced: true },
    ...numbers('number longestSeconds leaseSeconds'),
  });
  const decided = {
    version,
    former: [version],
    ttlSeconds: 1,
    holdSeconds: 1,
    ...numbers('expiresAtMs untilMs'),
    bytes,
    receipts: 'r',
  };
  const row = {
    key,
    ballot: version,
    accepted: version,
    decided,
    ...flags('keepsExpiry isFromStore mayBeLocked'),
    ...numbers('waitMs lossMs fenceMs'),
  };
  const terms = numbers('capacity maxTtl');
  const range = { leaves: times(LEAVES, 1), cursor: key, ...terms, isBulk: true };
  const roll = { list, gone: times(2 * MAX_LISTED_VOTERS, 'i'), waitMs: 1, countingMs: 1, cover: 'whole' };
  const calls = [
    {
      kind: 'increment',
      key,
      untilMs: 1,
      steps: times(MAX_CALLS, { ...numbers('by limit ttlSeconds'), ...texts('id') }),
    },
    {
      ...texts('kind queue id requestId data'),
      ...numbers('untilMs ttlSeconds delayMs maxAttempts resultSeconds limitSeconds'),
      isOnce: true,
    },
  ];
  const task = { ...texts('id failure'), ...numbers('attempts ageMs leftMs'), message: 'm', data: 'd' };

  const REQUESTS = {
    read: { key, held: version, lineage: true },
    keys: { prefix: key, cursor: key, limit: 1, isCurrent: true, onlyLocks: true },
    job: { call: encodeCalls(calls.map((call) => ({ serial: 1, call }))), ticket: { to: 'i', serial: 1, oldest: 1 } },
    purge: { step: 'apply', ms: 1, list, entries: page },
    give: { entries, expired },
    digest: { root: new Uint8Array(DIGEST_BYTES), since: 1 },
    leaves: { branches: times(BRANCHES, 1) },
    list: range,
    fetch: { keys: page.map(() => key), isBulk: true },
    pull: range,
    vote: { steps: [{ kind: 'offer', ...row }], era, number: 1 },
    // Only a delete has `unconfirmedSeconds`. It has no value, so it is smaller.
    change: {
      key,
      condition: complete({
        ...texts('ifMatch ifNoneMatch'),
        ...flags('isData isLongHeld isLock sparesLock isForced'),
        unconfirmedSeconds: undefined,
      }),
      value: { bytes, ttlSeconds: 1 },
      untilMs: 1,
      requestId: { id: 'r' },
    },
    voters: { ...roll, rival: list },
    succeed: { after: list, ballot: version, next: list, longestSeconds: 1 },
    learn: { list, position: 1, isMerge: true, fromHash: 1 },
  };
  const listed = times(limits.MAX_LISTED_KEYS, key);
  const REPLIES = {
    // A reply with a `lineage` has no other field.
    read: {
      entry,
      version,
      newer: version,
      witness,
      cover: 'whole',
      lineage: undefined,
      ...numbers('expiredMs replicas'),
      ...flags('isCatchingUp mayLack'),
    },
    keys: {
      keys: listed,
      versions: listed.map(() => version),
      open: listed,
      cursor: key,
      mayLack: true,
      cover: 'whole',
      witness,
    },
    job: {
      ...encodeOutcomes([{ kind: 'aside', tasks: times(MAX_CALLS, task), cursor: 'c', entry: small }]),
      entry: small,
    },
    purge: { isDone: true, why: 'x' },
    give: { expired, ...numbers('taken stored pauseMs') },
    digest: {
      branches: new Uint8Array(BRANCHES * DIGEST_BYTES),
      entries,
      expired,
      ...numbers('bytes maxBytes position'),
      ...flags('mayLack isCatchingUp'),
    },
    leaves: { leaves: new Uint8Array(LEAVES * DIGEST_BYTES), ...terms },
    list: { items: page.map(() => ({ key, bytes: 1, version, gone: true, keptMs: 1 })), cursor: key },
    fetch: { entries, pauseMs: 1 },
    pull: { entries, cursor: key, longer: true },
    vote: {
      results: [{ kind: 'told', ...row }],
      list,
      cover: 'whole',
      ...flags('mayLack hasLearned'),
      ...numbers('waitMs pauseMs'),
    },
    change: { outcome: complete({ kind: 'written', entry, ...flags('isNew isReplay') }) },
    voters: {
      ...roll,
      testimony: { instances: ['i'], last: list, accepted: list, hasMerged: true },
      ...flags('isReady isLeaving isChanging hasRival'),
    },
    succeed: { promised: version, accepted: version, next: list, list, hasForgotten: true, longestSeconds: 1 },
    // A reply with `blocked` keys has no page.
    learn: {
      page: complete({ records: [row], floor: version, isLast: true, ...numbers('next lossMs') }),
      blocked: undefined,
      waitMs: 1,
      scope: 'all',
      cover: 'whole',
      isIntact: true,
    },
  };
  const sender = { ...texts('from instance enclave cluster'), ...numbers('sentMs clusterMs'), purges };

  test.each(Object.keys(REQUESTS))('the largest %s and its reply fit 0.10.0', (op) => {
    expectCborWithin(RELEASED.replica, encodeReplicaRequest(complete({ op, ...sender, ...REQUESTS[op] })));
    expectCborWithin(RELEASED.replica, encodeReplicaAnswer(complete({ op, ...sender, ...REPLIES[op] })));
  });
});

const nodeExtension = complete({
  ...all('n', 'instance cluster zone awaits'),
  ...all(1, 'incarnation rootListS maxTtlSeconds majorityMs'),
  ...flags('learner canMigrate isNamed stalls seeking returning'),
  identity: { id: 'c', epoch: 1 },
  protocol: PROTOCOL,
  heldSlot: { group: 'g', size: 3, slot: 1, since: 1, start: 's' },
});
const nodeInfo = { ...texts('id address enclave'), port: 1, httpPort: 1, isHttps: true, extension: nodeExtension };
const envelope = { ...texts('from to'), messageId: 'm'.repeat(limits.MAX_MESSAGE_ID_BYTES), timestampS: 1 };
const put = complete({
  type: 'PUT',
  ...envelope,
  key,
  data: bytes,
  ...texts('enclave cluster'),
  ...numbers('ttlSeconds sentMs ageMs hops'),
  ...flags('wantsReply isNew isForced'),
});

describe('frames', () => {
  const extension = complete({
    ...texts('instance cluster'),
    ...numbers('incarnation sentMs clockMs cutOffMs maxTtlSeconds protocol replication room'),
    ...flags('isRedirected majority isTimeBinding asksForTokens rebalances'),
    weakness: 'write-timeout',
    purges,
  });
  const members = times(MAX_MEMBERS, { ...briefInfo(nodeInfo), room: 1 });
  const FRAMES = {
    hello: { ...texts('nodeId enclave address'), httpPort: 1, isHttps: undefined, inbound: true, extension },
    welcome: { ...texts('parentId'), topology: members, depth: 1, extension },
    goodbye: { reason: key, alternatives: members },
    view: { replicas: 1, members, cutOffFrom: members, dead: members, maxTtlSeconds: 1, weakness: 'write-timeout' },
    topology_sync: { message: { type: 'SYNC', ...envelope, nodeInfo: briefInfo(nodeInfo) } },
    pong: { message: { type: 'PONG', ...envelope, nodeInfo } },
    put: { message: put },
    ack: { message: complete({ type: 'ACK', ...envelope, key, lacking: [0], overtaken: [0], clusterMs: 1, witness }) },
    outcome: {
      outcome: 'quorum',
      messageIds: times(MAX_BATCH_WRITES, envelope.messageId),
      lossWarning: { isOvertaken: true, clusterMs: 1 },
    },
    ask: { id: 1, kind: 'replica', body: new Uint8Array(limits.MAX_REPLICA_BYTES) },
    answer: { id: 1, status: 'ok', body: new Uint8Array(limits.MAX_REPLICA_BYTES) },
  };

  test.each(Object.keys(FRAMES))('the largest %s fits 0.10.0', (type) => {
    const frame = createFrameCodec('cbor', OPEN).encode(complete({ type, ...FRAMES[type] }));
    expectCborWithin(RELEASED[type] ?? RELEASED.frame, decode(frame).p);
  });
});

describe('JSON messages', () => {
  const steps = times(limits.MAX_OPERATION_STEPS, { name: 'n', state: 'done', detail: 'd' });
  const operation = { ...texts('id kind target by'), state: 'done', steps, ...numbers('revision beganMs changedMs') };
  const updates = times(limits.MAX_UPDATES, { kind: 'task', operation, ageMs: 1 });
  const dialed = { host: nodeInfo.address, port: 1 };

  test.each(['PUT', 'PING', 'PONG', 'SYNC', 'LEAVE', 'NEWS', 'PINGREQ'])('the largest %s fits 0.10.0', (type) => {
    const message = { ...put, type, nodeInfo, updates, dialed, known: nodeExtension };
    expectJsonWithin(RELEASED.gossip, encodeMessage(message));
  });

  test('the largest join request fits 0.10.0', () => {
    const links = { isSeed: true, ...texts('expects'), seedDigests: times(limits.MAX_SEED_DIGESTS, limits.MAX_HASH) };
    const check = times(limits.MAX_CHECKED_HOSTS, dialed.host);
    const token = 't'.repeat(limits.MAX_JOIN_TOKEN_BYTES);
    const request = {
      ...nodeInfo,
      ...texts('nodeId'),
      ...numbers('gossipPort clockMs'),
      wantsReach: true,
      check,
      token,
      links,
      dialed,
    };
    expectJsonWithin(RELEASED.join, encodeBootstrapRequest(complete(request)));
  });

  test.each([
    ['long', nodeInfo],
    ['short', { ...nodeInfo, ...all('n', 'id address enclave') }],
  ])('a list of the most nodes with %s names fits 0.10.0', (_, info) => {
    const peers = [...times(MAX_MEMBERS, info), { ...info, id: 'seed' }];
    expectJsonWithin(RELEASED.nodeList, encodeNodesAnswer(peers, updates, 1));
    const answer = encodeBootstrapAnswer({ peers, atMs: 1 });
    expectJsonWithin(RELEASED.nodeList, answer);
    expect(JSON.parse(String(answer)).peers.at(-1).id).toBe('seed');
  });
});

test('this release accepts maps of up to 64 keys', () => {
  const mapOf = (count) => Object.fromEntries(times(count).map((_, at) => [`k${at}`, 1]));
  const received = (count) => decodeCbor(encodeCbor(mapOf(count)), { maxBytes: MIB, maxValues: 1000 });
  expect([received(64), received(65)]).toEqual([mapOf(64), undefined]);
});
