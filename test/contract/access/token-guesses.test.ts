import { expect, onTestFinished, test, vi } from 'vitest';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { RateLimiter } from '../../../src/network/http/request-admission.js';
import { ask } from '../support/ask.js';
import { waitUntil } from '../support/mux-world.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const RIGHT = 'the-right-token-0123';
const WRONG = 'the-wrong-token-0123';

test('with the default limits, each new wrong token is charged once: over HTTP, on admin routes and in sessions', async () => {
  const node = await startTestNode({ rateLimit: 0, clientToken: RIGHT, adminToken: RIGHT });
  const penalize = vi.spyOn(RateLimiter.prototype, 'penalize');
  onTestFinished(() => {
    penalize.mockRestore();
    return node.stop();
  });
  for (const token of [RIGHT, WRONG]) {
    for (const [at, path] of ['/v1/keys', '/v1/status', '/v1/cluster/nodes'].entries()) {
      const headers = [`Authorization: Bearer ${token === RIGHT ? token : token + at}`];
      await ask(node.port, 'GET', path, { headers });
      await ask(node.port, 'GET', path, { headers });
    }
    const { ws, answers } = await openSession(node.port);
    ws.send(
      encodeCalls([
        [1, { operation: OPERATIONS.TOKEN, key: '', body: token }],
        [2, { operation: OPERATIONS.GET, key: 'k' }],
        [3, { operation: OPERATIONS.GET, key: 'k' }],
      ]),
    );
    await waitUntil(() => answers.has(3));
    ws.close();
    expect(penalize).toHaveBeenCalledTimes(token === RIGHT ? 0 : 4);
  }
});
