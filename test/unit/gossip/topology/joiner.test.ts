import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { HostPort } from '../../../../src/gossip/address.js';
import { DIAL_AGAIN_MS, LEAST_DOUBT_MS, type Reachability } from '../../../../src/gossip/belonging/reachability.js';
import type { BootstrapOutcome, Transport } from '../../../../src/gossip/ports/transport.js';
import { selfInfo } from '../../../../src/gossip/self.js';
import { ALIAS_REST_MS, NEXT_SEED_MS } from '../../../../src/gossip/topology/joiner.js';
import { FakeSeeds } from '../../../support/belonging.js';
import { GossipBench, infoOf, SELF } from '../../../support/gossip-bench.js';

describe('Joiner', () => {
  let bench: GossipBench;

  beforeEach(() => {
    bench = new GossipBench();
  });

  afterEach(() => bench.gossip.stop());

  const seed = (name: string): HostPort => ({ host: `${name}.test`, port: 8080 });

  function seedsAnswer(answers: Readonly<Record<string, BootstrapOutcome>>): void {
    bench.transport.onBootstrap = ({ host }) => answers[host] ?? { kind: 'failed', reason: 'refused' };
  }

  it('seeds are asked in turn, until one answers', async () => {
    seedsAnswer({ 'b.test': { kind: 'joined', answer: { peers: [infoOf('b'), infoOf('x')] } } });
    expect(await bench.gossip.joiner.join(['a', 'b', 'c'].map(seed))).toBe(true);
    expect(bench.transport.asked).toEqual([seed('a'), seed('b')]);
    expect(bench.gossip.members.live().map((member) => member.id)).toEqual(['b', 'x']);
  });

  it('each seed has a signal of its own that ends with the round, so that no signal has many listeners', async () => {
    const signals = new Set<AbortSignal | undefined>();
    bench.transport.bootstrap = async (...[, , , signal]: Parameters<Transport['bootstrap']>) => {
      signals.add(signal);
      return { kind: 'failed', reason: 'refused' };
    };
    const round = new AbortController();
    await bench.gossip.joiner.join(['a', 'b', 'c'].map(seed), { signal: round.signal });
    round.abort();
    expect([...signals].map((signal) => signal?.aborted)).toEqual([true, true, true]);
  });

  it('a seed whose machine is gone is not waited for: the next is asked besides', async () => {
    const joined = { kind: 'joined', answer: { peers: [infoOf('c')] } } as const;
    const gone = { kind: 'failed', reason: 'timeout' } as const;
    bench.transport.onBootstrap = ({ host }) => (host === 'c.test' ? joined : bench.clock.sleep(5000).then(() => gone));
    const startedMs = bench.clock.monotonicMs();
    const joining = bench.gossip.joiner.join(['a', 'b', 'c'].map(seed));
    await bench.clock.run(2 * NEXT_SEED_MS);
    expect(bench.gossip.members.live().map((member) => member.id)).toEqual(['c']);
    expect([await joining, bench.clock.monotonicMs() - startedMs]).toEqual([true, 2 * NEXT_SEED_MS]);
  });

  it('a seed whose machine has taken the connection is busy, and has more time before the next is asked', async () => {
    const joined = { kind: 'joined', answer: { peers: [infoOf('a')] } } as const;
    bench.transport.bootstrap = async (...[to, , , , patience]: Parameters<Transport['bootstrap']>) => {
      bench.transport.asked.push(to);
      patience?.onTaken();
      return bench.clock.sleep(9000).then(() => joined);
    };
    const joining = bench.gossip.joiner.join(['a', 'b'].map(seed));
    await bench.clock.run(1999);
    expect(bench.transport.asked).toEqual([seed('a')]);
    await bench.clock.run(1);
    expect(bench.transport.asked).toEqual([seed('a'), seed('b')]);
    await bench.clock.run(7000);
    expect(await joining).toBe(true);
  });

  it('a slow seed counts all the same where the others fail', async () => {
    const joined = { kind: 'joined', answer: { peers: [infoOf('a')] } } as const;
    const refused = { kind: 'failed', reason: 'refused' } as const;
    bench.transport.onBootstrap = ({ host }) =>
      host === 'a.test' ? bench.clock.sleep(3000).then(() => joined) : refused;
    const joining = bench.gossip.joiner.join(['a', 'b'].map(seed));
    await bench.clock.run(3000);
    expect(await joining).toBe(true);
  });

  it('asks no further seed once it is given up', async () => {
    const giveUp = new AbortController();
    const failed = { kind: 'failed', reason: 'aborted' } as const;
    bench.transport.onBootstrap = () => bench.clock.sleep(5000, giveUp.signal).then(() => failed);
    const joining = bench.gossip.joiner.join(['a', 'b', 'c'].map(seed), { signal: giveUp.signal });
    await bench.clock.run(NEXT_SEED_MS);
    giveUp.abort();
    expect([await joining, bench.transport.asked]).toEqual([false, [seed('a'), seed('b')]]);
  });

  it('self among the seeds is skipped', async () => {
    expect(await bench.gossip.joiner.join([SELF.address, seed('a')])).toBe(false);
    expect(bench.transport.asked).toEqual([seed('a')]);
  });

  it('an id that is taken is warned of once, and the next seed is asked', async () => {
    seedsAnswer({ 'a.test': { kind: 'id-taken' } });
    for (let i = 0; i < 3; i++) await bench.gossip.joiner.join([seed('a'), seed('b')]);
    expect(bench.log.messages('warn')).toEqual([
      expect.stringContaining('delete the file node-id in a --data-dir that was copied'),
    ]);
    expect(bench.transport.asked).toHaveLength(6);
  });

  it('a seed that turns this node away is warned of once, until it lets it in', async () => {
    const closed = { kind: 'turned-away', reason: '"Invalid signature"' } as const;
    seedsAnswer({ 'a.test': closed, 'b.test': closed });
    for (let i = 0; i < 3; i++) expect(await bench.gossip.joiner.join([seed('a'), seed('b')])).toBe(false);
    const line = 'a seed turns this node away: it has another cluster secret: start this node with that one';
    expect(bench.log.messages('warn')).toEqual([line, line]);
    expect(bench.log.lines.at(-1)?.fields).toEqual({ seed: 'b.test:8080', reason: '"Invalid signature"' });
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('a')] } } });
    await bench.gossip.joiner.join([seed('a')]);
    seedsAnswer({ 'a.test': closed });
    await bench.gossip.joiner.join([seed('a')]);
    expect(bench.log.messages('warn')).toHaveLength(3);
  });

  it.each([
    ['"Missing signature"', 'secret'],
    ['"Signed, and this node has no cluster secret"', 'secret'],
    ['"Of another cluster: this node is of blue"', 'cluster'],
    ['"This port speaks HTTPS, and this was plain HTTP"', 'tls'],
    ['what answers there does not speak TLS', 'tls'],
    ['the certificate has expired', 'tls'],
    ['"Not a root"', 'refused'],
  ])('turned away with %s is for %s', async (reason, cause) => {
    seedsAnswer({ 'a.test': { kind: 'turned-away', reason } });
    await bench.gossip.joiner.join([seed('a')]);
    expect(bench.gossip.belonging.book.refusalOf(seed('a'))).toMatchObject({ cause });
    expect(bench.gossip.belonging.book.refusalOf(seed('b'))).toBeUndefined();
  });

  it.each([{ kind: 'turned-away', reason: '"Invalid signature"' }, { kind: 'id-taken' }] as const)(
    'turned away, its own copy is no quorum, until a seed lets it in: $kind',
    async (closed) => {
      const write = () => bench.gossip.writer.write('k', Uint8Array.from([1]), 600);
      expect(await write()).toBe('quorum');
      for (const open of [{ kind: 'joined', answer: { peers: [] } }, { kind: 'self' }] as const) {
        seedsAnswer({ 'a.test': closed });
        await bench.gossip.joiner.join([seed('a')]);
        expect(await write()).toBe('pending');
        seedsAnswer({ 'a.test': open });
        await bench.gossip.joiner.join([seed('a')]);
        expect(await write()).toBe('quorum');
      }
    },
  );

  it('seeds that are no more are forgotten, and that one turned this node away', async () => {
    seedsAnswer({ 'a.test': { kind: 'id-taken' }, 'b.test': { kind: 'self' } });
    await bench.gossip.joiner.join([seed('a'), seed('b')]);
    bench.gossip.belonging.book.keepOnly([seed('a')]);
    expect(bench.gossip.belonging.book.unmet([seed('b')])).toEqual([seed('b')]);
    expect(bench.gossip.belonging.book.isTurnedAway).toBe(true);
    bench.gossip.belonging.book.keepOnly([]);
    expect(bench.gossip.belonging.book.isTurnedAway).toBe(false);
  });

  it('seed that puts a former goodbye down to this process is a conflict, and asked once more', async () => {
    const { incarnation } = SELF;
    const self = { ...selfInfo(SELF), extension: { incarnation: incarnation + 500, instance: SELF.instance } };
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('a'), self] } } });
    await bench.gossip.joiner.join([seed('a')]);
    expect([SELF.incarnation, bench.transport.asked]).toEqual([incarnation + 501, [seed('a'), seed('a')]]);
    SELF.incarnation = incarnation;
    SELF.conflicts.clear();
  });

  it('answer is hearsay, and its list of this node is no member', async () => {
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('x'), selfInfo(SELF)] } } });
    await bench.gossip.joiner.join([seed('a')]);
    expect([...bench.gossip.members.all()].map(({ id, introduced }) => [id, introduced])).toEqual([['x', false]]);
  });

  it('the seed itself has spoken and answered, and is tried again should it die at once', async () => {
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('a'), infoOf('x')] } } });
    await bench.gossip.joiner.join([seed('a')]);
    expect([...bench.gossip.members.all()].map(({ id, verified }) => [id, verified])).toEqual([
      ['a', true],
      ['x', false],
    ]);
  });

  it('two nodes listed at the seed’s address are both hearsay', async () => {
    const ghost = { ...infoOf('ghost'), address: 'a.test' };
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [ghost, infoOf('a')] } } });
    await bench.gossip.joiner.join([seed('a')]);
    expect([...bench.gossip.members.all()].every(({ verified }) => !verified)).toBe(true);
  });

  it('seed that is a name of others rests between two answers', async () => {
    seedsAnswer({ 'all.test': { kind: 'joined', answer: { peers: [infoOf('a'), infoOf('b')] } } });
    await bench.gossip.joiner.join([seed('all')]);
    await bench.clock.run(ALIAS_REST_MS - 1);
    expect(bench.gossip.belonging.book.unmet([seed('all')])).toEqual([]);
    await bench.clock.run(1);
    expect(bench.gossip.belonging.book.unmet([seed('all')])).toEqual([seed('all')]);
    await bench.gossip.joiner.join([seed('all')]);
    bench.gossip.belonging.book.endRests();
    expect(bench.gossip.belonging.book.unmet([seed('all')])).toEqual([seed('all')]);
  });

  it('a seed that was this node rests likewise: it may be a name of others too', async () => {
    seedsAnswer({ 'all.test': { kind: 'self' } });
    await bench.gossip.joiner.join([seed('all')]);
    await bench.clock.run(ALIAS_REST_MS - 1);
    expect(bench.gossip.belonging.book.unmet([seed('all')])).toEqual([]);
    await bench.clock.run(1);
    expect(bench.gossip.belonging.book.unmet([seed('all')])).toEqual([seed('all')]);
  });

  it('seeds are met once they answer, a member lives there, or they are this node', async () => {
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('b')] } }, 'me.test': { kind: 'self' } });
    const seeds = ['me', 'a', 'b', 'c'].map(seed);
    await bench.gossip.joiner.join(seeds);
    expect(bench.gossip.belonging.book.unmet([...seeds, SELF.address])).toEqual([seed('c')]);
    expect(bench.log.messages('warn')).toEqual([]);
  });

  describe('of a node that does not know whether it can be dialled', () => {
    let check: Reachability;
    beforeEach(() => {
      bench = new GossipBench({ start: { seeds: new FakeSeeds(), checksReachability: true } });
      check = bench.gossip.belonging.reachability;
    });
    const found = () => (check.isOpen ? 'nothing yet' : check.isUndialable ? 'unreachable' : 'reachable');
    const answer = (reachable?: boolean): BootstrapOutcome => ({
      kind: 'joined',
      answer: { peers: [infoOf('a'), infoOf('x')], ...(reachable !== undefined && { reachable }) },
    });

    it('is asked of each seed, until one has said', async () => {
      const wanted: unknown[] = [];
      bench.transport.onBootstrap = ({ host }, { wantsReach }) => {
        wanted.push([host, wantsReach]);
        return host === 'b.test' ? answer(true) : { kind: 'failed', reason: 'refused' };
      };
      await bench.gossip.joiner.join(['a', 'b'].map(seed));
      await bench.gossip.joiner.join(['c'].map(seed));
      expect(wanted).toEqual([
        ['a.test', true],
        ['b.test', true],
        ['c.test', undefined],
      ]);
      expect(found()).toBe('reachable');
    });

    it('asks again where it is unreachable, is then told so, and joins through nobody, then or later', async () => {
      let asked = 0;
      bench.transport.onBootstrap = () => {
        asked++;
        return answer(false);
      };
      const joining = bench.gossip.joiner.join([seed('a')]);
      await bench.clock.run(LEAST_DOUBT_MS - 1);
      expect(found()).toBe('nothing yet');
      await bench.clock.run(DIAL_AGAIN_MS);
      expect([await joining, asked]).toEqual([true, 1 + LEAST_DOUBT_MS / DIAL_AGAIN_MS]);
      seedsAnswer({ 'b.test': answer() });
      expect(await bench.gossip.joiner.join([seed('b')])).toBe(true);
      expect([found(), bench.gossip.members.live()]).toEqual(['unreachable', []]);
    });

    it('is a member where another node posts to it meanwhile', async () => {
      bench.transport.onBootstrap = (_seed, { wantsReach }) => answer(wantsReach === true ? false : undefined);
      const joining = bench.gossip.joiner.join([seed('a')]);
      await bench.clock.run(DIAL_AGAIN_MS - 1);
      bench.gossip.receive({ type: 'PING', from: 'late', timestampS: 1, messageId: 'p', to: 'self' });
      await bench.clock.run(1);
      expect([await joining, found()]).toEqual([true, 'reachable']);
      expect(bench.gossip.members.live().map(({ id }) => id)).toEqual(['a', 'x']);
    });

    it('shares the round with whoever joins meanwhile: each request has a seed dial back', async () => {
      bench.transport.onBootstrap = () => bench.clock.sleep(1000).then(() => answer(true));
      const joins = [1, 2, 3].map(() => bench.gossip.joiner.join([seed('a')]));
      await bench.clock.run(1000);
      expect([await Promise.all(joins), bench.transport.asked]).toEqual([[true, true, true], [seed('a')]]);
      const later = [1, 2].map(() => bench.gossip.joiner.join([seed('a')]));
      await bench.clock.run(1000);
      expect([await Promise.all(later), bench.transport.asked.length]).toEqual([[true, true], 3]);
    });

    it('takes none for a seed that calls it unreachable without being asked', async () => {
      bench = new GossipBench();
      seedsAnswer({ 'a.test': answer(false) });
      expect(await bench.gossip.joiner.join([seed('a')])).toBe(false);
    });

    it('is a member where a seed of another implementation says nothing', async () => {
      seedsAnswer({ 'a.test': answer() });
      await bench.gossip.joiner.join([seed('a')]);
      expect(found()).toBe('reachable');
      expect(bench.gossip.members.live().map(({ id }) => id)).toEqual(['a', 'x']);
    });

    it('believes the seed that got through where seeds that are asked at once disagree', async () => {
      bench.transport.onBootstrap = ({ host }, { wantsReach }) =>
        bench.clock
          .sleep(host === 'a.test' ? 2 * NEXT_SEED_MS : 0)
          .then(() => answer(wantsReach === true ? host === 'a.test' : undefined));
      const joining = bench.gossip.joiner.join(['a', 'b'].map(seed));
      await bench.clock.run(3 * NEXT_SEED_MS);
      expect([await joining, found()]).toEqual([true, 'reachable']);
      expect(bench.gossip.members.live().map(({ id }) => id)).toEqual(['a', 'x']);
    });

    it('is told nothing by seeds that do not answer, bear its id, or are it', async () => {
      seedsAnswer({ 'a.test': { kind: 'self' }, 'b.test': { kind: 'id-taken' } });
      expect(await bench.gossip.joiner.join(['a', 'b', 'c'].map(seed))).toBe(false);
      expect(found()).toBe('nothing yet');
    });
  });
});
