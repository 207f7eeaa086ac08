import type { Entry } from '../../../src/basics/entry.js';
import { isReservedKey } from '../../../src/basics/reserved-keys.js';
import { isDeletion } from '../../../src/basics/version.js';
import { splitLogKey } from '../../../src/jobs/log/log-keys.js';
import type { PutOutcome } from '../../../src/ports/store.js';
import { isDoubted as isDoubtedBy } from '../../../src/replication/purge/rule.js';
import { compareVersions } from '../../support/history/version-order.js';
import type { SimHost } from '../world/host.js';
import { textOf } from '../world/host.js';
import type { Machine } from '../world/links.js';
import { SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import type { SimProcess } from '../world/process.js';
import type { World } from '../world/world.js';
import { ClockGaps } from './clock-gaps.js';
import type { Copy, OfferedEntry } from './invariant.js';

/**
 * A two-level map: by process, then by id or another key. Entries for a process stay until `forget` is called. The
 * caller must keep the inner maps bounded.
 */
export class PerNode<Key, Value> {
  readonly #maps = new Map<SimNode, Map<Key, Value>>();

  /** Returns the mutable map for one process, creating it if needed. */
  of(node: SimNode): Map<Key, Value> {
    let map = this.#maps.get(node);
    if (map === undefined) {
      map = new Map();
      this.#maps.set(node, map);
    }
    return map;
  }

  /** Returns a value, creating it with `make` if needed. */
  get(node: SimNode, key: Key, make: () => Value): Value {
    const map = this.of(node);
    let value = map.get(key);
    if (value === undefined) {
      value = make();
      map.set(key, value);
    }
    return value;
  }

  /** Returns the maps of all processes, in insertion order. */
  all(): Iterable<Map<Key, Value>> {
    return this.#maps.values();
  }

  forget(node: SimNode): void {
    this.#maps.delete(node);
  }
}

interface Appearance {
  readonly host: SimHost;
  readonly startedMs: number;
}

/**
 * Records every process of the run, with its id and machine. Invariants use it to find the node behind a process or
 * address.
 */
export class Cast implements WorldObserver {
  readonly #world: World;
  readonly #byProcess = new WeakMap<SimProcess, Appearance>();
  readonly #byId = new Map<string, Appearance[]>();
  readonly #byMachine = new Map<Machine, Appearance[]>();

  constructor(world: World) {
    this.#world = world;
    for (const host of world.everyHost) this.started(host);
  }

  started(host: SimHost): void {
    const appearance = { host, startedMs: this.#world.elapsedMs };
    this.#byProcess.set(host.process, appearance);
    append(this.#byId, host.id, appearance);
    append(this.#byMachine, host.machine, appearance);
  }

  of(process: SimProcess): SimHost | undefined {
    return this.#byProcess.get(process)?.host;
  }

  /** Returns the node currently running on a machine. */
  at(machine: Machine): SimHost | undefined {
    return machine.listener && this.of(machine.listener.process);
  }

  /** Returns the node most recently started on a machine, even if it has exited. */
  lastAt(machine: Machine): SimHost | undefined {
    return this.#byMachine.get(machine)?.at(-1)?.host;
  }

  /** Returns the world time at which the process started. */
  startedMs(host: SimHost): number {
    return this.#byProcess.get(host.process)?.startedMs ?? 0;
  }

  isLatestOfItsId(host: SimHost): boolean {
    return this.#byId.get(host.id)?.at(-1)?.host === host;
  }

  /** Returns true if all processes with this id ran in `enclave`. */
  isOnlyEverIn(id: string, enclave: string): boolean {
    return this.#byId.get(id)?.every(({ host }) => host.enclave === enclave) ?? false;
  }

  /** Returns true if no process with this id ran in `enclave`. */
  isNeverIn(id: string, enclave: string): boolean {
    return this.#byId.get(id)?.every(({ host }) => host.enclave !== enclave) ?? true;
  }

  /** Returns true if all processes that ever ran on the machine had the same id. */
  hasOneId(machine: Machine): boolean {
    const all = this.#byMachine.get(machine) ?? [];
    return all.every(({ host }) => host.id === all[0]?.host.id);
  }

  /** Returns true if a node with a different id later started at one of this id's addresses. */
  isSucceeded(id: string): boolean {
    return (this.#byId.get(id) ?? []).some(({ host, startedMs }) =>
      (this.#byMachine.get(host.machine) ?? []).some((other) => other.host.id !== id && other.startedMs >= startedMs),
    );
  }
}

function append<K>(map: Map<K, Appearance[]>, key: K, appearance: Appearance): void {
  const list = map.get(key);
  if (list === undefined) map.set(key, [appearance]);
  else list.push(appearance);
}

/** How long the ledger keeps an expired copy, so that invariants can check that the node dropped it. */
const KEPT_EXPIRED_MS = 5000;

/** Tracks what each process should have in its store, based on the entries it was seen to store. */
export class Ledger {
  readonly clockGaps: ClockGaps;
  readonly #world: World;
  /** The stored copies, keyed by running process and then by key. `prune` drops expired copies. */
  readonly #holdings = new Map<SimNode, Map<string, Copy>>();
  readonly #nodes = new Map<SimProcess, SimNode>();

  constructor(world: World) {
    this.#world = world;
    this.clockGaps = new ClockGaps(world);
    for (const node of world.nodes) this.start(node);
  }

  start(node: SimNode): void {
    this.#nodes.set(node.process, node);
    this.#holdings.set(node, new Map());
    const { store } = node.core;
    for (const name of ['forget', 'evict'] as const) {
      const drop = store[name].bind(store);
      store[name] = (key) => {
        this.#dropping(node, key);
        drop(key);
      };
    }
  }

  /**
   * A node that has missed a purge drops the doubted copies that its partner lacks. Every node drops the segments that a
   * queue no longer needs. The `jobs` scenarios check that no task goes with them.
   */
  #dropping(node: SimNode, key: string): void {
    const copy = this.copy(node, key);
    const { cluster, state } = node.core;
    const isDoubted = copy && isDoubtedBy({ key, version: copy.version }, cluster.applier.purges.stamp);
    if ((isDoubted && state.now.isBehind) || (isReservedKey(key) && splitLogKey(key)))
      this.#holdings.get(node)?.delete(key);
  }

  end(node: SimNode): void {
    this.#nodes.delete(node.process);
    this.#holdings.delete(node);
  }

  stored(node: SimNode, entry: Entry, outcome: PutOutcome): OfferedEntry {
    this.clockGaps.received(node, entry);
    const value = textOf(entry.bytes);
    const write = this.#world.clients.writes.get(value);
    const copies = this.#holdings.get(node);
    const before = copies?.get(entry.key);
    // A write that has already expired still removes the older value that it supersedes.
    if (outcome === 'expired' && before !== undefined && compareVersions(before.version, entry.version) <= 0) {
      copies?.delete(entry.key);
    }
    // A deletion leaves nothing to read.
    const isDeleted = outcome === 'stored' && isDeletion(entry.version);
    if (isDeleted) copies?.delete(entry.key);
    if (outcome !== 'stored' || isDeleted || copies === undefined)
      return { node, entry, outcome, write, before, copy: undefined };
    const { key, version, expiresAtMs } = entry;
    const copy = { key, value, version, write, expiresAtMs, storedMs: this.#world.elapsedMs };
    copies.set(key, copy);
    return { node, entry, outcome, write, before, copy };
  }

  copy(node: SimNode, key: string): Copy | undefined {
    return this.#holdings.get(node)?.get(key);
  }

  copies(node: SimNode): Iterable<Copy> {
    return this.#holdings.get(node)?.values() ?? [];
  }

  /** Returns true if the copy hasn't expired by the process's clock, so the process must still have it. */
  isOwed(node: SimNode, copy: Copy): boolean {
    return node.core.clock.nowMs() < copy.expiresAtMs;
  }

  /** Drops copies that expired more than `KEPT_EXPIRED_MS` ago. */
  prune(): void {
    for (const [node, copies] of this.#holdings) {
      const horizonMs = node.core.clock.nowMs() - KEPT_EXPIRED_MS;
      for (const copy of copies.values()) if (copy.expiresAtMs < horizonMs) copies.delete(copy.key);
    }
  }
}

export function isOurs(host: unknown): host is SimNode {
  return host instanceof SimNode;
}
