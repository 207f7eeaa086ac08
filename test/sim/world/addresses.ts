import { Machine } from './links.js';

/** The address of VirtualBox's NAT interface. Every machine may have it, so it leads only to the dialling machine. */
export const NAT_INTERFACE = '10.0.2.15';

const LOOPBACK = '127.0.0.1';

/** How a machine is connected to the network. */
export interface Uplink {
  /** Without loopback. Connections to other machines come from the first address that isn't `NAT_INTERFACE`. */
  readonly interfaces: readonly string[];
  /** Other machines see only the NAT's address. They can dial it only if the NAT forwards connections. */
  readonly nat?: { readonly ip: string; readonly forwards: boolean };
}

/** The two ends of one connection. */
export interface Route {
  readonly to: Machine;
  /** The dialling machine's address, as the other machine sees it. */
  readonly sourceIp: string;
  /** False while either end lacks the address that the connection uses. Its packets are then dropped. */
  isIntact(): boolean;
}

/**
 * The addresses of the machines that can change them. Such a machine's `address` is then only its name in the
 * simulation. All other machines have one fixed address.
 */
export class Addresses {
  /** Bounded by the number of machines in the run. */
  readonly #uplinks = new Map<Machine, Uplink>();
  /** Every address that these machines have ever had. Bounded by the length of the run. */
  readonly #used = new Set<string>();
  /** Receives the traffic to addresses that lead nowhere. */
  readonly #nowhere = Object.assign(new Machine(-1, { host: 'nowhere', port: 1 }), { hasPower: false });

  /** Replaces a machine's addresses. Call this before its node starts, or the node won't see its interfaces. */
  set(machine: Machine, uplink: Uplink): void {
    this.#uplinks.set(machine, uplink);
    this.#used.add(machine.address.host);
    for (const ip of uplink.interfaces) this.#used.add(ip);
    if (uplink.nat) this.#used.add(uplink.nat.ip);
  }

  canChange(machine: Machine): boolean {
    return this.#uplinks.has(machine);
  }

  interfacesOf(machine: Machine): readonly string[] {
    return this.#uplinks.get(machine)?.interfaces ?? [machine.address.host];
  }

  /** Whether the machine has an address from which it can reach others. */
  isOnline(machine: Machine): boolean {
    return this.#outgoingIp(machine) !== undefined;
  }

  /** The local address that packets to `ip` come from. The first interface has the default route. */
  sourceFor(machine: Machine, ip: string): string | undefined {
    if (isLoopback(ip)) return LOOPBACK;
    const interfaces = this.interfacesOf(machine);
    if (interfaces.includes(ip)) return ip;
    return this.#used.has(ip) ? this.#outgoingIp(machine) : interfaces[0];
  }

  /**
   * Returns the route of a new connection, or `undefined` if the network is unreachable.
   *
   * @param fixed the machine that has `ip` as its fixed address
   */
  route(from: Machine, ip: string, fixed: Machine): Route | undefined {
    if (this.#uplinks.size === 0) return { to: fixed, sourceIp: from.address.host, isIntact: always };
    if (isLoopback(ip)) return { to: from, sourceIp: LOOPBACK, isIntact: always };
    const has = (local: string): boolean => this.interfacesOf(from).includes(local);
    if (has(ip)) return { to: from, sourceIp: ip, isIntact: () => has(ip) };
    const local = this.#outgoingIp(from);
    if (local === undefined) return undefined;
    const natIp = (): string | undefined => this.#uplinks.get(from)?.nat?.ip;
    const nat = natIp();
    const to = this.#ownerOf(ip, fixed);
    const isIntact = (): boolean => has(local) && natIp() === nat && this.#ownerOf(ip, fixed) === to;
    return { to, sourceIp: nat ?? local, isIntact };
  }

  #outgoingIp(machine: Machine): string | undefined {
    return this.interfacesOf(machine).find((ip) => ip !== NAT_INTERFACE);
  }

  #ownerOf(ip: string, fixed: Machine): Machine {
    if (!this.#used.has(ip)) return fixed;
    if (ip === NAT_INTERFACE) return this.#nowhere;
    for (const [machine, { interfaces, nat }] of this.#uplinks) {
      if (nat ? nat.forwards && nat.ip === ip && this.isOnline(machine) : interfaces.includes(ip)) return machine;
    }
    return this.#nowhere;
  }
}

function isLoopback(host: string): boolean {
  return host === 'localhost' || host === LOOPBACK;
}

function always(): boolean {
  return true;
}
