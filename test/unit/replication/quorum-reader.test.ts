import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { Entry } from '../../../src/basics/entry.js';
import { DELETED, type Version } from '../../../src/basics/version.js';
import { MAX_PENDING_READS } from '../../../src/cluster/calls/calls.js';
import { Polls } from '../../../src/consensus/deciding/polls.js';
import { ListAdopter } from '../../../src/consensus/list/list-adopter.js';
import { readQuorumSize } from '../../../src/gossip/peers/quorum.js';
import type { ReplicaOutcome } from '../../../src/ports/transport.js';
import type { ReadOutcome } from '../../../src/replication/read-outcome.js';
import { PREVIOUS_PROTOCOL } from '../../../src/wire/protocol.js';
import type { ReplicaReply, ReplicaRequest } from '../../../src/wire/requests.js';
import { ClusterBench, infoOf } from '../../support/cluster-bench.js';
import { entry } from '../../support/entries.js';
import { evict, FakeSeeds } from '../../support/formation.js';
import { overrideState, restoreState } from '../../support/node-state.js';
import { currentInfoOf, ERA, listOf } from '../../support/voter-bench.js';

type Read = ReplicaReply<'read'>;
type ScriptedRead = Omit<Read, 'op'> | 'silent' | 'refused' | Promise<Omit<Read, 'op'>>;

const VOTERS_UNKNOWN = { kind: 'unreached', why: expect.stringContaining('does not know the voters yet') };

let bench: ClusterBench;
/** What each member answers to a read. */
let answers: Map<string, ScriptedRead>;
/** The entries sent as read repairs, with their recipients. */
let given: [string, Entry][];
/** Whether the members and this node are on a voter list. */
let hasList: boolean;

beforeEach(() => {
  hasList = false;
  answers = new Map();
  given = [];
  open();
});

afterEach(() => {
  bench.cluster.life.stop();
  vi.restoreAllMocks();
  restoreState();
});

function open(options: ConstructorParameters<typeof ClusterBench>[0] = {}): void {
  bench = new ClusterBench(options);
  overrideState({ hasCaughtUp: true });
  bench.transport.onAsk = (to, request) => outcomeOf(to.host.replace('.test', ''), request);
}

async function outcomeOf(from: string, request: ReplicaRequest): Promise<ReplicaOutcome> {
  const envelope = { from, instance: `${from}1`, sentMs: bench.clock.nowMs(), clusterMs: bench.clock.nowMs() };
  if (request.op === 'voters') return { kind: 'ok', answer: { op: 'voters', isReady: true, gone: [], ...envelope } };
  if (request.op === 'give') {
    for (const each of request.entries) {
      given.push([from, each]);
      const { witness, cover } = { ...(await answers.get(from)) };
      answers.set(from, { ...(witness && { witness }), ...(cover && { cover }), version: each.version });
    }
    return { kind: 'ok', answer: { op: 'give', taken: request.entries.length, ...envelope } };
  }
  const answer = await (answers.get(from) ?? {});
  if (answer === 'silent') return new Promise(() => undefined);
  if (answer === 'refused') return { kind: 'refused' };
  const vote = hasList && { cover: 'share', witness: { instance: `${from}1`, list: { era: ERA, number: 1 } } };
  return { kind: 'ok', answer: { op: 'read', ...vote, ...answer, ...envelope } };
}

async function joined(...ids: readonly string[]): Promise<void> {
  await bench.verify(...ids.map((id) => infoOf(id, { incarnation: 1 })));
  if (!hasList) return;
  bench.cluster.voterTable.set(listOf(['self', ...ids].join(' ')));
  vi.spyOn(ListAdopter.prototype, 'mayRead', 'get').mockReturnValue(true);
  vi.spyOn(bench.cluster.conditional, 'recall').mockResolvedValue(undefined);
  vi.spyOn(Polls.prototype, 'look').mockResolvedValue(undefined);
}

/** Returns an entry written `agoMs` milliseconds ago. */
function made(agoMs: number, text: string, parts: Partial<Entry> = {}): Entry {
  return entry(bench.clock.nowMs() - agoMs, { text, ...parts });
}

/** Builds the answer of a member whose copy has expired. By this node's clock, the copy expires in `inMs`. */
function expired(version: Version, inMs: number): Omit<Read, 'op'> {
  return { version, expiredMs: bench.clock.nowMs() + inMs };
}

async function read(key = 'k'): Promise<ReadOutcome> {
  const outcome = bench.cluster.calls.read(key);
  await bench.clock.run(0);
  return outcome;
}

