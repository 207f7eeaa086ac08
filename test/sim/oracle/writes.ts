import { isDeletion } from '../../../src/gossip/version.js';
import { compareVersions } from '../../support/history/version-order.js';
import type { WriteOperation } from '../world/host.js';
import type { HostAnswer, Machine } from '../world/links.js';
import type { Exchange } from '../world/network.js';
import { isTransient, type SimNode } from '../world/node.js';
import { versionText } from '../world/observer.js';
import type { SimLink } from '../world/sim-link.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant, type Sighting, writeText } from './invariant.js';
import { type Cast, isOurs, PerNode } from './ledger.js';
import { readFrame, readMessage, type WireMessage, writesIn } from './wire.js';

/** Whatever a node stores, a client wrote under that key: nothing is made up on the way, or mixed up. */
export class ValuesAreGenuine implements Invariant {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  offered({ node, entry, outcome, write }: Sighting): void {
    if (outcome !== 'stored' || write?.key === entry.key || isDeletion(entry.version)) return;
    const what = write === undefined ? 'which nobody wrote' : `of ${writeText(write)}`;
    const detail = `${node.id} stored a value of ${entry.bytes.byteLength} bytes under ${entry.key}, version ${versionText(entry.version)}, ${what}`;
    this.#world.violated(INVARIANTS.authenticity, detail);
  }
}

/**
 * A version names one write: no two writes of a key share one, every replica of a write has the same, and a node's own
 * write is above all it held before. Of writes of the old protocol, which carry none, nothing is claimed.
 */
export class VersionsAreNames implements Invariant {
  readonly #world: World;
  /** By key and version. Bounded by the writes of the run. */
  readonly #writes = new Map<string, WriteOperation>();

  /** Writes that some node has been given. */
  readonly #offered = new WeakSet<WriteOperation>();

  constructor(world: World) {
    this.#world = world;
  }

  offered({ node, entry, outcome, write, before }: Sighting): void {
    const { version } = entry;
    if (write?.version === undefined || !isOurs(write.host) || outcome === 'full') return;
    const isNew = !this.#offered.has(write);
    this.#offered.add(write);
    if (isNew && write.host === node && outcome === 'stale' && !write.isConditional) {
      const held = before === undefined ? 'what had expired' : versionText(before.version);
      this.#violated(`${writeText(write)} was older than what its origin held: ${held}`);
    }
    if (compareVersions(version, write.version) === 0) this.#claim(write);
    else if (!write.formerVersions.some((former) => compareVersions(version, former) === 0))
      this.#violated(`${node.id} gives version ${versionText(version)} to ${writeText(write)}`);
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
 * What was written in one enclave is never stored in another, nor sent there by a node that must know better: where
 * only one node has ever run at an address, and that one never in the sender's enclave, whatever was said about it
 * names another.
 */
export class EnclavesKeepTheirData implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  offered({ node, entry, outcome, write }: Sighting): void {
    if (write === undefined || (outcome !== 'stored' && outcome !== 'stale')) return;
    if (write.host.enclave === node.enclave) return;
    const detail = `${node.id} of ${node.enclave} took ${entry.key} (${outcome}), ${writeText(write)} of ${write.host.enclave}`;
    this.#world.violated(INVARIANTS.enclaves, detail);
  }

  sent({ type, from, to, request }: Exchange): void {
    if (type !== 'PUT' && type !== 'PUTS') return;
    const sender = this.#cast.at(from);
    const machine = this.#world.network.machineAt(to);
    const receiver = this.#cast.at(machine);
    if (sender?.kind !== 'ours' || receiver === undefined) return;
    // A member sends on what its children write, of whichever enclave.
    const enclave = writesIn(request.body)
      .map((write) => write.enclave || sender.enclave)
      .find((named) => named !== receiver.enclave);
    if (enclave === undefined) return;
    if (!this.#cast.hasOneId(machine) || !this.#cast.isNeverIn(receiver.id, enclave)) return;
    const detail = `${sender.id} sent a value of ${enclave} to ${receiver.id} of ${receiver.enclave}`;
    this.#world.violated(INVARIANTS.enclaves, detail);
  }

  linkSaid(link: SimLink, data: string | Uint8Array): void {
    const frame = readFrame(data);
    const parent = this.#cast.of(link.process);
    const child = link.far && this.#cast.of(link.far.process);
    if (frame?.type !== 'put' || parent === undefined || child === undefined || isTransient(parent)) return;
    const enclave = frame.enclave || parent.enclave;
    if (child.enclave === enclave) return;
    const detail = `${parent.id} sent a value of ${enclave} down to ${child.id} of ${child.enclave}`;
    this.#world.violated(INVARIANTS.enclaves, detail);
  }
}

/** How long a message id is remembered at least, in milliseconds. */
const WINDOW_MS = 60_000;

interface Passed {
  readonly body: Uint8Array;
  readonly atMs: number;
}

/** The message of a write is applied once a minute by a process, passed on once, and never back to where it came from. */
export class OnceIsEnough implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  /** By process, then message id: when it was applied. Bounded by those of the window: `scan` drops the older ones. */
  readonly #applied = new PerNode<string, number>();
  /** By process, then message id. Bounded likewise. */
  readonly #passed = new PerNode<string, Passed>();

  /** What was offered since the last message was taken, by key. */
  readonly #offered = new Map<
    string,
    { readonly node: SimNode; readonly write: WriteOperation; readonly idStart: string; readonly atMs: number }
  >();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  offered({ node, entry, outcome, write }: Sighting): void {
    // What a client writes here comes by no message. One that finds a later version changes nothing, however often it comes.
    if (write === undefined || write.isConditional || write.host === node || outcome !== 'stored') return;
    const idStart = `hlc.${entry.version.ms}.${entry.version.logical}.`;
    this.#offered.set(entry.key, { node, write, idStart, atMs: this.#world.elapsedMs });
  }

  /** What was stored while the message was answered, the message brought. Repair may bring it, too, and besides. */
  taken({ request }: Exchange, by: Machine, { status }: HostAnswer): void {
    const node = this.#cast.at(by);
    if (isOurs(node) && status === 200) {
      const writes = writesIn(request.body);
      // Of several writes of one key, it cannot be told which one was offered.
      const isOnly = ({ key }: WireMessage): boolean => writes.filter((write) => write.key === key).length === 1;
      for (const message of writes.filter(isOnly)) this.#took(node, message);
    }
    this.#offered.clear();
  }

  #took(node: SimNode, { key, messageId }: WireMessage): void {
    const offered = this.#offered.get(key);
    const nowMs = this.#world.elapsedMs;
    if (offered?.node !== node || offered.atMs !== nowMs) return;
    // A child's write of the same key may have arrived in the same millisecond.
    if (isOurs(offered.write.host) && !messageId.startsWith(offered.idStart)) return;
    const applied = this.#applied.of(node);
    const atMs = applied.get(messageId);
    applied.delete(messageId);
    applied.set(messageId, nowMs);
    if (atMs === undefined || nowMs - atMs >= WINDOW_MS) return;
    const detail = `${node.id} applied ${writeText(offered.write)} a second time, after ${(nowMs - atMs).toFixed(0)} ms`;
    this.#world.violated(INVARIANTS.repetition, detail);
  }

  /** What is passed on is one message, in the same bytes for all who get it: other bytes are another time. */
  sent({ id, type, from, to, request }: Exchange): void {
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
    const detail = `${node.id} passed ${message.messageId} on a second time (#${id}), first at ${before.atMs.toFixed(0)}`;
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
