import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { BATCHED_BYTES_PER_SECOND, costOfAll } from '../../../../src/tree/frame.js';
import { infoOf, putOf } from '../../../support/cluster-bench.js';
import { putsFrame, stampedPut } from '../../../support/stamped-puts.js';
import { helloOf, SubstrateBench } from '../../../support/substrate-bench.js';

let bench: SubstrateBench;

beforeEach(() => {
  bench = new SubstrateBench();
  bench.cluster.members = ['a', 'b', 'c', 'd'].map((id) => infoOf(id));
});
afterEach(() => bench.substrate.stop());

function greet(id: string, { codec = 'cbor' } = {}) {
  const link = bench.open({ codec });
  link.receive(helloOf(id));
  return link;
}

const end = (at: number, ...how) => bench.cluster.proxied[at].end(...how);
const told = (link) =>
  link.of('outcome').map(({ outcome, messageIds, lossWarning }) => [outcome, messageIds.length, lossWarning]);
const LOSS_WARNING = { isOvertaken: true, clusterMs: 7 };

describe("a child's batch", () => {
  it('gets one frame for the writes that end alike, and a slow write delays no other', async () => {
    const link = greet('child');
    link.receive(putsFrame([0, 1, 2, 3, 4].map((serial) => stampedPut('child', serial))));
    end(1, 'quorum');
    end(2, 'quorum');
    end(3, 'quorum', 'self', LOSS_WARNING);
    end(4, 'full');
    await Promise.resolve();
    expect(told(link)).toEqual([
      ['quorum', 2, undefined],
      ['quorum', 1, LOSS_WARNING],
      ['full', 1, undefined],
    ]);
    expect(link.of('ack')).toEqual([]);
  });

  it('counts by its writes and bytes towards the rate limit', () => {
    const link = greet('child');
    const puts = Array(4).fill({ ...stampedPut('child', 0, 40_000), enclave: 'other' });
    const frame = putsFrame(puts);
    const allowed = Math.floor((2 * BATCHED_BYTES_PER_SECOND) / costOfAll(puts));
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
    const links = [
      greet('current'),
      greet('behind-a-proxy', { codec: 'json' }),
      bench.greet('upstream', { foreign: true }),
    ];
    const small = (serial) => stampedPut('a', serial);
    for (const put of [small(0), small(1), putOf('older', 'm1'), small(2), stampedPut('a', 3, 100_000)])
      bench.substrate.sendDown(put);
    bench.clock.advance(0);
    expect(links.map(shapes)).toEqual([[2, 'single', 1, 'single'], Array(5).fill('single'), Array(5).fill('single')]);
    expect(bench.metrics.value('repram_tree_writes_down_total')).toBe(15);
  });
});