async function textRead(): Promise<string | undefined> {
  const outcome = await read();
  return outcome.kind === 'found' ? Buffer.from(outcome.entry.bytes).toString() : outcome.kind;
}

const timingOut = (ms: number): Promise<ReplicaOutcome> => bench.clock.sleep(ms).then(() => ({ kind: 'timeout' }));
const held = (): string => Buffer.from(bench.store.get('k')?.bytes ?? []).toString();
const asked = (): readonly string[] =>
  bench.transport.questions.filter(({ request }) => request.op === 'read').map(({ to }) => to.host);

/** Delays a member's answer until the returned function is called. */
function late(id: string): (answer: Omit<Read, 'op'>) => void {
  let answer: (answer: Omit<Read, 'op'>) => void = () => undefined;
  const answering = new Promise<Omit<Read, 'op'>>((resolve) => {
    answer = resolve;
  });
  answers.set(id, answering);
  return answer;
}

describe.each([
  ['voters', true],
  ['members that have no voter list yet', false],
])('QuorumReader among %s', (_, isListed) => {
  beforeEach(() => {
    hasList = isListed;
  });

  it('returns the newest version and repairs every stale replica', async () => {
    await joined('a', 'b', 'c', 'd');
    bench.store.put(made(3000, 'oldest'));
    answers.set('a', { entry: made(1000, 'newest') }).set('b', { version: made(2000, '').version });
    expect(await textRead()).toBe('newest');
    expect(held()).toBe('newest');
    expect(given.map(([to, each]) => [to, Buffer.from(each.bytes).toString()]).sort()).toEqual([
      ['b', 'newest'],
      ['c', 'newest'],
      ['d', 'newest'],
    ]);
    expect(bench.metrics.value('repram_read_repairs_total')).toBe(3);
  });

  it('returns its own copy if it is the newest, and repairs replicas that are missing it', async () => {
    await joined('a', 'b');
    bench.store.put(made(1000, 'mine'));
    answers.set('a', { version: made(1000, '').version });
    expect(await textRead()).toBe('mine');
    expect(given.map(([to]) => to)).toEqual(['b']);
  });

  it('includes its own version in the request, so that no value is sent needlessly', async () => {
    await joined('a', 'b');
    bench.store.put(made(1000, 'mine'));
    await read();
    const first = bench.transport.questions.find(({ request }) => request.op === 'read');
    expect(first?.request).toMatchObject({ held: made(1000, '').version });
  });

  it('returns absent if the newest version has expired elsewhere, instead of an older value', async () => {
    await joined('a', 'b');
    bench.store.put(made(3000, 'older'));
    answers.set('a', expired(made(1000, '').version, -10)).set('b', { entry: made(2000, 'old') });
    expect(await textRead()).toBe('absent');
    expect([bench.store.get('k'), given]).toEqual([undefined, []]);
  });

  it('returns absent for a version that expired elsewhere at an unknown time, but stores a live copy from another replica', async () => {
    await joined('a', 'b');
    const live = made(1000, 'live');
    answers.set('a', { version: live.version }).set('b', 'refused');
    expect(await textRead()).toBe('absent');
    answers.set('b', { entry: live });
    await read();
    expect(held()).toBe('live');
  });

  it('drops its own value when a replica reports that a newer, expired version replaced it', async () => {
    await joined('a');
    bench.store.put(made(3000, 'older'));
    const { onAsk } = bench.transport;
    bench.transport.onAsk = async (to, request, timeoutMs) => {
      if (request.op !== 'give') return onAsk(to, request, timeoutMs);
      const newer = { key: 'k', version: made(1000, '').version, expiresAtMs: bench.clock.nowMs() };
      answers.set('a', expired(newer.version, 0));
      const answer = {
        op: 'give',
        taken: 1,
        expired: [newer],
        from: 'a',
        instance: 'a1',
        sentMs: 0,
        clusterMs: 0,
      } as const;
      return { kind: 'ok', answer };
    };
    expect(await textRead()).toBe('older');
    expect(bench.store.get('k')).toBeUndefined();
  });

  it('returns absent and drops its older value if the newest expires in transit', async () => {
    await joined('a', 'b');
    bench.store.put(made(3000, 'older'));
    answers.set('a', { entry: made(600_000, 'expired', { version: made(1000, '').version }) });
    expect(await textRead()).toBe('absent');
    expect(bench.store.get('k')).toBeUndefined();
  });

  it('returns absent if its own version expired recently, even if a replica has an older one', async () => {
    await joined('a', 'b');
    bench.store.put(made(599_999, 'short', { version: made(1000, '').version }));
    answers.set('a', { version: made(2000, '').version });
    await bench.clock.run(10);
    expect(await textRead()).toBe('absent');
    expect(given).toEqual([]);
  });

  describe('a deleted key', () => {
    const deletion = (agoMs: number): Entry => {
      const { version } = made(agoMs, '');
      return made(agoMs, '', { version: { ...version, origin: DELETED } });
    };

    it('reads as absent if any replica has the deletion, and stale replicas are repaired', async () => {
      await joined('a', 'b');
      bench.store.put(made(3000, 'old'));
      answers.set('a', { entry: deletion(1000) }).set('b', { version: made(3000, '').version });
      expect(await textRead()).toBe('absent');
      expect(bench.store.get('k')).toBeUndefined();
      expect(given).toMatchObject([['b', { version: { origin: DELETED }, bytes: { byteLength: 0 } }]]);
      expect(bench.metrics.value('repram_quorum_reads_total', { outcome: 'absent' })).toBe(1);
    });

    it('reads as absent even if another replica still has the value', async () => {
      await joined('a', 'b');
      bench.store.put(deletion(1000));
      answers.set('a', { version: made(3000, '').version }).set('b', {});
      expect(await textRead()).toBe('absent');
      expect(given.map(([to]) => to).sort()).toEqual(['a', 'b']);
    });

    it('reads as absent on a node with a stale copy whose parent reports the deletion', async () => {
      const answer = { kind: 'absent', version: deletion(1000).version } as const;
      bench.store.put(made(3000, 'old'));
      const uplink = { hasCapacity: true, write: vi.fn(), change: vi.fn(), read: () => Promise.resolve(answer) };
      bench.cluster.life.attach(uplink);
      expect(await textRead()).toBe('absent');
      // No majority has this write yet, so another node would still read the deletion afterwards.
      bench.store.put(made(500, 'unsent'));
      expect(await textRead()).toBe('absent');
    });

    it('is readable after it is written again', async () => {
      await joined('a', 'b');
      answers.set('a', { entry: deletion(2000) }).set('b', { entry: made(1000, 'again') });
      await read();
      expect(await textRead()).toBe('again');
    });
  });

  it('returns a version from a clock that is far ahead if it is the only one', async () => {
    await joined('a', 'b');
    answers.set('a', { entry: made(-3_600_000, 'ahead') });
    expect(await textRead()).toBe('ahead');
  });

  it('returns as soon as a quorum has answered, and repairs late replicas afterwards', async () => {
    await joined('a', 'b');
    const answerLate = late('b');
    answers.set('a', { entry: made(1000, 'newest') });
    expect(await textRead()).toBe('newest');
    expect(given).toEqual([]);
    answerLate({});
    await bench.clock.run(0);
    expect(given.map(([to]) => to)).toEqual(['b']);
  });
});

