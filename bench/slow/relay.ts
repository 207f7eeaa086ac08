// Carries the servers' traffic to each other, so that one server can be moved far away. Needs Linux.
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';

/** The servers advertise this address, and listen on the same ports at `LOOPBACK`. */
const RELAY_HOST = '127.0.0.2';

/** Returns the local TCP ports of a process, both listening and connected. */
function portsOf(pid: number): ReadonlySet<number> {
  const files = readdirSync(`/proc/${pid}/fd`).map((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      return 'closed';
    }
  });
  const rows = readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .map((line) => line.trim().split(/\s+/));
  const own = rows.filter((row) => files.includes(`socket:[${row[9]}]`));
  return new Set(own.map(([, local = '']) => Number.parseInt(local.slice(-4), 16)));
}

export class Relay {
  readonly #servers: Server[] = [];
  #far: { readonly pid: number; readonly oneWayMs: number; ports: ReadonlySet<number> } | undefined;

  /** Starts to relay these ports, and returns the host to advertise. */
  readonly open = async (ports: readonly number[]): Promise<string> => {
    for (const port of ports) {
      const server = createServer({ noDelay: true }, (socket) => this.#accept(socket, port));
      this.#servers.push(server);
      await once(server.listen(port, RELAY_HOST), 'listening');
    }
    return RELAY_HOST;
  };

  /** Delays all traffic to and from a process. Returns a function that ends this. */
  moveAway(pid: number, roundTripMs: number): () => void {
    this.#far = { pid, oneWayMs: roundTripMs / 2, ports: portsOf(pid) };
    return () => {
      this.#far = undefined;
    };
  }

  close(): void {
    for (const server of this.#servers) server.close();
  }

  #accept(caller: Socket, port: number): void {
    if (this.#far) this.#far.ports = portsOf(this.#far.pid);
    const callee = connect({ host: LOOPBACK, port, noDelay: true });
    const ends = [port, caller.remotePort ?? 0];
    this.#forward(caller, callee, ends);
    this.#forward(callee, caller, ends);
  }

  #forward(from: Socket, to: Socket, ends: readonly number[]): void {
    let last: Promise<unknown> = Promise.resolve();
    const inOrder = (act: () => unknown): void => {
      const far = this.#far;
      last = Promise.all([last, far && ends.some((port) => far.ports.has(port)) && delay(far.oneWayMs)]).then(act);
    };
    from.on('data', (chunk) => inOrder(() => to.write(chunk)));
    from.on('close', () => inOrder(() => to.destroySoon()));
    from.on('error', () => undefined);
  }
}
