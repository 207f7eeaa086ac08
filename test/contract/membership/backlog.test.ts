import { connect, Server, type Socket } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { HttpServer } from '../../../src/network/http/http-server.js';
import { endOfTurn } from '../../../src/runtime/real-time.js';

const REQUEST = 'GET /v1/data/k HTTP/1.1\r\nHost: node\r\n\r\n';
/** Fits in the accept queue of every system. */
const CLIENTS = 100;

/** Starts a server that counts requests, and never answers them. */
async function started() {
  const server = new HttpServer();
  const sockets: Socket[] = [];
  const listen = vi.spyOn(Server.prototype, 'listen');
  onTestFinished(() => {
    listen.mockRestore();
    for (const socket of sockets) socket.destroy();
    server.destroy();
  });
  const request = vi.fn(() => true);
  const plain = { answer: request, failed: vi.fn(), unread: vi.fn() };
  const handlers = { request, expectation: request, unknownExpectation: request, plain };
  const port = await server.listen(0, '127.0.0.1', () => handlers);
  const dial = (): Socket => {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    sockets.push(socket);
    return socket;
  };
  return { server, door: listen.mock.contexts[0] as Server, request, dial };
}

// Only Linux completes a loopback connection within `connect`.
test.runIf(process.platform === 'linux')('catches up with the requests of old and waiting connections', async () => {
  const { server, request, dial } = await started();
  const old = Array.from({ length: CLIENTS }, dial);
  await expect.poll(() => server.openConnections).toBe(CLIENTS);
  for (const socket of [...old, ...Array.from({ length: CLIENTS }, dial)]) socket.write(REQUEST);
  await server.caughtUp();
  expect(request).toHaveBeenCalledTimes(2 * CLIENTS);
});

test('catches up even if a connection arrives in every turn', async () => {
  const { server, door } = await started();
  let turns = 0;
  let isBehind = true;
  void server.caughtUp().then(() => {
    isBehind = false;
  });
  for (; isBehind; turns++) {
    door.emit('drop');
    await endOfTurn();
  }
  expect(turns).toBeGreaterThan(4096);
});
