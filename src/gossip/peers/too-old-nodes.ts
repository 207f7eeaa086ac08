import { setNewest } from '../../basics/bounded.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Counter, Ports } from '../../ports/ports.js';
import { tooOldText } from '../../wire/protocol.js';

const MAX_NODES = 64;
/** How long a refusal stays in `status`. A refused node retries more often than this. */
const RECENT_MS = 2 * 60 * 1000;

export interface TooOldNode {
  readonly id: string;
  /** The node's address, or how it connected. */
  readonly where: string;
}

/** Remembers the nodes that this node has refused because of their release, and logs each once. */
export class TooOldNodes {
  readonly #ports: Pick<Ports, 'clock' | 'log'>;
  readonly #overflows: Counter;
  /** By node id. Bounded by `MAX_NODES`. */
  readonly #nodes = new Map<string, TooOldNode & { readonly untilMs: number }>();

  constructor(ports: Pick<Ports, 'clock' | 'log' | 'metrics'>) {
    this.#ports = ports;
    this.#overflows = overflowsOf(ports.metrics, 'too_old_nodes');
  }

  get recent(): readonly TooOldNode[] {
    const nowMs = this.#ports.clock.monotonicMs();
    return [...this.#nodes.values()].filter(({ untilMs }) => nowMs < untilMs).map(({ id, where }) => ({ id, where }));
  }

  note(id: string, where: string): void {
    const { clock, log } = this.#ports;
    const { recent } = this;
    // A full table logs nothing, so that a flood of ids can't flood the log.
    if (recent.length < MAX_NODES && !recent.some((node) => node.id === id))
      log.warn(`refused a node: ${tooOldText(id)}`, { peer: id, address: where });
    setNewest(this.#nodes, id, { id, where, untilMs: clock.monotonicMs() + RECENT_MS }, MAX_NODES, this.#overflows);
  }

  /** Called when a node has been admitted. An upgraded node may have a new id, or a new address. */
  forget(id: string, where: string): void {
    for (const node of this.#nodes.values()) if (node.id === id || node.where === where) this.#nodes.delete(node.id);
  }
}
