import { afterEach, describe, expect, it } from 'vitest';
import { DEDUP_WINDOW_MS } from '../../../../src/replication/receiving/dedup.js';
import { MAX_WAITING_BYTES, MAX_WAITING_WRITES } from '../../../../src/tree/substrate/write-rounds.js';
import type { AckMessage } from '../../../../src/wire/message.js';
import { infoOf, putOf } from '../../../support/cluster-bench.js';
import type { FakeLink } from '../../../support/fake-link-substrate.js';
import { SubstrateBench } from '../../../support/substrate-bench.js';

let bench = new SubstrateBench();

afterEach(() => {
  bench.substrate.stop();
  bench = new SubstrateBench();
});

/** Sends a write from a child, and advances time so that it reaches the siblings. */
const write = (link: FakeLink, id: string, parts: Parameters<typeof putOf>[2] = {}): void => {
  link.receive({ type: 'put', message: putOf('child', id, parts) });
  bench.clock.advance(1);
};

const acks = (link: FakeLink): AckMessage[] => link.of('ack').map(({ message }) => message);
const writes = (link: FakeLink): string[] => link.of('put').map(({ message }) => message.messageId);

/** Only an upstream node gets ACKs. */
const greetUpstream = (enclave = 'default'): FakeLink => bench.greet('child', { foreign: true, enclave });

describe('a write from a child', () => {
  it("is forwarded under this node's id and acknowledged as soon as it is stored", () => {
    const link = greetUpstream();
    write(link, 'm1', { from: 'whoever', wantsReply: true });
    const [proxied] = bench.cluster.proxied;
    expect(proxied?.enclave).toBe('default');
    expect(proxied?.put).toMatchObject(putOf('self', 'm1', { enclave: 'default' }));
    expect(acks(link)).toEqual([
      { type: 'ACK', from: 'self', to: 'child', messageId: 'm1', key: 'k', timestampS: 1_795_215_340 },
    ]);
  });

  it.each([
    [40_000, 0, 1],
    [60_000, 0, 0],
    [120_000, 2_000_000, 1],
  ])('that took %i ms to upload %i bytes is forwarded %i times', (agoMs, bytes, times) => {
    const link = bench.greet('child');
    write(link, 'm1', { sentMs: bench.clock.nowMs() - agoMs, data: new Uint8Array(bytes) });
    expect([bench.cluster.proxied.length, link.of('pong').length]).toEqual([times, 1 - times]);
  });

  it('in another enclave is forwarded but not acknowledged by this node', () => {
    bench.cluster.proxyOutcome = 'passed';
    const link = greetUpstream('other');
    write(link, 'm1');
    expect(bench.cluster.proxied.map(({ enclave, put }) => [enclave, put.enclave])).toEqual([['other', 'other']]);
    expect(acks(link)).toEqual([]);
  });

  it('is neither acknowledged nor sent to siblings if it is dropped', () => {
    bench.cluster.proxyOutcome = 'dropped';
    const link = greetUpstream();
    const sibling = bench.greet('sibling');
    write(link, 'm1');
    expect([acks(link), writes(sibling)]).toEqual([[], []]);
    bench.cluster.proxyOutcome = 'held';
    write(link, 'm1');
    expect([acks(link).length, writes(sibling)]).toEqual([1, ['m1']]);
  });

  it("is ignored if its enclave differs from the child's", () => {
    const link = greetUpstream();
    write(link, 'm1', { enclave: 'other' });
    expect([bench.cluster.proxied, acks(link), link.ending]).toEqual([[], [], undefined]);
    expect(bench.metrics.value('repram_tree_child_writes_total', { outcome: 'misplaced' })).toBe(1);
  });

  it('is acknowledged only on the link that it came from, because the child resends it', () => {
    const old = greetUpstream();
    write(old, 'm1');
    old.end();
    const link = greetUpstream();
    write(link, 'm1');
    for (const { end } of bench.cluster.proxied) end('quorum', 'self a');
    expect(acks(link).map(({ from }) => from)).toEqual(['self', 'a']);
    expect(acks(old)).toHaveLength(1);
  });

  it('reaches siblings in the same enclave, but not the writer or other enclaves', () => {
    const child = greetUpstream();
    const sibling = bench.greet('sibling');
    const foreign = bench.greet('foreign', { foreign: true });
    const elsewhere = bench.greet('elsewhere', { enclave: 'other' });
    write(child, 'm1');
    expect([child, sibling, foreign, elsewhere].map(writes)).toEqual([[], ['m1'], ['m1'], []]);
    expect(sibling.of('put')[0]?.message).toEqual(putOf('self', 'm1', { enclave: 'default' }));
  });

  it('is forwarded and acknowledged again if it is resent, but reaches siblings only once', () => {
    const sibling = bench.greet('sibling');
    const old = greetUpstream();
    write(old, 'm1');
    old.end();
    const link = greetUpstream();
    write(link, 'm1');
    expect([bench.cluster.proxied.length, acks(link).length, writes(sibling)]).toEqual([2, 1, ['m1']]);
  });

  it('reaches its siblings even if this node is in another enclave', () => {
    bench.cluster.proxyOutcome = 'passed';
    const child = greetUpstream('other');
    const sibling = bench.greet('sibling', { enclave: 'other' });
    const here = bench.greet('here');
    write(child, 'm1');
    expect([writes(child), writes(sibling), writes(here)]).toEqual([[], ['m1'], []]);
  });
});

