import { beforeEach, describe, expect, it } from 'vitest';
import { Identity, NO_IDENTITY, outranks } from '../../../../src/gossip/peers/identity.js';
import type { Member } from '../../../../src/gossip/peers/member.js';
import type { Self } from '../../../../src/gossip/peers/self.js';
import { newMember } from '../../../../src/gossip/peers/transitions.js';
import type { ClusterIdentity, NodeInfo } from '../../../../src/wire/message.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { RecordingLog } from '../../../support/ports.js';

const cluster = (id: string, epoch = 0): ClusterIdentity => ({ id, epoch });
const nodeIn = (id: string, instance = 'first'): NodeInfo =>
  infoOf('n', { extension: { incarnation: 1, instance, identity: cluster(id) } });
const memberOf = (info: NodeInfo, parts: Partial<Member> = {}): Member => ({
  ...newMember(info, 'direct', 0),
  ...parts,
});

const OURS = cluster('m', 2);

let self: Self;
let identity: Identity;
let changes: string[];

/** Listeners are called in a microtask. */
const delivered = (): Promise<string[]> => Promise.resolve(changes);

beforeEach(() => {
  self = { ...SELF, identity: OURS };
  identity = new Identity(new RecordingLog(), self);
  changes = [];
  identity.changes.subscribe((previous) => void changes.push(previous.id));
});

it('identities rank by higher epoch, then by lower id, and an empty id ranks last', () => {
  const ranked = [cluster('z', 2), cluster('a', 1), cluster('b', 1), cluster('a'), cluster('b'), cluster('', 9)];
  for (const [i, a] of ranked.entries()) {
    expect(ranked.map((b) => outranks(a, b))).toEqual(ranked.map((_, j) => i < j));
  }
  expect(outranks(NO_IDENTITY, cluster('', 9))).toBe(false);
});

describe('Identity.excludes', () => {
  it.each<[string, NodeInfo, Member | undefined]>([
    ['an unknown node from another cluster', nodeIn('other'), undefined],
    ['an unknown node that has no cluster yet', nodeIn(''), undefined],
    ["a new process from another cluster with a member's id", nodeIn('other', 'second'), memberOf(nodeIn('m'))],
    ['a member that left and joined another cluster', nodeIn('other'), memberOf(nodeIn('m'), { state: 'left' })],
    [
      'a node from another cluster, if an upstream node reported its id at a different address',
      nodeIn('other'),
      memberOf(infoOf('n', { httpPort: 1 })),
    ],
  ])('rejects %s', (_, info, known) => {
    expect(identity.excludes(info, known)).toBe(true);
  });

  it.each<[string, NodeInfo, Member | undefined]>([
    ['an unknown node with the same cluster id and a different epoch', nodeIn('m'), undefined],
    ['a node that announces no identity', infoOf('n', { incarnation: 1 }), undefined],
    ['a node of another implementation', infoOf('n'), undefined],
    ['a member whose identity has changed', nodeIn('other'), memberOf(nodeIn('m'))],
    ['a dead member whose identity has changed', nodeIn('other'), memberOf(nodeIn('m'), { state: 'dead' })],
    ['a member that an upstream node reported without an instance', nodeIn('other'), memberOf(infoOf('n'))],
  ])('admits %s', (_, info, known) => {
    expect(identity.excludes(info, known)).toBe(false);
  });
});

describe("a member's identity", () => {
  it('is ignored if it ranks lower or is missing', async () => {
    for (const theirs of [undefined, NO_IDENTITY, cluster('a', 1), cluster('z', 2)]) identity.seen(theirs);
    expect([self.identity, await delivered()]).toEqual([OURS, []]);
  });

  it('is adopted if it ranks higher, and listeners receive the previous id', async () => {
    identity.seen(cluster('z', 3));
    expect([self.identity, await delivered()]).toEqual([cluster('z', 3), ['m']]);
  });

  it('notifies listeners of a higher epoch with the same id, which means another cluster has joined', async () => {
    identity.seen(cluster('m', 5));
    expect([self.identity, await delivered()]).toEqual([cluster('m', 5), ['m']]);
  });
});

describe('joining another cluster', () => {
  it.each([
    [
      'with a new epoch if it ranks higher, so that its members notice the merge',
      cluster('other', 7),
      cluster('other', 8),
    ],
    [
      "with a higher epoch if it ranks lower, so that this node's members follow",
      cluster('other'),
      cluster('other', 3),
    ],
  ])("adopts that cluster's identity %s", async (_, theirs, expected) => {
    const close = identity.open(theirs);
    expect([identity.offered, self.identity]).toEqual([expected, OURS]);
    identity.seen(theirs);
    close?.();
    expect([self.identity, await delivered()]).toEqual([expected, ['m']]);
  });

  it('changes nothing if no node of that cluster becomes a member', async () => {
    const close = identity.open(cluster('other'));
    expect([nodeIn('other'), nodeIn('third')].map((info) => identity.excludes(info, undefined))).toEqual([false, true]);
    close?.();
    expect([identity.offered, self.identity, await delivered()]).toEqual([OURS, OURS, []]);
    expect(identity.excludes(nodeIn('other'), undefined)).toBe(true);
  });

  it('keeps the epoch if this node has joined that cluster while the request was in flight', async () => {
    const close = identity.open(OURS);
    identity.seen(OURS);
    close?.();
    expect([self.identity, await delivered()]).toEqual([OURS, []]);
  });

  it('blocks joining a third cluster until the last request has finished', () => {
    for (const close of [identity.open(cluster('other')), identity.open(cluster('other'))]) {
      expect(identity.open(cluster('third'))).toBeUndefined();
      close?.();
    }
    expect(identity.open(cluster('third'))).toBeDefined();
  });
});
