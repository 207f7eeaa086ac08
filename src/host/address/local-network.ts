import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { orElse } from '../../basics/error.js';
import { resolveName } from '../../network/transport/dialing.js';
import { within } from '../../ports/timers.js';
import { systemClock } from '../../runtime/system-clock.js';

/** How long the start waits for the seed sources, and then for the seeds' names. */
export const LOOKUP_MS = 1500;

/** What the operating system knows about this machine's network. No method rejects. */
export interface LocalNetwork {
  addresses(): readonly string[];
  /** Returns no addresses if the lookup fails or is slow. */
  resolve(name: string): Promise<readonly string[]>;
  /** The local address that packets to `ip` would come from, if there is a route. */
  sourceFor(ip: string): Promise<string | undefined>;
}

export const systemNetwork: LocalNetwork = {
  // Sandboxes may forbid the call, as systemd does without AF_NETLINK.
  addresses: () =>
    Object.values(orElse(networkInterfaces, {})).flatMap((each = []) => each.map(({ address }) => address)),
  resolve: async (name) => (await within(systemClock, resolveName(name), LOOKUP_MS)) ?? [],
  async sourceFor(ip) {
    const socket = createSocket(isIP(ip) === 6 ? 'udp6' : 'udp4');
    try {
      // Connecting a UDP socket only selects a route. It sends nothing, so the port doesn't matter.
      socket.connect(9, ip);
      await once(socket, 'connect');
      return socket.address().address;
    } catch {
      return undefined;
    } finally {
      socket.close();
    }
  },
};
