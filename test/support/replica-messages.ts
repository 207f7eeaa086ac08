import fc from 'fast-check';
import type { Entry } from '../../src/basics/entry.js';
import { MAX_LISTED_KEYS, MAX_VALUE_BYTES } from '../../src/basics/limits.js';
import { MAX_LOGICAL, type Version } from '../../src/basics/version.js';
import type { HeldKey, ReplicaAnswer, ReplicaQuestion, ReplicaReply, ReplicaRequest } from '../../src/wire/requests.js';
import { PURGE_STEPS } from '../../src/wire/requests.js';
import { names } from './messages.js';
import { covers, voteMessages, witnesses } from './vote-messages.js';

const DIGEST_BYTES = 8;

/** Keys with arbitrary characters, including a byte order mark and control characters. */
const keys: fc.Arbitrary<string> = fc
  .tuple(fc.constantFrom('', '\ufeff', '\u0000', 'k'.repeat(70)), fc.string({ unit: 'binary', minLength: 1 }))
  .map((parts) => parts.join(''));

const times = fc.oneof(fc.nat(), fc.integer({ min: 1_700_000_000_000, max: 253_402_300_799_999 }));

const versions: fc.Arbitrary<Version> = fc.record({
  ms: times,
  logical: fc.nat(MAX_LOGICAL),
  origin: names,
});

const entries: fc.Arbitrary<Entry> = fc
  .record({
    key: keys,
    bytes: fc.uint8Array({ maxLength: 300 }),
    createdMs: fc.integer({ min: 0, max: 2_000_000_000_000 }),
    ttlSeconds: fc.integer({ min: 1, max: 2_147_483_647 }),
    version: versions,
    keptMs: fc.option(fc.nat()),
  })
  .map(({ keptMs, ...parts }) => {
    const expiresAtMs = parts.createdMs + parts.ttlSeconds * 1000;
    return { ...parts, expiresAtMs, ...(keptMs !== null && { keptUntilMs: expiresAtMs + keptMs }) };
  });

const optionalVersions = fc.option(versions, { nil: undefined });
const heldKeys: fc.Arbitrary<HeldKey> = fc.record({ key: keys, version: versions, bytes: fc.nat(10 * 1024 * 1024) });
const digests = (count: number): fc.Arbitrary<Uint8Array> =>
  fc.uint8Array({ minLength: count * DIGEST_BYTES, maxLength: count * DIGEST_BYTES });
const cursors = fc.option(keys, { nil: undefined }).map((cursor) => (cursor === undefined ? {} : { cursor }));
const lists = fc.array(entries, { maxLength: 5 });
const leaves = fc.array(fc.nat(16_383), { maxLength: 50 });

const expiredLists = fc.array(fc.record({ key: keys, version: versions, expiresAtMs: fc.nat(2 ** 31) }), {
  maxLength: 5,
});

/** An optional `capacity`: the size of the largest value that still fits. */
const rooms = fc
  .option(fc.nat(MAX_VALUE_BYTES), { nil: undefined })
  .map((capacity) => (capacity === undefined ? {} : { capacity }));

const admissions = fc.constantFrom({}, { mayLack: true } as const);

const listNames = fc.record({
  era: fc.record({ losses: fc.nat(), sinceMs: times, by: fc.constant('i') }),
  number: fc.nat(),
});

const stamps = fc
  .tuple(fc.option(listNames, { nil: undefined }), times, times, times)
  .map(([era, a, b, checkedMs]) => ({ era, ms: Math.max(a, b), valuesMs: Math.min(a, b), checkedMs }));

const ofVoters = voteMessages({ keys, names, versions, entries });

