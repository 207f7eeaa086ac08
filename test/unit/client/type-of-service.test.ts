import { channel } from 'node:diagnostics_channel';
import { expect, test, vi } from 'vitest';
import { connect } from '../../../src/client/index.js';

test('fetch survives a socket that refuses its type of service, as on macOS with Node.js 24.16', () => {
  connect('a');
  const set = vi.fn(() => {
    throw new Error('setTypeOfService EINVAL');
  });
  const socket = { setTypeOfService: set as (value: number) => unknown };
  const older = {};
  for (const each of [socket, older]) channel('undici:client:connected').publish({ socket: each });
  expect(socket.setTypeOfService(8)).toBe(socket);
  expect(set).toHaveBeenCalledExactlyOnceWith(8);
  expect(older).toEqual({});
});
