import { beforeEach, describe, expect, it } from 'vitest';
import { isWithin, placeOf } from '../../../../src/replication/writes/spreader.js';
import { answerOf, ClusterBench, infoOf, putOf } from '../../../support/cluster-bench.js';
import { entry } from '../../../support/entries.js';
import { currentInfoOf, listOf } from '../../../support/voter-bench.js';

/** Together with this node, these nodes form two groups of seven. The relays are `a` and `r`. */
const NAMES = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'r', 's', 't', 'u', 'v', 'w'];

let bench: ClusterBench;

const ours = (id) => infoOf(id, { extension: { incarnation: 1, instance: id } });
const ackOf = (to, message) =>
  message.type === 'PUTS'
    ? {
        kind: 'ok',
        reply: { ...answerOf(to, { ...message, type: 'PUT', key: '' }).reply, lacking: undefined },
      }
    : answerOf(to, message);
/** This node never catches up, so only a forced write starts without a search for a lock. */
const begin = (key = 'k', bytes = Buffer.from('value')) =>
  new Promise((resolve) => bench.cluster.calls.begin({ key, bytes, ttlSeconds: 600, isForced: true }, resolve));
/** Writes are sent after the current events have been handled. */
const write = async (key) => {
  const written = begin(key);
  await bench.clock.run(0);
  return written;
};
/** Describes each batch sent: the recipient, the keys, and the range of nodes to relay it to. */
const told = () =>
  bench.transport.of('PUTS').map(({ to, message: { puts, part } }) => {
    const keys = puts.map(({ key }) => key).join();
    return `${to.host.replace('.test', '')} ${keys}${part === undefined ? '' : ` ${part.from}-${part.until}`}`;
  });
const passOn = (part, keys = ['k'], from = 'r') =>
  bench.cluster.inbox.receive({
    ...{
      type: 'PUTS',
      from,
      timestampS: 1,
      messageId: `${from}-${keys}`,
      sentMs: bench.clock.nowMs(),
      wantsReply: true,
    },
    ...{ part, puts: keys.map((key) => putOf(from, `of-${key}`, { key })) },
  });

/** Starts an enclave in which a write needs one ACK from any member. */
function openWith(ids) {
  bench = new ClusterBench({ replication: 2, isReplicationSet: true });
  bench.transport.onSend = ackOf;
  return bench.verify(...ids.map(ours));
}

describe('in an enclave with one group', () => {
  beforeEach(() => openWith(['a', 'b', 'x', 'y']));

  it('sends a write to each member once', async () => {
    expect(await write()).toBe('quorum');
    await bench.clock.run(1000);
    expect(told().sort()).toEqual(['a k', 'b k', 'x k', 'y k']);
  });

  it('batches writes to members whose ACK is not needed', async () => {
    for (let at = 0; at < 300; at++) await write(`k${at}`);
    await bench.clock.run(1000);
    const messagesTo = (host) => bench.transport.of('PUTS', host).length;
    expect(messagesTo('x.test')).toBe(300);
    expect(['a', 'b', 'y'].reduce((sum, id) => sum + messagesTo(`${id}.test`), 0)).toBeLessThan(50);
    for (const id of ['a', 'b', 'y']) {
      const keys = bench.transport
        .of('PUTS', `${id}.test`)
        .flatMap(({ message }) => message.puts.map(({ key }) => key));
      expect(new Set(keys).size).toBe(300);
    }
  });

  it('sends concurrent writes in one message', async () => {
    const written = Array.from({ length: 20 }, (_, at) => begin(`k${at}`));
    await bench.clock.run(0);
    expect(new Set(await Promise.all(written))).toEqual(new Set(['quorum']));
    expect(bench.transport.of('PUTS', 'x.test').map(({ message }) => message.puts.length)).toEqual([20]);
  });

  it('collects concurrent writes first, then splits them if they exceed one message', async () => {
    const written = Array.from({ length: 100 }, (_, at) => begin(`k${at}`, Buffer.alloc(1024)));
    expect(bench.transport.of('PUTS')).toEqual([]);
    await bench.clock.run(0);
    expect(new Set(await Promise.all(written))).toEqual(new Set(['quorum']));
    const counts = bench.transport.of('PUTS', 'x.test').map(({ message }) => message.puts.length);
    expect(counts.length).toBeGreaterThan(1);
    expect(counts.reduce((sum, count) => sum + count)).toBe(100);
  });

  it('stores a decided write immediately, and spreads it shortly afterwards or on stop', async () => {
    const { writer } = bench.cluster;
    const decide = (key) => writer.announce(writer.keep(entry(bench.clock.nowMs(), { key })), () => true);
    decide('a');
    expect(bench.store.get('a')).toBeDefined();
    expect(told()).toEqual([]);
    await bench.clock.run(10);
    expect(told().sort()).toEqual(['a a', 'b a', 'x a', 'y a']);
    decide('b');
    bench.cluster.life.stop();
    expect(told().filter((text) => text.endsWith(' b'))).toHaveLength(4);
  });

  it("accepts any member's ACK if the first member does not answer", async () => {
    bench.transport.onSend = (to, message) =>
      to.host === 'x.test' ? new Promise(() => undefined) : ackOf(to, message);
    expect(await write()).toBe('quorum');
  });

  it("ignores an ACK from another node at a member's address", async () => {
    bench.transport.onSend = (to, message) => {
      const outcome = ackOf(to, message);
      return message.type === 'PUTS' ? { ...outcome, reply: { ...outcome.reply, from: 'somebody' } } : outcome;
    };
    expect(await write()).toBe('pending');
  });

  it('resends a lost message with the same id', async () => {
    let count = 0;
    bench.transport.onSend = (to, message) =>
      message.type === 'PUTS' && count++ < 4 ? { kind: 'timeout' } : ackOf(to, message);
    expect(await write()).toBe('quorum');
    const ids = bench.transport.of('PUTS', 'x.test').map(({ message }) => message.messageId);
    expect(ids).toEqual([ids[0], ids[0]]);
  });

  it('sends a plain PUT to upstream nodes', async () => {
    await bench.verify(infoOf('old'));
    await write();
    expect(bench.transport.of('PUT').map(({ to }) => to.host)).toEqual(['old.test']);
  });
});

