import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { RoomTable } from '../../../../src/gossip/membership/room.js';
import { ClusterBench, infoOf } from '../../../support/cluster-bench.js';

let bench: ClusterBench;
let book: RoomTable;

beforeEach(() => {
  bench = new ClusterBench();
  book = new RoomTable(bench.cluster.members);
  bench.cluster.members.learn(infoOf('a', { incarnation: 1 }), 'direct');
});

afterEach(() => bench.cluster.life.stop());

describe('RoomTable', () => {
  it("forgets a member's room when it leaves, and ignores later reports", async () => {
    book.said('a', 5);
    bench.cluster.members.leave('a');
    await bench.clock.run(0);
    expect(book.of('a')).toBeUndefined();
    book.said('a', 5);
    expect(book.of('a')).toBeUndefined();
  });

  it('exchanges room in probes and their replies', async () => {
    bench.cluster.rooms.announce(7);
    bench.transport.onSend = (_to, message) => {
      if (message.type !== 'PING') return { kind: 'ok' };
      expect(message).toMatchObject({ room: 7 });
      const { timestampS, from } = message;
      return { kind: 'ok', reply: { type: 'PONG', messageId: 'p', from: 'b', to: from, timestampS, room: 4 } };
    };
    bench.cluster.members.learn(infoOf('b', { incarnation: 1 }), 'direct');
    await bench.clock.run(0);
    expect(bench.cluster.rooms.of('b')).toBe(4);
  });
});
