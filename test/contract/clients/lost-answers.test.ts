import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import LimitStore from '../../../src/adapters/express-rate-limit.js';
import { readAnswers } from '../../../src/client/connection/session-frames.js';
import { connect, type Repram } from '../../../src/client/index.js';
import { TIME_STATUS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;

beforeAll(async () => {
  node = await startTestNode();
  await vi.waitUntil(async () => (await fetch(`${node.url}/readyz`)).ok, 60_000);
});
afterAll(() => node.stop());

/** Runs `call` on a client that loses the answer to its first change, after the node has applied it. */
async function losingAnswer<T>(transport: string, call: (repram: Repram) => Promise<T>): Promise<T> {
  let isArmed = false;
  let hasAnswered = false;
  class LossySocket extends WebSocket {
    override emit(event: string, ...args: unknown[]): boolean {
      if (event !== 'message') return super.emit(event, ...args);
      let isResult = false;
      readAnswers(args[0] as ArrayBuffer, (_, { status, body }) => {
        isResult ||= status !== TIME_STATUS && status < 300 && !new TextDecoder().decode(body).includes('hello');
      });
      hasAnswered = true;
      if (!(isArmed && isResult)) return super.emit(event, ...args);
      isArmed = false;
      this.terminate();
      return true;
    }
  }
  const repram = connect(node.url, {
    WebSocket: transport === 'session' && LossySocket,
    async fetch(url, init) {
      const response = await fetch(url, init);
      if (transport === 'session' || !isArmed || init?.method === 'GET' || !response.ok) return response;
      isArmed = false;
      throw new Error('connection reset');
    },
  });
  if (transport === 'session') {
    // A watch keeps the session open.
    void repram.watch('unused/').next().catch(String);
    await vi.waitUntil(() => hasAnswered, 60_000);
  }
  isArmed = true;
  const result = await call(repram).finally(() => repram.close());
  expect(isArmed).toBe(false);
  return result;
}

describe.concurrent.each(['HTTP', 'session'])(
  'after a lost answer (%s), the repeat gets the first result',
  (transport) => {
    const read = (key: string) => connect(node.url).getEntry(`${transport}/${key}`, { quorum: true });
    const write = (key: string) => connect(node.url).put(`${transport}/${key}`, '1');

    test('increment', async () => {
      const count = await losingAnswer(transport, (repram) => repram.increment(`${transport}/count`));
      expect([count.value, (await read('count'))?.text()]).toEqual([1, '1']);
    });

    test('create', async () => {
      const created = await losingAnswer(transport, (repram) => repram.create(`${transport}/new`, 'x'));
      expect(created).toMatchObject({ version: (await read('new'))?.version, fence: expect.any(Number) });
    });

    test('replace', async () => {
      const etag = await write('old');
      const replaced = await losingAnswer(transport, (repram) => repram.replace(`${transport}/old`, 'x', { etag }));
      expect(replaced?.version).toBe((await read('old'))?.version);
    });

    test('update', async () => {
      const add = vi.fn(() => 1);
      await losingAnswer(transport, (repram) => repram.update(`${transport}/sum`, add));
      expect(add).toHaveBeenCalledOnce();
    });

    test('delete', async () => {
      await write('gone');
      expect(await losingAnswer(transport, (repram) => repram.delete(`${transport}/gone`))).toBe(true);
    });

    test('a rate limiter counts once', async () => {
      const hits = await losingAnswer(transport, (repram) => new LimitStore(repram).increment(transport));
      expect(hits.totalHits).toBe(1);
    });
  },
);
