import { afterEach, describe, expect, it } from 'vitest';
import type { Member, MemberEvent, MemberEventKind } from '../../../../src/gossip/peers/member.js';
import { MAX_VIEW_MEMBERS } from '../../../../src/tree/frame.js';
import { infoOf } from '../../../support/cluster-bench.js';
import type { FakeLink } from '../../../support/fake-link-substrate.js';
import { SubstrateBench } from '../../../support/substrate-bench.js';
import { listOf } from '../../../support/voter-bench.js';

let bench = new SubstrateBench();

afterEach(() => {
  bench.substrate.stop();
  expect(bench.clock.pendingTimers).toBe(0);
  bench = new SubstrateBench();
});

function change(kind: MemberEventKind, id: string): MemberEvent {
  const { enclave } = infoOf(id);
  const times = { sinceMs: 0, failedProbeMs: 0, heardMs: 0, signOfLifeMs: 0 };
  const flags = { introduced: true, reachable: true, verified: true, saidGoodbye: false, protocol: 0 };
  const member: Member = {
    ...{ id, address: { host: `${id}.test`, port: 8080 }, gossipPort: 9090, enclave, extension: undefined },
    ...{ state: 'alive', arrival: 1, strikes: 0, refusals: 0, ...times, ...flags },
  };
  return { kind, member };
}

const views = (link: FakeLink): string[][] => link.of('view').map(({ members }) => members.map(({ id }) => id));
/** The members that were announced after the request that follows the welcome. */
const syncs = (link: FakeLink): string[] =>
  link
    .of('topology_sync')
    .slice(1)
    .map(({ message }) => message.nodeInfo.id);

describe('membership changes', () => {
  it('are batched into one view for repram-node children, and sent one by one to upstream nodes', () => {
    const ours = bench.greet('ours');
    const foreign = bench.greet('foreign', { foreign: true });
    bench.cluster.members = [infoOf('a'), infoOf('b')];
    bench.substrate.memberChanged(change('joined', 'a'));
    bench.clock.advance(150);
    bench.substrate.memberChanged(change('returned', 'b'));
    bench.clock.advance(49);
    expect([views(ours).length, syncs(foreign)]).toEqual([1, []]);
    bench.clock.advance(1);
    expect(views(ours)).toHaveLength(2);
    expect(views(ours)[1]?.sort()).toEqual(['a', 'b', 'self']);
    expect([syncs(foreign), views(foreign), syncs(ours)]).toEqual([['a', 'b'], [], []]);
    expect(foreign.of('topology_sync')[0]?.message.from).toBe('self');
    bench.clock.advance(1000);
    expect([views(ours).length, syncs(foreign).length]).toEqual([2, 2]);
  });

  it('are not sent to upstream nodes if a member is evicted', () => {
    const ours = bench.greet('ours');
    const foreign = bench.greet('foreign', { foreign: true });
    bench.substrate.memberChanged(change('evicted', 'a'));
    bench.clock.advance(200);
    expect([views(ours).length, syncs(foreign)]).toEqual([2, []]);
  });

  it('are not sent to upstream nodes for a member that joined and left within one batch', () => {
    const foreign = bench.greet('foreign', { foreign: true });
    bench.substrate.memberChanged(change('joined', 'a'));
    bench.substrate.memberChanged(change('joined', 'b'));
    bench.substrate.memberChanged(change('left', 'a'));
    bench.clock.advance(200);
    expect(syncs(foreign)).toEqual(['b']);
  });

  it('are not sent if they do not affect children', () => {
    const ours = bench.greet('ours');
    for (const kind of ['suspected', 'cleared', 'spoke'] as const) bench.substrate.memberChanged(change(kind, 'a'));
    bench.clock.advance(1000);
    expect(views(ours)).toHaveLength(1);
  });

  it('set no timer if there are no children', () => {
    bench.substrate.memberChanged(change('joined', 'a'));
    expect(bench.clock.pendingTimers).toBe(0);
  });

  it('are discarded if all children leave before they are sent', () => {
    bench.greet('ours').end();
    const ours = bench.greet('ours');
    bench.substrate.memberChanged(change('joined', 'a'));
    ours.end();
    expect(bench.clock.pendingTimers).toBe(0);
    const foreign = bench.greet('foreign', { foreign: true });
    bench.substrate.memberChanged(change('joined', 'b'));
    bench.clock.advance(200);
    expect(syncs(foreign)).toEqual(['b']);
  });
});

