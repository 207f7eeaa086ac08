import { createServer, connect as dial, type Socket } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { connect, type Repram } from '../../../src/client/index.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { listening } from '../../support/listening.js';
import { FakeWorld } from '../../unit/cli/harness.js';
import { connectBySession, keepSessionsOpen } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const LONG = { timeout: 30_000 };

let node: RunningNode;
let direct: Repram;
beforeAll(async () => {
  node = await startTestNode();
  direct = connect(node.url);
});
afterAll(async () => {
  await direct.close();
  await node.stop();
});

/** A relay to the node. After a request that matches `stallAfter`, it passes nothing in either direction. */
async function startRelay() {
  const sockets = new Set<Socket>();
  const relay = {
    port: 0,
    stallAfter: undefined as RegExp | undefined,
    /** Like `stallAfter`, but the request itself is lost too. */
    stallAt: undefined as RegExp | undefined,
    isStalled: false,
    /** Drops the connections, and passes new ones again. */
    recover(): void {
      relay.stallAfter = undefined;
      relay.stallAt = undefined;
      relay.isStalled = false;
      for (const socket of sockets) socket.destroy();
    },
  };
  const server = createServer((front) => {
    const back = dial(node.port, '127.0.0.1');
    for (const socket of [front, back]) sockets.add(socket.on('error', () => {}));
    front.on('data', (bytes) => {
      const text = bytes.toString('latin1');
      relay.isStalled ||= relay.stallAt?.test(text) ?? false;
      if (!relay.isStalled) back.write(bytes);
      relay.isStalled ||= relay.stallAfter?.test(text) ?? false;
    });
    back.on('data', (bytes) => relay.isStalled || front.write(bytes));
  });
  relay.port = await listening(server);
  onTestFinished(() => {
    relay.recover();
    server.close();
  });
  return relay;
}

function commandsOver({ port }: { readonly port: number }): FakeWorld {
  const env = { REPRAM_URL: `127.0.0.1:${port}`, REPRAM_DISCOVER: 'false' };
  return new FakeWorld({ answer: createHttpRequest(), env });
}

const untilItWaits = (world: FakeWorld) =>
  expect.poll(() => Buffer.from(world.stderr.bytes()).toString(), LONG).toContain('waiting for the nodes to free');

test.each(['a session', 'HTTP'])('a put over %s is unconfirmed if its repeat meets a lock', async (way) => {
  keepSessionsOpen();
  const relay = await startRelay();
  const options = { discover: false, ...(way === 'HTTP' && { WebSocket: false as const }) };
  const writer =
    way === 'HTTP' ? connect(`127.0.0.1:${relay.port}`, options) : await connectBySession(relay.port, options);
  onTestFinished(() => writer.close());
  await writer.put('warm', 'x');
  // Frames are masked, so only the size of the value shows.
  relay.stallAfter = /^.{2000}/s;
  const putting = writer.put(way, 'x'.repeat(2000)).catch((error: unknown) => error);
  await direct.wait(way);
  await direct.delete(way);
  await direct.claim(way);
  relay.recover();
  const message = expect.not.stringMatching(/nothing was changed/i);
  expect(await putting).toMatchObject({ code: 'unconfirmed', message, cause: { code: 'key_is_lock' } });
});

test('claim frees a lock that it got during a stall, after a signal', async () => {
  const relay = await startRelay();
  relay.stallAfter = /"holder"/;
  const world = commandsOver(relay);
  const running = world.run('claim', 'stalled', '--ttl', '10m', 'true');
  await direct.wait('stalled');
  world.signal('SIGINT');
  await untilItWaits(world);
  relay.recover();
  expect(await running).toMatchObject({ code: 130 });
  expect(await direct.exists('stalled')).toBe(false);
});

test('claim does not wait for a silent node that has no request for the lock', async () => {
  const relay = await startRelay();
  relay.stallAfter = /health/;
  const world = commandsOver(relay);
  const running = world.run('claim', 'unsent', 'true');
  await expect.poll(() => relay.isStalled, LONG).toBe(true);
  world.signal('SIGTERM');
  expect(await running).toMatchObject({ code: 143, stderr: '' });
});

test('claim frees its lock after an outage that outlasts the timeout', async () => {
  const relay = await startRelay();
  const world = commandsOver(relay);
  relay.stallAt = /^DELETE/;
  const running = world.run('claim', 'outage', '--ttl', '10m', '--timeout', '1s', '--', 'true');
  await expect.poll(() => world.calls.filter(({ method }) => method === 'DELETE').length, LONG).toBeGreaterThan(4);
  relay.recover();
  expect(await running).toMatchObject({ code: 0, stderr: expect.stringContaining('waiting for the nodes to free') });
  expect(await direct.exists('outage')).toBe(false);
});

test('work gives back a task that it got during a stall, after a signal', async () => {
  const relay = await startRelay();
  const world = commandsOver(relay);
  relay.stallAfter = /take\?.*wait=[1-9]/;
  const queue = direct.queue('stalled');
  const running = world.run('work', 'stalled', '--lease', '10m', '--', 'true');
  await expect.poll(() => relay.isStalled, LONG).toBe(true);
  const { id } = await queue.add('x');
  await expect.poll(() => queue.get(id), LONG).toMatchObject({ state: 'running' });
  world.signal('SIGTERM');
  await untilItWaits(world);
  relay.recover();
  expect(await running).toMatchObject({ code: 0 });
  expect(await queue.get(id)).toMatchObject({ state: 'waiting', attempts: 0 });
});
