import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { eventually } from '../../../scripts/lib/node-process.js';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest, createHttpStreams } from '../../../src/network/requests/http.js';
import { GRACE_MS } from '../../../src/operations/migration/source.js';
import { systemClock } from '../../../src/runtime/system-clock.js';
import { ask } from './ask.js';
import { openSession } from './session-calls.js';
import { silentLog, startTestNode } from './test-node.js';

/** The grace period never ends, so the replaced node stays up. */
const clock = {
  ...systemClock,
  setTimer: (ms, fn) => (ms === GRACE_MS ? { cancel: () => undefined } : systemClock.setTimer(ms, fn)),
};

/**
 * Starts two nodes, and makes the second replace the first by sending a cutover request in its name. Before that, the
 * first node gets the key `before` and a session.
 */
export async function startReplaced() {
  const directory = await mkdtemp(join(tmpdir(), 'redirect-'));
  const source = await startTestNode({ nodeId: 'source', dataDir: join(directory, 'source') }, silentLog, { clock });
  const peers = [{ host: '127.0.0.1', port: source.port }];
  const target = await startTestNode({ nodeId: 'target', peers });
  await target.joined;
  // A delete waits for the first voters. The tests' raw calls wouldn't retry.
  await target.client.delete('none');
  await eventually(async () => (await ask(target.port, 'GET', '/readyz')).status === 200, 'the target to be ready');
  const client = new ApiClient(
    { request: createHttpRequest(), openStream: createHttpStreams() },
    { url: source.url, timeoutMs: 30_000 },
  );
  expect(await client.put('before', Buffer.from('x'))).toBe('stored');
  const session = await openSession(source.port);
  const x = { ask: 'cut-over', move: 'move-1', source: 'source' };
  const body = JSON.stringify({ type: 'MOVE', from: 'target', timestamp: 1, message_id: 'm', x });
  // The source agrees once its record is on disk.
  const agrees = async () => (await ask(source.port, 'POST', '/v1/gossip/message', { body })).status === 200;
  await eventually(agrees, 'the source to agree');
  const stop = async (): Promise<void> => {
    await Promise.all([source.stop(), target.stop()]);
    await rm(directory, { recursive: true });
  };
  return { nodes: [source, target], client, session, stop };
}
