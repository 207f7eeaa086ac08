import { isLock } from '../../basics/version.js';
import type { RegisterTable } from '../../consensus/memory/register-table.js';
import { isAvailable, isOurs } from '../../gossip/peers/member.js';
import type { MemberTable } from '../../gossip/peers/member-table.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { within } from '../../ports/timers.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import { type LossWarning, OVERTAKEN } from '../../wire/loss-warnings.js';
import type { Lookups, LookupsParts } from './lookups.js';

/** How long a node that may lack values looks for a lock before it writes. A client's first attempt has 0.9 s. */
const DOUBT_MS = 500;

interface Reads {
  readonly lookups: Pick<Lookups, 'isSure'>;
  read(key: string): Promise<ReadOutcome>;
}

export interface LockGuardParts extends Pick<LookupsParts, 'state'> {
  readonly members: Pick<MemberTable, 'votingPeers'>;
  readonly registers: Pick<RegisterTable, 'hasLock' | 'hasOpenLock'>;
}

/** Finds the locks that plain writes must spare, before such a write is stored. The voters undo a write that gets past. */
export class LockGuard {
  readonly #ports: Pick<ClusterPorts, 'clock' | 'store'>;
  readonly #parts: LockGuardParts;
  readonly #calls: Reads;

  constructor(ports: Pick<ClusterPorts, 'clock' | 'store'>, parts: LockGuardParts, calls: Reads) {
    this.#ports = ports;
    this.#parts = parts;
    this.#calls = calls;
  }

  /** Whether this node has stored a lock for the key, or has voted for one. Every plain write asks this. */
  knowsLock(key: string): boolean {
    const { store } = this.#ports;
    const version = store.lastVersion(key);
    const isStored = version !== undefined && isLock(version) && store.get(key) !== undefined;
    return isStored || this.#parts.registers.hasOpenLock(key);
  }

  /** Returns the warning that another voter with the same vote would put into its ACK. */
  warningFor(key: string): LossWarning | undefined {
    return this.#parts.registers.hasLock(key) ? OVERTAKEN : undefined;
  }

  /** Whether this member may lack locks, and can ask for them. An attached node's parent checks its writes. */
  get isInDoubt(): boolean {
    if (this.#calls.lookups.isSure) return false;
    const { role, list, majority, isCutOff } = this.#parts.state.now;
    const hasPeers =
      role === 'member' && this.#parts.members.votingPeers().some((one) => isOurs(one) && isAvailable(one));
    return hasPeers && list !== 'mixed' && majority === 'held' && !isCutOff;
  }

  /**
   * Asks a quorum, because a known lock may just have been released. Never rejects.
   *
   * @param isLikely true if a node knows a lock. The write then needs the quorum's answer
   */
  async refusalOf(key: string, isLikely: boolean): Promise<'locked' | 'unsure' | undefined> {
    const reading = this.#calls.read(key);
    const now = await (isLikely ? reading : within(this.#ports.clock, reading, DOUBT_MS));
    if (now?.kind === 'found') return isLock(now.entry.version) ? 'locked' : undefined;
    return isLikely && now?.kind !== 'absent' ? 'unsure' : undefined;
  }
}
