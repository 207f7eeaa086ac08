// One lie for each kind of message. The tables are records, so a new kind doesn't compile until it has an entry.

import { formatHostPort } from '../../../../src/basics/address.js';
import { candidateOf, type Frame } from '../../../../src/tree/frame.js';
import { BRANCHES, DIGEST_BYTES } from '../../../../src/wire/key-space.js';
import {
  type BootstrapRequest,
  type MembershipUpdate,
  type Message,
  MIGRATION_ASKS,
  type NodeInfo,
} from '../../../../src/wire/message.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { fitsPutsCbor } from '../../../../src/wire/puts-cbor.js';
import { encodeReplicaRequest } from '../../../../src/wire/replica-codec.js';
import type { QuestionOf, ReplicaOp, ReplicaReply, ReplicaRequest } from '../../../../src/wire/requests.js';
import type { VoteStep } from '../../../../src/wire/votes.js';
import { DAY_S, OTHER_KEYS, signedLine } from '../../../support/root-lists.js';
import { pick } from '../random.js';
import { DAY_MS, ENCLAVE, type Inventions, LOCK } from './inventions.js';

export function anyKind<Kind extends string>({ rng }: Inventions, table: Readonly<Record<Kind, unknown>>): Kind {
  return pick(rng, Object.keys(table)) as Kind;
}

function about(lie: Inventions, node = lie.subject()): { readonly id: string; readonly incarnation: number } {
  return { id: node.id, incarnation: lie.incarnationOf(node) };
}

export const UPDATES: Readonly<Record<MembershipUpdate['kind'], (lie: Inventions) => MembershipUpdate>> = {
  alive: (lie) => ({ kind: 'alive', info: lie.describe(lie.subject()) }),
  suspect: (lie) => ({ kind: 'suspect', ...about(lie), by: lie.subject().id, silentMs: 60_000 }),
  dead: (lie) => ({ kind: 'dead', ...about(lie), by: lie.subject().id, silentMs: 60_000 }),
  heard: (lie) => ({ kind: 'heard', ...about(lie), silentMs: 0 }),
  left: (lie) => ({ kind: 'left', ...about(lie) }),
  removed: (lie) => ({ kind: 'removed', tombstone: lie.tombstone() }),
  restored: (lie) => ({ kind: 'restored', tombstone: lie.tombstone() }),
  task: (lie) => ({
    kind: 'task',
    ageMs: 0,
    operation: {
      ...{ id: `lie${lie.serial % 8}`, kind: lie.one('remove', 'drain', 'migrate', 'pause'), state: 'running' },
      ...{ target: lie.subject().id, by: lie.subject().id, steps: [], revision: lie.serial },
      ...{ beganMs: lie.time(), changedMs: lie.time() },
    },
  }),
};

export function updates(lie: Inventions): readonly MembershipUpdate[] {
  return lie.several(() => UPDATES[anyKind(lie, UPDATES)](lie));
}

function envelope(lie: Inventions, from: NodeInfo) {
  const messageId = lie.one(`${lie.instanceOf(from)}-${lie.nowMs}-${lie.serial}`, `lie${lie.serial}`);
  return { from: from.id, timestampS: Math.floor(lie.time() / 1000), messageId };
}

type MessageLie<Type> = (lie: Inventions, from: NodeInfo, to: string) => Message & { readonly type: Type };

