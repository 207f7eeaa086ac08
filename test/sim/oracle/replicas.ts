import type { Entry } from '../../../src/basics/entry.js';
import { isReservedKey } from '../../../src/basics/reserved-keys.js';
import { compareVersions } from '../../support/history/version-order.js';
import { VIRTUAL_START_MS } from '../../support/virtual-clock.js';
import type { ReadOperation, WriteOperation } from '../world/host.js';
import { textOf } from '../world/host.js';
import type { SimNode } from '../world/node.js';
import { momentText, versionText } from '../world/observer.js';
import type { World } from '../world/world.js';
import { APART_MS } from './clock-gaps.js';
import type { Copy } from './invariant.js';
import { INVARIANTS, type Invariant, type InvariantName, type OfferedEntry } from './invariant.js';
import { isOurs, type Ledger } from './ledger.js';

/** Maximum number of expiry times with a scheduled check. Further copies are checked only by client reads and scans. */
const MAX_PLANNED = 10_000;

/** Copies checked per process in each scan. `StoredIsKept` continues with the next batch in the next scan. */
const LOOKS_PER_SECOND = 64;

interface Planned {
  readonly node: SimNode;
  readonly copy: Copy;
}

/**
 * Checks that every copy of a value expires with its TTL, and can't be read or listed afterwards. Each copy is checked
 * at its expiry time, a millisecond later, and whenever a client reads it.
 */
export class ExpiredIsGone implements Invariant {
  readonly #world: World;
  readonly #ledger: Ledger;
  /**
   * Scheduled expiry checks, keyed by world time. Copies that expire at the same time are checked together. At most
   * `MAX_PLANNED` entries.
   */
  readonly #planned = new Map<number, Planned[]>();

  /** World time at which the origin's copy of each write expires. Bounded by the number of writes in the run. */
  readonly #expiries = new Map<WriteOperation, number>();

  /** How far cluster time was ahead of each node's clock at the last scan. */
  readonly #leadMs = new WeakMap<SimNode, number>();

  /** Writes that reached a node that couldn't determine their age. Bounded by the number of writes in the run. */
  readonly #undated = new WeakSet<WriteOperation>();

  constructor(world: World, ledger: Ledger) {
    this.#world = world;
    this.#ledger = ledger;
  }

  drafted(node: SimNode, entry: OfferedEntry['entry']): void {
    this.#ledger.clockGaps.received(node, entry);
    const write = this.#world.clients.writeOf(entry);
    if (write?.host === node) this.#noteExpiry(write, this.#atMs(node, entry));
  }

  offered({ node, entry, write, copy }: OfferedEntry): void {
    if (write?.host === node) this.#noteExpiry(write, this.#atMs(node, entry));
    const dueMs = write && this.#expiries.get(write);
    const lateMs = this.#atMs(node, entry) - (dueMs ?? Number.POSITIVE_INFINITY);
    const isShortened = entry.ttlSeconds < (write?.ttlSeconds ?? 0);
    if (write !== undefined && lateMs > APART_MS && this.#cannotDate(node)) this.#undated.add(write);
    const isDated = write === undefined || !this.#undated.has(write);
    const isEarly = dueMs !== undefined && !isShortened && -lateMs > this.#ledger.clockGaps.excusedMs(entry);
    // An entry that wasn't stored has no TTL to check.
    if (copy !== undefined && isDated && (lateMs > APART_MS || isEarly)) {
      const detail = `${node.id} stored version ${versionText(entry.version)} of ${entry.key} with an expiry time that is off by ${lateMs.toFixed(0)} ms`;
      this.#world.violated(INVARIANTS.lifetime, detail);
    }
    if (copy !== undefined) this.#plan(node, copy);
  }

  /**
   * If another proposer finishes a conditional write, the origin first gets that node's copy, which expires a little
   * later than its own. An earlier expiry counts only if it still gives the client the whole TTL.
   */
  #noteExpiry(write: WriteOperation, atMs: number): void {
    const knownMs = this.#expiries.get(write);
    const isWhole = atMs >= write.invokedMs - VIRTUAL_START_MS + write.ttlSeconds * 1000;
    if (knownMs === undefined || (write.isConditional && atMs < knownMs && isWhole)) this.#expiries.set(write, atMs);
  }

