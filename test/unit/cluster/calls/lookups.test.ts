import { describe, expect, test } from 'vitest';
import type { Entry } from '../../../../src/basics/entry.js';
import { compareKeys } from '../../../../src/basics/text.js';
import { DELETED } from '../../../../src/basics/version.js';
import { AttachedBackend } from '../../../../src/cluster/calls/attached-backend.js';
import { type Listing, type Lookup, Lookups, MAX_PENDING_LOOKUPS } from '../../../../src/cluster/calls/lookups.js';
import { MemberBackend } from '../../../../src/cluster/calls/member-backend.js';
import type { NodeState } from '../../../../src/gossip/state/node-state.js';
import { STARTING_NODE } from '../../../../src/gossip/state/state-events.js';
import { MemberLookups } from '../../../../src/replication/member-lookups.js';
import { MAX_OUTDATED, MissedWrites } from '../../../../src/replication/receiving/missed-writes.js';
import { MemoryStore } from '../../../../src/store/memory-store.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { entry } from '../../../support/entries.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { VIRTUAL_START_MS, VirtualClock } from '../../../support/virtual-clock.js';

/** A member. Without a `reply`, its requests time out. */
interface Peer {
  readonly reply?: object | ((question: { readonly op: string }) => object);
  readonly state?: 'suspect';
  readonly protocol?: number;
}

/** By default, the node is full and has been running for a minute. Its members are named `a`, `b` and so on. */
interface Setup {
  readonly peers?: readonly Peer[];
  readonly stored?: readonly Entry[];
  readonly parent?: object;
  readonly isFull?: boolean;
  readonly hasCaughtUp?: boolean;
  readonly isUnreachable?: boolean;
  readonly isSettled?: boolean;
  readonly awaitsMajority?: boolean;
  readonly hasDeadReplica?: boolean;
  readonly hasUnmetVoter?: boolean;
  readonly uptimeMs?: number;
  /** A write that didn't fit. */
  readonly refused?: Entry;
  /** This node's cover on a list of three. */
  readonly cover?: string;
}

class Bench {
  readonly clock = new VirtualClock();
  readonly metrics = new ReadableMetrics();
  readonly store = new MemoryStore(
    { clock: this.clock, metrics: this.metrics, log: new RecordingLog() },
    { maxBytes: 0 },
  );
  readonly state: { now: NodeState };
  readonly lookups: Lookups;
  readonly missedWrites: MissedWrites;
  /** The ids of the members that were asked, in order. */
  asked = '';

  constructor(setup: Setup) {
    const { peers = [], stored = [], isFull = true, hasCaughtUp = true, isSettled = true, uptimeMs = 60_000 } = setup;
    const { clock, metrics, store } = this;
    const all = peers.map((peer, at) => ({
      id: String.fromCharCode(97 + at),
      state: 'alive',
      protocol: PROTOCOL,
      ...peer,
    }));
    const members = { votingPeers: () => all, hasDeadReplica: setup.hasDeadReplica };
    const ask = async ({ id, reply }: Peer & { id: string }, question: { op: string }, timeoutMs: number) => {
      this.asked += id;
      if (reply !== undefined) return { kind: 'ok', answer: typeof reply === 'function' ? reply(question) : reply };
      await clock.sleep(timeoutMs);
      return { kind: 'timeout' };
    };
    const state = {
      now: {
        ...STARTING_NODE,
        role: setup.parent ? 'attached' : 'member',
        cluster: isSettled ? 'member' : 'seeking',
        address: setup.isUnreachable ? 'unreachable' : 'works',
        majority: setup.awaitsMajority ? 'lost' : 'held',
        list: 'known',
        hasCaughtUp,
        hasMissedWrites: isFull,
      },
    };
    const ports = { clock, metrics, store, rng: new SeededRng(1) };
    const voterTable = { list: { voters: [1, 2, 3] }, nodesOf: () => (setup.hasUnmetVoter ? [undefined] : []) };
    const purges = { mayBeDeleted: () => false };
    const parts = { purges, client: { ask }, listChanger: { cover: setup.cover }, quorums: { readsAskVoters: true } };
    const lookups = new MemberLookups(ports, { members, voterTable, state }, parts);
    const backend = setup.parent
      ? new AttachedBackend(ports, setup.parent, undefined, undefined, state)
      : new MemberBackend({ state, lookups });
    this.state = state;
    this.missedWrites = new MissedWrites(ports, { apply: () => undefined });
    this.lookups = new Lookups(
      ports,
      { state, missedWrites: this.missedWrites, absence: { isReturning: false }, purges },
      { backend },
    );
    clock.advance(uptimeMs);
    for (const each of stored) store.put(each);
    if (setup.refused) this.missedWrites.outdate(setup.refused);
  }

