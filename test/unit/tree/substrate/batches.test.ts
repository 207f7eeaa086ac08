import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { PROTOCOL } from '../../../../src/gossip/wire/protocol.js';
import { BATCHED_BYTES_PER_SECOND, costOfAll } from '../../../../src/tree/frame.js';
import { ACK_WAIT_MS } from '../../../../src/tree/substrate/batch-acks.js';
import { infoOf, putOf } from '../../../support/gossip-bench.js';
import { putsFrame, stampedPut } from '../../../support/stamped-puts.js';
import { helloOf, SubstrateBench } from '../../../support/substrate-bench.js';

let bench: SubstrateBench;

beforeEach(() => {
  bench = new SubstrateBench();
  bench.cluster.members = ['a', 'b', 'c', 'd'].map((id) => infoOf(id));
});
afterEach(() => bench.substrate.stop());

function greet(id: string, { replication = 3, codec = 'cbor' } = {}) {
  const [link, hello] = [bench.open({ codec }), helloOf(id)];
  link.receive({ ...hello, extension: { ...hello.extension, protocol: PROTOCOL, replication } });
  return link;
}

const PUTS = [stampedPut('child', 0), stampedPut('child', 1)];
const ack = (at: number, from: string, notes = {}) => bench.cluster.proxied[at].onAck({ type: 'ACK', from, ...notes });
const confirmed = (link) => link.of('acks').map(({ writes }) => writes.map(({ holders }) => holders.join()));

describe("a child's batch", () => {
  it.each([
    [1, []],
    [3, ['a']],
    [5, ['a', 'b']],
  ])('gets one confirmation at once when it has the ACKs for --replication %i', (replication, members) => {
    const link = greet('child', { replication });
    link.receive(putsFrame(PUTS));
    for (const id of members) for (const at of [0, 1]) ack(at, id);
    const holders = ['self', ...members].join();
    expect(confirmed(link)).toEqual([[holders, holders]]);
    expect(bench.cluster.forgotten).toEqual(PUTS.map(({ messageId }) => messageId));
    bench.clock.advance(ACK_WAIT_MS);
    expect([link.of('acks').length, link.of('ack')]).toEqual([1, []]);
  });

  it('is confirmed in part if one write is slow', () => {
    const link = greet('child');
    link.receive(putsFrame(PUTS));
    ack(1, 'a');
    bench.clock.advance(ACK_WAIT_MS);
    expect([confirmed(link), bench.cluster.forgotten]).toEqual([[['self', 'self,a']], [PUTS[1].messageId]]);
    ack(0, 'b');
    expect(confirmed(link)[1]).toEqual(['self,b']);
  });

  it("doesn't name this node if it had no room", () => {
    const link = greet('child');
    bench.cluster.proxyOutcome = 'passed';
    link.receive(putsFrame([PUTS[0]]));
    for (const id of ['a', 'b']) ack(0, id);
    expect(confirmed(link)).toEqual([['a,b']]);
  });

  it('keeps the remarks of each write', () => {
    const link = greet('child');
    link.receive(putsFrame(PUTS));
    ack(0, 'a');
    ack(1, 'a', { overtaken: [0], clusterMs: 7 });
    expect(link.of('acks')[0].writes.map(({ remark }) => remark)).toEqual([
      undefined,
      { isOvertaken: true, clusterMs: 7 },
    ]);
  });

  it('gets further ACKs if the quorum has grown meanwhile', () => {
    const link = greet('child', { replication: 7 });
    link.receive(putsFrame([PUTS[0]]));
    bench.cluster.members.push(infoOf('e'));
    for (const id of ['a', 'b']) ack(0, id);
    expect([link.sent.at(-2).replicas, bench.cluster.forgotten]).toEqual([6, []]);
    ack(0, 'c');
    expect([confirmed(link)[1], bench.cluster.forgotten.length]).toEqual([['self,a,b,c'], 1]);
  });

  it("isn't confirmed on a later link that can't carry batches", () => {
    const first = greet('child');
    first.receive(putsFrame(PUTS));
    first.onClose(1006);
    bench.clock.advance(1);
    const link = greet('child', { codec: 'json' });
    bench.clock.advance(ACK_WAIT_MS);
    expect([link.of('welcome').length, link.of('acks')]).toEqual([1, []]);
  });

  it('counts by its writes and bytes towards the rate limit', () => {
    const link = greet('child');
    const puts = Array(4).fill({ ...stampedPut('child', 0, 40_000), enclave: 'other' });
    const [frame, allowed] = [putsFrame(puts), Math.floor((2 * BATCHED_BYTES_PER_SECOND) / costOfAll(puts))];
    for (let sent = 0; sent < allowed; sent++) link.receive(frame);
    expect(link.ending).toBeUndefined();
    link.receive(frame);
    expect(bench.story.at(-1)).toBe('detached child flooded');
  });
});

describe('writes to the children', () => {
  const shapes = (link) =>
    link.sent.filter(({ type }) => type.startsWith('put')).map(({ message }) => message.puts?.length ?? 'single');

  it('are batched in order for the children that can read batches, without waiting for a timer', () => {
    const links = [greet('current'), greet('behind-a-proxy', { codec: 'json' }), bench.greet('earlier')];
    const small = (serial) => stampedPut('a', serial);
    for (const put of [small(0), small(1), putOf('older', 'm1'), small(2), stampedPut('a', 3, 100_000)])
      bench.substrate.sendDown(put);
    bench.clock.advance(0);
    expect(links.map(shapes)).toEqual([[2, 'single', 1, 'single'], Array(5).fill('single'), Array(5).fill('single')]);
    expect(bench.metrics.value('repram_tree_writes_down_total')).toBe(15);
  });
});
