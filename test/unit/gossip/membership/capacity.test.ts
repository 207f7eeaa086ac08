import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Capacities } from '../../../../src/gossip/membership/capacity.js';
import { GossipBench, infoOf } from '../../../support/gossip-bench.js';

let bench: GossipBench;
let book: Capacities;

beforeEach(() => {
  bench = new GossipBench();
  book = new Capacities(bench.gossip.members);
  bench.gossip.members.learn(infoOf('a', { incarnation: 1 }), 'direct');
});

afterEach(() => bench.gossip.stop());

describe('Capacities', () => {
  it("forgets a member's capacity when it leaves, and ignores later reports", async () => {
    book.said('a', 5);
    bench.gossip.members.leave('a');
    await bench.clock.run(0);
    expect(book.of('a')).toBeUndefined();
    book.said('a', 5);
    expect(book.of('a')).toBeUndefined();
  });

  it('exchanges capacities in probes and their replies', async () => {
    bench.gossip.capacities.announce(7);
    bench.transport.onSend = (_to, message) => {
      if (message.type !== 'PING') return { kind: 'ok' };
      expect(message).toMatchObject({ capacity: 7 });
      const { timestampS, from } = message;
      return { kind: 'ok', reply: { type: 'PONG', messageId: 'p', from: 'b', to: from, timestampS, capacity: 4 } };
    };
    bench.gossip.members.learn(infoOf('b', { incarnation: 1 }), 'direct');
    await bench.clock.run(0);
    expect(bench.gossip.capacities.of('b')).toBe(4);
  });
});
