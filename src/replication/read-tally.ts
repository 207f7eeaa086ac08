import type { Entry } from '../basics/entry.js';
import { compareVersions, type Version } from '../basics/version.js';
import type { Member } from '../gossip/peers/member.js';
import { NO_PURGES, type PurgeStamp } from '../wire/purge-stamp.js';
import type { ReplicaReply } from '../wire/requests.js';

/** Collects the replicas' answers for one key. */
export class ReadTally {
  readonly #own: Version | undefined;
  readonly #ownCopies: 0 | 1;
  #caughtUp: number;
  #replicas = 0;
  /** The newest version seen so far. `#entry` holds its entry, if another replica sent it. */
  #newest: Version | undefined;
  #entry: Entry | undefined;
  #expiredMs: number | undefined;
  #holder = NO_PURGES;
  /** One item per member that answered. Bounded by the size of the enclave. */
  readonly #copies: { readonly member: Member; readonly version: Version | undefined }[] = [];

  /**
   * @param own this node's version of the key
   * @param ownCopies 1 if this node counts towards the quorum
   */
  constructor(own: Version | undefined, ownCopies: 0 | 1, hasCaughtUp: boolean) {
    this.#caughtUp = hasCaughtUp ? ownCopies : 0;
    this.#own = own;
    this.#ownCopies = ownCopies;
    this.#newest = own;
  }

  /** Number of replicas that have answered, including this node if it counts. */
  get answered(): number {
    return this.#copies.length + this.#ownCopies;
  }

  /** Number of answers from replicas that have caught up since they started. */
  get caughtUp(): number {
    return this.#caughtUp;
  }

  /** The largest enclave size that a member reported. It may count nodes that died before this node started. */
  get replicas(): number {
    return this.#replicas;
  }

  get newest(): Version | undefined {
    return this.#newest;
  }

  /**
   * The newest version that this node already has, so other replicas needn't send its value. Versions that another
   * replica reported as expired don't count, because the next replica may still have the value.
   */
  get known(): Version | undefined {
    return this.#entry?.version ?? this.#own;
  }

  /**
   * The entry of the newest version, if another replica sent it. If a replica reports a newer version without an entry,
   * the value has expired on that replica.
   */
  get entry(): Entry | undefined {
    return this.#entry;
  }

  /** When the newest version expired on the replica that reported it. */
  get expiredMs(): number | undefined {
    return this.#expiredMs;
  }

  /** The stamp of the replica that sent `entry`. */
  get holder(): PurgeStamp {
    return this.#holder;
  }

  add(member: Member, reply: ReplicaReply<'read'>): void {
    const { entry, version: known, expiredMs, isCatchingUp, replicas = 0, purges = NO_PURGES } = reply;
    this.#replicas = Math.max(this.#replicas, replicas);
    if (!isCatchingUp) this.#caughtUp++;
    const version = entry?.version ?? known;
    this.#copies.push({ member, version });
    if (version === undefined) return;
    const order = this.#newest === undefined ? 1 : compareVersions(version, this.#newest);
    // If the same version has expired on one replica but not on another, the live entry wins.
    if (order < 0 || (order === 0 && entry === undefined)) return;
    this.#newest = version;
    this.#entry = entry;
    this.#holder = purges;
    this.#expiredMs = expiredMs;
  }

  /** Returns the members that answered with an older version, or with none. */
  lacking(version: Version): readonly Member[] {
    return this.#copies.filter((copy) => isOlder(copy.version, version)).map(({ member }) => member);
  }
}

function isOlder(known: Version | undefined, version: Version): boolean {
  return known === undefined || compareVersions(known, version) < 0;
}