  /** Returns the value of the key `k`, `absent` or `unsure`. */
  async find(): Promise<string> {
    const lookup = await this.finish(this.lookups.find('k'));
    return lookup.kind === 'found' ? Buffer.from(lookup.entry.bytes).toString() : lookup.kind;
  }

  /** Returns the keys in the notation of `page`, or `unsure`. */
  async list(limit = 10, cursor?: string): Promise<string> {
    const listing = await this.finish(this.lookups.keys({ prefix: '', limit, ...(cursor && { cursor }) }));
    if (listing.kind === 'unsure') return listing.kind;
    return listing.keys.join('') + (listing.nextCursor === undefined ? '' : `>${listing.nextCursor}`);
  }

  async finish<Outcome extends Lookup | Listing>(outcome: Promise<Outcome>): Promise<Outcome> {
    await this.clock.run(6000);
    return outcome;
  }
}

/** A value with the text `v1`, `v2` and so on. A higher number is a newer version. */
const value = (number: number, key = 'k'): Entry => entry(VIRTUAL_START_MS + number, { key, text: `v${number}` });
const deletion = (number: number, key = 'k'): Entry => ({
  ...value(number, key),
  bytes: new Uint8Array(),
  version: { ...value(number).version, origin: `${DELETED}n` },
});

const sure = (reply: object = {}): Peer => ({ reply });
const full = (reply: object = {}): Peer => ({ reply: { ...reply, mayLack: true } });
/** Makes a member suspect, so that it is asked last. */
const last = (peer: Peer): Peer => ({ ...peer, state: 'suspect' });
const SILENT: Peer = {};

