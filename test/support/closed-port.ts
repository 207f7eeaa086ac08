import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { listening } from './listening.js';

/** Returns a loopback port that refuses connections, and stays reserved until this process ends. */
export function closedPort(): Promise<number> {
  return reserve(0);
}

/** Reserves the port of a server that has just stopped. It refuses connections until a server asks for it by number. */
export async function keepClosed(port: number): Promise<void> {
  await reserve(port);
}

/**
 * Binds one end of an idle connection to the port. The system may give a released port to the next `listen(0)` of any
 * process, but never a bound port. Node.js can't bind a TCP socket without listening or connecting.
 */
async function reserve(localPort: number): Promise<number> {
  const server = createServer((farEnd) => farEnd.unref()).unref();
  const socket = connect({ host: '127.0.0.1', port: await listening(server), localAddress: '127.0.0.1', localPort });
  await Promise.all([once(socket, 'connect'), once(server, 'connection')]).finally(() => server.close());
  return (socket.unref().address() as AddressInfo).port;
}
