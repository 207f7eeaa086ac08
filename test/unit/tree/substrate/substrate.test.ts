import { afterEach, describe, expect, it } from 'vitest';
import type { DecodedFrame } from '../../../../src/tree/frame.js';
import { MIN_CHILDREN } from '../../../../src/tree/substrate/alternatives.js';
import { MAX_WAITING_SOCKETS } from '../../../../src/tree/substrate/substrate.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { infoOf, putOf } from '../../../support/cluster-bench.js';
import { MALFORMED } from '../../../support/fake-link-substrate.js';
import { helloOf, SubstrateBench } from '../../../support/substrate-bench.js';

let bench = new SubstrateBench();

afterEach(() => {
  bench.substrate.stop();
  expect(bench.clock.pendingTimers).toBe(0);
  bench = new SubstrateBench();
});

const PUT: DecodedFrame = { type: 'put', message: putOf('child', 'm1') };
const PING: DecodedFrame = {
  type: 'ping',
  message: { type: 'PING', from: 'child', timestampS: 1, messageId: 'p1', to: 'self' },
};

const closings = (name: string, cause: string): number => bench.metrics.value(name, { cause });

it.each([
  ['listed', 'still a member'],
  ['other', 'id taken'],
])('the %s process with the id of a live member gets "%s"', (instance, reason) => {
  const extension = { incarnation: 1, instance: 'listed', protocol: PROTOCOL };
  bench.cluster.members = [{ id: 'a', address: 'a.test', port: 9090, httpPort: 8080, enclave: 'default', extension }];
  expect([bench.greet('a', { instance }).of('goodbye')[0]?.reason, bench.ids]).toEqual([reason, []]);
});

describe('a contested id', () => {
  it('stays with the old socket if that answers the ping', () => {
    const old = bench.greet('child');
    const link = bench.greet('child');
    expect([old.pings, link.sent, link.ending]).toEqual([1, [], undefined]);
    bench.clock.advance(1999);
    old.pong();
    expect(link.of('goodbye').map(({ reason }) => reason)).toEqual(['id taken']);
    expect([link.code, old.ending, bench.ids]).toEqual([1008, undefined, ['child']]);
    bench.live(5000);
    expect(old.ending).toBeUndefined();
  });

  it('is taken over if the old socket does not answer within two seconds', () => {
    const old = bench.greet('child');
    const link = bench.greet('child');
    bench.clock.advance(1999);
    expect([old.ending, link.sent]).toEqual([undefined, []]);
    bench.clock.advance(1);
    expect([old.code, link.types]).toEqual(['terminated', ['welcome', 'view']]);
    expect(bench.story).toEqual(['attached child admitted', 'detached child ousted', 'attached child rival-gone']);
    old.pong();
    old.receive(PUT);
    old.end();
    expect([bench.ids, bench.cluster.proxied, link.ending]).toEqual([['child'], [], undefined]);
  });

  it('is taken over immediately if the same process reconnects', () => {
    const old = bench.greet('child', { instance: 'same' });
    const link = bench.greet('child', { instance: 'same' });
    expect([old.pings, old.code, link.types[0]]).toEqual([0, 'terminated', 'welcome']);
    expect(bench.ids).toEqual(['child']);
  });

  it('is not decided by a pong from the challenger', () => {
    const old = bench.greet('child');
    const link = bench.greet('child');
    link.pong();
    expect([link.sent, link.ending]).toEqual([[], undefined]);
    bench.clock.advance(2000);
    expect([old.code, link.types[0]]).toEqual(['terminated', 'welcome']);
  });

  it('stays with the old socket if that is receiving a large frame', () => {
    const old = bench.greet('child');
    const link = bench.greet('child');
    old.trickle();
    bench.clock.advance(2000);
    expect([old.ending, link.code]).toEqual([undefined, 1008]);
  });

  it.each<[string, (old: ReturnType<SubstrateBench['open']>) => void]>([
    ['closes', (old) => old.end()],
    ['says goodbye', (old) => old.receive({ type: 'goodbye', reason: '', alternatives: [] })],
    ['violates the protocol', (old) => old.receiveData(MALFORMED)],
  ])('is taken over immediately if the old socket %s', (_name, act) => {
    const old = bench.greet('child');
    const link = bench.greet('child');
    act(old);
    expect(link.types).toEqual(['welcome', 'view']);
    old.end();
    expect(bench.ids).toEqual(['child']);
  });

  it('is freed from a dead socket even if the challenger has left', () => {
    const old = bench.greet('child');
    const link = bench.greet('child');
    link.end();
    bench.clock.advance(2000);
    expect([old.code, bench.ids]).toEqual(['terminated', []]);
    expect(bench.greet('child').types[0]).toBe('welcome');
  });

  it('goes to the next challenger if the first one leaves', () => {
    const old = bench.greet('child');
    bench.greet('child').end();
    bench.clock.advance(500);
    const next = bench.greet('child');
    expect([next.sent, old.pings]).toEqual([[], 1]);
    bench.clock.advance(1500);
    expect([old.code, next.types[0], bench.ids]).toEqual(['terminated', 'welcome', ['child']]);
  });

  it('goes to the first of two simultaneous challengers', () => {
    bench.greet('child');
    const first = bench.greet('child');
    const second = bench.greet('child');
    expect([second.code, second.of('goodbye')[0]?.reason]).toEqual([1008, 'id taken']);
    bench.clock.advance(2000);
    expect(first.types[0]).toBe('welcome');
  });

  it("makes the substrate ignore the challenger's frames, except for a second hello", () => {
    bench.greet('child');
    const link = bench.greet('child');
    link.receive(PUT);
    link.receive(PING);
    expect([bench.cluster.proxied, link.sent, link.ending]).toEqual([[], [], undefined]);
    link.receive(helloOf('child'));
    expect([link.code, bench.ids]).toEqual([1008, ['child']]);
  });

  it('can be taken over even if the substrate is full', () => {
    bench = new SubstrateBench({ maxChildren: 1 });
    const old = bench.greet('child');
    const link = bench.greet('child');
    bench.clock.advance(2000);
    expect([old.code, link.types[0], bench.substrate.room]).toEqual(['terminated', 'welcome', 0]);
  });
});

