import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { HostPort } from '../../../../src/basics/address.js';
import { DIAL_AGAIN_MS, LEAST_DOUBT_MS, type Reachability } from '../../../../src/gossip/formation/reachability.js';
import { selfInfo } from '../../../../src/gossip/peers/self.js';
import { ALIAS_REST_MS, NEXT_SEED_MS } from '../../../../src/gossip/topology/joiner.js';
import type { BootstrapOutcome, Transport } from '../../../../src/ports/transport.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { ClusterBench, infoOf, SELF } from '../../../support/cluster-bench.js';
import { FakeSeeds } from '../../../support/formation.js';
import { plainWrite } from '../../../support/plain-write.js';

describe('Joiner', () => {
  let bench: ClusterBench;

  beforeEach(() => {
    bench = new ClusterBench();
  });

  afterEach(() => bench.cluster.life.stop());

  const seed = (name: string): HostPort => ({ host: `${name}.test`, port: 8080 });

  function seedsAnswer(answers: Readonly<Record<string, BootstrapOutcome>>): void {
    bench.transport.onBootstrap = ({ host }) => answers[host] ?? { kind: 'failed', reason: 'refused' };
  }

  it('tries the seeds in order until one answers', async () => {
    seedsAnswer({ 'b.test': { kind: 'joined', answer: { peers: [infoOf('b'), infoOf('x')] } } });
    expect(await bench.cluster.joiner.join(['a', 'b', 'c'].map(seed))).toBe(true);
    expect(bench.transport.asked).toEqual([seed('a'), seed('b')]);
    expect(bench.cluster.members.live().map((member) => member.id)).toEqual(['b', 'x']);
  });

  it('gives each seed its own abort signal, so that no signal collects many listeners', async () => {
    const signals = new Set<AbortSignal | undefined>();
    bench.transport.bootstrap = async (...[, , , signal]: Parameters<Transport['bootstrap']>) => {
      signals.add(signal);
      return { kind: 'failed', reason: 'refused' };
    };
    const round = new AbortController();
    await bench.cluster.joiner.join(['a', 'b', 'c'].map(seed), { signal: round.signal });
    round.abort();
    expect([...signals].map((signal) => signal?.aborted)).toEqual([true, true, true]);
  });

  it('tries the next seed in parallel if a seed does not respond', async () => {
    const joined = { kind: 'joined', answer: { peers: [infoOf('c')] } } as const;
    const gone = { kind: 'failed', reason: 'timeout' } as const;
    bench.transport.onBootstrap = ({ host }) => (host === 'c.test' ? joined : bench.clock.sleep(5000).then(() => gone));
    const startedMs = bench.clock.monotonicMs();
    const joining = bench.cluster.joiner.join(['a', 'b', 'c'].map(seed));
    await bench.clock.run(2 * NEXT_SEED_MS);
    expect(bench.cluster.members.live().map((member) => member.id)).toEqual(['c']);
    expect([await joining, bench.clock.monotonicMs() - startedMs]).toEqual([true, 2 * NEXT_SEED_MS]);
  });

  it('waits longer for a seed that has accepted the connection', async () => {
    const joined = { kind: 'joined', answer: { peers: [infoOf('a')] } } as const;
    bench.transport.bootstrap = async (...[to, , , , patience]: Parameters<Transport['bootstrap']>) => {
      bench.transport.asked.push(to);
      patience?.onTaken();
      return bench.clock.sleep(9000).then(() => joined);
    };
    const joining = bench.cluster.joiner.join(['a', 'b'].map(seed));
    await bench.clock.run(1999);
    expect(bench.transport.asked).toEqual([seed('a')]);
    await bench.clock.run(1);
    expect(bench.transport.asked).toEqual([seed('a'), seed('b')]);
    await bench.clock.run(7000);
    expect(await joining).toBe(true);
  });

  it('joins through a slow seed if the others fail', async () => {
    const joined = { kind: 'joined', answer: { peers: [infoOf('a')] } } as const;
    const refused = { kind: 'failed', reason: 'refused' } as const;
    bench.transport.onBootstrap = ({ host }) =>
      host === 'a.test' ? bench.clock.sleep(3000).then(() => joined) : refused;
    const joining = bench.cluster.joiner.join(['a', 'b'].map(seed));
    await bench.clock.run(3000);
    expect(await joining).toBe(true);
  });

  it('tries no further seeds after an abort', async () => {
    const giveUp = new AbortController();
    const failed = { kind: 'failed', reason: 'aborted' } as const;
    bench.transport.onBootstrap = () => bench.clock.sleep(5000, giveUp.signal).then(() => failed);
    const joining = bench.cluster.joiner.join(['a', 'b', 'c'].map(seed), { signal: giveUp.signal });
    await bench.clock.run(NEXT_SEED_MS);
    giveUp.abort();
    expect([await joining, bench.transport.asked]).toEqual([false, [seed('a'), seed('b')]]);
  });

  it('skips its own address among the seeds', async () => {
    expect(await bench.cluster.joiner.join([SELF.address, seed('a')])).toBe(false);
    expect(bench.transport.asked).toEqual([seed('a')]);
  });

  it('warns once if its id is taken, and tries the next seed', async () => {
    seedsAnswer({ 'a.test': { kind: 'id-taken' } });
    for (let i = 0; i < 3; i++) await bench.cluster.joiner.join([seed('a'), seed('b')]);
    expect(bench.log.messages('warn')).toEqual([
      expect.stringContaining('delete the node-id file if the data directory was copied'),
    ]);
    expect(bench.transport.asked).toHaveLength(6);
  });

  it('warns once per seed about a rejection, and again only after that seed has admitted it', async () => {
    const closed = { kind: 'turned-away', reason: '"Invalid signature"' } as const;
    seedsAnswer({ 'a.test': closed, 'b.test': closed });
    for (let i = 0; i < 3; i++) expect(await bench.cluster.joiner.join([seed('a'), seed('b')])).toBe(false);
    const line = 'rejected by a seed: it has a different cluster secret; start this node with the same secret';
    expect(bench.log.messages('warn')).toEqual([line, line]);
    expect(bench.log.lines.at(-1)?.fields).toEqual({ seed: 'b.test:8080', reason: '"Invalid signature"' });
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('a')] } } });
    await bench.cluster.joiner.join([seed('a')]);
    seedsAnswer({ 'a.test': closed });
    await bench.cluster.joiner.join([seed('a')]);
    expect(bench.log.messages('warn')).toHaveLength(3);
  });

  it.each([
    ['"Missing signature"', 'secret'],
    ['"Signed, and this node has no cluster secret"', 'secret'],
    ['"This node belongs to another cluster: blue"', 'cluster'],
    ['"This port speaks HTTPS, but the request was plain HTTP"', 'tls'],
    ['the server does not speak TLS', 'tls'],
    ['the certificate has expired', 'tls'],
    ['"Not a root"', 'refused'],
  ])('maps the rejection %s to the cause %s', async (reason, cause) => {
    seedsAnswer({ 'a.test': { kind: 'turned-away', reason } });
    await bench.cluster.joiner.join([seed('a')]);
    expect(bench.cluster.formation.book.whyRejectedBy(seed('a'))).toMatchObject({ cause });
    expect(bench.cluster.formation.book.whyRejectedBy(seed('b'))).toBeUndefined();
  });

  it.each([{ kind: 'turned-away', reason: '"Invalid signature"' }, { kind: 'id-taken' }] as const)(
    'does not count its own copy as a quorum while a seed rejects it: $kind',
    async (closed) => {
      const write = () => plainWrite(bench.cluster.calls, 'k', Uint8Array.from([1]), 600);
      expect(await write()).toBe('quorum');
      for (const open of [{ kind: 'joined', answer: { peers: [] } }, { kind: 'self' }] as const) {
        seedsAnswer({ 'a.test': closed });
        await bench.cluster.joiner.join([seed('a')]);
        expect(await write()).toBe('pending');
        seedsAnswer({ 'a.test': open });
        await bench.cluster.joiner.join([seed('a')]);
        expect(await write()).toBe('quorum');
      }
    },
  );

  it('forgets former seeds and their rejections', async () => {
    seedsAnswer({ 'a.test': { kind: 'id-taken' }, 'b.test': { kind: 'self' } });
    await bench.cluster.joiner.join([seed('a'), seed('b')]);
    bench.cluster.formation.book.keepOnly([seed('a')]);
    expect(bench.cluster.formation.book.unmet([seed('b')])).toEqual([seed('b')]);
    expect(bench.cluster.formation.book.isTurnedAway).toBe(true);
    bench.cluster.formation.book.keepOnly([]);
    expect(bench.cluster.formation.book.isTurnedAway).toBe(false);
  });

  it("raises its incarnation and retries once if a seed blames it for a predecessor's goodbye", async () => {
    const { incarnation } = SELF;
    const self = {
      ...selfInfo(SELF),
      extension: { incarnation: incarnation + 500, instance: SELF.instance, protocol: PROTOCOL },
    };
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('a'), self] } } });
    await bench.cluster.joiner.join([seed('a')]);
    expect([SELF.incarnation, bench.transport.asked]).toEqual([incarnation + 501, [seed('a'), seed('a')]]);
    SELF.incarnation = incarnation;
    SELF.conflicts.clear();
  });

  it('treats listed nodes as hearsay, and ignores its own entry', async () => {
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('x'), selfInfo(SELF)] } } });
    await bench.cluster.joiner.join([seed('a')]);
    expect([...bench.cluster.members.all()].map(({ id, introduced }) => [id, introduced])).toEqual([['x', false]]);
  });

  it('marks only the seed itself as verified', async () => {
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('a'), infoOf('x')] } } });
    await bench.cluster.joiner.join([seed('a')]);
    expect([...bench.cluster.members.all()].map(({ id, verified }) => [id, verified])).toEqual([
      ['a', true],
      ['x', false],
    ]);
  });

  it("verifies neither node if two are listed at the seed's address", async () => {
    const ghost = { ...infoOf('ghost'), address: 'a.test' };
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [ghost, infoOf('a')] } } });
    await bench.cluster.joiner.join([seed('a')]);
    expect([...bench.cluster.members.all()].every(({ verified }) => !verified)).toBe(true);
  });

  it('backs off from a seed that is an alias for other nodes', async () => {
    seedsAnswer({ 'all.test': { kind: 'joined', answer: { peers: [infoOf('a'), infoOf('b')] } } });
    await bench.cluster.joiner.join([seed('all')]);
    await bench.clock.run(ALIAS_REST_MS - 1);
    expect(bench.cluster.formation.book.unmet([seed('all')])).toEqual([]);
    await bench.clock.run(1);
    expect(bench.cluster.formation.book.unmet([seed('all')])).toEqual([seed('all')]);
    await bench.cluster.joiner.join([seed('all')]);
    bench.cluster.formation.book.endRests();
    expect(bench.cluster.formation.book.unmet([seed('all')])).toEqual([seed('all')]);
  });

  it('backs off from a seed that resolved to this node, but retries later because it may be an alias for several nodes', async () => {
    seedsAnswer({ 'all.test': { kind: 'self' } });
    await bench.cluster.joiner.join([seed('all')]);
    await bench.clock.run(ALIAS_REST_MS - 1);
    expect(bench.cluster.formation.book.unmet([seed('all')])).toEqual([]);
    await bench.clock.run(1);
    expect(bench.cluster.formation.book.unmet([seed('all')])).toEqual([seed('all')]);
  });

  it('counts a seed as met if it answered, hosts a member, or is this node', async () => {
    seedsAnswer({ 'a.test': { kind: 'joined', answer: { peers: [infoOf('b')] } }, 'me.test': { kind: 'self' } });
    const seeds = ['me', 'a', 'b', 'c'].map(seed);
    await bench.cluster.joiner.join(seeds);
    expect(bench.cluster.formation.book.unmet([...seeds, SELF.address])).toEqual([seed('c')]);
    expect(bench.log.messages('warn')).toEqual([]);
  });

  describe('while the reachability check is open', () => {
    let check: Reachability;
    beforeEach(() => {
      bench = new ClusterBench({ start: { seeds: new FakeSeeds(), checksReachability: true } });
      check = bench.cluster.formation.reachability;
    });
    const found = () => (check.isOpen ? 'nothing yet' : check.isUndialable ? 'unreachable' : 'reachable');
    const answer = (reachable?: boolean): BootstrapOutcome => ({
      kind: 'joined',
      answer: { peers: [infoOf('a'), infoOf('x')], ...(reachable !== undefined && { reachable }) },
    });

    it('requests a dial-back from each seed until one reports a result', async () => {
      const wanted: unknown[] = [];
      bench.transport.onBootstrap = ({ host }, { wantsReach }) => {
        wanted.push([host, wantsReach]);
        return host === 'b.test' ? answer(true) : { kind: 'failed', reason: 'refused' };
      };
      await bench.cluster.joiner.join(['a', 'b'].map(seed));
      await bench.cluster.joiner.join(['c'].map(seed));
      expect(wanted).toEqual([
        ['a.test', true],
        ['b.test', true],
        ['c.test', undefined],
      ]);
      expect(found()).toBe('reachable');
    });

    it('retries a failed dial-back, then concludes that it is unreachable and never joins as a member', async () => {
      let asked = 0;
      bench.transport.onBootstrap = () => {
        asked++;
        return answer(false);
      };
      const joining = bench.cluster.joiner.join([seed('a')]);
      await bench.clock.run(LEAST_DOUBT_MS - 1);
      expect(found()).toBe('nothing yet');
      await bench.clock.run(DIAL_AGAIN_MS);
      expect([await joining, asked]).toEqual([true, 1 + LEAST_DOUBT_MS / DIAL_AGAIN_MS]);
      seedsAnswer({ 'b.test': answer() });
      expect(await bench.cluster.joiner.join([seed('b')])).toBe(true);
      expect([found(), bench.cluster.members.live()]).toEqual(['unreachable', []]);
    });

    it('becomes a member if another node reaches it in the meantime', async () => {
      bench.transport.onBootstrap = (_seed, { wantsReach }) => answer(wantsReach === true ? false : undefined);
      const joining = bench.cluster.joiner.join([seed('a')]);
      await bench.clock.run(DIAL_AGAIN_MS - 1);
      bench.cluster.inbox.receive({
        type: 'PING',
        from: 'late',
        timestampS: 1,
        messageId: 'p',
        to: 'self',
        dialed: SELF.address,
      });
      await bench.clock.run(1);
      expect([await joining, found()]).toEqual([true, 'reachable']);
      expect(bench.cluster.members.live().map(({ id }) => id)).toEqual(['a', 'x']);
    });

    it('shares one round between concurrent joins, because each request causes a dial-back', async () => {
      bench.transport.onBootstrap = () => bench.clock.sleep(1000).then(() => answer(true));
      const joins = [1, 2, 3].map(() => bench.cluster.joiner.join([seed('a')]));
      await bench.clock.run(1000);
      expect([await Promise.all(joins), bench.transport.asked]).toEqual([[true, true, true], [seed('a')]]);
      const later = [1, 2].map(() => bench.cluster.joiner.join([seed('a')]));
      await bench.clock.run(1000);
      expect([await Promise.all(later), bench.transport.asked.length]).toEqual([[true, true], 3]);
    });

    it('does not join through a seed that reports it as unreachable without being asked', async () => {
      bench = new ClusterBench();
      seedsAnswer({ 'a.test': answer(false) });
      expect(await bench.cluster.joiner.join([seed('a')])).toBe(false);
    });

    it('becomes a member if an upstream seed reports no result', async () => {
      seedsAnswer({ 'a.test': answer() });
      await bench.cluster.joiner.join([seed('a')]);
      expect(found()).toBe('reachable');
      expect(bench.cluster.members.live().map(({ id }) => id)).toEqual(['a', 'x']);
    });

    it('trusts the successful dial-back if seeds disagree', async () => {
      bench.transport.onBootstrap = ({ host }, { wantsReach }) =>
        bench.clock
          .sleep(host === 'a.test' ? 2 * NEXT_SEED_MS : 0)
          .then(() => answer(wantsReach === true ? host === 'a.test' : undefined));
      const joining = bench.cluster.joiner.join(['a', 'b'].map(seed));
      await bench.clock.run(3 * NEXT_SEED_MS);
      expect([await joining, found()]).toEqual([true, 'reachable']);
      expect(bench.cluster.members.live().map(({ id }) => id)).toEqual(['a', 'x']);
    });

    it('learns nothing from seeds that fail, have its id, or are this node', async () => {
      seedsAnswer({ 'a.test': { kind: 'self' }, 'b.test': { kind: 'id-taken' } });
      expect(await bench.cluster.joiner.join(['a', 'b', 'c'].map(seed))).toBe(false);
      expect(found()).toBe('nothing yet');
    });
  });
});
