import { describe, expect, it } from 'vitest';
import { outOfTurn, ProbeRota } from '../../../../src/gossip/membership/probe-queue.js';

const PERIOD_MS = 1000;
const IDS = ['delta', 'alpha', 'echo', 'bravo', 'Charlie'];

/** Returns each node's probe target for each period. All nodes suspect `suspect`. */
function targetsOf(ids, { periods, suspect }) {
  const nodes = ids.map((id) => ({
    rota: new ProbeRota(id, PERIOD_MS),
    members: ids
      .filter((other) => other !== id)
      .map((other) => ({ id: other, state: other === suspect ? 'suspect' : 'alive' })),
  }));
  return Array.from({ length: periods }, (_, period) =>
    nodes.map(({ rota, members }, i) => rota.next(members, 1_700_000_000_000 + (period + i / 10) * PERIOD_MS)?.id),
  );
}

describe('ProbeRota', () => {
  it.each([2, 3, 4, 5])('with %i nodes, each node is probed by exactly one other node every second period', (count) => {
    const ids = IDS.slice(0, count);
    const targets = targetsOf(ids, { periods: 2 * count });
    for (const [period, probed] of targets.entries())
      expect(probed.toSorted()).toEqual(period % 2 === 0 ? ids.toSorted() : ids.map(() => undefined));
  });

  it.each([2, 3, 4, 5])('with %i nodes, each node probes every other node once per round', (count) => {
    const ids = IDS.slice(0, count);
    const targets = targetsOf(ids, { periods: 2 * (count - 1) });
    for (const [i, id] of ids.entries())
      expect(new Set([id, ...targets.map((probed) => probed[i])].filter(Boolean))).toEqual(new Set(ids));
  });

  it('nodes that have a suspect probe every period, and their targets differ', () => {
    const suspecting = IDS.filter((id) => id !== 'echo').map((id) => IDS.indexOf(id));
    for (const probed of targetsOf(IDS, { periods: 8, suspect: 'echo' }))
      expect(new Set(suspecting.map((i) => probed[i] ?? 'nobody'))).toHaveProperty('size', suspecting.length);
  });

  it('a lone node sends no probes', () => {
    expect(targetsOf(['alpha'], { periods: 2 })).toEqual([[undefined], [undefined]]);
  });
});

describe('outOfTurn', () => {
  const alive = (id, heardMs) => ({ id, state: 'alive', verified: true, heardMs, signOfLifeMs: 0 });
  const suspects = (count, strikes = 1, refusals = 0) =>
    Array.from({ length: count }, () => ({ state: 'suspect', verified: true, sinceMs: 50, strikes, refusals }));
  const members = [alive('recent', 60), alive('quiet', 40), alive('probed', 10), alive('quietest', 20)];

  it.each([
    [1, []],
    [2, ['quietest', 'quiet']],
  ])('with %i suspects, picks %j', (count, ids) => {
    const picked = outOfTurn([...members, ...suspects(count)], ({ id }) => id === 'probed');
    expect(picked.map(({ id }) => id)).toEqual(ids);
  });

  it('picks none if the suspects refuse connections, or are only known from gossip', () => {
    expect(outOfTurn([...members, ...suspects(5, 1, 1), ...suspects(5, 0)], () => false)).toEqual([]);
  });

  it('picks at most three members per suspect', () => {
    const many = Array.from({ length: 100 }, (_, index) => alive(`n${index}`, 10));
    expect(outOfTurn([...many, ...suspects(4)], () => false)).toHaveLength(12);
  });
});