describe('find', () => {
  const parent = (outcome: object): Setup => ({ parent: { read: () => Promise.resolve(outcome) }, peers: [sure()] });
  const V1 = { entry: value(1) };
  const V2 = { entry: value(2) };
  const V3 = { entry: value(3) };
  const OUTDATED = { stored: [value(1)], refused: value(3) };
  const outdated = full({ ...V1, newer: value(3).version });

  // biome-ignore format: one row per case
  test.each<[string, Setup, string, string]>([
    // case, setup, outcome, the members that are asked
    ['a stored value needs no request', { stored: [value(1)], peers: [sure(V2)] }, 'v1', ''],
    ['a sure node asks nobody', { isFull: false, peers: [sure(V1)] }, 'absent', ''],
    ['one sure member ends the search', { peers: [sure(), last(sure(V1))] }, 'absent', 'a'],
    ['a full member does not', { peers: [full(), last(sure(V1))] }, 'v1', 'ab'],
    ['nor does one that is catching up', { peers: [{ reply: { isCatchingUp: true } }, last(sure(V1))] }, 'v1', 'ab'],
    ['nor does a silent one', { peers: [SILENT, last(sure())] }, 'absent', 'ab'],
    ['a value from any member does', { peers: [full(V1), last(sure(V2))] }, 'v1', 'a'],
    ['suspects come last', { peers: [last(full()), full()] }, 'absent', 'ba'],
    ['upstream nodes are not asked', { peers: [{ ...sure(V1), protocol: 0 }] }, 'absent', ''],
    ['a sure member outweighs a dead one', { peers: [sure()], hasDeadReplica: true }, 'absent', 'a'],

    ['a silent member may have the value', { peers: [full(), last(SILENT)] }, 'unsure', 'ab'],
    ['so may a dead member', { peers: [full()], hasDeadReplica: true }, 'unsure', 'a'],
    ['or a voter that this node has never met', { peers: [full()], hasUnmetVoter: true }, 'unsure', 'a'],
    ['unless a majority has answered', { peers: [full({ cover: 'share' })], cover: 'share', hasDeadReplica: true }, 'absent', 'a'],
    ['that has every value', { peers: [full({ cover: 'lacking' })], cover: 'share', hasDeadReplica: true }, 'unsure', 'a'],
    ['so may a cluster that is not found yet', { isSettled: false }, 'unsure', ''],
    ['so may the missing voters', { peers: [full()], awaitsMajority: true }, 'unsure', 'a'],

    ['an outdated copy is looked up', { ...OUTDATED, peers: [sure(V3)] }, 'v3', 'a'],
    ['and is not served if nobody answers', { ...OUTDATED, peers: [SILENT] }, 'unsure', 'a'],
    ['or the majority is lost', { ...OUTDATED, awaitsMajority: true }, 'unsure', ''],
    ['or the parent cannot tell', { ...OUTDATED, ...parent({ kind: 'unreached' }) }, 'unsure', ''],
    ['or an upstream node may have the write', { ...OUTDATED, peers: [{ protocol: 0 }] }, 'unsure', ''],
    ['a member that has missed the write does not end the search', { ...OUTDATED, peers: [sure(), last(sure(V3))] }, 'v3', 'ab'],
    ['nor is its older value served', { ...OUTDATED, peers: [full(V2), last(SILENT)] }, 'unsure', 'ab'],
    ['a write that no member has is lost', { ...OUTDATED, peers: [sure(), last(sure())] }, 'v1', 'ab'],
    ["a member's outdated copy does not end the search", { peers: [outdated, last(sure(V3))] }, 'v3', 'ab'],
    ['and is not served if the others are silent', { peers: [outdated, last(SILENT)] }, 'unsure', 'ab'],
    ['or one is dead', { peers: [outdated, last(full(V2))], hasDeadReplica: true }, 'unsure', 'ab'],
    ['but is served if the newer write is lost', { peers: [outdated, last(sure())] }, 'v1', 'ab'],
    ['a cut-off node serves its other copies', { stored: [value(1)], refused: value(2, 'other'), awaitsMajority: true }, 'v1', ''],

    ['a stored deletion hides an older value', { stored: [deletion(2)], peers: [sure(V1)] }, 'absent', 'a'],
    ['but not a newer one', { stored: [deletion(1)], peers: [sure(V2)] }, 'v2', 'a'],
    ["a member's deletion hides an older value", { peers: [full({ entry: deletion(2) }), last(sure(V1))] }, 'absent', 'ab'],
    ['so does an expired version', { peers: [full({ version: value(2).version }), last(sure(V1))] }, 'absent', 'ab'],
    ['an expired version hides an outdated copy', { stored: [value(1)], refused: value(2), peers: [sure({ version: value(2).version })] }, 'absent', 'a'],
    ['an expired value is absent', { peers: [sure({ entry: { ...value(1), expiresAtMs: VIRTUAL_START_MS } })] }, 'absent', 'a'],
    ["another key's value is ignored", { peers: [sure({ entry: value(1, 'other') })] }, 'absent', 'a'],

    ['the parent has the value', parent({ kind: 'found', ...V1 }), 'v1', ''],
    ['the parent has none', parent({ kind: 'absent' }), 'absent', ''],
    ['the parent says that an outdated copy is gone', { ...parent({ kind: 'absent', version: value(2).version }), stored: [value(1)], refused: value(2) }, 'absent', ''],
    ['the parent knows only an older version', { ...parent({ kind: 'absent', version: value(1).version }), stored: [value(2)], refused: value(3) }, 'v2', ''],
    ['the parent reaches no quorum', parent({ kind: 'unreached' }), 'unsure', ''],
    ['the parent is overloaded', parent({ kind: 'overloaded' }), 'unsure', ''],
  ])('%s', async (_, setup, outcome, asked) => {
    const bench = new Bench(setup);
    expect([await bench.find(), bench.asked]).toEqual([outcome, asked]);
  });

  test.each<[string, Setup]>([
    ['was full or unreachable', { peers: [SILENT] }],
    ['has not caught up', { peers: [SILENT], isFull: false, hasCaughtUp: false }],
    ['misses writes', { peers: [SILENT], isUnreachable: true }],
    ['has no parent that can tell', parent({ kind: 'unreached' })],
  ])('the 503 says that the node %s', async (why, setup) => {
    const bench = new Bench(setup);
    expect(await bench.finish(bench.lookups.find('k'))).toEqual({ kind: 'unsure', why: expect.stringContaining(why) });
    expect(bench.metrics.value('repram_lookups_total', { outcome: 'unsure' })).toBe(1);
  });

  test('remembers the newest write that did not fit', async () => {
    const bench = new Bench({ ...OUTDATED, peers: [SILENT] });
    bench.missedWrites.outdate(value(2));
    bench.store.put(value(2));
    expect(await bench.find()).toBe('unsure');
  });

  test('serves no outdated copy if there are too many to remember', async () => {
    const bench = new Bench({ ...OUTDATED, peers: [SILENT] });
    const { store, missedWrites, lookups, clock } = bench;
    for (let at = 0; at < MAX_OUTDATED; at++) missedWrites.outdate(value(2, `other${at}`));
    expect(await bench.find()).toBe('unsure');
    store.put(value(4, 'recent'));
    expect(lookups.trusts('recent', store.get('recent'))).toBe(true);
    missedWrites.hasAllUpTo(clock.monotonicMs());
    missedWrites.outdate(value(5, 'recent'));
    expect(await bench.find()).toBe('v1');
  });

  test('an attached node that cannot ask its parent does not read many keys from an outdated store', () => {
    const { state, lookups, missedWrites } = new Bench({ ...parent({ kind: 'unreached' }), stored: [value(1)] });
    Object.assign(state.now, { parent: 'unaskable' });
    expect(lookups.trustsAll).toBe(true);
    missedWrites.outdate(value(2));
    expect(lookups.trustsAll).toBe(false);
  });

  test('asks no further member after 3 s', async () => {
    const bench = new Bench({ peers: [SILENT, SILENT, SILENT, last(sure(V1))] });
    expect([await bench.find(), bench.asked.length]).toEqual(['unsure', 3]);
  });

  test('asks the last sure member first, and stores no answer', async () => {
    const bench = new Bench({ peers: [full(), full(), sure(V1), full(), full()] });
    await bench.find();
    bench.asked = '';
    for (let count = 0; count < 3; count++) await bench.find();
    expect(bench.asked).toBe('ccc');
  });

  test('prefers a newer write that arrives meanwhile', async () => {
    const bench = new Bench({ peers: [SILENT, last(sure(V1))] });
    bench.clock.setTimer(500, () => bench.store.put(value(2)));
    expect(await bench.find()).toBe('v2');
  });

  test.each([
    [4900, 'absent'],
    [5100, 'unsure'],
  ])('if a starting node becomes sure after %i ms, the key is %s', async (ms, outcome) => {
    const bench = new Bench({ uptimeMs: 0, isSettled: false });
    bench.clock.setTimer(ms, () => Object.assign(bench.state.now, { hasMissedWrites: false }));
    expect(await bench.find()).toBe(outcome);
  });

  test('refuses lookups while too many are pending', async () => {
    const bench = new Bench({ peers: [SILENT, last(sure())] });
    for (let count = 0; count < MAX_PENDING_LOOKUPS; count++) void bench.lookups.find('k');
    expect(await bench.lookups.find('k')).toEqual({ kind: 'unsure', why: expect.stringContaining('too many reads') });
    await bench.clock.run(1000);
    expect(await bench.find()).toBe('absent');
  });
});