const questions: fc.Arbitrary<ReplicaQuestion> = fc.oneof(
  ofVoters.questions,
  fc.record({
    op: fc.constant('purge'),
    step: fc.constantFrom(...PURGE_STEPS),
    ms: times,
    list: listNames,
    entries: lists,
    purges: stamps,
  }),
  stamps.map((purges) => ({ op: 'give', entries: [], purges }) as const),
  fc.tuple(keys, optionalVersions).map(([key, held]) => ({ op: 'read', key, ...(held && { held }) }) as const),
  keys.map((key) => ({ op: 'read', key, lineage: true }) as const),
  fc
    .tuple(fc.oneof(fc.constant(''), keys), fc.integer({ min: 1, max: MAX_LISTED_KEYS }), cursors)
    .map(([prefix, limit, cursor]) => ({ op: 'keys', prefix, limit, ...cursor }) as const),
  lists.map((given) => ({ op: 'give', entries: given }) as const),
  expiredLists.map((expired) => ({ op: 'give', entries: [], expired }) as const),
  digests(1).map((root) => ({ op: 'digest', root }) as const),
  fc.array(fc.nat(255), { maxLength: 20 }).map((branches) => ({ op: 'leaves', branches }) as const),
  fc.tuple(leaves, cursors).map(([asked, cursor]) => ({ op: 'list', leaves: asked, ...cursor }) as const),
  fc
    .tuple(leaves, cursors, rooms)
    .map(([asked, cursor, capacity]) => ({ op: 'pull', leaves: asked, ...cursor, ...capacity }) as const),
  fc.array(keys, { maxLength: 5 }).map((wanted) => ({ op: 'fetch', keys: wanted }) as const),
  keys.map((key) => ({ op: 'fetch', keys: [key], isBulk: true }) as const),
  leaves.map((asked) => ({ op: 'pull', leaves: asked, isBulk: true }) as const),
);

const replies: fc.Arbitrary<ReplicaReply> = fc.oneof(
  ofVoters.replies,
  stamps.map((purges) => ({ op: 'purge', isDone: true, purges }) as const),
  fc.tuple(fc.constantFrom('read', 'digest'), stamps).map(([op, purges]) => ({ op, purges })),
  stamps.map((purges) => ({ op: 'pull', entries: [], purges }) as const),
  fc.option(entries, { nil: undefined }).map((entry) => ({ op: 'read', ...(entry && { entry }) }) as const),
  optionalVersions.map((version) => ({ op: 'read', ...(version && { version }) }) as const),
  fc.tuple(entries, versions).map(([entry, newer]) => ({ op: 'read', entry, newer }) as const),
  fc.nat().map((replicas) => ({ op: 'read', replicas, isCatchingUp: true }) as const),
  witnesses.map((witness) => ({ op: 'read', witness }) as const),
  fc
    .tuple(witnesses, covers, admissions)
    .map(([witness, cover, admission]) => ({ op: 'read', witness, cover, ...admission }) as const),
  fc
    .tuple(fc.array(keys, { maxLength: 5 }), cursors, admissions)
    .map(([found, cursor, admission]) => ({ op: 'keys', keys: found, ...cursor, ...admission }) as const),
  fc.array(versions, { maxLength: 9 }).map((lineage) => ({ op: 'read', lineage }) as const),
  heldKeys.map((item) => ({ op: 'list', items: [{ ...item, keptMs: 5000 }] }) as const),
  fc.nat(16_384).map((taken) => ({ op: 'give', taken }) as const),
  expiredLists.map((expired) => ({ op: 'give', taken: 1, expired }) as const),
  fc
    .tuple(fc.option(digests(256)), admissions)
    .map(([branches, admission]) => ({ op: 'digest', ...(branches && { branches }), ...admission }) as const),
  fc
    .tuple(
      fc.nat(20).chain((count) => digests(count * 64)),
      rooms,
    )
    .map(([found, capacity]) => ({ op: 'leaves', leaves: found, ...capacity }) as const),
  fc
    .tuple(fc.array(heldKeys, { maxLength: 5 }), cursors)
    .map(([items, cursor]) => ({ op: 'list', items, ...cursor }) as const),
  lists.map((found) => ({ op: 'fetch', entries: found }) as const),
  fc.nat().map((pauseMs) => ({ op: 'fetch', entries: [], pauseMs }) as const),
  fc.tuple(lists, cursors).map(([found, cursor]) => ({ op: 'pull', entries: found, ...cursor }) as const),
);

/** Generates every kind of replica request. */
export const replicaRequests: fc.Arbitrary<ReplicaRequest> = fc
  .tuple(questions, names, names, fc.option(names), fc.option(fc.stringMatching(/^[\da-f]{1,16}$/)), times)
  .map(([question, from, enclave, cluster, instance, sentMs]) => {
    const optional = { ...(cluster !== null && { cluster }), ...(instance !== null && { instance }) };
    return { ...question, from, enclave, ...optional, sentMs, clusterMs: sentMs };
  });

/** Generates every kind of replica answer. */
export const replicaAnswers: fc.Arbitrary<ReplicaAnswer> = fc
  .tuple(replies, names, fc.stringMatching(/^[\da-f]{1,16}$/), times)
  .map(([reply, from, instance, sentMs]) => ({ ...reply, from, instance, sentMs, clusterMs: sentMs }));
