import { afterEach, describe, expect, it, vi } from 'vitest';
import type { DecodedFrame } from '../../../../src/tree/frame.js';
import { FRAMES_PER_SECOND } from '../../../../src/tree/frame.js';
import { FRAME_BURST, MAX_HELLO_LENGTH } from '../../../../src/tree/substrate/child-socket.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { NO_PURGES } from '../../../../src/wire/purge-stamp.js';
import { infoOf, putOf, SELF } from '../../../support/cluster-bench.js';
import { MALFORMED, UNSIGNED } from '../../../support/fake-link-substrate.js';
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

describe('hello', () => {
  it('from a repram-node is answered with a welcome and a view of the cluster', () => {
    bench.cluster.members = [infoOf('a'), infoOf('far', { enclave: 'other' })];
    bench.cluster.rooms.set('a', 7);
    const link = bench.greet('child');
    expect(link.types).toEqual(['welcome', 'view']);
    const [welcome] = link.of('welcome');
    expect(welcome?.parentId).toBe('self');
    expect(welcome?.depth).toBe(1);
    expect(welcome?.topology.map(({ id }) => id)).toEqual(['self', 'a', 'far']);
    expect(welcome?.extension).toEqual({
      protocol: PROTOCOL,
      purges: NO_PURGES,
      incarnation: SELF.incarnation,
      instance: SELF.instance,
      majority: true,
      maxTtlSeconds: 600,
      sentMs: bench.clock.nowMs(),
      clockMs: bench.clock.nowMs(),
    });
    expect(link.of('view')).toEqual([
      {
        type: 'view',
        replicas: 2,
        maxTtlSeconds: 600,
        members: [
          { id: 'self', address: 'self.test', httpPort: 8080, enclave: 'default', room: 99 },
          { id: 'a', address: 'a.test', httpPort: 8080, enclave: 'default', room: 7 },
          { id: 'far', address: 'far.test', httpPort: 8080, enclave: 'other' },
        ],
      },
    ]);
    expect(bench.story).toEqual(['attached child admitted']);
    expect(bench.substrate.children).toEqual([
      {
        id: 'child',
        instance: expect.stringMatching(/^child-/),
        enclave: 'default',
        codec: 'json',
        ours: true,
        sinceMs: 0,
        remote: '192.0.2.1',
      },
    ]);
  });

  it('is answered with the cluster time', () => {
    bench.own.follow({ ms: bench.clock.nowMs() + 400_000, logical: 0 });
    const extension = { incarnation: 1, instance: 'p', sentMs: 1, protocol: PROTOCOL };
    const [welcome] = bench.greet('child', { extension }).of('welcome');
    expect(welcome?.extension?.sentMs).toBe(bench.clock.nowMs() + 400_000);
  });

  it('from an upstream node is answered without extensions or a view', () => {
    const link = bench.greet('child', { foreign: true });
    expect(link.types).toEqual(['welcome', 'topology_sync']);
    expect(link.of('welcome')[0]).not.toHaveProperty('extension');
    expect(bench.substrate.children[0]?.ours).toBe(false);
  });

  it('closes the socket if it is sent twice', () => {
    const link = bench.greet('child');
    link.receive(helloOf('another'));
    expect(link.code).toBe(1008);
    expect(bench.story).toEqual(['attached child admitted', 'detached child hello-again']);
  });

  it('must arrive within five seconds, or the socket is closed', () => {
    const link = bench.open();
    bench.clock.advance(4999);
    expect(link.ending).toBeUndefined();
    bench.clock.advance(1);
    expect(link.code).toBe(1008);
    link.receive(helloOf('child'));
    expect(bench.ids).toEqual([]);
  });

  it.each<[string, (link: ReturnType<SubstrateBench['open']>) => void, number]>([
    ['a write', (link) => link.receive(PUT), 1008],
    ['a ping', (link) => link.receive(PING), 1008],
    ['an unknown frame', (link) => link.receive({ type: 'unknown' }), 1008],
    ['an unreadable frame', (link) => link.receiveData(MALFORMED), 1008],
    ['a badly signed frame', (link) => link.receiveData(UNSIGNED), 1008],
    ['a goodbye', (link) => link.receive({ type: 'goodbye', reason: '', alternatives: [] }), 1000],
  ])('is ignored after %s, which closes the socket', (_name, act, code) => {
    const link = bench.open();
    act(link);
    link.receive(helloOf('child'));
    expect([link.code, link.sent, bench.ids]).toEqual([code, [], []]);
    expect(bench.cluster.proxied).toEqual([]);
  });

  it('is rejected without decoding if it is oversized', () => {
    const decode = vi.spyOn(bench.codec, 'decode');
    const link = bench.open();
    link.receiveData('x'.repeat(MAX_HELLO_LENGTH + 1));
    expect([link.code, decode.mock.calls.length]).toEqual([1008, 0]);
    const child = bench.greet('child');
    child.receiveData('x'.repeat(MAX_HELLO_LENGTH + 1));
    expect(decode.mock.lastCall?.[0]).toHaveLength(MAX_HELLO_LENGTH + 1);
  });

  it('is rejected if it is too old', () => {
    bench.isRecent = false;
    const link = bench.greet('child');
    expect([link.code, link.sent, bench.ids]).toEqual([1008, [], []]);
    bench.isRecent = true;
    bench.greet('child');
    expect(bench.ids).toEqual(['child']);
  });
});

