import { expect, it } from 'vitest';
import { TransientBench } from '../../../support/transient-bench.js';

it.each([1, 18])('a parent of protocol %i gets only the hello until it has been upgraded', async (protocol) => {
  const bench = new TransientBench(['a']);
  const a = bench.at('a', { protocol });
  await bench.start();
  bench.write();
  await bench.clock.run(5000);
  expect([bench.parentId, a.got('put'), a.got('ask'), a.openLinks]).toEqual([undefined, [], [], []]);
  expect(bench.transient.status.objection).toContain('a runs release 0.9.0 or earlier; upgrade it to 0.10.0 first');
  expect(bench.tooOld.recent).toEqual([{ id: 'a', where: 'a.test:8080' }]);
  a.protocol = 19;
  await bench.clock.run(2000);
  expect([bench.parentId, a.got('put').length, bench.tooOld.recent]).toEqual(['a', 1, []]);
});

it('the search goes on to the next candidate', async () => {
  const bench = new TransientBench(['a', 'b', 'c']);
  for (const id of ['a', 'c']) bench.at(id, { protocol: 18 });
  bench.at('b');
  await bench.start();
  expect(bench.parentId).toBe('b');
});
