import { isReservedKey } from '../../basics/reserved-keys.js';
import { ownedText } from '../../basics/text.js';
import { compareVersions, isDeletion, type Version } from '../../basics/version.js';
import type { Restamp } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters } from '../../ports/ports.js';
import type { PurgeStamp } from '../../wire/purge-stamp.js';
import type { KeyVersion } from '../../wire/requests.js';
import { isDoubted, survives, type UnconfirmedWrite } from './rule.js';

/** The table isn't swept below this size. */
const MIN_SWEPT = 1024;

interface OwnWrite extends UnconfirmedWrite {
  readonly key: string;
  version: Version;
  hasLeft: boolean;
  /** The last purge time that it has survived. */
  survivedMs: number;
  /** The clock's `restamp` that `version` reflects. */
  restamp: Restamp | undefined;
}

/**
 * Remembers this node's writes that got no quorum, until the members have them. If the node misses a purge meanwhile,
 * `survives` needs to know what each write replaced, and whether it has left the node.
 */
export class UnconfirmedWrites {
  /** Called when writes are no longer open. */
  onSettled: (() => void) | undefined;
  readonly #ports: Pick<ClusterPorts, 'clock' | 'store' | 'log'>;
  readonly #purges: { readonly stamp: PurgeStamp };
  readonly #counters;
  /** By key. A write counts only while the store has it, and `add` sweeps the others. So the store bounds this table. */
  readonly #writes = new Map<string, OwnWrite>();
  #sweptSize = 0;
  /** The stamp at the last `exposeAll`, unless a write was added since. */
  #exposedAt: PurgeStamp | undefined;

  constructor(
    ports: Pick<ClusterPorts, 'clock' | 'store' | 'log' | 'metrics'>,
    purges: { readonly stamp: PurgeStamp },
  ) {
    this.#ports = ports;
    this.#purges = purges;
    this.#counters = counters(ports.metrics, {
      repram_writes_lost_total: 'Unconfirmed writes that this node dropped because their keys may have been deleted.',
    });
  }

  /** Returns the value that a write to the key would replace. */
  replacedBy(key: string): Version | undefined {
    const { store } = this.#ports;
    const version = store.lastVersion(key);
    return version && !isDeletion(version) && store.expired(key) === undefined ? version : undefined;
  }

  add({ key, version }: KeyVersion, replaced: Version | undefined, hasLeft: boolean): void {
    if (isReservedKey(key)) return;
    const known = this.#writes.get(key);
    const former = known && (!replaced || compareVersions(this.#versionOf(known), replaced) >= 0) ? known : undefined;
    const write = {
      key: known?.key ?? ownedText(key),
      version,
      replaced: former ? former.replaced : replaced,
      hasLeft: hasLeft || former?.hasLeft === true,
      survivedMs: 0,
      restamp: this.#ports.clock.restamp,
    };
    this.#writes.set(write.key, write);
    this.#exposedAt = undefined;
    if (this.#writes.size > Math.max(MIN_SWEPT, 2 * this.#sweptSize)) this.forgetBefore(0);
  }

  /** Called when the members have all writes from before this cluster time. */
  forgetBefore(ms: number): void {
    for (const write of this.#writes.values())
      if (!this.#isStored(write) || write.version.ms < ms) this.#writes.delete(write.key);
    this.#sweptSize = this.#writes.size;
  }

  /** The writes that `settle` must decide. */
  get doubted(): readonly KeyVersion[] {
    return [...this.#writes.values()].filter((write) => this.#isStored(write) && this.#isDoubted(write));
  }

  /** Whether the write must stay on this node until `settle` has decided it. */
  isOpen(copy: KeyVersion): boolean {
    const write = this.#find(copy);
    return write !== undefined && this.#isDoubted(write);
  }

  hasSurvived(copy: KeyVersion): boolean {
    const write = this.#find(copy);
    return write !== undefined && !this.#isDoubted(write);
  }

  /** Whether a parent should take the write although it may be older than the last purge. */
  vouchesFor(copy: KeyVersion): boolean {
    const write = this.#find(copy);
    if (write === undefined || this.#isDoubted(write)) return false;
    return write.version.ms <= this.#purges.stamp.valuesMs || survives(write, undefined);
  }

  /**
   * Keeps or drops each write.
   *
   * @param theirs the keys' versions on a member that had checked the purges up to `ms`
   */
  settle(copies: readonly KeyVersion[], theirs: ReadonlyMap<string, Version>, ms: number): void {
    const { store, log } = this.#ports;
    let writes = 0;
    for (const write of copies.flatMap((copy) => this.#find(copy) ?? [])) {
      const { key, version } = write;
      const their = theirs.get(key);
      if (survives(write, their)) {
        write.survivedMs = ms;
        continue;
      }
      this.#writes.delete(key);
      if (their !== undefined && compareVersions(their, version) >= 0) continue;
      if (store.get(key) !== undefined) writes++;
      store.forget(key);
    }
    this.onSettled?.();
    if (writes === 0) return;
    this.#counters.repram_writes_lost_total.inc(writes);
    log.warn('dropped unconfirmed writes, because their keys may have been deleted while this node was away', {
      writes,
    });
  }

  /** Called when a write is sent. Returns true if it hadn't left this node before. */
  expose(copy: KeyVersion): boolean {
    const write = this.#writes.get(copy.key);
    const isFirst = write !== undefined && !write.hasLeft && !this.#isDoubted({ ...write, version: copy.version });
    if (isFirst) write.hasLeft = true;
    return isFirst;
  }

  /** Undoes `expose`, if no node had room for the write. */
  takeBack(copy: KeyVersion): void {
    const write = this.#find(copy);
    if (write !== undefined) write.hasLeft = false;
    this.#exposedAt = undefined;
  }

  /** Called when a member talks to another node, which can then read all that it doesn't doubt. */
  exposeAll(): void {
    if (this.#exposedAt === this.#purges.stamp) return;
    this.#exposedAt = this.#purges.stamp;
    for (const write of this.#writes.values()) write.hasLeft ||= !this.#isDoubted(write);
  }

  #find({ key, version }: KeyVersion): OwnWrite | undefined {
    const write = this.#writes.get(key);
    return write && this.#isStored(write) && compareVersions(write.version, version) === 0 ? write : undefined;
  }

  #isDoubted(write: OwnWrite): boolean {
    const { stamp } = this.#purges;
    return write.survivedMs < stamp.valuesMs && isDoubted(write, stamp);
  }

  #isStored(write: OwnWrite): boolean {
    const version = this.#versionOf(write);
    const stored = this.#ports.store.lastVersion(write.key);
    return stored !== undefined && compareVersions(stored, version) === 0;
  }

  #versionOf(write: OwnWrite): Version {
    const { restamp } = this.#ports.clock;
    if (restamp !== undefined && restamp !== write.restamp) write.version = restamp(write.version);
    write.restamp = restamp;
    return write.version;
  }
}
