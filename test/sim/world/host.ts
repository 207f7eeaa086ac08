import type { HostPort } from '../../../src/gossip/address.js';
import type { Entry } from '../../../src/gossip/ports/store.js';
import type { Version } from '../../../src/gossip/version.js';
import { compareVersions } from '../../support/history/version-order.js';
import type { VirtualClock } from '../../support/virtual-clock.js';
import type { SimConnections } from './connections.js';
import type { Listener, Machine } from './links.js';
import type { WorldObserver } from './observer.js';
import type { SimProcess } from './process.js';

/** What a read says: the value and when it ends by its holder's own wall clock, in milliseconds. */
export interface HeldValue {
  readonly bytes: Uint8Array;
  readonly expiresAtMs: number;
}

/** How a write of a client ended, by the status a client sees. */
export type PutStatus = 201 | 202 | 503 | 507;

/** A node of either kind, as the world runs it: a process on a machine that answers peers and clients. */
export interface SimHost extends Listener {
  readonly id: string;
  readonly enclave: string;
  readonly address: HostPort;
  readonly machine: Machine;
  readonly process: SimProcess;
  /** `ours`: this repository's code. `legacy`: a model of what is in the field. */
  readonly kind: 'ours' | 'legacy';
  /** Its connections to other machines, by address. */
  readonly connections: ReadonlyMap<string, SimConnections>;
  /** Ids this node lists as live, sorted. */
  readonly peers: readonly string[];
  put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<PutStatus>;
  get(key: string): HeldValue | undefined;
  start(): void;
  /** Shuts down in order; resolves when done. */
  shutDown(): Promise<void>;
}

/** A client's write at one node. Times are true ones: milliseconds of the world's own wall clock. */
export interface WriteOperation {
  readonly id: number;
  readonly host: SimHost;
  readonly key: string;
  /** Unique among all writes of a run. */
  readonly value: string;
  readonly ttlSeconds: number;
  /** Whoever finishes what voters have begun tells everybody, and so it may come more than once. */
  readonly isConditional: boolean;
  readonly invokedMs: number;
  completedMs: number | undefined;
  /** Undefined while no answer has come, which may be for ever. */
  status: PutStatus | undefined;
  /** What its origin stored; undefined for nodes of the old protocol, and before it was stored. */
  version: Version | undefined;
  /** The versions of earlier attempts. The origin repeats a write that would be lost, but only while the client waits. */
  readonly formerVersions: Version[];
  /** When the copy of its origin expires. */
  expiresAtMs: number | undefined;
}

/** A client's read at one node, which takes no time. */
export interface ReadOperation {
  readonly host: SimHost;
  readonly key: string;
  readonly value: string | undefined;
  readonly atMs: number;
}

/** The clients of a world: every value they write is unique, so a read tells which write it saw. */
export class Clients {
  /** By value. Bounded by the run. */
  readonly writes = new Map<string, WriteOperation>();
  readonly #clock: VirtualClock;
  readonly #observer: WorldObserver;

  constructor(clock: VirtualClock, observer: WorldObserver) {
    this.#clock = clock;
    this.#observer = observer;
  }

  /**
   * Writes a fresh value of at least `bytes` bytes. The operation is completed in its own time, or never where the
   * process ends before it answers.
   */
  put(host: SimHost, key: string, ttlSeconds: number, bytes = 0): WriteOperation {
    const operation = this.#begin(host, key, ttlSeconds, bytes, false);
    this.#observer.writing?.(operation);
    host.process.input(() => void this.#perform(operation));
    return operation;
  }

  /** Thinks up a fresh value for a client that writes it under a condition. */
  beginConditional(host: SimHost, key: string, ttlSeconds: number): WriteOperation {
    return this.#begin(host, key, ttlSeconds, 0, true);
  }

  #begin(host: SimHost, key: string, ttlSeconds: number, bytes: number, isConditional: boolean): WriteOperation {
    const id = this.writes.size + 1;
    const operation: WriteOperation = {
      id,
      host,
      key,
      value: `${key}#${id}`.padEnd(bytes, '.'),
      ttlSeconds,
      isConditional,
      invokedMs: this.#clock.nowMs(),
      completedMs: undefined,
      status: undefined,
      version: undefined,
      formerVersions: [],
      expiresAtMs: undefined,
    };
    this.writes.set(operation.value, operation);
    return operation;
  }

  /** Reads at once; `undefined` where the process cannot answer now. */
  get(host: SimHost, key: string): ReadOperation | undefined {
    if (host.process.hasEnded || host.process.isStalled) return undefined;
    const held = host.get(key);
    const operation: ReadOperation = {
      host,
      key,
      value: held && textOf(held.bytes),
      atMs: this.#clock.nowMs(),
    };
    this.#observer.read?.(operation);
    return operation;
  }

  /** A node stored an entry: of its own write this tells the version. */
  stored(host: SimHost, entry: Entry): void {
    const operation = this.writeOf(entry);
    if (operation?.host !== host) return;
    const { version, status, isConditional } = operation;
    if (version !== undefined) {
      if (isConditional || status !== undefined || compareVersions(entry.version, version) <= 0) return;
      operation.formerVersions.push(version);
    }
    operation.version = entry.version;
    operation.expiresAtMs = this.#clock.nowMs() + entry.ttlSeconds * 1000;
  }

  /** The write an entry came from. */
  writeOf(entry: Pick<Entry, 'bytes'>): WriteOperation | undefined {
    return this.writes.get(textOf(entry.bytes));
  }

  async #perform(operation: WriteOperation): Promise<void> {
    const bytes = Uint8Array.from(Buffer.from(operation.value));
    operation.status = await operation.host.put(operation.key, bytes, operation.ttlSeconds);
    operation.completedMs = this.#clock.nowMs();
    this.#observer.wrote?.(operation);
  }
}

export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString();
}
