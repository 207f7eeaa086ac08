import { afterEach, describe, expect, it } from 'vitest';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import type { ReadOutcome } from '../../../../src/replication/read-outcome.js';
import type { AskKind } from '../../../../src/tree/frame.js';
import { MAX_QUESTIONS_UNDER_WAY } from '../../../../src/tree/substrate/question-handler.js';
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
    const [link, other] = [bench.greet('child'), bench.greet('other')];
    for (let id = 0; id < MAX_QUESTIONS_UNDER_WAY; id++) ask(link, 'read', READ, id);
    expect(answers(link)).toEqual([]);
    ask(link, 'read', READ, 999);
    expect(answers(link)).toEqual([[999, 'refused']]);
    expect(bench.metrics.value('repram_tree_questions_excessive_total')).toBe(1);
    ask(other, 'read', { ...READ, from: 'other' });
    expect(waiting).toHaveLength(MAX_QUESTIONS_UNDER_WAY + 1);
    waiting[0]?.({ kind: 'absent' });
    await settle();
    ask(link, 'read', READ, 1000);
    expect(answers(link)).toEqual([
      [999, 'refused'],
      [0, 'ok'],
    ]);
    expect(waiting).toHaveLength(MAX_QUESTIONS_UNDER_WAY + 2);
  });
});

describe('a child that is an older node', () => {
  it('has its requests refused', () => {
    bench.cluster.answerOf = () => ({ op: 'digest', from: 'self', instance: 'aaaa', sentMs: 1, clusterMs: 1 });
    const link = bench.greet('child', { foreign: true });
    ask(link, 'replica', DIGEST);
    expect(answers(link)).toEqual([[1, 'refused']]);
  });
});
