import { compareVersions, type Version } from '../../basics/version.js';
import { leadsOn, leafOf } from '../../wire/key-space.js';
import { NO_PURGES, type PurgeStamp } from '../../wire/purge-stamp.js';
import type { KeyVersion, QuestionOf, ReplicaReply } from '../../wire/requests.js';
import { batches } from '../pages.js';
import type { Purges } from '../purge/purges.js';
import { isBehind, isDoubted } from '../purge/rule.js';
import type { LocalReplica } from './local-replica.js';

/** The number of writes whose keys are looked up together. */
const WRITES_AT_A_TIME = 256;

type AskForList = (question: QuestionOf<'list'>) => Promise<ReplicaReply<'list'> | undefined>;

/** The part of a repair session that drops this node's copies, if their deletions were purged while it was away. */
export class MissedPurges {
  readonly #local: LocalReplica;
  readonly #purges: Purges;
  /** This node's stamp at the start, if it catches up in this session. */
  #missed: PurgeStamp | undefined;
  #peerMayLack = false;
  #wasPeerBehind = false;

  constructor(local: LocalReplica) {
    this.#local = local;
    this.#purges = local.purges;
  }

  get exist(): boolean {
    return this.#missed !== undefined;
  }

  /** The stamp for the entries that the session sends. It sends none that this node doubts. */
  get stamp(): PurgeStamp {
    const { stamp } = this.#purges;
    return this.#missed ? { ...stamp, checkedMs: Math.max(stamp.checkedMs, this.#missed.ms) } : stamp;
  }

  /** Runs the rest of the session, which returns true if it has compared all keys. */
  async during(reply: ReplicaReply<'digest'>, ask: AskForList, compare: () => Promise<boolean>): Promise<boolean> {
    const purges = this.#purges;
    this.#wasPeerBehind = isBehind(reply.purges ?? NO_PURGES, purges.stamp);
    if (!purges.mayCatchUpWith(reply)) return compare();
    const { stamp } = purges;
    this.#missed = stamp;
    this.#peerMayLack = reply.mayLack === true;
    if (!(await settleOwnWrites(purges, ask)) || !(await compare())) return false;
    if (purges.stamp.era === stamp.era) purges.caughtUp(stamp.ms);
    return true;
  }

  /** Whether a purge has ended since the peer sent a reply. Some of its entries may then have been refused needlessly. */
  haveOvertaken(theirs: PurgeStamp): boolean {
    return !this.#wasPeerBehind && isBehind(theirs, this.#purges.stamp);
  }

  /** Whether this node's copy must go, unless the peer's version replaces it first. */
  doubt(copy: KeyVersion, theirs?: KeyVersion): boolean {
    if (this.#missed === undefined || !isDoubted(copy, this.#missed) || !this.#purges.doubts(copy)) return false;
    if (this.#purges.unconfirmed.isOpen(copy)) return false;
    return theirs === undefined || compareVersions(copy.version, theirs.version) !== 0;
  }

  /** If the peer may lack values, a dropped value may still exist. Clients then get a gap instead of a delete. */
  drop(copies: readonly KeyVersion[]): void {
    const { store, missedWrites } = this.#local;
    let isUnsure = false;
    for (const { key, version } of copies) {
      if (compareVersions(store.lastVersion(key) ?? version, version) !== 0) continue;
      isUnsure ||= this.#peerMayLack && store.get(key) !== undefined;
      if (this.#peerMayLack) store.evict(key);
      else store.forget(key);
    }
    if (!isUnsure) return;
    missedWrites.open();
    missedWrites.gaps.add();
  }
}

/** Keeps or drops each unconfirmed write that this node doubts. Returns false if the peer stops answering. */
export async function settleOwnWrites({ unconfirmed, stamp }: Purges, ask: AskForList): Promise<boolean> {
  for (const writes of batches(unconfirmed.doubted, () => 1, WRITES_AT_A_TIME)) {
    const theirs = await versionsOf(new Set(writes.map(({ key }) => key)), ask);
    if (theirs === undefined) return false;
    unconfirmed.settle(writes, theirs, stamp.valuesMs);
  }
  return true;
}

/** Lists the keys' leaves, because a removed node may ask for nothing else. */
async function versionsOf(keys: ReadonlySet<string>, ask: AskForList): Promise<Map<string, Version> | undefined> {
  const leaves = [...new Set([...keys].map((key) => leafOf(key)))].sort((a, b) => a - b);
  const versions = new Map<string, Version>();
  let cursor: string | undefined;
  do {
    const page = await ask({ op: 'list', leaves, ...(cursor !== undefined && { cursor }) });
    if (page === undefined || (page.cursor !== undefined && !leadsOn(leaves, page.cursor, cursor))) return undefined;
    for (const { key, version } of page.items) if (keys.has(key)) versions.set(key, version);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return versions;
}