describe('QuorumReader without a voter list', () => {
  it('updates its own copy from a late answer that is newer', async () => {
    await joined('a', 'b');
    const answerLate = late('b');
    answers.set('a', { entry: made(2000, 'newer') });
    expect(await textRead()).toBe('newer');
    answerLate({ entry: made(1000, 'newest') });
    await bench.clock.run(0);
    expect([held(), given.map(([to]) => to)]).toEqual(['newest', ['a']]);
  });

  it('fails as soon as a quorum is impossible', async () => {
    await joined('a', 'b');
    answers.set('a', 'refused').set('b', 'refused');
    expect(await read()).toMatchObject({ kind: 'unreached', answered: 1, needed: 2 });
  });

  it('fails at the timeout if members do not answer', async () => {
    await joined('a', 'b');
    const { onAsk } = bench.transport;
    bench.transport.onAsk = (to, request, timeoutMs) =>
      request.op === 'read' ? timingOut(timeoutMs) : onAsk(to, request, timeoutMs);
    const outcome = bench.cluster.calls.read('k');
    await bench.clock.run(5000);
    expect(await outcome).toMatchObject({ kind: 'unreached', answered: 1, needed: 2 });
  });

  it('fails without reading if it knows no voters and cannot ask the members for them', async () => {
    await joined('a', 'b');
    bench.transport.onAsk = (_to, _request, timeoutMs) => timingOut(timeoutMs);
    const outcome = bench.cluster.calls.read('k');
    await bench.clock.run(5000);
    expect([await outcome, asked()]).toMatchObject([VOTERS_UNKNOWN, []]);
  });

  it('does not query or count upstream nodes', async () => {
    bench.transport.onBootstrap = () => ({ kind: 'joined', answer: { peers: [] } });
    await bench.verify(infoOf('old1'), infoOf('old2'));
    expect(await read()).toEqual({ kind: 'absent' });
    expect(bench.transport.questions).toEqual([]);
  });

  it('counts the replicas that it did not wait for, if a member knows of more replicas', async () => {
    await joined('a', 'b');
    answers.set('a', { replicas: 5 }).set('b', { replicas: 5 });
    expect(await read()).toMatchObject({ why: expect.stringMatching(/^4 replicas must answer, but only 3 can; dead/) });
  });

  it('reaches a quorum if only one of three nodes is an upstream node', async () => {
    bench.transport.onBootstrap = () => ({ kind: 'joined', answer: { peers: [] } });
    await joined('a');
    await bench.verify(infoOf('old'));
    answers.set('a', { entry: made(1000, 'newest') });
    expect(await textRead()).toBe('newest');
    expect(asked()).toEqual(['a.test']);
  });

  it('needs enough answers to overlap every write quorum if there are more nodes than copies', async () => {
    await joined('a', 'b', 'c', 'd', 'e');
    for (const id of ['b', 'c', 'd', 'e']) answers.set(id, 'refused');
    expect(await read()).toMatchObject({ kind: 'unreached', needed: 5 });
    for (const id of ['b', 'c', 'd']) answers.set(id, {});
    expect(await read()).toEqual({ kind: 'absent' });
  });

  it("ignores an answer from another node at a member's address", async () => {
    await joined('a', 'b');
    const { onAsk } = bench.transport;
    bench.transport.onAsk = async (to, request, timeoutMs) => {
      const outcome = await onAsk(to, request, timeoutMs);
      if (outcome.kind !== 'ok' || request.op !== 'read') return outcome;
      return { kind: 'ok', answer: { ...outcome.answer, from: 'usurper' } };
    };
    expect(await read()).toMatchObject({ kind: 'unreached', answered: 1, needed: 2 });
  });

  it('retries after a connection reset', async () => {
    await joined('a', 'b');
    const { onAsk } = bench.transport;
    const broken = new Set<string>();
    bench.transport.onAsk = (to, request, timeoutMs) => {
      if (broken.has(to.host)) return onAsk(to, request, timeoutMs);
      broken.add(to.host);
      return { kind: 'reset' };
    };
    expect(await read()).toEqual({ kind: 'absent' });
  });

  it('queries a subset of more than ten peers, and replaces those that fail', async () => {
    open({ replication: 30 });
    const ids = Array.from({ length: 20 }, (_, i) => `n${i}`);
    await joined(...ids);
    await read();
    expect(asked()).toHaveLength(11);
    for (const id of ids.slice(0, 8)) answers.set(id, 'refused');
    expect(await read()).toEqual({ kind: 'absent' });
  });

  it('picks a different random subset of more than ten peers for each read', async () => {
    const ids = Array.from({ length: 20 }, (_, index) => `n${index}`);
    open({ replication: 21 });
    await joined(...ids);
    for (let reads = 0; reads < 50; reads++) await read();
    expect(new Set(asked()).size).toBe(20);
    expect(asked().length).toBeLessThan(50 * 20);
  });

  it('returns the newest value even if it does not fit in the local store', async () => {
    open({ maxBytes: 1000 });
    await joined('a', 'b');
    answers.set('a', { entry: made(1000, 'x'.repeat(2000)) });
    expect(await textRead()).toBe('x'.repeat(2000));
    expect(given.map(([to]) => to)).toEqual(['b']);
  });

  it('rejects a read if too many are pending', async () => {
    await joined('a', 'b');
    answers.set('a', 'silent').set('b', 'silent');
    for (let i = 0; i < MAX_PENDING_READS; i++) void bench.cluster.calls.read(`k${i}`);
    expect(await read()).toEqual({ kind: 'overloaded' });
  });

  it('delays reads until the node has looked for its cluster', async () => {
    open({ start: { seeds: new FakeSeeds('a') } });
    const outcome = bench.cluster.calls.read('k');
    answers.set('a', { entry: made(1000, 'newest') });
    await bench.clock.run(99);
    await joined('a', 'b');
    bench.cluster.formation.look();
    await bench.clock.run(0);
    expect((await outcome).kind).toBe('found');
  });

  it('fails instead of returning absent if the node has not found its cluster', async () => {
    const { clock } = bench;
    open({ clock, start: { seeds: new FakeSeeds('a') } });
    const outcome = bench.cluster.calls.read('k');
    await clock.run(1000);
    expect(await outcome).toMatchObject(VOTERS_UNKNOWN);
  });
});

