import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Seed } from '../../../../src/basics/address.js';
import type { SeedBook } from '../../../../src/gossip/formation/seed-book.js';
import type { BootstrapOutcome } from '../../../../src/ports/transport.js';
import { ClusterBench, infoOf, SELF } from '../../../support/cluster-bench.js';
import { evict, foundClosed, meet, otherCluster, seedOf } from '../../../support/formation.js';

const A = seedOf('a');
const B = seedOf('b');

let bench: ClusterBench;
let book: SeedBook;

beforeEach(() => {
  bench = new ClusterBench();
  // An answer to a probe would bring an evicted member back.
  bench.transport.onSend = () => new Promise(() => undefined);
  book = bench.cluster.formation.book;
});

afterEach(() => bench.cluster.life.stop());

it('knows nothing about a seed before the first answer, unless the seed is this node', () => {
  expect([A, SELF.address].map((seed) => book.stateOf(seed))).toEqual([undefined, 'itself']);
});

describe('a rejection by a seed', () => {
  async function answers(outcome: BootstrapOutcome): Promise<void> {
    bench.transport.onBootstrap = () => outcome;
    await bench.cluster.joiner.join([A]);
  }

  it.each<[string, BootstrapOutcome]>([
    ['vacant', { kind: 'vacant', reason: 'refused' }],
    ['silent', { kind: 'failed', reason: 'timeout' }],
    ['itself', { kind: 'self' }],
    ['met', { kind: 'joined', answer: { peers: [] } }],
    ['other', { kind: 'other-cluster', cluster: otherCluster('c2'), members: [] }],
  ])('is replaced by the next outcome: %s', async (state, outcome) => {
    await answers({ kind: 'id-taken' });
    expect([book.whyRejectedBy(A)?.cause, book.isTurnedAway]).toEqual(['id-taken', true]);
    await answers(outcome);
    expect([book.stateOf(A), book.whyRejectedBy(A), book.isTurnedAway]).toEqual([state, undefined, false]);
  });

  it('is cleared when a member runs at that address, and stays cleared when the member dies', async () => {
    book.note(A, foundClosed('secret'));
    await meet(bench.cluster.members, infoOf('a'));
    expect([book.stateOf(A), book.isTurnedAway]).toEqual(['met', false]);
    await evict(bench.cluster.members, 'a');
    expect([book.stateOf(A), book.isTurnedAway]).toEqual([undefined, false]);
  });

  it('is not cleared by hearsay about a member at that address', () => {
    book.note(A, foundClosed('secret'));
    bench.cluster.members.learn(infoOf('a'), 'hearsay');
    expect(book.stateOf(A)).toBe('closed');
  });

  it('is dropped when the address is no longer a seed', () => {
    for (const seed of [A, B]) book.note(seed, foundClosed('secret'));
    book.keepOnly([B]);
    expect([book.stateOf(A), book.stateOf(B)]).toEqual([undefined, 'closed']);
  });
});

describe('a seed in backoff', () => {
  it('is not contacted until the backoff has elapsed', () => {
    book.note(A, { state: 'met' }, 1000);
    bench.clock.advance(999);
    expect(book.unmet([A, B])).toEqual([B]);
    bench.clock.advance(1);
    expect(book.unmet([A, B])).toEqual([A, B]);
  });

  it.each([
    ['evicted', () => void evict(bench.cluster.members, 'b')],
    ['reported to have left', () => bench.cluster.members.leave('b')],
    ['removed', () => bench.cluster.roster.remove('b')],
  ])('is contacted again when a member is %s, because the seed may be an alias of that member', async (_, lose) => {
    const alias = seedOf('alias');
    const own = seedOf('me');
    await meet(bench.cluster.members, infoOf('b'));
    book.note(alias, { state: 'met' }, 1000);
    book.note(own, { state: 'itself' }, 1000);
    bench.cluster.members.probeFailed('b', false);
    await bench.clock.run(0);
    expect([bench.member('b').state, book.unmet([alias, own])]).toEqual(['suspect', []]);
    lose();
    await bench.clock.run(0);
    expect(book.unmet([alias, own])).toEqual([alias, own]);
    expect([book.stateOf(alias), book.stateOf(own)]).toEqual([undefined, 'itself']);
  });
});

describe('a name with several addresses', () => {
  const at = (ip: string): Seed => ({ host: 'nodes.test', port: 8080, ip });
  const ONE = at('10.0.0.1');
  const TWO = at('10.0.0.2');
  const ONE_V6 = at('fd00::1');
  const TWO_V6 = at('fd00::2');
  const DUAL_STACK = [ONE, TWO, ONE_V6, TWO_V6];

  it('has one finding per address', () => {
    book.note(ONE, { state: 'itself' }, 1000);
    expect([book.stateOf(TWO), book.unmet([ONE, TWO])]).toEqual([undefined, [TWO]]);
  });

  it('counts as met at the address that a member announces', async () => {
    await meet(bench.cluster.members, infoOf('a', { address: '10.0.0.2' }));
    expect([book.stateOf(ONE), book.stateOf(TWO), book.unmet([ONE, TWO])]).toEqual([undefined, 'met', [ONE]]);
  });

  it.each([
    ['silent', 'silent', [ONE, TWO]],
    ['met', 'met', [ONE, TWO]],
    ['met', 'vacant', [ONE, TWO]],
    ['vacant', 'met', [ONE_V6, TWO_V6]],
    ['vacant', 'itself', [ONE_V6, TWO_V6]],
    ['silent', 'vacant', [ONE_V6, TWO_V6]],
  ] as const)('counts only the address family with the better answers: IPv4 is %s, IPv6 is %s', (v4, v6, counted) => {
    book.note(ONE, { state: v4 });
    book.note(ONE_V6, { state: v6 });
    expect(book.onePerMachine([A, ...DUAL_STACK])).toEqual([A, ...counted]);
  });

  it('counts all addresses of a name that has only IPv6', () => {
    expect(book.onePerMachine([ONE_V6, TWO_V6])).toEqual([ONE_V6, TWO_V6]);
  });

  it('is contacted only once at each address of the ignored address family', () => {
    expect(book.unmet(DUAL_STACK)).toEqual(DUAL_STACK);
    for (const seed of DUAL_STACK) book.note(seed, { state: 'vacant' });
    expect(book.unmet(DUAL_STACK)).toEqual([ONE, TWO]);
  });
});
