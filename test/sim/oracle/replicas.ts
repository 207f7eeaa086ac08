import type { Entry } from '../../../src/gossip/ports/store.js';
import { compareVersions } from '../../support/history/version-order.js';
import type { ReadOperation, WriteOperation } from '../world/host.js';
import { textOf } from '../world/host.js';
import type { SimNode } from '../world/node.js';
import { momentText, versionText } from '../world/observer.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant, type InvariantName, type Sighting } from './invariant.js';
import { type Copy, isOurs, type Ledger } from './ledger.js';

/**
 * By how much copies may outlive each other, in milliseconds: as long as data may be on its way, which is how far clocks may be apart that
 * have just met.
 */
export const APART_MS = 10_100;

/** Most moments at which a look is planned. What is stored beyond is left to the reads of clients. */
const MAX_PLANNED = 10_000;

/** Copies of each process looked at in a second, besides; where they come in turn, the next second goes on with the next ones. */
const LOOKS_PER_SECOND = 64;

interface Planned {
  readonly node: SimNode;
  readonly copy: Copy;
}

/**
 * Every copy of a value expires when its TTL is over, and is gone from that moment on, whether read or listed. Looks at
 * every copy at that moment and a millisecond later, besides what clients read.
 */
export class ExpiredIsGone implements Invariant {
  readonly #world: World;
  readonly #ledger: Ledger;
  /** By world time: replicas whose clocks agree are looked at together. Bounded by `MAX_PLANNED`. */
  readonly #planned = new Map<number, Planned[]>();

  /** World time at which the first copy of a write expires. Bounded by the run. */
  readonly #expiries = new Map<WriteOperation, number>();

  /** How far the time of the cluster was ahead of each node's own when last looked at. */
  readonly #leadMs = new WeakMap<SimNode, number>();

  /** Writes that reached a node which could not tell how old they were. Bounded by the run. */
  readonly #undated = new WeakSet<WriteOperation>();

  constructor(world: World, ledger: Ledger) {
    this.#world = world;
    this.#ledger = ledger;
  }

  offered({ node, entry, write, copy }: Sighting): void {
    if (write?.host === node && isOurs(write.host) && !this.#expiries.has(write))
      this.#expiries.set(write, this.#atMs(node, entry));
    const dueMs = write && this.#expiries.get(write);
    const lateMs = this.#atMs(node, entry) - (dueMs ?? Number.POSITIVE_INFINITY);
    const isShortened = entry.ttlSeconds < (write?.ttlSeconds ?? 0);
    if (write !== undefined && lateMs > APART_MS && this.#cannotDate(node)) this.#undated.add(write);
    const isDated = write === undefined || !this.#undated.has(write);
    // What is not stored lives for no time.
    if (
      copy !== undefined &&
      isDated &&
      (lateMs > APART_MS || (dueMs !== undefined && lateMs < -APART_MS && !isShortened))
    ) {
      const detail = `${node.id} is given version ${versionText(entry.version)} of ${entry.key} for ${lateMs.toFixed(0)} ms longer than its TTL`;
      this.#world.violated(INVARIANTS.lifetime, detail);
    }
    if (copy !== undefined) this.#plan(node, copy);
  }

  read({ host, key, value }: ReadOperation): void {
    if (value === undefined || !isOurs(host)) return;
    const copy = this.#ledger.copy(host, key);
    if (copy?.value !== value || this.#ledger.isOwed(host, copy)) return;
    this.#world.violated(
      INVARIANTS.expiry,
      `a read at ${host.id} found ${textOfCopy(copy)}; its clock shows ${momentText(host.core.clock.nowMs())}`,
    );
  }

  scan(): void {
    for (const node of this.#world.nodes) {
      this.#leadMs.set(node, leadMs(node));
      let looks = 0;
      for (const copy of this.#ledger.copies(node)) {
        if (this.#ledger.isOwed(node, copy)) continue;
        this.#look({ node, copy });
        if (++looks >= LOOKS_PER_SECOND) break;
      }
    }
  }

  /**
   * Whether the node has stood still until now and hears only now that the time of the cluster is ahead: by what it
   * knew, a write that waited for it meanwhile is new.
   */
  #cannotDate(node: SimNode): boolean {
    const metMs = leadMs(node) - (this.#leadMs.get(node) ?? 0);
    return node.process.resumedMs === this.#world.elapsedMs && metMs > APART_MS;
  }

  #plan(node: SimNode, copy: Copy): void {
    const atMs = Math.ceil(this.#atMs(node, copy));
    const planned = this.#planned.get(atMs);
    if (planned !== undefined) planned.push({ node, copy });
    if (planned !== undefined || this.#planned.size >= MAX_PLANNED) return;
    this.#planned.set(atMs, [{ node, copy }]);
    this.#world.after(atMs - this.#world.elapsedMs, () => this.#lookTwice(atMs));
  }

  /** The world time at which an entry of the node expires. */
  #atMs(node: SimNode, { expiresAtMs }: Pick<Copy, 'expiresAtMs'>): number {
    return this.#world.elapsedMs + expiresAtMs - node.core.clock.nowMs();
  }

  #lookTwice(atMs: number): void {
    const due = this.#planned.get(atMs) ?? [];
    this.#planned.delete(atMs);
    for (const planned of due) this.#look(planned);
    this.#world.after(1, () => {
      for (const planned of due) this.#look(planned);
    });
  }