describe('under a voter list', () => {
  /** Answers like a process of this release that has the same list. */
  const witnessed = (to, message) => {
    const outcome = ackOf(to, message);
    const witness = { ...bench.cluster.voterTable.witness, instance: `${outcome.reply?.from}1` };
    return message.type === 'PUTS' ? { ...outcome, reply: { ...outcome.reply, witness } } : outcome;
  };
  const silentAt =
    (...ids) =>
    (to, message, timeoutMs) =>
      ids.includes(to.host.replace('.test', ''))
        ? bench.clock.sleep(timeoutMs).then(() => ({ kind: 'timeout' }))
        : witnessed(to, message);

  async function following(voters, others = NAMES) {
    bench = new ClusterBench();
    await bench.verify(...others.map((id) => currentInfoOf(id)));
    bench.cluster.voterTable.set(listOf(voters));
    bench.transport.onSend = witnessed;
  }

  it('waits for a voter, since it may have a loss warning, even if another member has acknowledged', async () => {
    await following('self a', ['a', 'x']);
    let letVoterAnswer = () => {};
    const released = new Promise<void>((resolve) => {
      letVoterAnswer = resolve;
    });
    bench.transport.onSend = async (to, message) => {
      if (to.host === 'a.test') await released;
      return witnessed(to, message);
    };
    const outcomes: string[] = [];
    void begin().then((outcome) => outcomes.push(outcome));
    await bench.clock.run(100);
    expect([told().sort(), outcomes]).toEqual([['a k', 'x k'], []]);
    letVoterAnswer();
    await bench.clock.run(0);
    expect(outcomes).toEqual(['quorum']);
  });

  it('sends a write straight to a majority of the voters, even if they are in another group', async () => {
    await following('a b c d e f g');
    expect(await write()).toBe('quorum');
    expect(told().filter((text) => !text.includes('-'))).toEqual(['a k', 'b k', 'c k', 'd k']);
  });

  it('asks another voter if one is slow', async () => {
    await following('a b c d e f g');
    bench.transport.onSend = silentAt('a');
    const written = begin();
    await bench.clock.run(1000);
    expect([await written, told()]).toEqual(['quorum', expect.arrayContaining(['e k'])]);
  });

  it('returns pending immediately if so many voters are full that the others are no majority', async () => {
    await following('self a b c', ['a', 'b', 'c']);
    bench.transport.onSend = (to, message) => {
      const outcome = witnessed(to, message);
      const isFull = message.type === 'PUTS' && to.host !== 'a.test';
      return isFull ? { ...outcome, reply: { ...outcome.reply, lacking: [0] } } : outcome;
    };
    const outcomes: string[] = [];
    void begin().then((outcome) => outcomes.push(outcome));
    await bench.clock.run(200);
    expect(outcomes).toEqual(['pending']);
  });

  it('asks the new voters if the list changes during a write', async () => {
    await following('self a b');
    bench.transport.onSend = silentAt('a', 'b');
    const written = begin();
    await bench.clock.run(0);
    bench.cluster.voterTable.set(listOf('self a c', { number: 2 }));
    await bench.clock.run(0);
    expect(await written).toBe('quorum');
  });

  it('does not fail a large write by sending it again when the list changes', async () => {
    await following('self a', ['a']);
    bench.transport.onSend = (to, message) =>
      bench.transport.of('PUTS').length > 1 && message.type === 'PUTS'
        ? { kind: 'overflow' }
        : bench.clock.sleep(100).then(() => witnessed(to, message));
    const written = begin('k', Buffer.alloc(1024 * 1024));
    await bench.clock.run(0);
    bench.cluster.voterTable.set(listOf('self a', { number: 2 }));
    await bench.clock.run(100);
    expect([await written, told()]).toEqual(['quorum', ['a k']]);
  });
});