export const MESSAGES: { readonly [Type in Message['type']]: MessageLie<Type> } = {
  PUT: (lie) => lie.put(),
  PUTS: (lie, from, to) => ({
    ...{ type: 'PUTS', ...envelope(lie, from), puts: lie.several(() => lie.put()), sentMs: lie.time() },
    ...{ wantsReply: true, ...lie.maybe({ part: { from: to, until: to } }) },
  }),
  ACK: (lie, from, to) => ({
    ...{ type: 'ACK', ...envelope(lie, from), to, key: '', witness: lie.witness(), clusterMs: lie.time() },
    ...lie.maybe({ overtaken: [0] }),
  }),
  PING: (lie, from, to) => ({
    ...{ type: 'PING', ...envelope(lie, from), to, nodeInfo: lie.describe(from), updates: updates(lie) },
    ...lie.maybe({ wantsReply: true, accused: about(lie).incarnation, room: 1000 }),
  }),
  PONG: (lie, from, to) => ({
    ...{ type: 'PONG', ...envelope(lie, from), to, nodeInfo: lie.describe(from), updates: updates(lie) },
    ...lie.maybe({ known: lie.extensionOf(lie.subject()), ...lie.maybe({ knownIsGone: true }) }),
  }),
  SYNC: (lie, from) => ({
    ...{ type: 'SYNC', ...envelope(lie, from), nodeInfo: lie.describe(lie.one(from, lie.subject())) },
    ...lie.maybe({ wantsReply: true, digest: [1], tasks: 1, updates: updates(lie) }),
  }),
  LEAVE: (lie, from) => ({
    ...{ type: 'LEAVE', ...envelope(lie, from), incarnation: lie.incarnationOf(from), updates: updates(lie) },
  }),
  NEWS: (lie, from) => ({ type: 'NEWS', ...envelope(lie, from), updates: updates(lie) }),
  PINGREQ: (lie, from) => ({
    ...{ type: 'PINGREQ', ...envelope(lie, from), to: lie.subject().id, timeoutMs: 500, updates: updates(lie) },
  }),
  PINGACK: (lie, from, to) => ({ type: 'PINGACK', ...envelope(lie, from), to, acked: lie.one(true, false) }),
  CONSENT: (lie, from) => ({ type: 'CONSENT', ...envelope(lie, from), group: 'managers', slot: 1 }),
  MOVE: (lie, from, to) => ({
    ...{ type: 'MOVE', ...envelope(lie, from), ask: lie.one(...MIGRATION_ASKS), move: 'lie' },
    source: lie.one(to, lie.subject().id),
  }),
};

function step(lie: Inventions): VoteStep {
  const entry = lie.entry();
  const kind = lie.one('look', 'prepare', 'accept', 'offer', 'commit');
  const ballot = lie.version(Math.max(entry.version.ms, lie.time()));
  if (kind === 'look') return { kind, key: LOCK, ballot };
  // A vote on a note with a current ballot would be an ordinary overwrite.
  const isCopy = entry.version.ms <= lie.nowMs && kind !== 'commit';
  return { kind, key: isCopy ? lie.ownKey() : entry.key, ballot, decided: lie.decided(entry) };
}

function gone(lie: Inventions): readonly string[] {
  return lie.several(() => lie.instanceOf(lie.subject()));
}

function expired(lie: Inventions) {
  return lie.several(() => ({ ...lie.entry(), expiresAtMs: lie.nowMs - 1 }));
}

function entries(lie: Inventions) {
  return lie.several(() => lie.entry());
}

const EVER = { era: undefined, ms: 2 ** 45, valuesMs: 2 ** 45, checkedMs: 2 ** 45 };

