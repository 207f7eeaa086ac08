import { afterEach, describe, expect, it } from 'vitest';
import { FULL_BUDGETS } from '../../../../src/ports/budgets.js';
import { MAX_QUEUED_BYTES } from '../../../../src/tree/substrate/child-socket.js';
import { MAX_QUEUED_BYTES_OF_ALL } from '../../../../src/tree/substrate/children.js';
import { infoOf, putOf } from '../../../support/cluster-bench.js';
import { SubstrateBench } from '../../../support/substrate-bench.js';
import { settle } from '../../../support/virtual-clock.js';

let bench = new SubstrateBench();

afterEach(() => {
  bench.substrate.stop();
  expect(bench.clock.pendingTimers).toBe(0);
  bench = new SubstrateBench();
});

/** Starts releasing all children. `isOver` becomes true when that has finished. */
function release(timeoutMs = 10_000): { isOver: boolean } {
  const leaving = { isOver: false };
  void bench.substrate.releaseChildren(timeoutMs).then(() => {
    leaving.isOver = true;
  });
  return leaving;
}

const MOVED = { type: 'goodbye', reason: 'moved', alternatives: [] } as const;

const PUT = putOf('member', 'm1');

describe('heartbeat', () => {
  it('pings every five seconds', () => {
    const link = bench.greet('child');
    bench.live(4000);
    expect(link.pings).toBe(0);
    bench.live(1000);
    expect(link.pings).toBe(1);
    bench.live(20_000);
    expect(link.pings).toBe(5);
  });

  it('terminates a child that sends nothing for ten seconds', () => {
    const link = bench.greet('child');
    bench.clock.advance(9999);
    expect(link.ending).toBeUndefined();
    bench.clock.advance(1);
    expect([link.ending, bench.ids]).toEqual([{ code: 'terminated', atMs: 10_000 }, []]);
    expect(bench.story).toEqual(['attached child admitted', 'detached child silent']);
  });

  it('counts bytes of an incomplete frame as a sign of life', () => {
    const link = bench.greet('child');
    for (let i = 0; i < 10; i++) {
      bench.clock.advance(9000);
      link.trickle();
    }
    expect(bench.ids).toEqual(['child']);
  });

  it('does not count outgoing frames as a sign of life', () => {
    const link = bench.greet('child');
    for (let i = 0; i < 100; i++) {
      bench.sendDown(putOf('member', `m${i}`));
      bench.clock.advance(100);
    }
    expect(link.code).toBe('terminated');
  });

  it('does not blame children for time during which this node was paused', () => {
    const link = bench.greet('child');
    bench.live(3000);
    bench.clock.standStill(30_000);
    bench.clock.advance(1000);
    expect(link.ending).toBeUndefined();
    bench.clock.advance(7000);
    expect(link.ending).toBeUndefined();
    bench.clock.advance(2000);
    expect(link.code).toBe('terminated');
  });

  it('stops when the last child leaves and restarts with the next child', () => {
    bench.greet('child').end();
    expect(bench.clock.pendingTimers).toBe(0);
    const link = bench.greet('child');
    bench.clock.advance(10_000);
    expect(link.code).toBe('terminated');
  });
});

describe('a slow child', () => {
  it('is disconnected at the first write after its queue exceeds the limit', () => {
    const link = bench.greet('child');
    link.bytesQueued = MAX_QUEUED_BYTES;
    bench.sendDown(PUT);
    expect([link.of('put').length, link.ending]).toEqual([1, undefined]);
    link.bytesQueued = MAX_QUEUED_BYTES + 1;
    bench.sendDown(putOf('member', 'm2'));
    expect(link.of('put')).toHaveLength(1);
    expect(link.of('goodbye')).toEqual([{ type: 'goodbye', reason: 'too slow', alternatives: [] }]);
    expect([link.code, bench.ids]).toEqual([1013, []]);
  });

  it('is terminated if it is already leaving', () => {
    const link = bench.greet('child');
    void bench.substrate.releaseChildren(5000);
    link.bytesQueued = MAX_QUEUED_BYTES + 1;
    bench.sendDown(PUT);
    expect(link.code).toBe('terminated');
  });

  it('is disconnected if it sends requests without reading', () => {
    const link = bench.greet('child');
    link.bytesQueued = MAX_QUEUED_BYTES + 1;
    link.receive({ type: 'ask', id: 1, kind: 'replica', body: new Uint8Array() });
    expect([link.code, bench.ids]).toEqual([1013, []]);
  });

  it('is disconnected, slowest first, until all queues together fit the limit', () => {
    const each = 14 * 1024 * 1024;
    const links = Array.from({ length: 20 }, (_, i) => bench.greet(`child-${i}`));
    for (const [i, link] of links.entries()) link.bytesQueued = each + i;
    bench.sendDown(PUT);
    // 280 MiB are queued. 18 queues of 14 MiB fit into 256 MiB, but 19 don't.
    expect(links.map((link) => link.code ?? 'open')).toEqual([...Array(18).fill('open'), 1013, 1013]);
    expect(bench.metrics.value('repram_tree_queues_relieved_total')).toBe(2);
    expect(bench.metrics.value('repram_tree_queued_bytes')).toBeLessThanOrEqual(MAX_QUEUED_BYTES_OF_ALL);
  });

  it('is disconnected on a small node for frames queued for it alone, but not for shared writes', () => {
    bench = new SubstrateBench({ budgets: { ...FULL_BUDGETS, children: 1 } });
    const reading = bench.greet('reading');
    const stalled = bench.greet('stalled');
    // The first child has read its welcome by the time this write is sent, and the second hasn't.
    stalled.bytesQueued = MAX_QUEUED_BYTES;
    bench.sendDown(PUT);
    reading.bytesQueued = MAX_QUEUED_BYTES;
    bench.sendDown(putOf('member', 'm2'));
    expect(bench.ids).toEqual(['reading']);
  });

  it('stays attached while the per-child and total limits are met', () => {
    const links = Array.from({ length: 16 }, (_, i) => bench.greet(`child-${i}`));
    for (const link of links) link.bytesQueued = MAX_QUEUED_BYTES;
    bench.sendDown(PUT);
    expect(bench.ids).toHaveLength(16);
  });
});

