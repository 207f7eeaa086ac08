import { beforeEach, describe, expect, it } from 'vitest';
import { isOurs, type MemberState } from '../../../../src/gossip/peers/member.js';
import { DEAD_MEMORY_MS, MAX_MEMBERS, MemberTable } from '../../../../src/gossip/peers/member-table.js';
import { REFUSALS_TO_EVICT } from '../../../../src/gossip/peers/transitions.js';
import type { NodeInfo } from '../../../../src/wire/message.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

let clock: VirtualClock;
let metrics: ReadableMetrics;
let table: MemberTable;
let events: string[];

beforeEach(() => {
  clock = new VirtualClock();
  metrics = new ReadableMetrics();
  table = new MemberTable({ clock, log: new RecordingLog(), metrics }, SELF);
  events = [];
  table.subscribe(({ kind, member }) => void events.push(`${member.id} ${kind}`));
});

/** A repram-node process has an incarnation. An upstream node has none. */
const ours = (incarnation = 5) => infoOf('a', { incarnation });
const old = () => infoOf('a');
/** The same process as `ours()`, with a later incarnation. */
const refutation = (address = 'a.test', incarnation = 6) =>
  infoOf('a', { address, extension: { incarnation, instance: 'a5' } });

function prove(info: NodeInfo = ours()): void {
  table.learn(info, 'direct');
  table.answered(info.id);
}

function evict(id = 'a'): void {
  clock.advance(1);
  for (let failed = 0; failed < REFUSALS_TO_EVICT; failed++) table.probeFailed(id, true);
  clock.advance(1);
}

const refused = () => table.probeFailed('a', true);
const silent = () => table.probeFailed('a', false);
const accuse = () => table.accuse('a');
const markDead = () => table.markDead('a');
const vouched = () => table.vouched('a');
const answered = () => table.answered('a');
const heard = () => table.heard('a');
const rumour = () => table.learn(ours(), 'hearsay');
const leave = () => table.leave('a');
const replaced = () => table.replaced('a');

/** Removes `a`. The tombstone blocks this and all lower incarnations for an hour. */
function remove(incarnation: number): boolean {
  const removedAtMs = clock.nowMs();
  return table.remove({
    id: 'a',
    incarnation,
    removedAtMs,
    expiresAtMs: removedAtMs + 3_600_000,
    leftMs: 3_600_000,
    by: 'b',
  });
}

/** Resolves once the listeners have received all pending events. */
const delivered = () => Promise.resolve();

const stateOf = (id = 'a'): MemberState | undefined => table.get(id)?.state;

interface Trap {
  readonly name: string;
  readonly given: readonly (() => void)[];
  readonly when: readonly (() => unknown)[];
  readonly state: MemberState;
  readonly incarnation?: number | undefined;
  readonly host?: string;
  readonly told?: readonly string[];
}

