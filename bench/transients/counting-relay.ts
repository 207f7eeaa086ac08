import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { pipeline } from 'node:stream';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';

/** Stands in front of servers, and counts the bytes that they send. */
export class CountingRelay {
  bytes = 0;
  readonly #servers: Server[] = [];

  /** Returns the ports to use instead of `ports`. */
  readonly open = (ports: readonly number[]): Promise<number[]> => Promise.all(ports.map((port) => this.#relay(port)));

  async #relay(port: number): Promise<number> {
    const server = createServer({ noDelay: true }, (caller) => {
      const callee = connect({ host: LOOPBACK, port, noDelay: true });
      pipeline(caller, callee, caller, () => undefined);
      callee.on('data', ({ length }) => {
        this.bytes += length;
      });
    });
    this.#servers.push(server);
    await once(server.listen(0, LOOPBACK), 'listening');
    return (server.address() as AddressInfo).port;
  }

  close(): void {
    for (const server of this.#servers) server.close();
  }
}