  read({ host, key, value }: ReadOperation): void {
    if (value === undefined || !isOurs(host)) return;
    const copy = this.#ledger.copy(host, key);
    if (copy?.value !== value || this.#ledger.isOwed(host, copy)) return;
    this.#world.violated(
      INVARIANTS.expiry,
      `a read on ${host.id} returned ${textOfCopy(copy)}; the node's clock shows ${momentText(host.core.clock.nowMs())}`,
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
   * Returns true if the node can't tell the age of a write that was queued during a stall. This happens if it learns on
   * resuming that cluster time is ahead of its own clock.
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

  /** Returns the world time at which an entry expires on this node. */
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
      `${node.id} ${verb} ${textOfCopy(copy)}; the node's clock shows ${momentText(node.core.clock.nowMs())}`,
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
  /** The copy that the incoming write replaced. Set only if that write had already expired on arrival. */
  readonly superseded: Copy | undefined;
}

/** Checks that a process keeps each stored version, or a newer one, until it expires by the process's own clock. */
export class StoredIsKept implements Invariant {
  readonly #world: World;
  readonly #ledger: Ledger;
  /** Keys offered to a store in the current step. */
  readonly #touched: Touched[] = [];
  /** For each process, the keys still to check in the current round. Bounded by the size of its store. */
  readonly #rounds = new WeakMap<SimNode, string[]>();

  constructor(world: World, ledger: Ledger) {
    this.#world = world;
    this.#ledger = ledger;
  }

  offered({ node, entry, outcome, before }: OfferedEntry): void {
    if (node.core.state.now.isCache) CACHES.add(node);
    if (before === undefined || mayDrop(node, entry.key)) return;
    this.#touched.push({ node, key: entry.key, superseded: outcome === 'expired' ? before : undefined });
    if (
      outcome !== 'stored' ||
      compareVersions(entry.version, before.version) >= 0 ||
      !this.#ledger.isOwed(node, before)
    )
      return;
    const detail = `${node.id} replaced version ${versionText(before.version)} of ${entry.key} with the older version ${versionText(entry.version)}`;
    this.#world.violated(INVARIANTS.retention, detail);
  }

  read({ host, key, value, answeredMs }: ReadOperation): void {
    if (!isOurs(host) || answeredMs !== undefined) return;
    const copy = this.#ledger.copy(host, key);
    if (copy === undefined || value === copy.value || !this.#ledger.isOwed(host, copy)) return;
    if (value === undefined && CACHES.has(host)) return;
    const read = value === undefined ? 'nothing' : `"${value.slice(0, 40)}"`;
    this.#world.violated(INVARIANTS.retention, `a read on ${host.id} returned ${read}${instead(host, copy)}`);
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
    const detail = `${node.id} still has version ${versionText(copy.version)} of ${copy.key}, although a newer, expired version superseded it`;
    this.#world.violated(INVARIANTS.retention, detail);
  }

  #look(node: SimNode, copy: Copy | undefined): void {
    if (copy === undefined || node.process.hasEnded || !this.#ledger.isOwed(node, copy)) return;
    const held = node.core.store.get(copy.key);
    if (held !== undefined && compareVersions(held.version, copy.version) === 0) return;
    if (held === undefined && mayDrop(node, copy.key)) return;
    const what = held === undefined ? 'nothing' : `version ${versionText(held.version)}`;
    this.#world.violated(INVARIANTS.retention, `${node.id} has ${what}${instead(node, copy)}`);
  }
}

/** The processes that have been a cache. The ledger doesn't know which copies they have evicted. */
const CACHES = new WeakSet<SimNode>();

export function hasBeenCache(node: SimNode): boolean {
  return CACHES.has(node) || node.core.state.now.isCache;
}

/** An attached node also drops its copy of a task if its parent lacks that version. It may then get an older one. */
function mayDrop(node: SimNode, key: string): boolean {
  return hasBeenCache(node) || (node.isTransient && isReservedKey(key));
}

function instead(node: SimNode, copy: Copy): string {
  return (
    ` for ${copy.key} instead of version ${versionText(copy.version)}, which was stored at ${copy.storedMs.toFixed(0)} ms ` +
    `and expires at ${momentText(copy.expiresAtMs)}; the node's clock shows ${momentText(node.core.clock.nowMs())}`
  );
}

/** A mismatch between replicas. Members and transients are reported under different invariants. */
interface Difference {
  readonly key: string;
  readonly invariant: InvariantName;
  readonly detail: string;
}

/** Whether a node may lack an entry, or have an older version of it, for want of memory. */
type Excuse = (node: SimNode, entry: Entry) => boolean;

const hasNoRoom: Excuse = ({ core }, { bytes }) => bytes.byteLength >= core.store.capacity;
const hasLimit: Excuse = ({ config }) => config.maxStorageBytes > 0;

/**
 * Checks that all repram-node processes in an enclave have the same version and bytes for every unexpired key. Call
 * this at rest. Nodes with a storage limit may lack values here, because an expiry may have just freed space.
 * `firstDifference` checks those nodes.
 */
export function checkReplicas(world: World, ledger: Ledger): void {
  const [difference] = differences(world, ledger, hasLimit);
  if (difference !== undefined) world.violated(difference.invariant, difference.detail);
}

/** Whether `checkReplicas` would fail, but only for the keys of queues. */
export function differOnlyInQueues(world: World, ledger: Ledger): boolean {
  const found = [...differences(world, ledger, hasLimit)];
  return found.length > 0 && found.every(({ key }) => isReservedKey(key));
}

/**
 * Returns the first difference between replicas, or `undefined` if there is none. Members are compared first. Values on
 * transients count too, because transients refill members that lost their data. A node may lack a value only if that
 * value doesn't fit. Skips keys written through an upstream node, whose writes have no version.
 */
export function firstDifference(world: World, ledger: Ledger): Difference | undefined {
  const [first] = differences(world, ledger, hasNoRoom);
  return first;
}

function* differences(world: World, ledger: Ledger, isExcused: Excuse): Generator<Difference, void, undefined> {
  // A cache is no replica. `tree-small` checks its answers instead.
  const all = [...world.members, ...world.transients.filter(({ core }) => !core.state.now.isCache)];
  for (const enclave of new Set(all.map((node) => node.enclave))) {
    const nodes = all.filter((node) => node.enclave === enclave);
    const keys = new Set<string>();
    for (const node of nodes) for (const { key, write } of ledger.copies(node)) if (isVersioned(write)) keys.add(key);
    for (const key of keys) {
      yield* differencesOf(ledger, nodes, key, isExcused);
    }
  }
}

function isVersioned(write: WriteOperation | undefined): boolean {
  return write?.host.kind !== 'upstream';
}

/**
 * Compares every node with the first node that has the newest version of the key. A node may be missing the key if it
 * has expired by that node's clock.
 */
function* differencesOf(
  ledger: Ledger,
  nodes: readonly SimNode[],
  key: string,
  isExcused: Excuse,
): Generator<Difference, void, undefined> {
  const [newest] = nodes
    .flatMap((reference) => {
      const expected = reference.core.store.get(key);
      return expected === undefined ? [] : [{ reference, expected }];
    })
    .sort((a, b) => compareVersions(b.expected.version, a.expected.version));
  const copy = newest && ledger.copy(newest.reference, key);
  if (newest === undefined || copy === undefined || !isVersioned(copy.write)) return;
  const { reference, expected } = newest;
  const mayHaveExpired = copy.expiresAtMs - reference.core.clock.nowMs() <= ledger.clockGaps.excusedMs(copy);
  for (const node of nodes) {
    const held = node.core.store.get(key);
    if (isSame(held, expected) || isExcused(node, expected) || (held === undefined && mayHaveExpired)) continue;
    const detail = `for ${key}, ${node.id} has ${textOfEntry(held)} but ${reference.id} has ${textOfEntry(expected)}`;
    yield { invariant: node.isTransient ? INVARIANTS.carried : INVARIANTS.replicas, key, detail };
  }
}

function isSame(held: Entry | undefined, expected: Entry): boolean {
  if (held === undefined || compareVersions(held.version, expected.version) !== 0) return false;
  return textOf(held.bytes) === textOf(expected.bytes);
}

function textOfEntry(entry: Entry | undefined): string {
  if (entry === undefined) return 'nothing';
  return `version ${versionText(entry.version)} ("${textOf(entry.bytes).slice(0, 40)}")`;
}