const TRAPS: readonly Trap[] = [
  {
    name: 'does not revive a dead member on a message alone, because it may be unreachable',
    given: [() => prove(), () => evict()],
    when: [heard],
    state: 'dead',
    told: ['a spoke'],
  },
  {
    name: 'revives a dead member that sends a message and then answers',
    given: [() => prove(), () => evict()],
    when: [heard, answered],
    state: 'alive',
    told: ['a spoke', 'a returned'],
  },
  {
    name: 'revives a dead member that answers and then sends a message',
    given: [() => prove(), () => evict()],
    when: [answered, heard],
    state: 'alive',
    told: ['a spoke', 'a returned'],
  },
  {
    name: 'does not revive a dead member on its introduction alone',
    given: [() => prove(), () => evict()],
    when: [() => table.learn(ours(), 'direct')],
    state: 'dead',
    told: ['a spoke'],
  },
  {
    name: 'requires a dead member that has moved to answer at its new address',
    given: [() => prove(), () => evict(), answered],
    when: [() => table.learn(refutation('b.test'), 'hearsay'), heard],
    state: 'dead',
    incarnation: 6,
    host: 'b.test',
    told: ['a spoke', 'a spoke'],
  },
  {
    name: 'revives a dead member immediately for a new process, even on hearsay',
    given: [() => prove(), () => evict()],
    when: [() => table.learn(ours(6), 'hearsay')],
    state: 'alive',
    incarnation: 6,
    told: ['a returned'],
  },
  {
    name: 'resets the failed probes when a suspect restarts',
    given: [() => prove(), refused, refused],
    when: [() => table.learn(ours(6), 'direct'), refused],
    state: 'suspect',
    incarnation: 6,
    told: ['a restarted', 'a suspected'],
  },
  {
    name: 'treats a new process at another address as a move',
    given: [() => prove()],
    when: [() => table.learn(infoOf('a', { incarnation: 6, address: 'b.test' }), 'hearsay')],
    state: 'alive',
    incarnation: 6,
    host: 'b.test',
    told: ['a moved'],
  },
  {
    name: 'ignores hearsay about an earlier incarnation of a dead member',
    given: [() => prove(), () => evict()],
    when: [() => table.learn(ours(4), 'hearsay')],
    state: 'dead',
    incarnation: 5,
    told: [],
  },
  {
    name: 'admits an upstream node that introduces itself with the id of a member that left',
    given: [() => prove(), leave],
    when: [() => table.learn(old(), 'direct')],
    state: 'alive',
    incarnation: 5,
    told: ['a joined'],
  },
  {
    name: 'does not revive a member that left on a late message from the same incarnation',
    given: [() => prove(), leave],
    when: [() => table.learn(ours(), 'direct'), heard, answered],
    state: 'left',
    told: [],
  },
  {
    name: 'readmits a member that left if it has a later incarnation',
    given: [() => prove(), leave],
    when: [() => table.learn(ours(6), 'hearsay')],
    state: 'alive',
    incarnation: 6,
    told: ['a returned'],
  },
  {
    name: 'readmits a member that was wrongly marked as replaced when it introduces itself',
    given: [() => prove(), replaced],
    when: [() => table.learn(ours(), 'direct')],
    state: 'alive',
    told: ['a joined'],
  },
  {
    name: 'does not move a healthy member on hearsay',
    given: [() => prove(old())],
    when: [() => table.learn(infoOf('a', { address: 'b.test' }), 'hearsay')],
    state: 'alive',
    host: 'a.test',
    told: [],
  },
  {
    name: 'moves a suspect upstream node on hearsay',
    given: [() => prove(old()), refused],
    when: [() => table.learn(infoOf('a', { address: 'b.test' }), 'hearsay')],
    state: 'suspect',
    host: 'b.test',
    told: ['a moved'],
  },
  {
    name: 'does not move a suspect on hearsay with the same incarnation',
    given: [() => prove(), refused],
    when: [() => table.learn(infoOf('a', { incarnation: 5, address: 'b.test' }), 'hearsay')],
    state: 'suspect',
    host: 'a.test',
    told: [],
  },
  {
    name: 'moves a member that introduces itself from another address',
    given: [() => prove()],
    when: [() => table.learn(infoOf('a', { incarnation: 5, address: 'b.test' }), 'direct')],
    state: 'alive',
    host: 'b.test',
    told: ['a moved'],
  },
  {
    name: 'resets the failed probes when a suspect answers',
    given: [() => prove(), refused, refused, answered],
    when: [refused, refused],
    state: 'suspect',
  },
  {
    name: 'does not evict on timeouts alone, however many',
    given: [() => prove()],
    when: Array.from({ length: 100 }, () => silent),
    state: 'suspect',
    told: ['a suspected'],
  },
  {
    name: 'evicts a suspect that has one failed probe and is marked dead',
    given: [() => prove(), accuse, silent],
    when: [markDead],
    state: 'dead',
    told: ['a evicted'],
  },
  {
    name: 'suspects an accused member without a failed probe',
    given: [() => prove()],
    when: [accuse, accuse],
    state: 'suspect',
    told: ['a suspected'],
  },
  {
    name: 'ignores accusations against a member that has left',
    given: [() => prove(), leave],
    when: [accuse, markDead],
    state: 'left',
    told: [],
  },
  {
    name: 'clears a suspect and resets its failed probes when it answers an indirect probe',
    given: [() => prove(), refused, refused],
    when: [vouched, refused, refused],
    state: 'suspect',
    told: ['a cleared', 'a suspected'],
  },
  {
    name: 'does not reset the failed probes on a refutation',
    given: [() => prove(), refused, refused],
    when: [() => table.learn(refutation(), 'hearsay'), refused],
    state: 'dead',
    incarnation: 6,
    told: ['a refuted', 'a evicted'],
  },
  {
    name: 'resets the failed probes on an answer after a refutation',
    given: [() => prove(), refused, refused],
    when: [() => table.learn(refutation(), 'hearsay'), answered, refused, refused],
    state: 'suspect',
    incarnation: 6,
    told: ['a refuted', 'a suspected'],
  },
  {
    name: 'requires a dead member to answer even if it raises its incarnation',
    given: [() => prove(), () => evict()],
    when: [() => table.learn(refutation(), 'direct')],
    state: 'dead',
    incarnation: 6,
    told: ['a spoke'],
  },
  {
    name: 'keeps the current process if an earlier one is removed',
    given: [() => prove()],
    when: [() => remove(4)],
    state: 'alive',
    told: [],
  },
];

