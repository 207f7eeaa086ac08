import { beforeEach, describe, expect, it } from 'vitest';
import { CLOSE, PING_PERIOD_MS, SILENCE_MS } from '../../../../src/tree/ports.js';
import { BRIEF_MS, MAX_BRIEF } from '../../../../src/tree/transient/attachment.js';
import { putOf } from '../../../support/cluster-bench.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

describe('Attachment, when the parent is lost', () => {
  let bench: TransientBench;
  let a: FakeSubstrate;

  beforeEach(async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a', { members: [candidate('b')] });
    await bench.start();
    await bench.clock.run(60_000);
    bench.changes.length = 0;
  });

  it.each<[string, (parent: FakeSubstrate) => void, string]>([
    ['closes', (parent) => parent.link.end(), 'closed'],
    ['closes gracefully', (parent) => parent.link.end(1001), 'closed'],
    ['sends an unreadable frame', (parent) => parent.link.deliver('?'), 'unreadable'],
    ['sends a badly signed frame', (parent) => parent.link.deliver('!'), 'unreadable'],
  ])('attaches to another parent immediately if the parent %s', async (_name, lose, cause) => {
    bench.at('b');
    const nowMs = bench.clock.monotonicMs();
    lose(a);
    await settle();
    expect([bench.state, bench.parentId, bench.clock.monotonicMs()]).toEqual(['attached', 'b', nowMs]);
    expect(a.openLinks).toEqual([]);
    expect(bench.changes).toMatchObject([
      { kind: 'detached', cause, parent: { id: 'a' } },
      { kind: 'attached', cause, parent: { id: 'b' }, durationMs: 0 },
    ]);
    expect(bench.transient.status.reattachments).toEqual({
      counts: { closed: 0, silent: 0, unreadable: 0, goodbye: 0, homeward: 0, minority: 0, [cause]: 1 },
      last: { cause, durationMs: 0, atMs: bench.clock.nowMs() },
    });
    expect(bench.metrics.observations('repram_tree_reattach_seconds', { cause })).toEqual([0]);
  });

  it('reconnects to an upstream node that it only knows from a goodbye', async () => {
    bench = new TransientBench(['x']);
    bench.at('x', { onHello: 'goodbye', alternatives: [candidate('old')] });
    const old = bench.at('old', { isOurs: false, codec: 'json' });
    await bench.start();
    bench.at('x').reach = 'refused';
    old.link.end();
    await settle();
    expect([bench.parentId, old.links.length]).toEqual(['old', 2]);
  });

  it('measures the time until it is attached again', async () => {
    a.reach = 'refused';
    const lostMs = bench.clock.monotonicMs();
    a.link.end();
    await bench.clock.run(100_000);
    expect([bench.state, bench.parentId]).toEqual(['detached', undefined]);
    a.reach = 'open';
    await bench.clock.run(60_000);
    const { last } = bench.transient.status.reattachments;
    expect(last?.durationMs).toBeGreaterThan(100_000);
    const startMs = bench.clock.nowMs() - bench.clock.monotonicMs();
    expect(lostMs + (last?.durationMs ?? 0)).toBeCloseTo((last?.atMs ?? 0) - startMs, 1);
  });

  describe('heartbeat', () => {
    it('pings every 5 s', async () => {
      const { pings } = a.link;
      await bench.clock.run(4 * PING_PERIOD_MS);
      expect(a.link.pings - pings).toBe(4);
    });

    it('terminates a socket that has received nothing for 10 s, and reattaches immediately', async () => {
      a.link.answersPings = false;
      a.view(1);
      const first = a.link;
      await bench.clock.run(SILENCE_MS - 1000);
      expect([bench.state, first.isOpen]).toEqual(['attached', true]);
      await bench.clock.run(2000);
      expect(first.isTerminated).toBe(true);
      expect([bench.state, a.links.length]).toEqual(['attached', 2]);
      expect(bench.transient.status.reattachments.last?.cause).toBe('silent');
    });

    it('keeps the parent as long as any bytes arrive, even of an incomplete frame', async () => {
      a.link.answersPings = false;
      for (let s = 0; s < 60; s += 9) {
        a.link.deliverBytes(1);
        await bench.clock.run(9000);
      }
      expect([bench.state, a.links.length]).toEqual(['attached', 1]);
    });

    it('does not count its own writes as a sign of life', async () => {
      a.link.answersPings = false;
      for (let s = 0; s < 12; s++) {
        bench.write(`k${s}`);
        await bench.clock.run(1000);
      }
      expect(a.links).toHaveLength(2);
    });
  });

  it('backs off if parents keep dropping it right after it attaches', async () => {
    const attached: number[] = [];
    bench.transient.subscribe(({ kind }) => {
      if (kind !== 'attached') return;
      attached.push(bench.clock.monotonicMs());
      queueMicrotask(() => a.link.end());
    });
    bench.at('b', { reach: 'refused' });
    a.link.end();
    await bench.clock.run(600_000);
    expect(attached.slice(0, MAX_BRIEF + 1).every((ms) => ms === attached[0])).toBe(true);
    expect(attached.length).toBeLessThan(60);
  });

  it('does not back off after an attachment that lasted', async () => {
    for (let i = 0; i < 10; i++) {
      a.link.end();
      await settle();
      expect(bench.state).toBe('attached');
      await bench.clock.run(BRIEF_MS);
    }
  });

  it('answers a ping', () => {
    a.say({ type: 'ping', message: { type: 'PING', from: 'a', timestampS: 1, messageId: 'p1', to: 'child' } });
    const timestampS = Math.floor(bench.clock.nowMs() / 1000);
    expect(a.got('pong').map(({ message }) => message)).toEqual([
      { type: 'PONG', from: 'child', timestampS, messageId: 'p1', to: 'a' },
    ]);
  });

  it('ignores unexpected frames', async () => {
    a.say({ type: 'answer', id: 99, status: 'ok', body: new Uint8Array(0) });
    a.say({ type: 'hello', nodeId: 'x', enclave: 'default', address: 'x', httpPort: 1, inbound: false });
    a.say(a.welcome());
    a.link.deliver('{"type":"unknown"}');
    await settle();
    expect([bench.state, a.links.length, bench.changes]).toEqual(['attached', 1, []]);
  });
});

