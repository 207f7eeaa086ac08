import type { Cluster } from '../cluster/cluster.js';
import { whyNotReady } from '../gossip/state/node-state.js';
import type { Store } from '../ports/store.js';
import type { TreeManager } from '../tree/tree-manager.js';

/** Says why a copy of the values may be outdated. */
export interface Outage {
  /** Wall-clock time. The copy may lack the changes since then. */
  readonly sinceMs: number;
  readonly why: string;
}

export interface NodeOutage extends Outage {
  /** A node that has lost its parent is `searching` first, and `offline` if it finds no other. */
  readonly kind: 'searching' | 'offline' | 'no-majority' | 'catching-up';
}

interface ContactParts {
  readonly tree: TreeManager;
  readonly cluster: Pick<Cluster, 'calls' | 'state'>;
  readonly store: Store;
}

/** Long enough for `ParentWatch` to reach its verdict. */
const CHECK_MS = 1500;

const PAGE_KEYS = 1000;

/** A node's contact with its cluster, as the MCP tools need to know it. */
export class Contact {
  readonly #core: ContactParts;
  #sinceMs: number | undefined;
  #hasAttached = false;

  constructor(core: ContactParts) {
    this.#core = core;
    core.cluster.state.reconcilers.add(() => {
      this.#sinceMs = this.outage?.sinceMs;
    });
    core.tree.transient.subscribe(() => {
      this.#hasAttached = true;
    });
  }

  get outage(): NodeOutage | undefined {
    const { tree, cluster } = this.#core;
    const knownMs = this.#sinceMs ?? Date.now();
    if (!this.needsParent) {
      if (!cluster.state.now.isCutOff) return undefined;
      return { kind: 'no-majority', sinceMs: knownMs, why: 'this node is cut off from the majority of its cluster' };
    }
    const { offline, cutOffSinceMs, isParentCutOff, parent } = tree.transient.status;
    const sinceMs = Math.min(knownMs, cutOffSinceMs ?? knownMs);
    if (offline) return { kind: 'offline', sinceMs, why: `this node is offline (${offline.why})` };
    if (parent && isParentCutOff)
      return { kind: 'no-majority', sinceMs, why: "this node's parent is cut off from the majority of its cluster" };
    if (cutOffSinceMs !== undefined) return { kind: 'searching', sinceMs, why: 'this node is looking for a parent' };
    if (cluster.state.now.parent !== 'ahead') return undefined;
    return { kind: 'catching-up', sinceMs, why: 'this node is still catching up with its parent' };
  }

  get isReady(): boolean {
    return whyNotReady(this.#core.cluster.state.now).length === 0;
  }

  get needsParent(): boolean {
    return this.#core.tree.role === 'transient';
  }

  /** Whether the node can't promise current reads and confirmed writes. */
  get isWeak(): boolean {
    return this.#core.cluster.calls.weakness !== undefined;
  }

  /** Whether a store may return without a quorum by default. Upstream nodes are no excuse, because they confirm writes. */
  get excusesPending(): boolean {
    return this.#core.cluster.calls.weaknessOfWrites !== undefined;
  }

  /** Whether this node has ever had a parent. Until then, it holds only its own writes. */
  get hasAttached(): boolean {
    return this.#hasAttached;
  }

  /** See `ParentSearch.isRefused`. */
  get isRefused(): boolean {
    return this.#core.tree.transient.isRefused;
  }

  get hasUnconfirmedWrites(): boolean {
    return this.#core.tree.transient.status.outbox.writes > 0;
  }

  /** Whether the node refuses listings, because it may lack values and has no parent to ask. */
  get cannotList(): boolean {
    const kind = this.outage?.kind;
    return (kind === 'offline' || kind === 'searching') && !this.#core.cluster.calls.lookups.isSure;
  }

  /** Yields the keys in this node's memory in order, even if it `cannotList`. */
  *storedKeys(prefix = '', after?: string): Generator<string> {
    let cursor = after;
    do {
      const page = this.#core.store.keys({ prefix, limit: PAGE_KEYS, ...(cursor && { cursor }) });
      yield* page.keys;
      cursor = page.nextCursor;
    } while (cursor !== undefined);
  }

  /** Reports each key that this node stores or removes. Returns a function that stops it. */
  observeKeys(stored: (key: string) => void, removed: (key: string) => void): () => void {
    return this.#core.store.observe({ stored: ({ key }) => stored(key), removed });
  }

  /** Makes the node notice within the next moments if its parent has gone quiet. A local read alone wouldn't. */
  checkParent(): void {
    setTimeout(this.#core.tree.transient.watchParent(), CHECK_MS).unref();
  }

  /** Stops looking for a parent and empties the outbox, for a caller that has delivered the writes in another way. */
  abandon(): void {
    this.#core.tree.transient.pause();
  }
}