describe('in an enclave with several groups', () => {
  beforeEach(() => openWith(NAMES));

  it("sends a write only to its group's relay, to be spread to all nodes", async () => {
    expect(await write()).toBe('quorum');
    await bench.clock.run(1000);
    expect(told()).toEqual(['r k self-self']);
  });

  it('uses the next member if the relay fails', async () => {
    bench.transport.onSend = (to, message) => (to.host === 'r.test' ? { kind: 'refused' } : ackOf(to, message));
    expect(await write()).toBe('quorum');
    expect(told().filter((text) => text.includes('-'))).toEqual(['r k self-self', 's k self-self']);
  });

  it('gets ACKs from other members if the relay is full', async () => {
    bench.transport.onSend = (to, message) => {
      const outcome = ackOf(to, message);
      return to.host === 'r.test' && message.type === 'PUTS'
        ? { ...outcome, reply: { ...outcome.reply, lacking: [0] } }
        : outcome;
    };
    expect(await write()).toBe('quorum');
  });

  it('does not ack a relay request from an unknown node', () => {
    expect(passOn({ from: 'r', until: 'r' }, ['k'], 'stranger')).toEqual({ kind: 'ok' });
  });

  it('drops a write for another enclave', async () => {
    const put = putOf('r', 'm', { enclave: 'elsewhere' });
    const message = {
      type: 'PUTS',
      from: 'r',
      timestampS: 1,
      messageId: 'p',
      puts: [put],
      sentMs: 0,
      wantsReply: true,
    };
    expect(bench.cluster.inbox.receive({ ...message, part: { from: 'r', until: 'r' } })).toEqual({ kind: 'ok' });
    await bench.clock.run(1000);
    expect([told(), bench.store.get('k')]).toEqual([[], undefined]);
  });

  it("relays a write to its own group and to the other groups' relays", async () => {
    passOn({ from: 'r', until: 'r' });
    await bench.clock.run(1000);
    expect(told().sort()).toEqual(['a k a-r', 's k', 't k', 'u k', 'v k', 'w k']);
  });

  it('relays a write only to the requested range, and only once', async () => {
    expect(passOn({ from: 's', until: 'v' }).reply).toMatchObject({ type: 'ACK', from: 'self', to: 'r' });
    expect(passOn({ from: 's', until: 'v' }).reply).toMatchObject({ type: 'ACK', from: 'self', to: 'r' });
    await bench.clock.run(1000);
    expect(told().sort()).toEqual(['s k', 't k', 'u k']);
  });

  it('does not relay a write unless asked to', async () => {
    passOn(undefined);
    await bench.clock.run(1000);
    expect([told(), bench.store.get('k')?.ttlSeconds]).toEqual([[], 600]);
  });

  it('flushes queued writes when it stops', async () => {
    for (let at = 0; at < 100; at++) passOn({ from: 's', until: 't' }, [`k${at}`]);
    bench.cluster.life.stop();
    const keys = bench.transport.of('PUTS', 's.test').flatMap(({ message }) => message.puts.map(({ key }) => key));
    expect(new Set(keys).size).toBe(100);
  });
});

const idsOf = (count) => Array.from({ length: count }, (_, at) => `n${String(at).padStart(3, '0')}`);
const placeIn = (ids, id) =>
  placeOf(
    id,
    ids.filter((other) => other !== id).map((other) => ({ id: other })),
  );

describe("a node's position in its enclave", () => {
  it.each([
    [1, 0],
    [3, 0],
    [11, 0],
    [12, 1],
    [24, 2],
    [300, 17],
  ])('with %d nodes, has %d other groups', (count, others) => {
    const ids = idsOf(count);
    for (const id of ids) expect(placeIn(ids, id).otherGroups).toHaveLength(others);
  });

  it.each([2, 11, 12, 24, 100, 300])('puts each of %d nodes in exactly one group, and all nodes agree', (count) => {
    const ids = idsOf(count);
    const groups = new Set(ids.map((id) => [id, ...placeIn(ids, id).group.map((member) => member.id)].sort().join()));
    expect([...groups].flatMap((group) => group.split(',')).sort()).toEqual(ids);
    for (const id of ids) {
      const { group, otherGroups } = placeIn(ids, id);
      const covered = ids.filter((other) => otherGroups.some((part) => isWithin(part, other)));
      expect([id, ...group.map((member) => member.id), ...covered].sort()).toEqual(ids);
    }
  });

  it('lists the members starting after the node itself', () => {
    expect(placeIn(['a', 'b', 'c', 'd'], 'b').members.map(({ id }) => id)).toEqual(['c', 'd', 'a']);
  });

  it.each([
    [{ from: 'b', until: 'd' }, ['b', 'c']],
    [{ from: 'd', until: 'b' }, ['a', 'd', 'e']],
    [{ from: 'c', until: 'c' }, ['a', 'b', 'c', 'd', 'e']],
  ])('resolves the range %j to %j', (part, ids) => {
    expect(['a', 'b', 'c', 'd', 'e'].filter((id) => isWithin(part, id))).toEqual(ids);
  });
});