describe('Attachment, when the parent says goodbye', () => {
  let bench: TransientBench;
  let a: FakeSubstrate;
  let b: FakeSubstrate;

  beforeEach(async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a', { alternatives: [candidate('b')] });
    b = bench.at('b');
    await bench.start();
    await bench.clock.run(60_000);
    bench.changes.length = 0;
  });

  it('keeps the old socket until the new parent welcomes it, then says goodbye there and closes it', async () => {
    b.onHello = 'silent';
    a.goodbye();
    await settle();
    expect([bench.state, bench.parentId, a.link.isOpen]).toEqual(['moving', 'a', true]);
    b.say(b.welcome());
    await settle();
    expect([bench.state, bench.parentId]).toEqual(['attached', 'b']);
    expect(a.got('goodbye')).toEqual([{ type: 'goodbye', reason: 'leaving', alternatives: [] }]);
    expect(a.link.closing).toBe(CLOSE.normal);
    expect(bench.changes).toMatchObject([
      { kind: 'detached', cause: 'goodbye', parent: { id: 'a' } },
      { kind: 'attached', cause: 'goodbye', parent: { id: 'b' } },
    ]);
  });

  it('writes to the old parent until the new one welcomes it, then to the new one', async () => {
    b.onHello = 'silent';
    a.goodbye();
    await settle();
    const early = bench.write('early');
    b.say(b.welcome());
    const late = bench.write('late');
    await settle();
    expect(a.got('put').map(({ message }) => message.messageId)).toEqual([early.messageId]);
    expect(b.got('put').map(({ message }) => message.messageId)).toEqual([early.messageId, late.messageId]);
  });

  it('accepts writes from the old parent until its socket has closed', async () => {
    a.link.lingers = true;
    a.goodbye();
    await settle();
    expect([bench.parentId, a.link.closing]).toEqual(['b', CLOSE.normal]);
    a.put(putOf('x', 'm1'));
    await settle();
    expect(bench.received.map(({ messageId }) => messageId)).toEqual(['m1']);
    a.link.end(1000);
    await settle();
    expect([bench.state, bench.parentId]).toEqual(['attached', 'b']);
  });

  it('does not start a second search if the old parent closes the socket', async () => {
    b.onHello = 'silent';
    a.goodbye();
    await settle();
    a.link.end(1001);
    await settle();
    expect([bench.state, b.links.length, bench.transient.status.parent]).toEqual(['greeting', 1, undefined]);
    b.say(b.welcome());
    await settle();
    expect([bench.state, bench.parentId, b.openLinks.length]).toEqual(['attached', 'b', 1]);
    expect(bench.transient.status.reattachments.counts).toMatchObject({ goodbye: 1, closed: 0 });
  });

  it('keeps searching while the old socket is open, without dialling the old parent', async () => {
    b.reach = 'refused';
    a.goodbye();
    await bench.clock.run(60_000);
    expect([bench.state, bench.parentId, a.links.length]).toEqual(['moving', 'a', 1]);
    expect(b.links).toHaveLength(0);
    expect(bench.dialer.dialled.filter((name) => name === 'b.test:8080').length).toBeGreaterThan(3);
    b.reach = 'open';
    await bench.clock.run(60_000);
    expect([bench.state, bench.parentId]).toEqual(['attached', 'b']);
  });

  it('cuts the backoff short and tries all candidates if the old socket closes', async () => {
    b.reach = 'refused';
    a.goodbye();
    await bench.clock.run(100_000);
    expect(bench.state).toBe('moving');
    a.link.end();
    await settle();
    expect([bench.state, bench.parentId, a.links.length]).toEqual(['attached', 'a', 2]);
  });

  it('ignores repeated goodbyes from the same parent', async () => {
    b.reach = 'refused';
    a.goodbye();
    await settle();
    const { length } = bench.dialer.dials;
    for (let i = 0; i < 10; i++) a.goodbye();
    await settle();
    expect(bench.dialer.dials).toHaveLength(length);
  });

  it('backs off if parents keep sending it away', async () => {
    b.alternatives = [candidate('a')];
    bench.transient.subscribe(({ kind, parent }) => {
      if (kind === 'attached') queueMicrotask(() => bench.at(parent.id).goodbye());
    });
    a.goodbye();
    await bench.clock.run(60_000);
    expect(a.links.length + b.links.length).toBeLessThan(40);
    expect(bench.openLinks.length).toBeLessThanOrEqual(2);
  });

  describe('returning to its own enclave', () => {
    beforeEach(async () => {
      bench = new TransientBench(['f']);
      bench.at('f', { enclave: 'other', members: [candidate('home')] });
      bench.at('home');
    });

    it('moves as soon as its parent, an upstream node, announces a member of its own enclave', async () => {
      const f = bench.at('f', { isOurs: false, codec: 'json', members: [candidate('f', { enclave: 'other' })] });
      await bench.start();
      await settle();
      expect([bench.state, bench.parentId]).toEqual(['attached', 'f']);
      const nodeInfo = { id: 'home', address: 'home.test', port: 0, httpPort: 8080, enclave: 'default' };
      f.say({ type: 'topology_sync', message: { type: 'SYNC', from: 'f', timestampS: 1, messageId: '', nodeInfo } });
      await settle();
      expect(bench.parentId).toBe('home');
    });

    it('starts with a short backoff, however long it was detached before', async () => {
      const home = bench.at('home', { reach: 'refused' });
      const f = bench.at('f', { reach: 'refused' });
      await bench.start();
      await bench.clock.run(600_000);
      f.reach = 'open';
      while (bench.parentId === undefined) await bench.clock.run(10);
      home.reach = 'open';
      await bench.clock.run(300);
      expect(bench.parentId).toBe('home');
    });

    it('accepts any parent if its temporary parent is lost or says goodbye', async () => {
      bench.at('home').reach = 'silent';
      bench.seeds = ['f', 'g'];
      bench.at('g', { enclave: 'other' });
      await bench.start();
      expect(bench.state).toBe('moving');
      const first = bench.parentId ?? '';
      bench.at(first).link.end();
      await settle();
      const second = bench.parentId ?? '';
      expect([first, second].sort()).toEqual(['f', 'g']);
      bench.at(second).goodbye();
      await bench.clock.run(1000);
      expect(bench.parentId).toBe(first);
    });

    it('stays with its parent if it knows no node in its own enclave', async () => {
      bench.at('f').members = [candidate('g', { enclave: 'third' })];
      await bench.start();
      await bench.clock.run(60_000);
      expect([bench.state, bench.parentId, bench.dialer.dials.length]).toEqual(['attached', 'f', 1]);
    });
  });
});