describe('a read beside an upstream node and 0.10.0, which ignores the voter list', () => {
  it('counts the replicas that it did not need to ask, and says what to do about dead ones', async () => {
    await joined('a', 'b', 'c');
    await bench.verify(infoOf('d'), infoOf('c', { incarnation: 2, protocol: PREVIOUS_PROTOCOL }));
    bench.cluster.voterTable.set(listOf('a b c'));
    for (const id of ['c', 'd']) await evict(bench.cluster.members, id);
    const why = /^4 replicas must answer, but only 3 can; dead nodes count .*repram-node status/;
    const outcome = bench.cluster.calls.read('k');
    await bench.clock.run(10_000);
    expect(await outcome).toMatchObject({ why: expect.stringMatching(why) });
  });
});

describe('a read under a voter list', () => {
  const vote = (id: string, number = 2) =>
    ({ cover: 'share', witness: { instance: `${id}1`, list: { era: ERA, number } } }) as const;

  /** The list has five voters. This node and `x` aren't on it. */
  beforeEach(async () => {
    await bench.verify(...[...'abcdex'].map((id) => currentInfoOf(id)));
    bench.cluster.voterTable.set(listOf('a b c d e', { number: 2 }));
    vi.spyOn(bench.cluster.conditional, 'recall').mockResolvedValue(undefined);
    const look = vi.spyOn(Polls.prototype, 'look').mockResolvedValue(undefined);
    answers.set('a', vote('a')).set('b', vote('b')).set('d', 'refused').set('e', 'refused');
    return () => look.mockRestore();
  });

  it('asks only the voters, and needs a majority of them', async () => {
    answers.set('c', { ...vote('c'), entry: made(1000, 'newest') });
    expect(await textRead()).toBe('newest');
    // The two that lacked the value are asked again, after they have been given it.
    expect(asked()).toEqual([...'abcdeab'].map((id) => `${id}.test`));
  });

  it.each<[string, ScriptedRead]>([
    ['is still learning', { witness: vote('c').witness }],
    ['has an earlier list', vote('c', 1)],
    ['has a later list', vote('c', 3)],
    ['names no list', { cover: 'share' }],
  ])('does not count a voter that %s', async (_, answer) => {
    answers.set('c', answer);
    const outcome = bench.cluster.calls.read('k');
    await bench.clock.run(6000);
    expect(await outcome).toMatchObject({ kind: 'unreached', answered: 2, needed: 3 });
  });

  it('asks again until a voter has finished learning', async () => {
    answers.set('c', { witness: vote('c').witness });
    const outcome = bench.cluster.calls.read('k');
    await bench.clock.run(1000);
    answers.set('c', { ...vote('c'), entry: made(1000, 'newest') });
    await bench.clock.run(200);
    expect((await outcome).kind).toBe('found');
  });

  it('fails at once if most voters are dead', async () => {
    await evict(bench.cluster.members, 'c', 'd', 'e');
    expect(await read()).toMatchObject({
      why: expect.stringMatching(/^3 of the 5 voters must answer, but only 2 can/),
    });
  });
});

describe('readQuorumSize', () => {
  it.each([
    // Columns: number of replicas, replication factor, expected quorum size.
    [1, 3, 1],
    [2, 3, 2],
    [3, 3, 2],
    [4, 3, 3],
    [5, 3, 4],
    [5, 5, 3],
    [10, 3, 9],
    [3, 1, 3],
    [100, 100, 51],
  ])('for %i nodes with replication %i is %i', (replicas, replication, copies) => {
    expect(readQuorumSize(replicas, replication)).toBe(copies);
  });
});

describe('a replica that is catching up', () => {
  beforeEach(async () => {
    await joined('a', 'b');
    answers.set('a', { isCatchingUp: true });
  });

  it('counts once every live member has answered', async () => {
    answers.set('b', { isCatchingUp: true });
    expect(await read()).toEqual({ kind: 'absent' });
  });

  it('does not count while another member fails to answer', async () => {
    answers.set('b', 'refused');
    expect(await read()).toMatchObject({ kind: 'unreached', why: expect.stringContaining('catching up') });
  });
});
