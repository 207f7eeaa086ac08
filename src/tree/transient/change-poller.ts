import { compareVersions } from '../../basics/version.js';
import type { AskReplica } from '../../replication/repair/anti-entropy-session.js';
import { NO_PURGES } from '../../wire/purge-stamp.js';
import type { ReplicaReply } from '../../wire/requests.js';
import type { ChildParts } from './cluster-for-child.js';

const PERIOD_MS = 1000;

/**
 * Reads the parent's `UnsentChanges` for a cache, so that its copies, waits and watches miss nothing. If the parent can't tell
 * what has changed, it reports a gap.
 */
export class ChangePoller {
  readonly #parts: ChildParts;
  readonly #onMissed: () => void;
  #stopping: AbortController | undefined;
  /** The position in the current parent's last reply. Without one, the next reply reports a gap. */
  #position: number | undefined;

  /** @param onMissed called if the parent has dropped changes that this node hasn't read */
  constructor(parts: ChildParts, onMissed: () => void) {
    this.#parts = parts;
    this.#onMissed = onMissed;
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
    this.#position = undefined;
  }

  async #poll(ask: AskReplica, onReply: (reply: ReplicaReply<'digest'>) => void, signal: AbortSignal): Promise<void> {
    const { clock, store } = this.#parts;
    while (!signal.aborted) {
      const since = this.#position ?? 0;
      const reply = await ask({ op: 'digest', root: store.inventory.root(), since });
      if (signal.aborted) return;
      if (reply !== undefined) {
        this.#apply(reply);
        onReply(reply);
        this.#position = reply.position;
      }
      await clock.sleep(PERIOD_MS, signal);
    }
  }

  #apply({ entries, expired = [], purges = NO_PURGES }: ReplicaReply<'digest'>): void {
    const { gaps, expiries, refusals } = this.#parts.cluster.applier.missedWrites;
    if (entries === undefined) gaps.add();
    if (entries === undefined && this.#position !== undefined) this.#onMissed();
    for (const entry of entries ?? [])
      if (this.#parts.cluster.applier.merge(entry, purges) === 'full') refusals.add(entry);
    for (const { key, version } of expired)
      if (compareVersions(this.#parts.store.lastVersion(key) ?? version, version) <= 0) expiries.add(key);
  }
}