  #look({ node, copy }: Planned): void {
    if (node.process.hasEnded || this.#ledger.isOwed(node, copy)) return;
    const latest = this.#ledger.copy(node, copy.key);
    if (latest !== undefined && latest !== copy) return;
    const { store } = node.core;
    const held = store.get(copy.key);
    const isServed = held !== undefined && compareVersions(held.version, copy.version) === 0;
    const isListed = held === undefined && store.keys({ prefix: copy.key, limit: 1 }).keys[0] === copy.key;
    if (!isServed && !isListed) return;
    const verb = isServed ? 'serves' : 'lists';
    this.#world.violated(
      INVARIANTS.expiry,
      `${node.id} ${verb} ${textOfCopy(copy)}; its clock shows ${momentText(node.core.clock.nowMs())}`,
    );
  }
}

function leadMs({ core }: SimNode): number {
  return core.clock.clusterMs() - core.clock.nowMs();
}

function textOfCopy(copy: Copy): string {
  return `version ${versionText(copy.version)} of ${copy.key}, which expired at ${momentText(copy.expiresAtMs)}`;
}

interface Touched {
  readonly node: SimNode;
  readonly key: string;
  /** The copy held before, where a write came whose time was over. */
  readonly superseded: Copy | undefined;
}

/** A process that stored a version holds that or a newer one until it expires by the process's own time. */
export class StoredIsKept implements Invariant {
  readonly #world: World;
  readonly #ledger: Ledger;
  /** Keys given to a process to store in this step. Emptied after each. */
  readonly #touched: Touched[] = [];
  /** Copies of each process yet to be looked at in this round. Bounded by what it holds. */
  readonly #rounds = new WeakMap<SimNode, string[]>();

  constructor(world: World, ledger: Ledger) {
    this.#world = world;
    this.#ledger = ledger;
  }

  offered({ node, entry, outcome, before }: Sighting): void {
    if (before === undefined) return;
    this.#touched.push({ node, key: entry.key, superseded: outcome === 'expired' ? before : undefined });
    if (
      outcome !== 'stored' ||
      compareVersions(entry.version, before.version) >= 0 ||
      !this.#ledger.isOwed(node, before)
    )
      return;
    const detail = `${node.id} replaced version ${versionText(before.version)} of ${entry.key} by the older ${versionText(entry.version)}`;
    this.#world.violated(INVARIANTS.retention, detail);
  }