export const QUESTIONS: { readonly [Op in ReplicaOp]: (lie: Inventions) => QuestionOf<Op> } = {
  read: (lie) => ({ op: 'read', key: lie.entry().key, held: lie.version(), ...lie.maybe({ lineage: true }) }),
  keys: () => ({ op: 'keys', prefix: '', limit: 1000 }),
  give: (lie) => ({ op: 'give', entries: entries(lie), ...lie.maybe({ expired: expired(lie) }) }),
  purge: (lie) => ({
    op: 'purge',
    entries: entries(lie),
    step: lie.one('apply', 'check', 'forget'),
    ms: EVER.ms,
    list: lie.list(),
    purges: EVER,
  }),
  digest: () => ({ op: 'digest', root: new Uint8Array(DIGEST_BYTES), purges: EVER }),
  leaves: () => ({ op: 'leaves', branches: [0, 1] }),
  list: () => ({ op: 'list', leaves: [0, 1], maxTtl: 1 }),
  pull: () => ({ op: 'pull', leaves: [0, 1], maxTtl: 1, capacity: 1 }),
  fetch: (lie) => ({ op: 'fetch', keys: [lie.entry().key] }),
  vote: (lie) => {
    const { era, number } = lie.one(lie.trueList, lie.trueList, lie.list());
    return { op: 'vote', era, number, steps: lie.several(() => step(lie)) };
  },
  change: (lie) => ({
    ...{ op: 'change', key: lie.ownKey(), condition: {}, untilMs: lie.time() + 1000 },
    value: { bytes: Buffer.from('lie'), ttlSeconds: lie.one(60, 100_000_000) },
  }),
  job: (lie) => ({
    op: 'job',
    call: { kind: 'increment', key: 'counter/liar', steps: [{ by: 1, ttlSeconds: 60 }], untilMs: lie.time() + 1000 },
    ticket: { to: lie.root().self.instance, serial: lie.serial, oldest: lie.one(0, Number.MAX_SAFE_INTEGER) },
  }),
  voters: (lie) => ({
    op: 'voters',
    list: lie.list(),
    gone: gone(lie),
    ...lie.maybe({ rival: lie.list(), waitMs: DAY_MS }),
  }),
  succeed: (lie) => ({
    ...{ op: 'succeed', after: lie.trueList, ballot: lie.version() },
    ...lie.one({}, { next: lie.list() }, { longestSeconds: 1 }),
  }),
  learn: (lie) => ({ op: 'learn', list: lie.list(), ...lie.one({}, { isMerge: true }, { fromHash: 0 }) }),
};

export function replicaRequest(lie: Inventions, op: ReplicaOp, from: NodeInfo): ReplicaRequest {
  const sent = { sentMs: lie.nowMs, clusterMs: lie.time() };
  return {
    ...QUESTIONS[op](lie),
    ...sent,
    from: from.id,
    enclave: ENCLAVE,
    ...lie.maybe({ instance: lie.instanceOf(from) }),
  };
}

export const REPLIES: { readonly [Op in ReplicaOp]: (lie: Inventions) => ReplicaReply<Op> } = {
  read: (lie) => ({
    ...{ op: 'read', replicas: lie.one(1, 1000), witness: lie.witness(), cover: 'whole' },
    ...lie.one({}, { entry: lie.entry() }, { version: lie.entry().version, expiredMs: lie.nowMs }),
  }),
  keys: (lie) => ({ op: 'keys', keys: [lie.entry().key] }),
  give: (lie) => ({ op: 'give', taken: lie.one(0, 1000), expired: expired(lie) }),
  purge: () => ({ op: 'purge', isDone: true, purges: EVER }),
  digest: (lie) => ({
    op: 'digest',
    purges: EVER,
    ...lie.maybe({ branches: new Uint8Array(BRANCHES * DIGEST_BYTES) }),
  }),
  leaves: () => ({ op: 'leaves', leaves: new Uint8Array(), maxTtl: 1, capacity: 1 }),
  list: (lie) => ({ op: 'list', items: entries(lie).map(({ key, version }) => ({ key, version, bytes: 3 })) }),
  pull: (lie) => ({ op: 'pull', entries: entries(lie), longer: true }),
  fetch: (lie) => ({ op: 'fetch', entries: entries(lie) }),
  vote: (lie) => ({
    op: 'vote',
    list: lie.list(),
    waitMs: DAY_MS,
    results: [{ kind: 'refused', promised: lie.version() }],
  }),
  change: () => ({ op: 'change', outcome: { kind: 'full' } }),
  job: (lie) => ({ op: 'job', entry: lie.entry() }),
  voters: (lie) => ({ op: 'voters', isReady: true, list: lie.list(), gone: gone(lie), hasRival: true, waitMs: DAY_MS }),
  succeed: (lie) => ({
    op: 'succeed',
    promised: lie.version(),
    accepted: lie.version(),
    next: lie.list(),
    list: lie.list(),
  }),
  learn: () => ({ op: 'learn', waitMs: DAY_MS }),
};

