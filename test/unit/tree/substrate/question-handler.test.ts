import { afterEach, describe, expect, it } from 'vitest';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import type { ReadOutcome } from '../../../../src/replication/read-outcome.js';
import { type AskKind, type KeyRead, MAX_QUESTIONS } from '../../../../src/tree/frame.js';
import { decodeReplicaAnswer, encodeReplicaRequest } from '../../../../src/wire/replica-codec.js';
import type { ReplicaRequest } from '../../../../src/wire/requests.js';
import { entry } from '../../../support/entries.js';
import type { FakeLink } from '../../../support/fake-link-substrate.js';
import { MIB } from '../../../support/retained.js';
import { SubstrateBench } from '../../../support/substrate-bench.js';
import { settle } from '../../../support/virtual-clock.js';

let bench = new SubstrateBench();

afterEach(() => {
  bench.substrate.stop();
  bench = new SubstrateBench();
});

const ORIGIN = { from: 'child', enclave: 'default', sentMs: 1_795_215_340_000, clusterMs: 1_795_215_340_000 };
const DIGEST: ReplicaRequest = { op: 'digest', root: new Uint8Array(8), ...ORIGIN };
const AUTHOR = { from: 'self', instance: 'aaaa', sentMs: 1, clusterMs: 1 };
const READ: ReplicaRequest = { op: 'read', key: 'k', ...ORIGIN };

function ask(link: FakeLink, kind: AskKind, request: ReplicaRequest, id = 1): void {
  link.receive({ type: 'ask', id, kind, body: encodeReplicaRequest(request) });
  bench.clock.advance(0);
}

const answers = (link: FakeLink): [number, string][] => link.of('answer').map(({ id, status }) => [id, status]);

/** Returns the body of the last answer. */
const body = (link: FakeLink): Uint8Array => link.of('answer').at(-1)?.body ?? new Uint8Array();

describe('a replica request', () => {
  it('is answered with the same id', () => {
    const seen: ReplicaRequest[] = [];
    bench.cluster.answerOf = (request) => {
      seen.push(request);
      return { op: 'digest', from: 'self', instance: 'aaaa', sentMs: 1, clusterMs: 1 };
    };
    const link = bench.greet('child');
    ask(link, 'replica', DIGEST, 77);
    expect(seen.map(({ op, from }) => [op, from])).toEqual([['digest', 'child']]);
    expect(answers(link)).toEqual([[77, 'ok']]);
    expect(decodeReplicaAnswer(body(link), 'digest', new ClusterClock(bench.clock))).toEqual({
      op: 'digest',
      from: 'self',
      instance: 'aaaa',
      sentMs: 1,
      clusterMs: 1,
    });
  });

  it('limits the bytes that wait for a turn by being answered at once', () => {
    bench.cluster.answerOf = () => ({ op: 'give', taken: 1, ...AUTHOR });
    const link = bench.greet('child');
    const entries = [entry(ORIGIN.sentMs, { bytes: new Uint8Array(3 * MIB) })];
    const body = encodeReplicaRequest({ op: 'give', entries, ...ORIGIN, clusterMs: bench.own.clusterMs() });
    const send = (id: number) => link.receive({ type: 'ask', id, kind: 'replica', body });
    send(1);
    send(2);
    expect(answers(link)).toEqual([[2, 'ok']]);
    bench.clock.advance(0);
    send(3);
    expect(answers(link).map(([id]) => id)).toEqual([2, 1]);
  });

  it('gets overloaded if its response would overfill the send buffer', () => {
    const large = entry(ORIGIN.sentMs, { bytes: new Uint8Array(3 * MIB) });
    bench.cluster.answerOf = () => ({ op: 'read', entry: large, ...AUTHOR });
    const link = bench.greet('child');
    link.bytesQueued = 14 * MIB;
    ask(link, 'replica', READ, 1);
    link.bytesQueued = 10 * MIB;
    ask(link, 'replica', READ, 2);
    expect(answers(link).join(' ')).toBe('1,overloaded 2,ok');
  });

  it('is refused if the replica rejects it', () => {
    const link = bench.greet('child');
    ask(link, 'replica', DIGEST);
    expect([answers(link), body(link).length, link.ending]).toEqual([[[1, 'refused']], 0, undefined]);
  });

  it.each<[string, ReplicaRequest]>([
    ['another node', { ...DIGEST, from: 'somebody' }],
    ['another enclave', { ...DIGEST, enclave: 'other' }],
  ])('is refused if it claims to come from %s', (_name, request) => {
    bench.cluster.answerOf = () => ({ op: 'digest', from: 'self', instance: 'aaaa', sentMs: 1, clusterMs: 1 });
    const link = bench.greet('child');
    ask(link, 'replica', request);
    expect(answers(link)).toEqual([[1, 'refused']]);
  });

  it('from a child with a wrong clock is answered, unless it offers entries', () => {
    bench.cluster.answerOf = ({ op }) => ({ ...(op === 'give' ? { op, taken: 1 } : { op: 'digest' }), ...AUTHOR });
    const link = bench.greet('child');
    const clusterMs = ORIGIN.clusterMs - 3_600_000;
    ask(link, 'replica', { op: 'give', entries: [entry(ORIGIN.sentMs)], ...ORIGIN, clusterMs });
    ask(link, 'replica', { ...DIGEST, clusterMs }, 2);
    expect(answers(link)).toEqual([
      [1, 'refused'],
      [2, 'ok'],
    ]);
  });

  it('from a child in another enclave is refused', () => {
    bench.cluster.answerOf = () => ({ op: 'digest', from: 'self', instance: 'aaaa', sentMs: 1, clusterMs: 1 });
    const link = bench.greet('child', { enclave: 'other' });
    ask(link, 'replica', { ...DIGEST, enclave: 'other' });
    ask(link, 'read', { ...READ, enclave: 'other' }, 2);
    expect(answers(link)).toEqual([
      [1, 'refused'],
      [2, 'refused'],
    ]);
  });

  it.each([new Uint8Array(), Uint8Array.of(0xff, 1, 2), Uint8Array.from(Buffer.from('{"op":"digest"}'))])(
    'is refused without disconnecting the child if it is malformed: %j',
    (bytes) => {
      const link = bench.greet('child');
      link.receive({ type: 'ask', id: 1, kind: 'replica', body: bytes });
      expect([answers(link), bench.ids]).toEqual([[[1, 'refused']], ['child']]);
    },
  );
});

