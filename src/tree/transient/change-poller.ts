import { compareVersions } from '../../gossip/basics/version.js';
import type { AskReplica } from '../../gossip/replication/repair/anti-entropy-session.js';
import type { ReplicaReply } from '../../gossip/wire/requests.js';
import type { TreePorts } from '../ports.js';
import type { ChildGossip } from './gossip.js';

const PERIOD_MS = 1000;
/** A parent of 0.7.0 or earlier answers with 2 KiB of digests instead. */
const DIGEST_PERIOD_MS = 5000;

/**
 * Reads the parent's `UnsentChanges` for a cache, so that its waits and watches miss nothing. If the parent can't tell
 * what has changed, it reports a gap.
 */
export class ChangePoller {
  readonly #ports: Pick<TreePorts, 'clock' | 'store'>;
  readonly #applier: ChildGossip['applier'];
  #stopping: AbortController | undefined;

  constructor(ports: Pick<TreePorts, 'clock' | 'store'>, applier: ChildGossip['applier']) {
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
  }

  async #poll(ask: AskReplica, onReply: (reply: ReplicaReply<'digest'>) => void, signal: AbortSignal): Promise<void> {
    const { clock, store } = this.#ports;
    let last: ReplicaReply<'digest'> | undefined;
    while (!signal.aborted) {
      // Reads ask the parent anyway, so only waiting clients need the changes.
      const since = store.isObserved ? (last?.position ?? 0) : 0;
      const reply = await ask({ op: 'digest', root: store.inventory.root(), since });
      if (signal.aborted) return;
      if (reply !== undefined) {
        this.#apply(reply, last);
        onReply(reply);
        last = reply;
      }
      await clock.sleep(reply?.branches === undefined ? PERIOD_MS : DIGEST_PERIOD_MS, signal);
    }
  }

  #apply({ entries, expired = [], branches }: ReplicaReply<'digest'>, last: ReplicaReply<'digest'> | undefined): void {
    const { gaps, expiries, refusals } = this.#applier.missedWrites;
    const isUnchanged = branches && last?.branches && Buffer.compare(branches, last.branches) === 0;
    if (entries === undefined && !isUnchanged) gaps.add();
    for (const entry of entries ?? []) if (this.#applier.merge(entry) === 'full') refusals.add(entry);
    for (const { key, version } of expired)
      if (compareVersions(this.#ports.store.lastVersion(key) ?? version, version) <= 0) expiries.add(key);
  }
}