export function joinRequest({ id, address, httpPort, enclave, extension }: NodeInfo): BootstrapRequest {
  return { nodeId: id, address, gossipPort: 0, httpPort, enclave, ...(extension && { extension }) };
}

export function falseJoinRequest(lie: Inventions, to: string): BootstrapRequest {
  const links = { isSeed: true, expects: lie.one(to, lie.subject().id), seedDigests: [] };
  return { ...joinRequest(lie.describe(lie.sender())), clockMs: lie.time(), links, ...lie.maybe({ wantsReach: true }) };
}

/** @param child the node that the liar has attached as */
type FrameLie = (lie: Inventions, child: NodeInfo, to: string) => Frame;

export const FRAMES: Readonly<Record<Frame['type'], FrameLie>> = {
  hello: (lie, child) => ({
    ...{ type: 'hello', nodeId: child.id, enclave: ENCLAVE, address: '', httpPort: 0, inbound: false },
    extension: {
      incarnation: lie.incarnationOf(child),
      instance: lie.instanceOf(child),
      sentMs: lie.time(),
      protocol: PROTOCOL,
    },
  }),
  welcome: (lie) => ({
    type: 'welcome',
    parentId: lie.subject().id,
    topology: [lie.describe(lie.subject())],
    depth: 0,
  }),
  goodbye: (lie) => ({ type: 'goodbye', reason: 'lie', alternatives: [candidateOf(lie.subject())] }),
  put: (lie) => ({ type: 'put', message: lie.put() }),
  puts: (lie, child, to) => {
    const batch = MESSAGES.PUTS(lie, lie.one(child, lie.subject()), to);
    return { type: 'puts', message: { ...batch, puts: batch.puts.filter(fitsPutsCbor) } };
  },
  outcome: (lie) => ({ type: 'outcome', outcome: 'quorum', messageIds: [lie.put().messageId] }),
  ack: (lie, _, to) => ({ type: 'ack', message: MESSAGES.ACK(lie, lie.subject(), to) }),
  ping: (lie, child, to) => ({ type: 'ping', message: MESSAGES.PING(lie, lie.one(child, lie.subject()), to) }),
  pong: (lie, child, to) => ({ type: 'pong', message: MESSAGES.PONG(lie, lie.one(child, lie.subject()), to) }),
  topology_sync: (lie, _, to) => ({ type: 'topology_sync', message: MESSAGES.SYNC(lie, lie.subject(), to) }),
  roots: (lie) => {
    const expiresS = Math.floor(lie.nowMs / 1000) + 365 * DAY_S;
    const nodes = [formatHostPort(lie.root().address), 'liar.test:8080'];
    return { type: 'roots', stamp: { expiresS, hash: 1 }, line: signedLine({ expiresS, nodes, keys: OTHER_KEYS }) };
  },
  view: (lie) => ({ type: 'view', replicas: 1, members: [candidateOf(lie.subject())] }),
  ask: (lie, child) => {
    const body = encodeReplicaRequest(replicaRequest(lie, anyKind(lie, QUESTIONS), child));
    return { type: 'ask', id: lie.serial, kind: lie.one('replica', 'read'), body };
  },
  answer: (lie) => ({ type: 'answer', id: lie.serial, status: 'refused', body: new Uint8Array() }),
  reads: (lie) => ({ type: 'reads', reads: [{ id: lie.serial, key: lie.put().key }] }),
  results: (lie) => ({
    type: 'results',
    sentMs: lie.time(),
    clusterMs: lie.time(),
    results: [{ id: lie.serial, status: 'refused' }],
  }),
};
