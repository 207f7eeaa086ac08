import { createServer } from 'node:http';
import { expect, onTestFinished, test } from 'vitest';
import { MAX_VALUE_BYTES } from '../../../src/basics/limits.js';
import { BodyReader, badBodyReply, MAX_STALL_MS } from '../../../src/network/http/bodies.js';
import { sendReply } from '../../../src/network/http/replies.js';
import { listening } from '../../support/listening.js';
import { ReadableMetrics } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';
import { requestText } from '../hostile/input.js';
import { RawConnection, statusOf } from '../support/raw-connection.js';

test('a stalled body gets a 408, and its connection is closed', async () => {
  const clock = new VirtualClock();
  const bodies = new BodyReader({ clock, metrics: new ReadableMetrics() }, { trustProxy: false });
  const server = createServer(async (req, res) => {
    const body = await bodies.read(req, MAX_VALUE_BYTES, 'clients');
    if (!body.ok) sendReply(res, badBodyReply(body.reason, MAX_VALUE_BYTES));
  });
  onTestFinished(() => void server.close());
  const connection = await RawConnection.open(await listening(server));
  onTestFinished(() => connection.close());
  connection.send(requestText('PUT', '/', ['Content-Length: 99'], 'half'));
  await expect.poll(() => clock.pendingTimers).toBe(1);
  clock.advance(2 * MAX_STALL_MS);
  expect(statusOf(await connection.answer())).toBe(408);
  expect(await connection.ended()).toBe(true);
});