describe('admission', () => {
  it('rejects a child and suggests alternatives if the substrate is full', () => {
    bench = new SubstrateBench({ maxChildren: 2 });
    bench.cluster.members = [infoOf('a'), infoOf('full'), infoOf('far', { enclave: 'other' })];
    bench.cluster.rooms.set('a', 3).set('full', 0);
    bench.greet('one');
    bench.greet('two');
    expect(bench.substrate.room).toBe(0);
    const link = bench.greet('three');
    expect(link.of('goodbye')).toEqual([
      {
        type: 'goodbye',
        reason: 'at capacity',
        alternatives: [
          { id: 'a', address: 'a.test', httpPort: 8080, enclave: 'default', room: 3 },
          { id: 'far', address: 'far.test', httpPort: 8080, enclave: 'other' },
        ],
      },
    ]);
    expect([link.code, bench.ids]).toEqual([1000, ['one', 'two']]);
  });

  it('rejects a child from another cluster, but accepts one without a cluster name', () => {
    bench = new SubstrateBench({ cluster: 'blue' });
    const extension = (cluster: string) => ({
      incarnation: 1,
      instance: 'p',
      sentMs: bench.clock.nowMs(),
      protocol: PROTOCOL,
      cluster,
    });
    const link = bench.greet('green', { extension: extension('green') });
    expect([link.code, link.of('goodbye')[0]?.reason]).toEqual([1008, 'of another cluster']);
    bench.greet('blue', { extension: extension('blue') });
    bench.greet('nameless');
    expect([bench.ids, bench.cluster.foreigners]).toEqual([['blue', 'nameless'], ['green']]);
  });

  it.each([1, 18])('refuses a child of protocol %i until it has been upgraded', (protocol) => {
    const extension = { incarnation: 1, instance: 'p', sentMs: bench.clock.nowMs(), protocol };
    const link = bench.greet('old', { extension });
    expect([link.code, link.sent, bench.ids]).toEqual([1008, [], []]);
    expect(bench.tooOld.recent).toEqual([{ id: 'old', where: 'child.test:8080' }]);
    bench.greet('old', { extension: { ...extension, protocol: 19 } });
    expect([bench.ids, bench.tooOld.recent]).toEqual([['old'], []]);
  });

  it('redirects a repram-node child once if another member has much more room', () => {
    const first = Array.from({ length: MIN_CHILDREN }, (_, index) => `c${index}`);
    for (const id of first) bench.greet(id);
    bench.cluster.members = [infoOf('a'), infoOf('b')];
    bench.cluster.rooms.set('a', 95).set('b', 91);
    const link = bench.greet('child');
    expect(link.of('goodbye')).toEqual([
      {
        type: 'goodbye',
        reason: 'more room elsewhere',
        alternatives: [{ id: 'a', address: 'a.test', httpPort: 8080, enclave: 'default', room: 95 }],
      },
    ]);
    expect([link.code, bench.ids]).toEqual([1000, first]);
    const extension = {
      incarnation: 1,
      instance: 'p',
      sentMs: bench.clock.nowMs(),
      protocol: PROTOCOL,
      isRedirected: true as const,
    };
    bench.greet('child', { extension });
    bench.greet('old', { foreign: true });
    expect(bench.ids).toEqual([...first, 'child', 'old']);
    expect(closings('repram_tree_turned_away_total', 'elsewhere')).toBe(1);
  });

  it('does not redirect children that are already attached', () => {
    for (let index = 0; index < MIN_CHILDREN; index++) bench.greet(`c${index}`);
    const link = bench.greet('child', { instance: 'p' });
    bench.cluster.members = [infoOf('a')];
    bench.cluster.rooms.set('a', 99);
    bench.live(20_000);
    expect(link.of('goodbye')).toEqual([]);
    // A process that reconnects gets its own slot back.
    bench.greet('child', { instance: 'p' });
    expect(bench.ids).toHaveLength(MIN_CHILDREN + 1);
    expect(bench.story.at(-1)).toBe('attached child rival-gone');
  });

  it('gives a rejected upstream node time to read the goodbye', () => {
    bench = new SubstrateBench({ maxChildren: 0 });
    const link = bench.greet('child', { foreign: true });
    expect([link.types, link.ending]).toEqual([['goodbye'], undefined]);
    link.receive(PUT);
    bench.clock.advance(500);
    expect(link.ending).toEqual({ code: 1000, atMs: 500 });
    expect(bench.cluster.proxied).toEqual([]);
  });

  it('leaves no timer if a rejected child closes the socket first', () => {
    bench = new SubstrateBench({ maxChildren: 0 });
    bench.greet('child', { foreign: true }).end();
    expect(bench.clock.pendingTimers).toBe(0);
  });
});

