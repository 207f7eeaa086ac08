import { Socket } from 'node:net';
import { type MockInstance, onTestFinished, vi } from 'vitest';

/**
 * Makes every TCP or TLS connection throw until the test ends, so that a broken guard can't reach a real host. Returns
 * the mock that records the attempts.
 */
export function forbidConnections(): MockInstance {
  const connect = vi.spyOn(Socket.prototype, 'connect').mockImplementation(() => {
    throw new Error('a connection was about to be made');
  });
  onTestFinished(() => connect.mockRestore());
  return connect;
}