describe('releasing all children', () => {
  it('finishes immediately if there are none', async () => {
    const waiting = bench.open();
    const leaving = release();
    await settle();
    expect([leaving.isOver, waiting.code]).toEqual([true, 1001]);
  });

  it('says goodbye with alternatives, and finishes when every child has left', async () => {
    bench.cluster.members = [infoOf('a')];
    const links = ['one', 'two', 'three'].map((id) => bench.greet(id));
    const leaving = release();
    for (const link of links) {
      expect(link.of('goodbye').map(({ reason, alternatives }) => [reason, alternatives.map(({ id }) => id)])).toEqual([
        ['shutdown', ['a']],
      ]);
      expect(link.ending).toBeUndefined();
    }
    links[0]?.receive(MOVED);
    links[1]?.end();
    await settle();
    expect([leaving.isOver, bench.ids, links[0]?.code]).toEqual([false, ['three'], 1000]);
    links[2]?.receive(MOVED);
    await settle();
    expect([leaving.isOver, bench.ids, bench.clock.pendingTimers]).toEqual([true, [], 0]);
  });

  it('closes the remaining sockets at the timeout', async () => {
    const link = bench.greet('child');
    const leaving = release(3000);
    await bench.clock.run(2999);
    expect([leaving.isOver, link.ending]).toEqual([false, undefined]);
    await bench.clock.run(1);
    expect([leaving.isOver, link.ending]).toEqual([true, { code: 1001, atMs: 3000 }]);
    expect(bench.story.at(-1)).toBe('detached child drain-over');
  });

  it('disconnects upstream nodes after half a second', async () => {
    const foreign = bench.greet('foreign', { foreign: true });
    const ours = bench.greet('ours');
    const leaving = release();
    expect(foreign.of('goodbye')[0]?.reason).toBe('shutdown');
    await bench.clock.run(499);
    expect(foreign.ending).toBeUndefined();
    await bench.clock.run(1);
    expect([foreign.ending, ours.ending, leaving.isOver]).toEqual([{ code: 1001, atMs: 500 }, undefined, false]);
    ours.receive(MOVED);
    await settle();
    expect(leaving.isOver).toBe(true);
  });

  it('rejects new children and suggests alternatives', () => {
    bench.cluster.members = [infoOf('a')];
    bench.greet('child');
    release();
    expect(bench.substrate.room).toBe(0);
    for (const id of ['new', 'child']) {
      const link = bench.greet(id);
      expect(link.of('goodbye').map(({ reason, alternatives }) => [reason, alternatives.length])).toEqual([
        ['shutdown', 1],
      ]);
      expect(link.code).toBe(1000);
    }
    expect(bench.ids).toEqual(['child']);
  });

  it('closes the challenger of a contested id without admitting it', () => {
    const old = bench.greet('child');
    const challenger = bench.greet('child');
    release();
    expect([challenger.code, old.of('goodbye').length]).toEqual([1001, 1]);
    old.end();
    expect([bench.ids, challenger.sent]).toEqual([[], []]);
  });

  it('terminates a child that stops responding meanwhile', async () => {
    const link = bench.greet('child');
    const leaving = release(60_000);
    await bench.clock.run(10_000);
    expect([link.code, leaving.isOver]).toEqual(['terminated', true]);
  });

  it('joins the running release if it is requested twice', async () => {
    const link = bench.greet('child');
    const first = release();
    const second = release(1);
    await bench.clock.run(10);
    expect([link.of('goodbye').length, first.isOver, second.isOver, link.ending]).toEqual([1, false, false, undefined]);
    link.receive(MOVED);
    await settle();
    expect([first.isOver, second.isOver]).toEqual([true, true]);
  });

  it('finishes if the node stops meanwhile', async () => {
    const link = bench.greet('child');
    const leaving = release();
    bench.substrate.stop();
    await settle();
    expect([leaving.isOver, link.code]).toEqual([true, 1001]);
  });
});
