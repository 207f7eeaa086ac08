import { beforeEach, expect, it } from 'vitest';
import { putsFrame, stampedPut } from '../../../support/stamped-puts.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';

let bench: TransientBench;
let a: FakeSubstrate;
let b: FakeSubstrate;
let serials = 0;

beforeEach(async () => {
  bench = new TransientBench(['a']);
  a = bench.at('a', { codec: 'cbor', replicas: 3, members: [candidate('b')] });
  b = bench.at('b', { replicas: 3 });
  await bench.start();
});

async function write(count: number, bytes = 1000) {
  const writes = Array.from({ length: count }, () => {
    const put = stampedPut('child', serials++, bytes);
    const written = { messageId: put.messageId, outcome: undefined, lossWarning: undefined };
    bench.transient.write(
      put,
      { expiresAtMs: Number.POSITIVE_INFINITY },
      (outcome, lossWarning) => Object.assign(written, { outcome, lossWarning }),
      true,
    );
    return written;
  });
  await bench.clock.run(0);
  return writes;
}

const sizes = () => a.got('puts').map(({ message }) => message.puts.length);

it('the writes of one turn share a batch, and a single write waits for no timer', async () => {
  await write(1, 1);
  await write(5, 1);
  expect([sizes(), a.got('put')]).toEqual([[1, 5], []]);
});

it("the parent's batch is applied", () => {
  a.say(putsFrame([stampedPut('a', 1), stampedPut('a', 2)]));
  expect(bench.received.map(({ key }) => key)).toEqual(['k1', 'k2']);
});

it('batches grow on a fast line', async () => {
  await write(10);
  await write(25);
  expect([sizes()[0], sizes().at(-1)]).toEqual([2, 25]);
});

it('values over 4 KiB share batches too', async () => {
  await write(1, 8000);
  await write(4, 8000);
  expect(sizes()).toEqual([1, 4]);
});

it('a large value gets its upload time although the line was fast before', async () => {
  await write(10);
  a.link.answersPings = false;
  await write(1, 30_000);
  a.link.deliverPong();
  await bench.clock.run(4000);
  expect(bench.parentId).toBe('a');
});

it('batches stay small on a slow line', async () => {
  a.link.answersPings = false;
  await write(10);
  await bench.clock.run(200);
  a.link.deliverPong();
  await write(25);
  expect(Math.max(...sizes())).toBe(2);
});

it('a parent that freezes during a large batch is left within a second, and a parent on a JSON link gets single frames', async () => {
  await write(10);
  a.link.answersPings = false;
  await write(100);
  a.link.deliverPong();
  await bench.clock.run(1000);
  expect([bench.parentId, b.got('put').length, b.got('puts')]).toEqual(['b', 110, []]);
});

const tell = (parent, outcome, { messageId }, lossWarning) =>
  parent.say({ type: 'outcome', outcome, messageIds: [messageId], lossWarning });

it.each([
  ['quorum', 0],
  ['pending', 1],
  ['full', 0],
])('the outcome %s answers the client, and leaves %i writes in the outbox', async (outcome, writes) => {
  const [written] = await write(1);
  const lossWarning = { isOvertaken: true, clusterMs: 7 };
  tell(a, outcome, written, lossWarning);
  expect(written).toMatchObject({ outcome, lossWarning });
  expect([bench.transient.status.outbox.writes, bench.transient.leftBehind]).toEqual([writes, 0]);
});

it('a refusal is only pending if an earlier parent may have stored the write', async () => {
  const [written] = await write(1);
  a.reach = 'refused';
  a.link.end();
  await bench.clock.run(300);
  tell(b, 'full', written);
  expect([written.outcome, bench.transient.leftBehind]).toEqual(['pending', 1]);
});

it('a write that was answered with 202 survives a later refusal', async () => {
  const [written] = await write(1);
  await bench.clock.run(5000);
  tell(a, 'full', written);
  expect([written.outcome, bench.transient.leftBehind]).toEqual(['pending', 1]);
});

it("a write that the parent holds isn't left behind, but its client keeps waiting", async () => {
  const [written] = await write(1);
  tell(a, 'held', written);
  expect([written.outcome, bench.transient.leftBehind]).toEqual([undefined, 0]);
});