describe('a view', () => {
  it('is sent every ten seconds with the current room of each member', () => {
    const ours = bench.greet('ours');
    bench.cluster.members = [infoOf('a')];
    bench.cluster.rooms.set('a', 5);
    bench.greet('another');
    bench.live(10_000);
    const last = ours.of('view').at(-1);
    expect(ours.of('view')).toHaveLength(2);
    expect(last?.members.map(({ id, room }) => [id, room])).toEqual([
      ['self', 98],
      ['a', 5],
    ]);
  });

  it('is encoded once for all children of an enclave', () => {
    const links = ['a', 'b', 'c'].map((id) => bench.greet(id));
    const other = bench.greet('d', { enclave: 'other' });
    bench.live(10_000);
    const [a, b, c] = links.map((link) => link.of('view').at(-1));
    expect([b === a, c === a, other.of('view').at(-1) === a]).toEqual([true, true, false]);
  });

  it("is limited in size, and lists the parent and the child's enclave first", () => {
    const far = Array.from({ length: 100 }, (_, i) => infoOf(`far-${i}`, { enclave: 'other' }));
    const near = Array.from({ length: 20 }, (_, i) => infoOf(`near-${i}`));
    bench.cluster.members = [...far, ...near];
    const [view] = views(bench.greet('child'));
    expect(view).toHaveLength(MAX_VIEW_MEMBERS);
    expect(view?.[0]).toBe('self');
    expect(view?.slice(1, 21).sort()).toEqual(near.map(({ id }) => id).sort());
    expect(new Set(view).size).toBe(MAX_VIEW_MEMBERS);
  });

  it("for a child in another enclave has that enclave's replica count and still lists the parent", () => {
    bench.cluster.members = [infoOf('x', { enclave: 'other' }), infoOf('y', { enclave: 'other' }), infoOf('z')];
    const [view] = bench.greet('child', { enclave: 'other' }).of('view');
    expect(view?.replicas).toBe(2);
    expect(view?.members.map(({ id }) => id).slice(0, 1)).toEqual(['self']);
    expect(
      view?.members
        .map(({ id }) => id)
        .slice(1, 3)
        .sort(),
    ).toEqual(['x', 'y']);
  });

  it('counts voters that the parent has not met', () => {
    bench.cluster.members = [];
    bench.cluster.list = listOf('self a b');
    expect(bench.greet('child').of('view')[0]?.replicas).toBe(3);
  });

  it("lists dead members up to a limit, starting with the child's enclave", () => {
    const far = Array.from({ length: 100 }, (_, i) => infoOf(`far-${i}`, { enclave: 'other' }));
    bench.cluster.dead = [...far, infoOf('near')];
    const dead = bench.greet('child').of('view')[0]?.dead ?? [];
    expect([dead.length, dead[0]?.id]).toEqual([MAX_VIEW_MEMBERS, 'near']);
  });

  it('lists a voter that the parent has not met as dead', () => {
    bench.cluster.members = [infoOf('a')];
    bench.cluster.list = listOf('self a b');
    expect(bench.greet('child').of('view')[0]?.dead).toMatchObject([{ id: 'b', enclave: 'default' }]);
  });

  it('is not sent to a child that is leaving', () => {
    const link = bench.greet('child');
    void bench.substrate.releaseChildren(60_000);
    bench.live(10_000);
    expect(views(link)).toHaveLength(1);
  });
});