  read({ host, key, value }: ReadOperation): void {
    if (!isOurs(host)) return;
    const copy = this.#ledger.copy(host, key);
    if (copy === undefined || value === copy.value || !this.#ledger.isOwed(host, copy)) return;
    const read = value === undefined ? 'nothing' : `"${value.slice(0, 40)}"`;
    this.#world.violated(INVARIANTS.retention, `a read at ${host.id} found ${read}${instead(host, copy)}`);
  }

  stepped(): void {
    if (this.#touched.length === 0) return;
    for (const { node, key, superseded } of this.#touched) {
      const copy = this.#ledger.copy(node, key);
      this.#look(node, copy);
      if (copy === undefined && superseded !== undefined) this.#lookForSuperseded(node, superseded);
    }
    this.#touched.length = 0;
  }

  scan(): void {
    for (const node of this.#world.nodes) {
      let keys = this.#rounds.get(node);
      if (keys === undefined || keys.length === 0) {
        keys = [...this.#ledger.copies(node)].map((copy) => copy.key);
        this.#rounds.set(node, keys);
      }
      for (const key of keys.splice(0, LOOKS_PER_SECOND)) this.#look(node, this.#ledger.copy(node, key));
    }
  }

  rest(): void {
    for (const node of this.#world.nodes) for (const copy of this.#ledger.copies(node)) this.#look(node, copy);
  }

  #lookForSuperseded(node: SimNode, copy: Copy): void {
    const held = node.core.store.get(copy.key);
    if (held === undefined || compareVersions(held.version, copy.version) !== 0) return;
    const detail = `${node.id} still holds version ${versionText(copy.version)} of ${copy.key}, which a newer one that has expired superseded`;
    this.#world.violated(INVARIANTS.retention, detail);
  }

  #look(node: SimNode, copy: Copy | undefined): void {
    if (copy === undefined || node.process.hasEnded || !this.#ledger.isOwed(node, copy)) return;
    const held = node.core.store.get(copy.key);
    if (held !== undefined && compareVersions(held.version, copy.version) === 0) return;
    const what = held === undefined ? 'nothing' : `version ${versionText(held.version)}`;
    this.#world.violated(INVARIANTS.retention, `${node.id} holds ${what}${instead(node, copy)}`);
  }
}

function instead(node: SimNode, copy: Copy): string {
  return (
    ` of ${copy.key} instead of version ${versionText(copy.version)}, stored at ${copy.storedMs.toFixed(0)} ms, ` +
    `which expires at ${momentText(copy.expiresAtMs)}; its clock shows ${momentText(node.core.clock.nowMs())}`
  );
}

/** What is wrong with whom: with a member, or with a transient that lacks what its enclave holds. */
interface Difference {
  readonly invariant: InvariantName;
  readonly detail: string;
}

/** At rest: every node of ours in an enclave holds the same version, in the same bytes, of every key that lives. */
export function checkReplicas(world: World, ledger: Ledger): void {
  const difference = firstDifference(world, ledger);
  if (difference !== undefined) world.violated(difference.invariant, difference.detail);
}

/**
 * Where replicas differ; `undefined` where they do not. Members are compared first, and what transients hold counts as
 * held by their enclave: who lost everything is given it by them. Nothing is claimed of nodes whose room is limited, nor of keys that were written through a node of the old protocol, whose writes carry no version.
 */
export function firstDifference(world: World, ledger: Ledger): Difference | undefined {
  const [first] = differences(world, ledger);
  return first;
}

function* differences(world: World, ledger: Ledger): Generator<Difference, void, undefined> {
  const all = [...world.members, ...world.transients];
  for (const enclave of new Set(all.map((node) => node.enclave))) {
    const nodes = all.filter((node) => node.enclave === enclave && node.config.maxStorageBytes === 0);
    const keys = new Set<string>();
    for (const node of nodes) for (const { key, write } of ledger.copies(node)) if (isVersioned(write)) keys.add(key);
    for (const key of keys) {
      yield* differencesOf(ledger, nodes, key);
    }
  }
}

function isVersioned(write: WriteOperation | undefined): boolean {
  return write?.host.kind !== 'legacy';
}

/** Compares all with the first that holds anything. One that holds nothing is excused where that may have expired. */
function* differencesOf(
  ledger: Ledger,
  nodes: readonly SimNode[],
  key: string,
): Generator<Difference, void, undefined> {
  const reference = nodes.find((node) => node.core.store.get(key) !== undefined);
  const expected = reference?.core.store.get(key);
  const copy = reference && ledger.copy(reference, key);
  if (reference === undefined || expected === undefined || copy === undefined || !isVersioned(copy.write)) return;
  for (const node of nodes) {
    const held = node.core.store.get(key);
    if (isSame(held, expected) || (held === undefined && !ledger.isOwed(node, copy))) continue;
    const detail = `${node.id} holds ${textOfEntry(held)} of ${key}, and ${reference.id} ${textOfEntry(expected)}`;
    yield { invariant: node.isTransient ? INVARIANTS.carried : INVARIANTS.replicas, detail };
  }
}

function isSame(held: Entry | undefined, expected: Entry): boolean {
  if (held === undefined || compareVersions(held.version, expected.version) !== 0) return false;
  return textOf(held.bytes) === textOf(expected.bytes);
}

function textOfEntry(entry: Entry | undefined): string {
  if (entry === undefined) return 'nothing';
  return `version ${versionText(entry.version)}, "${textOf(entry.bytes).slice(0, 40)}"`;
}
