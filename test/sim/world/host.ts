import type { HostPort } from '../../../src/basics/address.js';
import type { Entry } from '../../../src/basics/entry.js';
import type { Version } from '../../../src/basics/version.js';
import type { Lookup } from '../../../src/cluster/calls/lookups.js';
import { compareVersions } from '../../support/history/version-order.js';
import type { VirtualClock } from '../../support/virtual-clock.js';
import type { SimConnections } from './connections.js';
import type { Machine, SimListener } from './links.js';
import type { SimProcess } from './process.js';

/** The result of a read. `expiresAtMs` is by the node's own wall clock. */
export interface HeldValue {
  readonly bytes: Uint8Array;
  readonly expiresAtMs: number;
}

/** The HTTP status of a client write. */
export type PutStatus = 201 | 202 | 400 | 409 | 413 | 503 | 504 | 507;

/** A simulated repram-node or upstream node: a process on a machine that serves peers and clients. */
export interface SimHost extends SimListener {
  readonly id: string;
  readonly enclave: string;
  readonly address: HostPort;
  readonly machine: Machine;
  readonly process: SimProcess;
  /** `ours` runs this repository's code. `upstream` is the model of the upstream nodes. `liar` only forges messages. */
  readonly kind: 'ours' | 'upstream' | 'liar';
  /** Outgoing connections, by address. */
  readonly connections: ReadonlyMap<string, SimConnections>;
  /** Sorted ids of the members that this node considers alive. */
  readonly peers: readonly string[];
  put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<PutStatus>;
  get(key: string): HeldValue | undefined;
  /** Starts a read on an attached node with a storage limit, if its store can't answer. */
  askParent?(key: string): Promise<Lookup> | undefined;
  start(): void;
  /** Shuts down gracefully. */
  shutDown(): Promise<void>;
}

/** A client write to one node. Times are in milliseconds on the world's true wall clock. */
export interface WriteOperation {
  readonly id: number;
  readonly host: SimHost;
  readonly key: string;
  /** Unique among all writes of a run. */
  readonly value: string;
  readonly ttlSeconds: number;
  /**
   * A conditional write may arrive more than once, because any node that completes the voters' decision broadcasts it.
   */
  readonly isConditional: boolean;
  readonly invokedMs: number;
  completedMs: number | undefined;
  /** Undefined until the response arrives, which may never happen. */
  status: PutStatus | undefined;
  /** The version that the origin stored. Undefined until then, and always for upstream nodes. */
  version: Version | undefined;
  /**
   * The versions of earlier attempts. The origin may retry a write with a new version while the client is still
   * waiting.
   */
  readonly formerVersions: Version[];
  /** When the origin's copy expires. */
  expiresAtMs: number | undefined;
}

/** A client read from one node. Reads take no time. */
export interface ReadOperation {
  /** Set if the read didn't come from the store. */
  readonly answeredMs?: number;
  readonly host: SimHost;
  readonly key: string;
  readonly value: string | undefined;
  readonly atMs: number;
}

export interface ClientObserver {
  /** A client write started. `wrote` is called when it completes. */
  writing?(operation: WriteOperation): void;
  wrote?(operation: WriteOperation): void;
  read?(operation: ReadOperation): void;
}

/** Simulated clients. Every value they write is unique, so a read identifies the write that it saw. */
export class SimClients {
  /** All writes, keyed by their value. Bounded by the length of the run. */
  readonly writes = new Map<string, WriteOperation>();
  readonly #clock: VirtualClock;
  readonly #observer: ClientObserver;

  constructor(clock: VirtualClock, observer: ClientObserver) {
    this.#clock = clock;
    this.#observer = observer;
  }

  /**
   * Writes a unique value of at least `bytes` bytes. The returned operation is updated when the node answers, and stays
   * incomplete if the process exits first.
   */
  put(host: SimHost, key: string, ttlSeconds: number, bytes = 0): WriteOperation {
    const operation = this.#begin(host, key, ttlSeconds, bytes, false);
    this.#observer.writing?.(operation);
    host.process.input(() => void this.#perform(operation));
    return operation;
  }

  /** Generates a unique value for a conditional write, without sending it. */
  beginConditional(host: SimHost, key: string, ttlSeconds: number, bytes = 0): WriteOperation {
    return this.#begin(host, key, ttlSeconds, bytes, true);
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

  /** Reads synchronously. Returns `undefined` if the process is stalled, has exited or must ask its parent. */
  get(host: SimHost, key: string): ReadOperation | undefined {
    if (host.process.hasEnded || host.process.isStalled) return undefined;
    const lookup = host.askParent?.(key);
    if (lookup !== undefined) return void this.#awaitLookup(host, key, lookup);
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

  async #awaitLookup(host: SimHost, key: string, lookup: Promise<Lookup>): Promise<void> {
    const atMs = this.#clock.nowMs();
    const outcome = await lookup;
    if (outcome.kind === 'unsure') return;
    const value = outcome.kind === 'found' ? textOf(outcome.entry.bytes) : undefined;
    this.#observer.read?.({ host, key, value, atMs, answeredMs: this.#clock.nowMs() });
  }

  drafted(host: SimHost, entry: Entry): void {
    this.stored(host, entry);
  }

  /** Records a write's version when its origin stores it. */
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

  /** Returns the write that produced an entry. */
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