describe('a quorum read', () => {
  it.each<ReadOutcome>([{ kind: 'unreached', answered: 1, needed: 2 }, { kind: 'overloaded' }])(
    'reports the outcome $kind',
    async (outcome) => {
      bench.cluster.readOf = () => Promise.resolve(outcome);
      const link = bench.greet('child');
      ask(link, 'read', READ);
      await settle();
      expect([answers(link), body(link).length]).toEqual([[[1, outcome.kind]], 0]);
    },
  );

  it('of a large value waits for the send buffer, for at most 4 s', async () => {
    bench.cluster.readOf = async (key) => ({
      kind: 'found',
      entry: entry(bench.clock.nowMs(), { key, bytes: new Uint8Array(key === 'small' ? 5 : 20_000) }),
    });
    const link = bench.greet('child');
    link.bytesQueued = 10 * MIB;
    ask(link, 'read', READ, 1);
    await bench.clock.run(3000);
    ask(link, 'read', READ, 2);
    ask(link, 'read', READ, 3);
    ask(link, 'read', { ...READ, key: 'small' }, 4);
    await bench.clock.run(1100);
    expect(answers(link).join(' ')).toBe('4,ok 1,overloaded');
    link.bytesQueued = 0;
    await bench.clock.run(20);
    expect(answers(link).join(' ')).toBe('4,ok 1,overloaded 2,ok 3,ok');
  });

  it('is refused if its body is not a read request', async () => {
    const link = bench.greet('child');
    ask(link, 'read', DIGEST);
    await settle();
    expect(answers(link)).toEqual([[1, 'refused']]);
  });

  it('is not answered after the child has disconnected', async () => {
    const link = bench.greet('child');
    ask(link, 'read', READ);
    link.end();
    const next = bench.greet('child');
    await settle();
    expect([answers(link), answers(next)]).toEqual([[], []]);
  });

  it('is still answered while the child is leaving', async () => {
    const link = bench.greet('child');
    ask(link, 'read', READ);
    void bench.substrate.releaseChildren(5000);
    ask(link, 'read', READ, 2);
    await settle();
    expect(answers(link)).toEqual([
      [1, 'ok'],
      [2, 'ok'],
    ]);
  });

  it('is refused while the child has too many reads in flight', async () => {
    const waiting: ((outcome: ReadOutcome) => void)[] = [];
    bench.cluster.readOf = () => new Promise((resolve) => waiting.push(resolve));
    const link = bench.greet('child');
    const other = bench.greet('other');
    for (let id = 0; id < MAX_QUESTIONS; id++) ask(link, 'read', READ, id);
    expect(answers(link)).toEqual([]);
    ask(link, 'read', READ, 999);
    expect(answers(link)).toEqual([[999, 'refused']]);
    expect(bench.metrics.value('repram_tree_questions_excessive_total')).toBe(1);
    ask(other, 'read', { ...READ, from: 'other' });
    expect(waiting).toHaveLength(MAX_QUESTIONS + 1);
    waiting[0]?.({ kind: 'absent' });
    await settle();
    ask(link, 'read', READ, 1000);
    expect(answers(link)).toEqual([
      [999, 'refused'],
      [0, 'ok'],
    ]);
    expect(waiting).toHaveLength(MAX_QUESTIONS + 2);
  });
});

