import { connect, createServer, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';
import { listening } from '../../support/listening.js';

/** A TCP proxy that acts like a NAT: `forget()` silently drops the current connections, while new ones work. */
export async function forgetfulProxy(port: number): Promise<{ url: string; forget(): void }> {
  const sockets: Socket[] = [];
  let forgotten = 0;
  const server = createServer({ allowHalfOpen: true }, (near) => {
    const far = connect(port, '127.0.0.1');
    const count = sockets.push(near, far);
    const forward = (from: Socket, to: Socket) => {
      from.setNoDelay().on('error', () => {});
      from.on('data', (data) => count > forgotten && to.write(data));
      from.on('end', () => count > forgotten && to.end());
    };
    forward(near, far);
    forward(far, near);
  });
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return {
    url: `http://127.0.0.1:${await listening(server)}`,
    forget: () => {
      forgotten = sockets.length;
    },
  };
}
