import { describe, expect, it } from 'vitest';
import { DIALS_PER_URL, NEXT_CANDIDATE_MS } from '../../../../src/tree/transient/parent-search.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';

const SEED = { host: 'proxy.test', port: 443, url: 'https://proxy.test/notes' };

/** A transient behind a load balancer that picks these members in turn. */
function behind(...turns: readonly string[]): TransientBench {
  const bench = new TransientBench([SEED]);
  const members = ['a', 'b', 'c'].map((id) => candidate(id));
  for (const { id } of members) {
    const others = members.filter((member) => member.id !== id);
    bench.at(id, { members: others, alternatives: others });
  }
  let turn = 0;
  bench.dialer.onDial = (dial) => bench.at(turns[turn++ % turns.length] ?? '').dial(dial);
  return bench;
}

describe('a transient with a URL as its seed', () => {
  it.each<[string, Partial<FakeSubstrate>, (parent: FakeSubstrate) => void, number]>([
    ['says goodbye', { onHello: 'goodbye' }, (a) => a.goodbye(), 0],
    ['is killed', { reach: 'rejected' }, (a) => a.link.end(), 0],
    ['stops answering', { reach: 'silent' }, (a) => a.link.end(), NEXT_CANDIDATE_MS],
    ['is cut off', { cutOffFrom: [candidate('b')] }, (a) => a.view(3), 500],
  ])('moves on through the URL if its parent %s', async (_, parts, fail, withinMs) => {
    const bench = await behind('a', 'a', 'b').start();
    fail(bench.at('a', parts));
    await bench.clock.run(withinMs);
    expect([bench.state, bench.parentId]).toEqual(['attached', 'b']);
    expect(bench.dialer.dials.map(({ address }) => address)).toEqual([SEED, SEED, SEED]);
  });

  it('backs off if all members are full, and asks for no redirect', async () => {
    const bench = behind('a');
    const a = bench.at('a', { onHello: 'goodbye' });
    await bench.start();
    expect([bench.state, bench.dialer.dials.length]).toEqual(['detached', DIALS_PER_URL]);
    expect(a.got('hello')[0]?.extension?.isRedirected).toBe(true);
  });

  it.each([
    [['a', 'a', 'b'], 'b'],
    [['a'], 'a'],
  ])('takes a member without a majority only as a last resort: %s', async (turns, parent) => {
    const bench = behind(...turns);
    bench.at('a', { cutOffFrom: [] });
    expect((await bench.start()).parentId).toBe(parent);
  });
});
