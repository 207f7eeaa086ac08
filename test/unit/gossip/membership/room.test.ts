import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { RoomTable } from '../../../../src/gossip/membership/room.js';
import { GossipBench, infoOf } from '../../../support/gossip-bench.js';

let bench: GossipBench;
let book: RoomTable;

beforeEach(() => {
  bench = new GossipBench();
  book = new RoomTable(bench.gossip.members);
  bench.gossip.members.learn(infoOf('a', { incarnation: 1 }), 'direct');
});

afterEach(() => bench.gossip.stop());

describe('RoomTable', () => {
  it("forgets a member's room when it leaves, and ignores later reports", async () => {
    book.said('a', 5);
    bench.gossip.members.leave('a');
    await bench.clock.run(0);
    expect(book.of('a')).toBeUndefined();
    book.said('a', 5);
    expect(book.of('a')).toBeUndefined();
  });

  it('exchanges room in probes and their replies', async () => {
    bench.gossip.rooms.announce(7);
    bench.transport.onSend = (_to, message) => {
      if (message.type !== 'PING') return { kind: 'ok' };
      expect(message).toMatchObject({ room: 7 });
      const { timestampS, from } = message;
      return { kind: 'ok', reply: { type: 'PONG', messageId: 'p', from: 'b', to: from, timestampS, room: 4 } };
    };
    bench.gossip.members.learn(infoOf('b', { incarnation: 1 }), 'direct');
    await bench.clock.run(0);
    expect(bench.gossip.rooms.of('b')).toBe(4);
  });
});
