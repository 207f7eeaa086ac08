import { isReservedKey } from '../../basics/reserved-keys.js';
import { compareVersions, formatMessageId, type Version } from '../../basics/version.js';
import { ceilingMs } from '../../ports/backoff.js';
import { counters } from '../../ports/ports.js';
import type { EvictionPolicy } from '../../ports/store.js';
import { batches, entryCost } from '../../replication/pages.js';
import type { Comparison } from '../../replication/repair/anti-entropy.js';
import type { AskReplica } from '../../replication/repair/anti-entropy-session.js';
import { settleOwnWrites } from '../../replication/repair/missed-purges.js';
import { LEAVES } from '../../wire/key-space.js';
import type { KeyVersion, ReplicaReply } from '../../wire/requests.js';
import type { ChildParts } from './cluster-for-child.js';
import type { Outbox } from './outbox.js';

/** The data fits again below this share of the cap. The margin keeps a node at its limit from switching all the time. */
const FITTING_SHARE = 0.9;
/** The pause between tries to catch up. It grows, because the heap may be the limit. */
const RETRY = { baseMs: 2000, capMs: 3_600_000 } as const;

/**
 * Decides when an attached node is a cache (see `NodeState.isCache`), and which copies its store may evict.
 *
 * The node becomes a cache as soon as it evicts or refuses an entry. When the parent's data fits again, it compares once
 * more. It stops being a cache if it has dropped nothing during that comparison.
 */
export class Cache implements EvictionPolicy {
  readonly #parts: ChildParts;
  readonly #outbox: Pick<Outbox, 'has' | 'expiredWrites'>;
  readonly #counters;
  /** Whether the last parent could answer reads and listings. */
  #hasSource = false;
  /** A former member may have the only copy of a value, until it has compared with a parent. */
  #hasUnsharedValues = false;
  /** Whether the store has copies from before the last attachment, which no comparison has confirmed. */
  #hasOldCopies = false;
  /** The unconfirmed writes that `dropCopies` had to keep. Bounded by the outbox. */
  #spared: readonly KeyVersion[] = [];
  #isSettling = false;
  #isCatchingUp = false;
  #failedTries = 0;
  /** Monotonic times. */
  #droppedMs = 0;
  #triedMs = 0;

