import { checkHistory } from '../../support/history/checker.js';
import type { Operation, WriteOutcome } from '../../support/history/operation.js';
import { reportViolations } from '../../support/history/report.js';
import type { PutStatus, ReadOperation, SimHost, WriteOperation } from '../world/host.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { APART_MS } from './clock-gaps.js';
import type { Invariant } from './invariant.js';
import { INVARIANTS } from './invariant.js';
import type { Cast } from './ledger.js';
import { isOurs } from './ledger.js';
import { hasBeenCache } from './replicas.js';

const OUTCOMES: Readonly<Record<PutStatus, WriteOutcome>> = {
  201: 'quorum',
  202: 'pending',
  400: 'refused',
  409: 'refused',
  413: 'refused',
  503: 'refused',
  504: 'pending',
  507: 'refused',
};

/**
 * Once the world is at rest, checks that everything clients observed fits a single order of versions (see
 * `checkHistory`). Skips keys written through an upstream node, whose writes have no version, and keys with a write
 * that was retried under a new version.
 */
export class ClientsSeeOneOrder implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  /** All client operations. Bounded by the length of the run. */
  readonly #writes: WriteOperation[] = [];
  readonly #reads: ReadOperation[] = [];
  /** Keys excluded from the check. */
  readonly #unclaimed = new Set<string>();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  writing(write: WriteOperation): void {
    this.#writes.push(write);
    if (!isOurs(write.host)) this.#unclaimed.add(nameOf(write));
  }

  read(read: ReadOperation): void {
    if (isOurs(read.host) && !this.#wasDropped(read.host, read)) this.#reads.push(read);
  }

  /** A cache doesn't keep what it has seen, so it loses a value if its source lacks that value. */
  #wasDropped(host: SimNode, { key, value, answeredMs }: ReadOperation): boolean {
    if (value !== undefined) return false;
    const lacking = this.#world.members.filter((member) => member.get(key) === undefined);
    if (answeredMs !== undefined && lacking.length === this.#world.members.length) return true;
    return hasBeenCache(host) && lacking.some(({ id }) => id === host.core.tree.transient.status.parent?.id);
  }

  /** If `isComplete` is set, every node must have every key, so this first reads all keys on all nodes. */
  judge(isComplete: boolean): void {
    const sinceMs = this.#world.trueMs;
    if (isComplete) this.#readAll();
    for (const write of this.#writes) if (write.formerVersions.length > 0) this.#unclaimed.add(nameOf(write));
    const writes: readonly Operation[] = this.#claimed(this.#writes).map((write) => this.#writeOf(write));
    const operations = writes.concat(this.#claimed(this.#reads).map((read) => this.#readOf(read)));
    const isReadBy = new Set(
      operations.flatMap((operation) =>
        operation.kind === 'read' && operation.invokedMs >= sinceMs ? [operation.node] : [],
      ),
    );
    const violations = checkHistory(operations, {
      skewMs: APART_MS,
      ...(isComplete && { complete: { nodes: [...isReadBy], sinceMs } }),
    });
    if (violations.length > 0) this.#world.violated(INVARIANTS.history, reportViolations(violations));
  }

  #readAll(): void {
    const keys = new Set(this.#writes.map((write) => write.key));
    const written = new Set(this.#writes.map(nameOf));
    for (const host of this.#world.nodes) {
      for (const key of keys) if (written.has(nameOf({ host, key }))) this.#world.clients.get(host, key);
    }
  }

  #claimed<T extends { readonly host: SimHost; readonly key: string }>(operations: readonly T[]): readonly T[] {
    return operations.filter((operation) => !this.#unclaimed.has(nameOf(operation)));
  }

  #writeOf(write: WriteOperation): Operation {
    const { host, value, invokedMs, completedMs, version } = write;
    const ttlSeconds = isOurs(host) ? granted(write.ttlSeconds, host.config) : write.ttlSeconds;
    return {
      kind: 'write',
      node: host.id,
      instance: this.#instanceOf(host),
      key: nameOf(write),
      value,
      ttlSeconds,
      invokedMs,
      completedMs,
      outcome: write.status === undefined ? 'unknown' : OUTCOMES[write.status],
      version,
    };
  }

  #readOf(read: ReadOperation): Operation {
    const { host, value, atMs, answeredMs = atMs } = read;
    const node = host.id;
    const instance = this.#instanceOf(host);
    return { kind: 'read', node, instance, key: nameOf(read), value, invokedMs: atMs, completedMs: answeredMs };
  }

  #instanceOf(host: SimHost): string {
    return `${host.id} started at ${this.#cast.startedMs(host).toFixed(3)}`;
  }
}

/** Each enclave has its own key space. */
function nameOf({ host, key }: { readonly host: SimHost; readonly key: string }): string {
  return `${host.enclave}/${key}`;
}

function granted(
  ttlSeconds: number,
  range: { readonly minTtlSeconds: number; readonly maxTtlSeconds: number | undefined },
): number {
  return Math.min(range.maxTtlSeconds ?? Number.POSITIVE_INFINITY, Math.max(range.minTtlSeconds, ttlSeconds));
}
