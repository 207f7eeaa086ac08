import { beforeEach, describe, expect, it } from 'vitest';
import { formatHostPort, parseHostPort } from '../../../../src/basics/address.js';
import { MAX_VIEW_MEMBERS } from '../../../../src/tree/frame.js';
import { Candidates, MAX_OWN_ADDRESSES, type Scope } from '../../../../src/tree/transient/candidates.js';
import { ReadableMetrics, SeededRng } from '../../../support/ports.js';
import { addressOf, CHILD, candidate } from '../../../support/transient-bench.js';

describe('Candidates', () => {
  let seeds: string[];
  let metrics: ReadableMetrics;
  let candidates: Candidates;

  const create = (seed = 1): Candidates => {
    metrics = new ReadableMetrics();
    return new Candidates({ rng: new SeededRng(seed), metrics }, CHILD, {
      current: () => seeds.map((id) => parseHostPort(id) ?? addressOf(id)),
      refresh: () => undefined,
    });
  };
  const round = (scope: Scope = 'any', except?: string): string[] =>
    candidates
      .round(scope, except === undefined ? undefined : addressOf(except))
      .map(({ address }) => formatHostPort(address).replace('.test:8080', ''));

  beforeEach(() => {
    seeds = [];
    candidates = create();
  });

  it('tries alternatives first, then members of its own enclave, then other members, then seeds', () => {
    seeds = ['seed'];
    candidates.setMembers([candidate('foreign', { enclave: 'other' }), candidate('own')]);
    candidates.setAlternatives([candidate('named', { enclave: 'other' })], 'any');
    expect(round()).toEqual(['named', 'own', 'foreign', 'seed']);
  });

  it('lists a member that accepts no children, but never tries it', () => {
    const members = [candidate('laptop', { inbound: false }), candidate('foreign', { enclave: 'other' })];
    candidates.setMembers(members);
    expect([round(), candidates.knowsHome(addressOf('foreign'))]).toEqual([['foreign'], false]);
    expect(candidates.members).toEqual(members);
  });

  it('dials a member behind an HTTPS proxy with TLS', () => {
    candidates.setMembers([candidate('proxied', { isHttps: true })]);
    candidates.addMember(candidate('plain'));
    const urls = candidates.round('any').map(({ address }) => address.url);
    expect(urls.sort()).toEqual(['https://proxied.test:8080', undefined]);
  });

  it('tries each address once, at its first position', () => {
    seeds = ['a', 'b', 'a'];
    candidates.setMembers([candidate('b'), candidate('a')]);
    candidates.setAlternatives([candidate('a')], 'any');
    expect(round()).toEqual(['a', 'b']);
    expect(candidates.count).toBe(2);
  });

  it('never tries its own address or a node with its own id', () => {
    seeds = ['child', 'a'];
    candidates.setMembers([
      candidate('child', { address: 'elsewhere.test' }),
      candidate('other-id', { address: 'child.test' }),
    ]);
    expect(round()).toEqual(['a']);
  });

  it('never retries an address that turned out to be its own', () => {
    seeds = ['mirror', 'a'];
    candidates.setMembers([candidate('mirror')]);
    candidates.exclude(addressOf('mirror'));
    candidates.attached();
    expect(round()).toEqual(['a']);
    expect(candidates.setAlternatives([candidate('mirror')], 'any')).toEqual([]);
  });

  it('tries the lost parent last, even if no other source lists it', () => {
    seeds = ['a', 'b'];
    candidates.lost({ address: addressOf('a') });
    expect(round()).toEqual(['b', 'a']);
    candidates.lost({ address: addressOf('unnamed') });
    expect(round().at(-1)).toBe('unnamed');
  });

  it('forgets alternatives and the lost parent once it is attached', () => {
    seeds = ['b'];
    candidates.setAlternatives([candidate('named')], 'any');
    candidates.lost({ address: addressOf('unnamed') });
    candidates.attached();
    expect(round()).toEqual(['b']);
  });

  it('leaves out the current parent', () => {
    seeds = ['a', 'b'];
    expect(round('any', 'a')).toEqual(['b']);
  });

  it('the "home" scope contains only members of its own enclave, excluding the parent', () => {
    seeds = ['seed'];
    candidates.setMembers([candidate('foreign', { enclave: 'other' })]);
    expect([candidates.knowsHome(addressOf('p')), round('home')]).toEqual([false, []]);
    candidates.addMember(candidate('own'));
    expect([candidates.knowsHome(addressOf('p')), round('home')]).toEqual([true, ['own']]);
    expect(candidates.knowsHome(addressOf('own'))).toBe(false);
  });

  it('replaces the known members with each new view', () => {
    candidates.setMembers([candidate('a')]);
    candidates.setMembers([candidate('b')]);
    expect(round()).toEqual(['b']);
  });

  it('adds a member, or updates the entry for its address', () => {
    candidates.setMembers([candidate('a')]);
    candidates.addMember(candidate('b'));
    candidates.addMember(candidate('a', { enclave: 'other' }));
    expect(round()).toEqual(['b', 'a']);
  });

  it('limits the number of members, prefers its own enclave, and counts the dropped ones', () => {
    const foreign = Array.from({ length: MAX_VIEW_MEMBERS }, (_, i) => candidate(`f${i}`, { enclave: 'other' }));
    candidates.setMembers([...foreign, candidate('own')]);
    expect(round()[0]).toBe('own');
    expect(candidates.count).toBe(MAX_VIEW_MEMBERS);
    expect(metrics.value('repram_tree_candidates_dropped_total')).toBe(1);
  });

  it('keeps at most five alternatives', () => {
    candidates.setAlternatives(
      Array.from({ length: 9 }, (_, i) => candidate(`n${i}`)),
      'any',
    );
    expect(candidates.count).toBe(5);
  });

  it('limits how many of its own addresses it remembers, and counts the dropped ones', () => {
    for (let port = 1; port <= MAX_OWN_ADDRESSES + 3; port++) candidates.exclude({ host: 'x.test', port });
    expect(metrics.value('repram_tree_candidates_dropped_total')).toBe(3);
  });

  it("spreads a thousand children in proportion to each alternative's room", () => {
    const rooms = { a: 10, b: 30, c: 60, full: 0 };
    const firsts: Record<string, number> = { a: 0, b: 0, c: 0, full: 0 };
    for (let child = 0; child < 1000; child++) {
      candidates = create(child);
      candidates.setAlternatives(
        Object.entries(rooms).map(([id, room]) => candidate(id, { room })),
        'any',
      );
      const order = round();
      firsts[order[0] ?? ''] = (firsts[order[0] ?? ''] ?? 0) + 1;
      expect(order.at(-1)).toBe('full');
    }
    // The tolerances are four standard deviations of a binomial distribution.
    expect(Math.abs((firsts['a'] ?? 0) - 100)).toBeLessThan(38);
    expect(Math.abs((firsts['b'] ?? 0) - 300)).toBeLessThan(58);
    expect(Math.abs((firsts['c'] ?? 0) - 600)).toBeLessThan(62);
  });
});
