import type { Entry } from '../../../src/basics/entry.js';
import { isReservedKey } from '../../../src/basics/reserved-keys.js';
import { isDeletion } from '../../../src/basics/version.js';
import { compareVersions } from '../../support/history/version-order.js';
import type { WriteOperation } from '../world/host.js';
import type { HostAnswer, Machine } from '../world/links.js';
import type { RequestInTransit } from '../world/network.js';
import { isTransient, type SimNode } from '../world/node.js';
import { versionText } from '../world/observer.js';
import type { SimLink } from '../world/sim-link.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant, type OfferedEntry, writeText } from './invariant.js';
import { type Cast, isOurs, PerNode } from './ledger.js';
import { readFrame, readMessage, type WireMessage, writesIn } from './wire.js';

/**
 * Checks that every stored value was written by a client under that key, and wasn't corrupted or mixed up in transit.
 */
export class ValuesAreGenuine implements Invariant {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  offered({ node, entry, outcome, write }: OfferedEntry): void {
    if (outcome !== 'stored' || write?.key === entry.key || isDeletion(entry.version)) return;
    // Nodes compute the values of counters and tasks. The `jobs` scenario checks what its clients get instead.
    if (isReservedKey(entry.key) || entry.key.startsWith('counter/')) return;
    const what = write === undefined ? 'that no client wrote' : `that came from ${writeText(write)}`;
    const detail = `${node.id} stored ${entry.bytes.byteLength} bytes under ${entry.key} (version ${versionText(entry.version)}) ${what}`;
    this.#world.violated(INVARIANTS.authenticity, detail);
  }
}

/**
 * Checks that a version identifies exactly one write. No two writes of a key share a version, all copies of a write
 * have the same version, and a node's own write is newer than anything it had for that key. Writes through upstream
 * nodes have no version and are skipped.
 */
export class VersionsAreNames implements Invariant {
  readonly #world: World;
  /** Indexed by key and version. Bounded by the number of writes in the run. */
  readonly #writes = new Map<string, WriteOperation>();

  /** Writes that have been offered to at least one store. */
  readonly #offered = new WeakSet<WriteOperation>();

  constructor(world: World) {
    this.#world = world;
  }

  drafted(_: SimNode, entry: Entry, last: Entry['version'] | undefined): void {
    const write = this.#world.clients.writeOf(entry);
    if (write === undefined) return;
    this.#offered.add(write);
    if (last !== undefined && compareVersions(entry.version, last) < 0)
      this.#violated(`${writeText(write)} was older than the entry on its origin: ${versionText(last)}`);
  }

  offered({ node, entry, outcome, write, before }: OfferedEntry): void {
    const { version } = entry;
    if (write?.version === undefined || !isOurs(write.host) || outcome === 'full') return;
    const isNew = !this.#offered.has(write);
    this.#offered.add(write);
    if (isNew && write.host === node && outcome === 'stale' && !write.isConditional) {
      const held = before === undefined ? 'an expired entry' : versionText(before.version);
      this.#violated(`${writeText(write)} was older than the entry on its origin: ${held}`);
    }
    if (compareVersions(version, write.version) === 0) this.#claim(write);
    else if (!write.formerVersions.some((former) => compareVersions(version, former) === 0))
      this.#violated(`${node.id} assigned version ${versionText(version)} to ${writeText(write)}`);
  }

  #claim(write: WriteOperation): void {
    if (write.version === undefined) return;
    const name = `${versionText(write.version)} ${write.key}`;
    const first = this.#writes.get(name);
    if (first === undefined) this.#writes.set(name, write);
    else if (first !== write) this.#violated(`two writes share a version: ${writeText(first)}, ${writeText(write)}`);
  }

  #violated(detail: string): void {
    this.#world.violated(INVARIANTS.versions, detail);
  }
}

/**
 * Checks that a value written in one enclave is never stored in another. Sending it to another enclave is a violation
 * too, unless the sender may have had outdated information. That is possible if several nodes have used the address, or
 * if the receiver was once in the value's enclave.
 */
export class EnclavesKeepTheirData implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  offered({ node, entry, outcome, write }: OfferedEntry): void {
    if (write === undefined || (outcome !== 'stored' && outcome !== 'stale')) return;
    if (write.host.enclave === node.enclave) return;
    const detail = `${node.id} in enclave ${node.enclave} accepted ${entry.key} (${outcome}) from enclave ${write.host.enclave}: ${writeText(write)}`;
    this.#world.violated(INVARIANTS.enclaves, detail);
  }

  sent({ type, from, to, request }: RequestInTransit): void {
    if (type !== 'PUT' && type !== 'PUTS') return;
    const sender = this.#cast.at(from);
    const machine = this.#world.network.machineAt(to);
    const receiver = this.#cast.at(machine);
    if (sender?.kind !== 'ours' || receiver === undefined) return;
    // A member forwards its children's writes, which may belong to any enclave.
    const enclave = writesIn(request.body)
      .map((write) => write.enclave || sender.enclave)
      .find((named) => named !== receiver.enclave);
    if (enclave === undefined) return;
    if (!this.#cast.hasOneId(machine) || !this.#cast.isNeverIn(receiver.id, enclave)) return;
    const detail = `${sender.id} sent a value from enclave ${enclave} to ${receiver.id} in enclave ${receiver.enclave}`;
    this.#world.violated(INVARIANTS.enclaves, detail);
  }

  linkSaid(link: SimLink, data: string | Uint8Array): void {
    const frame = readFrame(data);
    const parent = this.#cast.of(link.process);
    const child = link.far && this.#cast.of(link.far.process);
    if (frame === undefined || parent === undefined || child === undefined || isTransient(parent)) return;
    const enclave = frame.writes
      .map((write) => write.enclave || parent.enclave)
      .find((named) => named !== child.enclave);
    if (enclave === undefined) return;
    const detail = `${parent.id} sent a value from enclave ${enclave} to its child ${child.id} in enclave ${child.enclave}`;
    this.#world.violated(INVARIANTS.enclaves, detail);
  }
}