  constructor(parts: ChildParts, outbox: Pick<Outbox, 'has' | 'expiredWrites'>) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#counters = counters(parts.metrics, {
      repram_tree_cache_evictions_total: 'Copies that this attached node dropped to make room.',
    });
    parts.metrics.gauge('repram_tree_cache', 'Whether this attached node is smaller than the data: 0 or 1.', () =>
      Number(this.isOn),
    );
    parts.cluster.applier.missedWrites.refusals.subscribe((entry) => this.#refused(entry));
  }

  get isOn(): boolean {
    return this.#parts.cluster.state.now.isCache;
  }

  /** Whether anti-entropy should run. */
  get compares(): boolean {
    return !this.isOn || this.#isCatchingUp;
  }

  /** Fair share counts what each address has stored, so it needs the entries to stay. */
  get mayEvict(): boolean {
    return this.#isPossible && !this.#parts.store.hasFairShare;
  }

  get #isPossible(): boolean {
    return this.#hasSource && !this.#hasUnsharedValues;
  }

  start(): void {
    const { store } = this.#parts;
    this.#hasUnsharedValues = store.copyBytes > 0;
    store.eviction = this;
  }

  /** Called when the node becomes a member. It must not spread tasks that may have been finished. */
  stop(): void {
    if (this.isOn) this.#forgetReservedKeys();
    this.setSource(false);
  }

  #forgetReservedKeys(): void {
    const { store } = this.#parts;
    for (let leaf = 0; leaf < LEAVES; leaf++) {
      for (const { key } of store.inventory.entries(leaf)) {
        if (isReservedKey(key)) store.forget(key);
      }
    }
  }

  /** Called when the node attaches to a parent. */
  setSource(hasSource: boolean): void {
    this.#hasSource = hasSource;
    this.#hasOldCopies = this.#parts.store.size > 0;
    if (!hasSource) return this.#end();
    if (!this.isOn) return;
    this.dropCopies();
    this.#parts.cluster.applier.purges.leaveEra();
  }

  /** Called if this node may have missed changes. It can't compare, and would serve deleted values once it is offline. */
  dropCopies(): void {
    const { store, clock } = this.#parts;
    this.#hasOldCopies = false;
    this.#droppedMs = clock.monotonicMs();
    const spared: KeyVersion[] = [];
    for (let leaf = 0; leaf < LEAVES; leaf++) {
      for (const { key, version } of store.inventory.entries(leaf)) {
        if (this.isUnconfirmed(version)) spared.push({ key, version });
        else store.evict(key);
      }
    }
    this.#spared = spared;
  }

  /** A write that has left the outbox may have lost to a change that this node has missed. */
  #dropSpared(): void {
    const { store } = this.#parts;
    for (const { key, version } of this.#spared)
      if (!this.isUnconfirmed(version) && compareVersions(store.lastVersion(key) ?? version, version) === 0)
        store.evict(key);
    this.#spared = this.#spared.filter(({ version }) => this.isUnconfirmed(version));
  }

  isOwn({ origin }: Version): boolean {
    return origin === this.#parts.self.id;
  }

  isUnconfirmed(version: Version): boolean {
    return this.#outbox.has(formatMessageId(version, this.#parts.self.instance));
  }

  evicted(): void {
    this.#counters.repram_tree_cache_evictions_total.inc();
    this.#dropped();
  }

  /** Called with each reply to the `ChangePoller`. */
  polled(reply: ReplicaReply<'digest'>, ask: AskReplica): void {
    const { clock, store } = this.#parts;
    const { bytes, isCatchingUp } = reply;
    if (this.#hasOldCopies) this.dropCopies();
    this.#dropSpared();
    void this.#settleWrites(reply, ask);
    void this.#sendExpired(ask);
    const pauseMs = ceilingMs(this.#failedTries, RETRY);
    const mayFit = !isCatchingUp && (bytes ?? 0) <= store.maxBytes * FITTING_SHARE;
    if (mayFit && clock.monotonicMs() - this.#triedMs >= pauseMs) this.#setCatchingUp(true);
  }

  /** A node with all the data does this at the start of a comparison. */
  async #settleWrites(reply: ReplicaReply<'digest'>, ask: AskReplica): Promise<void> {
    if (this.#isSettling || !this.#parts.cluster.applier.purges.mayCatchUpWith(reply)) return;
    this.#isSettling = true;
    await settleOwnWrites(this.#parts.cluster.applier.purges, ask<'list'>);
    this.#isSettling = false;
  }

  /** Sends one batch of the writes that expired in the outbox. A node with all the data leaves that to anti-entropy. */
  async #sendExpired(ask: AskReplica): Promise<void> {
    const { expiredWrites } = this.#outbox;
    const [expired] = batches(expiredWrites.values(), ({ key }) => entryCost(key, 0));
    const { stamp } = this.#parts.cluster.applier.purges;
    // They have no values, so they can bring nothing back.
    const purges = { ...stamp, checkedMs: stamp.ms };
    if (expired === undefined || (await ask({ op: 'give', entries: [], expired, purges })) === undefined) return;
    for (const write of expired) if (expiredWrites.get(write.key) === write) expiredWrites.delete(write.key);
  }

  /** Called after each complete session. */
  compared({ unheld, copiedUpToMs }: Comparison): void {
    this.#hasUnsharedValues = false;
    this.#hasOldCopies &&= unheld > 0;
    if (unheld > 0) this.#dropped();
    if (!this.#isCatchingUp) return;
    if (copiedUpToMs > this.#droppedMs) {
      this.#parts.log.info("the enclave's data fits again; this node reads from its own memory");
      return this.#end();
    }
    this.#failedTries++;
    this.#triedMs = this.#parts.clock.monotonicMs();
    this.#setCatchingUp(false);
  }

  /** Offline, a read would return the older copy. */
  #refused({ key, version }: KeyVersion): void {
    const { store } = this.#parts;
    this.#dropped();
    if (this.isOn && compareVersions(store.lastVersion(key) ?? version, version) < 0) store.evict(key);
  }

  #dropped(): void {
    if (!this.#isPossible) return;
    this.#droppedMs = this.#parts.clock.monotonicMs();
    this.#parts.cluster.applier.missedWrites.open();
    if (this.isOn) return;
    this.#triedMs = this.#droppedMs;
    this.#parts.cluster.state.apply({ kind: 'cache', isCache: true });
    this.#parts.log.info(
      "the enclave's data exceeds --max-storage-mb; this node is a cache, and reads from its parent",
    );
  }

  #end(): void {
    // The changes since the last poll will never be reported.
    if (this.isOn) this.#parts.cluster.applier.missedWrites.gaps.add();
    this.#isCatchingUp = false;
    this.#failedTries = 0;
    this.#parts.cluster.state.apply({ kind: 'cache', isCache: false });
  }

  #setCatchingUp(isCatchingUp: boolean): void {
    this.#isCatchingUp = isCatchingUp;
    this.#parts.cluster.state.reconcilers.wake();
  }
}