describe('the waiting room', () => {
  it('rejects sockets while it is full, and accepts them again when there is space', () => {
    const links = Array.from({ length: MAX_WAITING_SOCKETS }, () => bench.open());
    expect(bench.substrate.mayAccept).toBe(false);
    const late = bench.open();
    expect(late.code).toBe(1013);
    late.receive(helloOf('late'));
    expect(bench.ids).toEqual([]);
    expect(bench.metrics.value('repram_tree_sockets_crowded_out_total')).toBe(1);
    links[0]?.receive(helloOf('child'));
    expect(bench.substrate.mayAccept).toBe(true);
    expect(bench.open().ending).toBeUndefined();
  });

  it('counts a closing socket until it has closed', () => {
    const links = Array.from({ length: MAX_WAITING_SOCKETS }, () => bench.open());
    bench.clock.advance(5000);
    expect(links.every((link) => link.code === 1008)).toBe(true);
    expect(bench.substrate.mayAccept).toBe(false);
    bench.endClosed();
    expect(bench.substrate.mayAccept).toBe(true);
    expect(bench.metrics.value('repram_tree_sockets_waiting')).toBe(0);
  });

  it('does not count attached children', () => {
    bench = new SubstrateBench({ maxChildren: 1000 });
    for (let i = 0; i < MAX_WAITING_SOCKETS + 10; i++) bench.greet(`child-${i}`);
    expect(bench.ids).toHaveLength(MAX_WAITING_SOCKETS + 10);
    expect(bench.substrate.mayAccept).toBe(true);
  });
});

describe('stop', () => {
  it('closes every socket and cancels every timer', async () => {
    const waiting = bench.open();
    const attached = bench.greet('child');
    const contesting = bench.greet('child');
    bench.cluster.members = [infoOf('a')];
    bench.substrate.stop();
    expect([waiting.code, attached.code, contesting.code]).toEqual([1001, 1001, 1001]);
    expect([bench.clock.pendingTimers, bench.ids, bench.substrate.room]).toEqual([0, [], 0]);
    for (const link of [waiting, attached, contesting]) link.end();
    expect(bench.open().code).toBe(1001);
    expect(bench.substrate.mayAccept).toBe(false);
    await bench.substrate.releaseChildren(1000);
  });

  it('has nothing to clean up after all children have left', () => {
    for (let i = 0; i < 20; i++) bench.greet(`child-${i}`, i % 2 === 0 ? { foreign: true } : {});
    bench.greet('child-0');
    bench.live(3000);
    for (let i = 0; i < 20; i++) bench.greet(`child-${i}`);
    bench.clock.advance(20_000);
    bench.endClosed();
    expect([bench.ids, bench.clock.pendingTimers]).toEqual([[], 0]);
    expect(bench.metrics.value('repram_tree_sockets_waiting')).toBe(0);
    expect(bench.metrics.value('repram_tree_children')).toBe(0);
  });
});
