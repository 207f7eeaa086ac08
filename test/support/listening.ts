import { once } from 'node:events';
import type { AddressInfo, Server } from 'node:net';

/** Starts the server on a free loopback port and returns the port. */
export async function listening(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}
