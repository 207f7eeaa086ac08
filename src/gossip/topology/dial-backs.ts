import { MAX_CHECKED_HOSTS } from '../../basics/limits.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters } from '../../ports/ports.js';
import type { NodeInfo } from '../../wire/message.js';
import { isDialable } from '../../wire/node-info.js';
import { instanceIn } from '../peers/composer.js';
import type { Peers } from '../peers/peers.js';
import { addressOf } from '../peers/transitions.js';

/** Maximum number of concurrent dial-backs. */
export const MAX_DIAL_BACKS = 256;

/** How long a node has to answer a dial-back. */
export const DIAL_BACK_MS = 1500;

/** Dials the addresses that another node asks about, to find out whether they lead to that very process. */
export class DialBacks {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #counters;
  #running = 0;

  constructor(ports: ClusterPorts, peers: Peers) {
    this.#ports = ports;
    this.#peers = peers;
    this.#counters = counters(ports.metrics, {
      repram_joiners_put_off_total: 'Join requests deferred because too many reachability checks were in progress.',
    });
  }

  /** Runs `work`, which makes `count` dial-backs at a time. Returns `undefined` if that would be too many. */
  run<Result>(count: number, work: () => Promise<Result>): Promise<Result> | undefined {
    if (this.#running + count > MAX_DIAL_BACKS) {
      this.#counters.repram_joiners_put_off_total.inc();
      return undefined;
    }
    this.#running += count;
    return work().finally(() => {
      this.#running -= count;
    });
  }

  /**
   * Returns the hosts at which the node answers, in their order. Returns `undefined` if too many dial-backs are running.
   *
   * @param seen the address that the node's request came from. It is tried last
   */
  check(node: NodeInfo, hosts: readonly string[], seen: string | undefined): Promise<readonly string[]> | undefined {
    const all = [...new Set([...hosts.slice(0, MAX_CHECKED_HOSTS), ...(seen === undefined ? [] : [seen])])];
    return this.run(all.length, async () => {
      const results = await Promise.all(all.map((address) => this.reaches({ ...node, address })));
      return all.filter((_, at) => results[at]);
    });
  }

  /**
   * Whether the node answers at its address. Its PONG names its process, so neither a node with the same id nor a server
   * that accepts every request can pass for it. An upstream node names no process, so any 200 counts.
   */
  async reaches(node: NodeInfo): Promise<boolean> {
    if (!isDialable(node)) return false;
    const { composer } = this.#peers;
    const address = addressOf(node);
    const ping = node.extension ? composer.dialBack(node.id, address) : composer.barePing(node.id);
    const outcome = await this.#ports.transport.send(address, ping, DIAL_BACK_MS);
    if (outcome.kind !== 'ok') return false;
    return node.extension === undefined || instanceIn(outcome.reply?.messageId ?? '') === node.extension.instance;
  }
}
