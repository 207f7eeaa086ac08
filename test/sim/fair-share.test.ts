import { expect, test } from 'vitest';
import { adding, cluster, counting, times } from './world/job-cluster.js';

const CONFIG = { maxStorageBytes: 1024 * 1024, fairShare: 'true' };

test.each([1, 4])('charges calls from another node to their source, %i at a time', async (count) => {
  const { site, voters, run } = await cluster(3, () => CONFIG);
  const [coordinator, , sender] = voters;
  const { replica } = coordinator.core.cluster;
  const { onJob } = replica;
  const kinds = new Set();
  replica.onJob = async (request, from) => {
    const reply = await onJob({ ...request, source: 'large' }, from);
    for (const { kind, isOverShare } of reply.outcome?.rows ?? [reply.outcome ?? {}])
      kinds.add(isOverShare ? 'share' : kind);
    return reply;
  };
  const add = (id) => sender.core.jobs.run(adding(id, { data: Buffer.alloc(10_000) }));
  for (let round = 0; round < 100 && !kinds.has('share'); round++)
    await site.result(Promise.all(times(count, (at) => add(`t${round}.${at}`))));
  expect([...kinds]).toContain('share');
  expect(await run(adding('own'), coordinator)).toMatchObject({ kind: 'added' });
});

test('charges the calls and places of an attached node to their source', async () => {
  const { site, nodes } = await cluster(2, () => CONFIG);
  const {
    cluster: { replica },
    store,
  } = nodes[0].core;
  const ask = async (call, source) =>
    (await site.result(replica.onJob({ call, source }, { isAttached: true }))).outcome;
  for (let at = 0; at < 1000; at++)
    await ask({ kind: 'place', line: `k${'x'.repeat(1000)}`, by: `${at}`, sinceMs: 1 }, 'large');
  expect(store.held.bytes / store.maxBytes).toBeCloseTo(0.8, 2);
  expect(await ask(adding('t', { data: Buffer.alloc(2000) }), 'large')).toEqual({ kind: 'full', isOverShare: true });
  expect(await ask(counting(), 'small')).toMatchObject({ kind: 'counted' });
});
