import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { CHECK_MS } from '../../../../src/gossip/formation/formation.js';
import type { SeedFinding } from '../../../../src/gossip/formation/seed-book.js';
import { ClusterBench, infoOf, SELF } from '../../../support/cluster-bench.js';
import { evict, FakeSeeds, foundClosed, foundOther, otherCluster, seedOf } from '../../../support/formation.js';

let bench: ClusterBench;
let seeds: FakeSeeds;

beforeEach(() => {
  seeds = new FakeSeeds();
  bench = new ClusterBench({ start: { seeds } });
});

afterEach(() => bench.cluster.life.stop());

const report = () => bench.cluster.formation.alone;
const note = (id: string, finding: SeedFinding): void => bench.cluster.formation.book.note(seedOf(id), finding);

describe('the report on why a node is alone', () => {
  it('is absent if the node has no seeds, or knows a node of its enclave', async () => {
    expect(report()).toBeUndefined();
    seeds.list = [seedOf('a')];
    await bench.verify(infoOf('b'), infoOf('far', { enclave: 'far' }));
    expect(report()).toBeUndefined();
  });

  it('reports that all other nodes are in other enclaves', async () => {
    await bench.verify(infoOf('far', { enclave: 'far' }));
    expect(report()).toMatchObject({ cause: 'enclave', detail: expect.stringContaining('default') });
  });

  it('reports that the other nodes died, unless a seed rejects this node', async () => {
    await bench.verify(infoOf('a'));
    await evict(bench.cluster.members, 'a');
    seeds.list = [seedOf('a')];
    expect(report()).toMatchObject({ cause: 'lost' });
    note('a', foundClosed('secret'));
    expect(report()).toEqual({ cause: 'secret', detail: 'rejected by a.test:8080: why' });
  });

  it('reflects what the seeds answered', () => {
    seeds.list = [SELF.address, seedOf('a'), seedOf('b')];
    expect(report()).toMatchObject({ cause: 'no-answer' });
    note('b', foundClosed('cluster'));
    expect(report()).toEqual({ cause: 'cluster', detail: 'rejected by b.test:8080: why' });
    note('a', { state: 'itself' });
    expect(report()).toMatchObject({ cause: 'cluster' });
    note('b', { state: 'itself' });
    expect(report()).toEqual({ cause: 'itself', detail: expect.any(String) });
  });

  it.each([
    [502, 'probably a proxy'],
    [200, 'login page'],
    [404, 'check the address'],
  ])('reports a seed that answers with HTTP %i, and keeps waiting for it', async (status, hint) => {
    seeds.list = [seedOf('a'), seedOf('b')];
    bench.transport.onBootstrap = ({ host }) => ({ kind: 'failed', reason: '', ...(host === 'b.test' && { status }) });
    bench.cluster.formation.start();
    await bench.cluster.joiner.join(seeds.list);
    await bench.clock.run(3 * CHECK_MS);
    const text = expect.stringMatching(new RegExp(`b.test:8080.* answers with HTTP ${status} .*${hint}`));
    expect([report(), bench.cluster.formation.doubt]).toEqual([{ cause: 'bad-answer', detail: text }, text]);
  });

  it('names the other cluster that a seed belongs to', () => {
    seeds.list = [seedOf('a')];
    note('a', foundOther(otherCluster('c2')));
    expect(report()).toEqual({ cause: 'cluster', detail: 'a.test:8080 belongs to another cluster, c2' });
  });

  it('reports that no parent has accepted a transient', () => {
    bench.cluster.formation.attachment = () => ({ isAttached: false, objection: 'no room' });
    expect(report()).toEqual({ cause: 'unattached', detail: 'no node has accepted it: no room' });
    bench.cluster.formation.attachment = () => ({ isAttached: true });
    expect(report()).toBeUndefined();
  });
});

it('a node warns once if it stays alone and no other warning covers it', async () => {
  bench.cluster.formation.start();
  seeds.list = [seedOf('a')];
  await bench.clock.run(3 * CHECK_MS);
  expect(bench.log.messages('warn')).toEqual([]);
  await bench.verify(infoOf('far', { enclave: 'far' }));
  await bench.clock.run(CHECK_MS);
  expect(bench.log.messages('warn')).toEqual([]);
  await bench.clock.run(5 * CHECK_MS);
  expect(bench.log.messages('warn')).toEqual([
    expect.stringMatching(/^this node is alone: no other node is in enclave/),
  ]);
});