describe('an attached child', () => {
  it.each([
    ['another process', 'other', []],
    ['its own process', 'same', ['child']],
  ])("keeps a live member's id only if they are one process: %s", (_, instance, ids) => {
    bench.greet('child', { instance: 'same' });
    bench.cluster.members = [{ ...infoOf('child'), extension: { incarnation: 1, instance } }];
    bench.substrate.memberChanged({ kind: 'recovered', member: bench.cluster.cluster.members.get('child') });
    expect(bench.ids).toEqual(ids);
  });

  it('is detached when it says goodbye', () => {
    const link = bench.greet('child');
    link.receive({ type: 'goodbye', reason: 'moved', alternatives: [] });
    expect([link.code, bench.ids]).toEqual([1000, []]);
    link.receive(PUT);
    expect(bench.cluster.proxied).toEqual([]);
  });

  it('is detached when its socket closes', () => {
    const link = bench.greet('child');
    link.end();
    expect([bench.ids, bench.story[1]]).toEqual([[], 'detached child ended']);
    expect(closings('repram_tree_detached_total', 'ended')).toBe(1);
  });

  it.each([MALFORMED, UNSIGNED])('is disconnected if it sends an unreadable frame: %s', (data) => {
    const link = bench.greet('child');
    link.receiveData(data);
    expect([link.code, bench.ids]).toEqual([1008, []]);
  });

  it('gets a pong from this node for its ping', () => {
    const link = bench.greet('child');
    link.receive(PING);
    expect(link.of('pong').map(({ message }) => [message.from, message.to])).toEqual([['self', 'child']]);
  });

  it('stays attached if it sends frames that a parent does not handle', () => {
    const link = bench.greet('child');
    const before = link.sent.length;
    link.receive({ type: 'unknown' });
    link.receive({ type: 'view', replicas: 1, members: [] });
    link.receive({ type: 'welcome', parentId: 'x', topology: [], depth: 1 });
    const ack = { type: 'ACK', from: 'child', timestampS: 1, messageId: 'm', to: 'self', key: 'k' } as const;
    link.receive({ type: 'ack', message: ack });
    link.receive({ type: 'answer', id: 1, status: 'ok', body: new Uint8Array() });
    expect([link.sent.length, link.ending, bench.ids]).toEqual([before, undefined, ['child']]);
  });
});

describe('a flood of frames', () => {
  const unknown: DecodedFrame = { type: 'unknown' };

  it('disconnects an attached child', () => {
    const link = bench.greet('child');
    // The hello counts as the first frame.
    for (let i = 1; i < FRAME_BURST; i++) link.receive(unknown);
    expect(link.ending).toBeUndefined();
    link.receive(unknown);
    expect(link.of('goodbye').map(({ reason }) => reason)).toEqual(['too many frames']);
    expect([link.code, bench.ids]).toEqual([1008, []]);
  });

  it('counts 16 batched reads as one frame', () => {
    const link = bench.greet('child');
    const reads = Array.from({ length: 64 }, (_, id) => ({ id, key: 'k' }));
    for (let i = 1; i < FRAME_BURST - 7; i++) link.receive(unknown);
    link.receive({ type: 'reads', reads });
    expect(link.ending).toBeUndefined();
    link.receive({ type: 'reads', reads });
    expect(link.of('goodbye').map(({ reason }) => reason)).toEqual(['too many frames']);
  });

  it('is tolerated at the allowed rate', () => {
    const link = bench.greet('child');
    for (let second = 0; second < 5; second++) {
      for (let i = 0; i < FRAMES_PER_SECOND; i++) link.receive(unknown);
      bench.clock.advance(1000);
    }
    expect(bench.ids).toEqual(['child']);
  });

  it('closes a socket that is contesting an id', () => {
    bench.greet('child');
    const link = bench.greet('child');
    for (let i = 0; i < FRAME_BURST; i++) link.receive(unknown);
    expect([link.code, link.sent, bench.ids]).toEqual([1008, [], ['child']]);
  });
});