describe('MemberTable', () => {
  it("keeps a manager's slot claim if a root forwards a refutation without that claim", () => {
    const heldSlot = { group: 'managers', size: 3, slot: 1, since: 1 };
    table.learn(infoOf('a', { extension: { incarnation: 5, instance: 'a5', heldSlot } }), 'direct');
    table.learn(infoOf('a', { extension: { incarnation: 6, instance: 'a5' } }), 'hearsay');
    expect(table.get('a')?.extension).toEqual({ incarnation: 6, instance: 'a5', protocol: PROTOCOL, heldSlot });
    table.learn(ours(7), 'hearsay');
    expect(table.get('a')?.extension?.heldSlot).toBeUndefined();
  });

  it.each(TRAPS.map((trap) => [trap.name, trap] as const))('%s', async (_name, trap) => {
    const { given, when, state, incarnation = 0, host, told } = trap;
    for (const step of given) step();
    await delivered();
    events.length = 0;
    for (const step of when) step();
    await delivered();
    expect(stateOf()).toBe(state);
    if (incarnation > 0) expect(table.get('a')?.extension?.incarnation).toBe(incarnation);
    if (host !== undefined) expect(table.get('a')?.address.host).toBe(host);
    if (told !== undefined) expect(events).toEqual(told);
  });

  it.each<[string, readonly (() => unknown)[], boolean]>([
    ['a repram-node process that introduced itself', [], true],
    ['an upstream node that replaced it', [() => table.learn(old(), 'direct')], false],
    ['a repram-node process reported by an upstream node', [() => table.learn(old(), 'hearsay')], true],
    ['a repram-node process that sent a message without node info', [heard, answered], true],
    [
      'an upstream node whose predecessor is still being gossiped about',
      [() => table.learn(old(), 'direct'), rumour],
      false,
    ],
    [
      'a repram-node process that returns and introduces itself',
      [() => table.learn(old(), 'direct'), () => table.learn(ours(), 'direct')],
      true,
    ],
    [
      'a repram-node process that returns by hearsay',
      [() => table.learn(old(), 'direct'), () => table.learn(ours(6), 'hearsay')],
      true,
    ],
    ['an upstream node that arrives after a goodbye', [leave, () => table.learn(old(), 'direct')], false],
  ])('tracks support for the protocol extension: %s', (_name, when, expected) => {
    prove();
    for (const step of when) step();
    const member = table.get('a');
    expect(member && isOurs(member)).toBe(expected);
    expect(member?.extension?.incarnation).toBeGreaterThanOrEqual(5);
  });

  it('moves a suspect upstream node on hearsay, even if it replaced a repram-node process', () => {
    prove();
    table.learn(old(), 'direct');
    refused();
    table.learn(infoOf('a', { address: 'b.test' }), 'hearsay');
    expect(table.get('a')?.address.host).toBe('b.test');
  });

  it("rejects a node with this node's id or address", () => {
    expect(table.learn(infoOf('self', { address: 'elsewhere.test', incarnation: 99 }), 'hearsay')).toBe(false);
    expect(table.learn(infoOf('a', { address: 'self.test' }), 'direct')).toBe(false);
    expect([...table.all()]).toEqual([]);
  });

  it('rejects a node that has no reachable address, from any source', () => {
    expect(table.learn(infoOf('a', { httpPort: 0 }), 'direct')).toBe(false);
    expect(table.learn(infoOf('a', { address: '' }), 'hearsay')).toBe(false);
    expect([...table.all()]).toEqual([]);
  });

  it('notifies listeners asynchronously, with the state after each change', async () => {
    const states: unknown[] = [];
    table.subscribe(({ kind, member, previous }) => void states.push([kind, previous?.state, member.state]));
    prove();
    expect([refused(), answered(), states]).toEqual(['suspected', undefined, []]);
    await delivered();
    expect(states.slice(-2)).toEqual([
      ['suspected', 'alive', 'suspect'],
      ['cleared', 'suspect', 'alive'],
    ]);
  });

  it('lowers the replica count when a member leaves, but not when it is evicted', () => {
    for (const id of ['a', 'b', 'c']) prove(infoOf(id, { incarnation: 1 }));
    prove(infoOf('foreign', { enclave: 'other' }));
    for (const id of ['a', 'b', 'c']) evict(id);
    expect(table.live().map((member) => member.id)).toEqual(['foreign']);
    expect(table.replicaCount()).toBe(4);
    table.leave('a');
    table.replaced('b');
    expect(table.replicaCount()).toBe(2);
  });

  it('does not undo a goodbye if the update announcing that incarnation arrives later', async () => {
    prove();
    table.leave('a', 6);
    await delivered();
    events.length = 0;
    for (const evidence of ['hearsay', 'direct'] as const) table.learn(refutation(), evidence);
    await delivered();
    expect([table.get('a')?.state, table.get('a')?.extension, events]).toEqual(['left', refutation().extension, []]);
    table.learn(refutation('a.test', 7), 'direct');
    expect(table.get('a')?.state).toBe('alive');
  });

  it('reports a removal as new only once, and bars a node that is not yet known', () => {
    expect([remove(5), remove(5)]).toEqual([true, false]);
    expect([table.learn(ours(), 'direct'), table.learn(ours(), 'hearsay'), stateOf()]).toEqual([
      false,
      false,
      undefined,
    ]);
    expect(metrics.value('repram_members_barred_total')).toBe(2);
  });

  it('delays the return after the sixth false eviction by 5 s, and after the seventh by 10 s', () => {
    prove();
    const flap = () => {
      evict();
      heard();
      answered();
      return stateOf();
    };
    const answerAfter = (ms: number) => {
      clock.advance(ms);
      answered();
      return stateOf();
    };
    for (let times = 0; times < 5; times++) expect(flap()).toBe('alive');
    expect([flap(), answerAfter(4990), answerAfter(10)]).toEqual(['dead', 'dead', 'alive']);
    expect([flap(), answerAfter(9990), answerAfter(10)]).toEqual(['dead', 'dead', 'alive']);
    clock.advance(300_000);
    expect(flap()).toBe('alive');
  });

  it('never delays the return of a restarted process', () => {
    prove();
    for (let incarnation = 6; incarnation < 14; incarnation++) {
      evict();
      table.learn(ours(incarnation), 'hearsay');
      expect(stateOf()).toBe('alive');
    }
  });

  it('forgets dead members after a day', () => {
    prove();
    evict();
    clock.advance(DEAD_MEMORY_MS - 2);
    table.forgetDead();
    expect(stateOf()).toBe('dead');
    clock.advance(1);
    table.forgetDead();
    expect(stateOf()).toBeUndefined();
  });

  describe('when full', () => {
    const fill = (from: number) => {
      for (let i = from; i < MAX_MEMBERS; i++) table.learn(infoOf(`m${i}`), 'hearsay');
    };

    it('drops the unverified member that has been dead the longest', () => {
      fill(0);
      for (const id of ['m7', 'm3']) evict(id);
      expect(table.learn(infoOf('newcomer'), 'hearsay')).toBe(true);
      expect([table.get('m7'), table.get('m3')?.state]).toEqual([undefined, 'dead']);
    });

    it('does not let a flood of hearsay lower the replica count', () => {
      prove();
      evict();
      fill(1);
      expect(table.learn(infoOf('newcomer'), 'hearsay')).toBe(false);
      expect([stateOf(), table.replicaCount()]).toEqual(['dead', 2]);
    });
  });

  it('rebuilds its cached lists only if their members change', () => {
    prove();
    const lists = () => [table.live(), table.dead(), table.enclavePeers()];
    const before = lists();
    heard();
    answered();
    table.learn(ours(), 'direct');
    table.learn(ours(), 'hearsay');
    table.forgetDead();
    const after = lists();
    for (const [index, list] of before.entries()) expect(after[index], `list ${index}`).toBe(list);
  });

  it('reports member states in metrics', () => {
    for (const id of ['a', 'b', 'c']) prove(infoOf(id));
    table.probeFailed('a', true);
    evict('b');
    const read = ['active', 'suspect', 'dead'].map((state) => metrics.value(`repram_peers_${state}`));
    expect([...read, metrics.value('repram_peer_evictions_total')]).toEqual([2, 1, 1, 1]);
  });
});

it('a root lets a volunteer move once only helpers reach it, and guards it again when it answers', () => {
  table.setRootList({ roots: [SELF.address], expiresS: 2 ** 32 });
  prove();
  expect(table.learn(refutation('new.test'), 'hearsay')).toBe(false);
  vouched();
  expect(table.guardedAddressOf('a')).toBeUndefined();
  answered();
  expect(table.guardedAddressOf('a')?.host).toBe('a.test');
  vouched();
  table.learn(refutation('new.test'), 'hearsay');
  expect(table.guardedAddressOf('a')?.host).toBe('new.test');
});
