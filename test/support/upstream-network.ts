import { formatHostPort, type HostPort } from '../../src/basics/address.js';
import type { UpstreamPost, UpstreamResponse } from '../sim/upstream/parts.js';
import { UpstreamNode, type UpstreamNodeOptions } from '../sim/upstream/upstream-node.js';
import { SeededRng } from './ports.js';
import { VirtualClock } from './virtual-clock.js';

/** One-way network delay. */
const DELAY_MS = 1;

type Endpoint = (path: string, headers: Readonly<Record<string, string>>, body: Uint8Array) => UpstreamResponse;

/** A minimal network for testing `UpstreamNode`, the simulator's model of upstream nodes. */
export class UpstreamNetwork {
  readonly clock: VirtualClock = new VirtualClock();
  /** Keyed by address, with one entry per node in the test. */
  readonly #endpoints = new Map<string, Endpoint>();

  /** Creates a node without starting it. */
  node(options: UpstreamNodeOptions): UpstreamNode {
    return new UpstreamNode({ clock: this.clock, rng: new SeededRng(1), post: this.#post }, options);
  }

  listen(address: HostPort, endpoint: Endpoint): void {
    this.#endpoints.set(formatHostPort(address), endpoint);
  }

  readonly #post: UpstreamPost = async (to, path, body, headers, timeoutMs) => {
    await this.clock.sleep(DELAY_MS);
    const response = this.#endpoints.get(formatHostPort(to))?.(path, headers, body);
    await this.clock.sleep(response === undefined ? timeoutMs - DELAY_MS : DELAY_MS);
    return response;
  };
}