describe('a batch of reads', () => {
  const readsOf = (...keys: string[]): KeyRead[] => keys.map((key, id) => ({ id, key }));
  const frames = (link: FakeLink) =>
    link.of('results').map(({ results }) => results.map(({ id, status }) => `${id} ${status}`).join());
  const found = (key: string, size: number) =>
    ({ kind: 'found', entry: entry(ORIGIN.sentMs, { key, bytes: new Uint8Array(size) }) }) as const;

  async function send(link: FakeLink, reads: readonly KeyRead[]): Promise<void> {
    link.receive({ type: 'reads', reads });
    await settle();
  }

  it('is answered in one frame, except for a slow key', async () => {
    const slow: ((outcome: ReadOutcome) => void)[] = [];
    bench.cluster.readOf = (key) =>
      key === 'slow'
        ? new Promise((resolve) => slow.push(resolve))
        : Promise.resolve(key === 'busy' ? { kind: 'overloaded' } : found(key, 5));
    const link = bench.greet('child');
    await send(link, readsOf('slow', 'k', 'busy'));
    expect(frames(link)).toEqual(['1 ok,2 overloaded']);
    slow[0]?.({ kind: 'unreached', answered: 1, needed: 2 });
    await settle();
    expect(frames(link)).toEqual(['1 ok,2 overloaded', '0 unreached']);
    expect(bench.metrics.value('repram_tree_questions_total', { status: 'ok' })).toBe(1);
  });

  it('gets bytes only for the versions that the child lacks', async () => {
    const outcome = found('k', 5);
    const { version, bytes, ttlSeconds, expiresAtMs } = outcome.entry;
    bench.cluster.readOf = async () => outcome;
    const link = bench.greet('child');
    const held = [version, { ...version, ms: version.ms - 1 }, { ...version, ms: version.ms + 1 }, undefined];
    await send(
      link,
      held.map((held, id) => ({ id, key: 'k', held })),
    );
    expect(link.of('results')[0]?.results.map(({ value }) => value)).toEqual(
      [undefined, bytes, bytes, bytes].map((bytes) => ({ ttlSeconds, expiresAtMs, bytes })),
    );
  });

  it('gets each large value in its own frame', async () => {
    bench.cluster.readOf = async (key) => found(key, key === 'large' ? MIB : 5);
    const link = bench.greet('child');
    await send(link, readsOf('a', 'b', 'large', 'large', 'c'));
    expect(frames(link)).toEqual(['0 ok,1 ok', '2 ok', '3 ok', '4 ok']);
  });

  it('waits for the send buffer only with large values that the child lacks', async () => {
    bench.cluster.readOf = async (key) => found(key, key === 'large' ? 20_000 : 5);
    const link = bench.greet('child');
    link.bytesQueued = 10 * MIB;
    await send(link, [...readsOf('large', 'small'), { id: 2, key: 'large', held: found('large', 0).entry.version }]);
    expect(frames(link)).toEqual(['1 ok,2 ok']);
    link.bytesQueued = 0;
    await bench.clock.run(20);
    expect(frames(link)).toEqual(['1 ok,2 ok', '0 ok']);
  });

  it("counts each read towards the child's requests in flight", async () => {
    bench.cluster.readOf = () => new Promise(() => undefined);
    const link = bench.greet('child');
    await send(link, readsOf(...Array(MAX_QUESTIONS - 1).fill('k')));
    await send(link, readsOf('last', 'excessive'));
    ask(link, 'read', READ, 999);
    expect([frames(link), answers(link)]).toEqual([['1 refused'], [[999, 'refused']]]);
  });

  it.each([{ enclave: 'other' }, { foreign: true }])('is refused for a child with %j', async (hello) => {
    const link = bench.greet('child', hello);
    await send(link, readsOf('k'));
    expect(frames(link)).toEqual(['0 refused']);
  });
});

describe('a child that is an upstream node', () => {
  it('has its requests refused', () => {
    bench.cluster.answerOf = () => ({ op: 'digest', from: 'self', instance: 'aaaa', sentMs: 1, clusterMs: 1 });
    const link = bench.greet('child', { foreign: true });
    ask(link, 'replica', DIGEST);
    expect(answers(link)).toEqual([[1, 'refused']]);
  });
});