/** Minimum time that a node remembers a message id. */
const WINDOW_MS = 60_000;

interface Passed {
  readonly body: Uint8Array;
  readonly atMs: number;
}

/**
 * Checks that a process applies and forwards each write message at most once a minute, and never sends it back to its
 * origin.
 */
export class OnceIsEnough implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  /** When each message was applied, by process and message id. `scan` drops entries older than `WINDOW_MS`. */
  readonly #applied = new PerNode<string, number>();
  /** Forwarded messages, by process and message id. Pruned like `#applied`. */
  readonly #passed = new PerNode<string, Passed>();

  /** Entries stored since the last message was handled, by key. */
  readonly #offered = new Map<
    string,
    { readonly node: SimNode; readonly write: WriteOperation; readonly idStart: string; readonly atMs: number }
  >();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  offered({ node, entry, outcome, write }: OfferedEntry): void {
    // Only track writes that arrived in a gossip message and were stored. A write that loses to a newer version changes
    // nothing, so it may arrive any number of times.
    if (write === undefined || write.isConditional || write.host === node || outcome !== 'stored') return;
    const idStart = `hlc.${entry.version.ms}.${entry.version.logical}.`;
    this.#offered.set(entry.key, { node, write, idStart, atMs: this.#world.elapsedMs });
  }

  /**
   * Matches the writes in a message with the entries that were stored while the node handled it. A write that repair
   * delivers again doesn't count as a duplicate.
   */
  taken({ request }: RequestInTransit, by: Machine, { status }: HostAnswer): void {
    const node = this.#cast.at(by);
    if (isOurs(node) && status === 200) {
      const writes = writesIn(request.body);
      // If a batch has several writes for one key, we can't tell which of them was stored.
      const isOnly = ({ key }: WireMessage): boolean => writes.filter((write) => write.key === key).length === 1;
      for (const message of writes.filter(isOnly)) this.#took(node, message);
    }
    this.#offered.clear();
  }

  #took(node: SimNode, { key, messageId }: WireMessage): void {
    const offered = this.#offered.get(key);
    const nowMs = this.#world.elapsedMs;
    if (offered?.node !== node || offered.atMs !== nowMs) return;
    // Check the message id, because a child may have written the same key in the same millisecond.
    if (isOurs(offered.write.host) && !messageId.startsWith(offered.idStart)) return;
    const applied = this.#applied.of(node);
    const atMs = applied.get(messageId);
    applied.delete(messageId);
    applied.set(messageId, nowMs);
    if (atMs === undefined || nowMs - atMs >= WINDOW_MS) return;
    const detail = `${node.id} applied ${writeText(offered.write)} twice, ${(nowMs - atMs).toFixed(0)} ms apart`;
    this.#world.violated(INVARIANTS.repetition, detail);
  }

  /**
   * A node forwards a message to all recipients from one buffer, so a different buffer means that it forwarded the
   * message again.
   */
  sent({ id, type, from, to, request }: RequestInTransit): void {
    if (type !== 'PUT') return;
    const node = this.#cast.at(from);
    const message = readMessage(request.body);
    if (!isOurs(node) || message === undefined || message.from === node.id) return;
    const machine = this.#world.network.machineAt(to);
    if (this.#cast.at(machine)?.id === message.from && this.#cast.hasOneId(machine)) {
      const detail = `${node.id} sent ${message.messageId} back to its origin ${message.from} (#${id})`;
      this.#world.violated(INVARIANTS.repetition, detail);
    }
    const passed = this.#passed.of(node);
    const before = passed.get(message.messageId);
    const nowMs = this.#world.elapsedMs;
    if (before?.body === request.body) return;
    passed.delete(message.messageId);
    passed.set(message.messageId, { body: request.body, atMs: nowMs });
    if (before === undefined || nowMs - before.atMs >= WINDOW_MS) return;
    const detail = `${node.id} forwarded ${message.messageId} twice (#${id}), first at ${before.atMs.toFixed(0)} ms`;
    this.#world.violated(INVARIANTS.repetition, detail);
  }

  scan(): void {
    const horizonMs = this.#world.elapsedMs - WINDOW_MS;
    for (const applied of this.#applied.all()) {
      for (const [messageId, atMs] of applied) {
        if (atMs > horizonMs) break;
        applied.delete(messageId);
      }
    }
    for (const passed of this.#passed.all()) {
      for (const [messageId, { atMs }] of passed) {
        if (atMs > horizonMs) break;
        passed.delete(messageId);
      }
    }
  }

  ended(host: unknown): void {
    if (!isOurs(host)) return;
    this.#applied.forget(host);
    this.#passed.forget(host);
  }
}