describe('a write from a member or from this node', () => {
  it('is encoded once and sent to the children in its enclave, without requesting a reply', () => {
    const links = ['a', 'b', 'c'].map((id) => bench.greet(id));
    const foreign = bench.greet('f', { foreign: true });
    const elsewhere = bench.greet('e', { enclave: 'other' });
    const before = bench.codec.encodings;
    bench.sendDown(putOf('member', 'm1', { enclave: 'default', wantsReply: true }));
    expect([...links, foreign].map(writes)).toEqual([['m1'], ['m1'], ['m1'], ['m1']]);
    expect(writes(elsewhere)).toEqual([]);
    expect(bench.codec.encodings - before).toBe(1);
    expect(foreign.of('put')[0]?.message).toEqual(putOf('member', 'm1', { enclave: 'default' }));
    expect(bench.metrics.value('repram_tree_writes_down_total')).toBe(4);
  });

  it("defaults to this node's enclave", () => {
    const here = bench.greet('here');
    const elsewhere = bench.greet('elsewhere', { enclave: 'other' });
    bench.sendDown(putOf('member', 'm1'));
    expect([writes(here), writes(elsewhere)]).toEqual([['m1'], []]);
  });

  it('is not sent to a child that is also a member', () => {
    const child = bench.greet('child');
    const both = bench.greet('both');
    bench.cluster.members = [infoOf('both')];
    bench.sendDown(putOf('member', 'm1'));
    expect([writes(child), writes(both)]).toEqual([['m1'], []]);
  });

  it('is not sent to the child that wrote it through another parent', () => {
    const writer = bench.greet('writer');
    const sibling = bench.greet('sibling');
    const id = 'hlc.1795215340000.0.ab12.writer';
    bench.sendDown(putOf('its-former-parent', id));
    expect([writes(writer), writes(sibling)]).toEqual([[], [id]]);
  });

  it('is not sent to sockets without an attached child', () => {
    const waiting = bench.open();
    bench.greet('child');
    const contesting = bench.greet('child');
    bench.sendDown(putOf('member', 'm1'));
    expect([writes(waiting), writes(contesting)]).toEqual([[], []]);
  });
});

describe('writes to many children', () => {
  const greetMany = (): FakeLink[] => Array.from({ length: 10 }, (_, i) => bench.greet(`child-${i}`));
  const countOf = (links: readonly FakeLink[]): number => links.flatMap(writes).length;

  it("are sent as one batch per child, without the child's own writes", () => {
    const links = greetMany();
    const pieces = [] as number[];
    for (const link of links) link.onPiece = (messages) => pieces.push(messages);
    links[0]?.receive({ type: 'put', message: putOf('child-0', 'm1') });
    bench.substrate.sendDown(putOf('member', 'm2'));
    bench.sendDown(putOf('member', 'm3'));
    expect(pieces).toEqual([2, ...Array(9).fill(3)]);
    expect(links.slice(0, 2).map(writes)).toEqual([
      ['m2', 'm3'],
      ['m1', 'm2', 'm3'],
    ]);
    expect(bench.metrics.value('repram_tree_writes_down_total')).toBe(29);
  });

  it('yield to other work, and later writes wait for the next round', () => {
    const links = greetMany();
    for (const link of links) link.onPiece = () => bench.clock.standStill(1);
    const counts = ['m1', 'm2', 'm3'].map((id) => {
      bench.sendDown(putOf('member', id));
      return countOf(links);
    });
    expect(counts).toEqual([2, 3, 4]);
    bench.clock.advance(6);
    expect(links.map(writes)).toEqual(Array(10).fill(['m1']));
    bench.clock.advance(10);
    expect(links.map(writes)).toEqual(Array(10).fill(['m1', 'm2', 'm3']));
  });

  it.each([
    ['many', MAX_WAITING_WRITES + 1, 1],
    ['large', 1, MAX_WAITING_BYTES],
  ])('stop yielding if the waiting writes are too %s', (_, count, bytes) => {
    const links = greetMany();
    for (const link of links) link.onPiece = () => bench.clock.standStill(1);
    bench.sendDown(putOf('member', 'first'));
    const data = new Uint8Array(bytes);
    for (let i = 0; i < count; i++) bench.substrate.sendDown(putOf('member', `m${i}`, { data }));
    bench.clock.advance(1);
    expect(countOf(links)).toBe(10 * (1 + count));
  });
});

describe('deduplication of writes to children', () => {
  it('forgets a write after a while', () => {
    const link = bench.greet('child');
    bench.sendDown(putOf('member', 'm1'));
    bench.live(DEDUP_WINDOW_MS - 1000);
    bench.sendDown(putOf('member', 'm1'));
    expect(writes(link)).toEqual(['m1']);
    for (const id of ['m2', 'm3', 'm4', 'm5']) {
      bench.live(DEDUP_WINDOW_MS / 2);
      bench.sendDown(putOf('member', id));
    }
    bench.sendDown(putOf('member', 'm1'));
    expect(writes(link)).toEqual(['m1', 'm2', 'm3', 'm4', 'm5', 'm1']);
  });
});
