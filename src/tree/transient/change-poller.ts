import { compareVersions } from '../../basics/version.js';
import { type AskReplica, SETTLING_MS } from '../../replication/repair/anti-entropy-session.js';
import type { PutMessage } from '../../wire/message.js';
import { NO_PURGES } from '../../wire/purge-stamp.js';
import type { ReplicaReply } from '../../wire/requests.js';
import type { TreePorts } from '../ports.js';
import type { ClusterForChild } from './cluster-for-child.js';

const PERIOD_MS = 1000;
/** A parent of 0.7.0 or earlier answers with 2 KiB of digests instead. */
const DIGEST_PERIOD_MS = 5000;

/**
 * Reads the parent's `UnsentChanges` for a cache, so that its copies, waits and watches miss nothing. If the parent can't tell
 * what has changed, it reports a gap.
 */
export class ChangePoller {
  readonly #ports: Pick<TreePorts, 'clock' | 'store'>;
  readonly #applier: ClusterForChild['applier'];
  readonly #onMissed: () => void;
  #stopping: AbortController | undefined;
  /** The current parent's last reply. Without one, the next reply reports a gap. */
  #last: ReplicaReply<'digest'> | undefined;

  /** @param onMissed called if the parent has dropped changes that this node hasn't read */
  constructor(ports: Pick<TreePorts, 'clock' | 'store'>, applier: ClusterForChild['applier'], onMissed: () => void) {
    this.#onMissed = onMissed;
    this.#ports = ports;
    this.#applier = applier;
  }

  /** Does nothing if it is running. The first reply always reports a gap. */
  start(ask: AskReplica, onReply: (reply: ReplicaReply<'digest'>) => void): void {
    if (this.#stopping !== undefined) return;
    this.#stopping = new AbortController();
    void this.#poll(ask, onReply, this.#stopping.signal);
  }

  stop(): void {
    this.#stopping?.abort();
    this.#stopping = undefined;
    this.#last = undefined;
  }

  /**
   * A parent of 0.7.0 also pushes another child's old write that has lost to a newer one, which this node may have
   * evicted. Returns true if the write may be of that kind, and reports a gap instead.
   */
  skips({ key, ageMs = 0 }: PutMessage): boolean {
    if (this.#stopping === undefined || this.#last?.position !== undefined) return false;
    const mayHaveLost = ageMs > SETTLING_MS && this.#ports.store.lastVersion(key) === undefined;
    if (mayHaveLost) this.#last = undefined;
    return mayHaveLost;
  }

  async #poll(ask: AskReplica, onReply: (reply: ReplicaReply<'digest'>) => void, signal: AbortSignal): Promise<void> {
    const { clock, store } = this.#ports;
    while (!signal.aborted) {
      const since = this.#last?.position ?? 0;
      const reply = await ask({ op: 'digest', root: store.inventory.root(), since });
      if (signal.aborted) return;
      if (reply !== undefined) {
        this.#apply(reply, this.#last);
        onReply(reply);
        this.#last = reply;
      }
      await clock.sleep(reply?.branches === undefined ? PERIOD_MS : DIGEST_PERIOD_MS, signal);
    }
  }

  #apply(reply: ReplicaReply<'digest'>, last: ReplicaReply<'digest'> | undefined): void {
    const { entries, expired = [], branches, purges = NO_PURGES } = reply;
    const { gaps, expiries, refusals } = this.#applier.missedWrites;
    const isUnchanged = branches && last?.branches && Buffer.compare(branches, last.branches) === 0;
    if (entries === undefined && !isUnchanged) gaps.add();
    if (entries === undefined && last?.position !== undefined) this.#onMissed();
    for (const entry of entries ?? []) if (this.#applier.merge(entry, purges) === 'full') refusals.add(entry);
    for (const { key, version } of expired)
      if (compareVersions(this.#ports.store.lastVersion(key) ?? version, version) <= 0) expiries.add(key);
  }
}
