import { beforeEach, describe, expect, it } from 'vitest';
import { Replica } from '../../../support/replica.js';
import { type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

let bench: TransientBench;
let a: FakeSubstrate;

beforeEach(() => {
  bench = new TransientBench(['a']);
  a = bench.at('a');
});

const warnings = () => bench.log.lines.filter(({ level, message }) => level === 'warn' && message.includes('MTU'));

/** Keeps the link busy: bytes trickle in, and pongs are stuck behind the data. Returns a function that ends this. */
async function beBusy(seconds: number): Promise<() => Promise<void>> {
  const { link } = a;
  const { pings } = link;
  link.answersPings = false;
  for (let second = 0; second < seconds; second++) {
    link.deliverBytes(1000);
    await bench.clock.run(1000);
  }
  return async () => {
    link.answersPings = true;
    for (let ping = pings; ping < link.pings; ping++) link.deliverPong();
    await settle();
  };
}

describe('an attached node on a slow line', () => {
  it('neither repeats a request nor counts as caught up while the response is arriving', async () => {
    await bench.start();
    await beBusy(300);
    expect([a.got('ask').length, bench.ownState.now.hasCaughtUp, warnings()]).toEqual([1, false, []]);
  });

  it('does not resend a write that is still under way', async () => {
    await bench.start();
    const { messageId } = bench.write('large', { bytes: 100_000 });
    const finish = await beBusy(100);
    a.tell(messageId, 'quorum');
    await finish();
    await bench.clock.run(60_000);
    expect(a.got('put').length).toBe(1);
  });

  it('resends a write that the parent has read and not acknowledged, but not a later one', async () => {
    await bench.start();
    const refused = bench.write('refused');
    const finish = await beBusy(30);
    const later = bench.write('later');
    await finish();
    expect(a.got('put').map(({ message }) => message.messageId)).toEqual(
      [refused, later, refused].map(({ messageId }) => messageId),
    );
  });

  it('does not repair a value that it is still uploading', async () => {
    a.replica = new Replica(bench.clock);
    await bench.start();
    a.link.answersPings = false;
    bench.replica.put('large');
    bench.write('large', { bytes: 100_000 });
    await beBusy(30);
    expect(a.questions.filter(({ op }) => op === 'give')).toEqual([]);
  });
});

describe('an attached node whose path drops large packets', () => {
  /** Lets each new link fall silent after its handshake. */
  async function loseLinks(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      a.link.answersPings = false;
      await bench.clock.run(1000);
    }
  }

  it('warns, stays unready, and recovers with the path', async () => {
    await bench.start();
    await loseLinks(60);
    expect(a.links.length).toBeGreaterThan(3);
    expect([warnings().length, bench.metrics.value('repram_peers_stalled')]).toEqual([1, 1]);
    expect(bench.ownState.now.hasCaughtUp).toBe(false);
    a.replica = new Replica(bench.clock);
    await bench.clock.run(15_000);
    expect([bench.metrics.value('repram_peers_stalled'), bench.ownState.now.hasCaughtUp]).toEqual([0, true]);
  });

  it('does not warn if large values arrive between the losses', async () => {
    const replica = new Replica(bench.clock);
    for (let i = 0; i < 20; i++) replica.put(`large-${i}`, { text: 'x'.repeat(200_000) });
    const answer = replica.answer.bind(replica);
    replica.answer = (question) => {
      // Each link fails right after it has delivered one value.
      if (question.op === 'fetch' || question.op === 'pull') a.replica = undefined;
      return answer(question);
    };
    await bench.start();
    for (let round = 0; round < 6; round++) {
      a.replica = replica;
      await loseLinks(12);
    }
    expect([a.links.length > 4, bench.ownState.now.hasCaughtUp, warnings()]).toEqual([true, false, []]);
  });

  it('does not warn if its parent is simply dead', async () => {
    await bench.start();
    a.reach = 'silent';
    await loseLinks(120);
    expect(warnings()).toEqual([]);
  });
});