describe('keys', () => {
  /** `ab>c` is a page with the keys `a` and `b`, and the cursor `c`. */
  function page(text: string): { keys: string[]; cursor?: string } {
    const [keys = '', cursor] = text.split('>');
    return { keys: [...keys], ...(cursor && { cursor }) };
  }
  const values = (keys: string): Entry[] => [...keys].map((key) => value(1, key));

  test.each([
    // own keys, a full member's page, a sure member's page, limit, result
    ['', '', '', 3, ''],
    ['b', 'ab', 'bc', 9, 'abc'],
    ['b', 'a', 'c', 3, 'abc'],
    ['bd', 'a', 'c', 3, 'abc>c'],
    ['z', 'y', 'abc>c', 3, 'abc>c'],
    ['', 'ade>e', 'bcd>d', 3, 'abc>c'],
    ['abcd', '', 'z', 3, 'abc>c'],
    // A member's scan may end early, at a key without a value.
    ['bz', 'a>c', 'ad', 3, 'ab>c'],
    ['z', '>c', '>b', 3, '>b'],
    // In UTF-16 order, the emoji would come first.
    ['😀', '', 'ａ', 9, 'ａ😀'],
    ['', '😀>😀', 'ａ>ａ', 9, 'ａ>ａ'],
  ])('merges [%s], [%s] and [%s], up to %i keys, into [%s]', async (own, ofFull, ofSure, limit, expected) => {
    const bench = new Bench({ stored: values(own), peers: [full(page(ofFull)), last(sure(page(ofSure)))] });
    expect(await bench.list(limit)).toBe(expected);
  });

  const parent = (keys?: object): object => ({ keys: () => Promise.resolve(keys) });
  const listing = (read: object): Peer => sure(({ op }: { op: string }) => (op === 'keys' ? page('ak') : read));

  // biome-ignore format: one row per case
  test.each<[string, Setup, string, string]>([
    // case, setup, outcome, the members that are asked
    ['a sure node lists its store', { isFull: false, stored: values('b'), peers: [sure(page('a'))] }, 'b', ''],
    ['one sure member ends the search', { peers: [sure(page('a')), last(sure(page('b')))] }, 'a', 'a'],
    ['all members together are enough', { peers: [full(page('a')), last(full(page('b')))] }, 'ab', 'ab'],
    ['a silent member may have more', { peers: [full(page('a')), last(SILENT)] }, 'unsure', 'ab'],
    ['upstream nodes are not asked', { peers: [{ ...sure(page('a')), protocol: 0 }] }, '', ''],
    ['a deleted key is left out', { stored: [deletion(2)], peers: [listing({ entry: value(1) })] }, 'a', 'aa'],
    ['unless it was written again', { stored: [deletion(2)], peers: [listing({ entry: value(3) })] }, 'ak', 'aa'],
    ["the parent's page is merged", { stored: values('bz'), parent: parent({ keys: ['a'], nextCursor: 'c' }) }, 'ab>c', ''],
    ['the parent cannot tell', { stored: values('b'), parent: parent() }, 'unsure', ''],
  ])('%s', async (_, setup, outcome, asked) => {
    const bench = new Bench(setup);
    expect([await bench.list(), bench.asked]).toEqual([outcome, asked]);
  });

  test('passes the cursor to the store and the members', async () => {
    const questions: object[] = [];
    const reply = (question: object): object => {
      questions.push(question);
      return page('d');
    };
    expect(await new Bench({ stored: values('abc'), peers: [{ reply }] }).list(5, 'b')).toBe('cd');
    expect(questions).toEqual([{ op: 'keys', prefix: '', limit: 5, cursor: 'b' }]);
  });
});

test('compareKeys orders keys by their UTF-8 bytes', () => {
  const keys = ['', '\0', 'B', 'a', 'a\0', 'ab', 'é', '\ud7ff', '\ue000', '\uffff', '😀', '😀a', '😁', '\u{10ffff}'];
  for (const a of keys) {
    const expected = keys.map((b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
    expect(keys.map((b) => Math.sign(compareKeys(a, b)))).toEqual(expected);
  }
});
