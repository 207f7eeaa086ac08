import type { Entry } from '../../basics/entry.js';
import { compareVersions } from '../../basics/version.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters } from '../../ports/ports.js';
import type { PutOutcome } from '../../ports/store.js';
import { NO_PURGES } from '../../wire/purge-stamp.js';
import type { KeyVersion, QuestionOf } from '../../wire/requests.js';
import { compareLists, haveSameVoters, type VoterList } from '../../wire/voter-list.js';
import type { Purges } from './purges.js';
import { isBehind, isSameEra, type PurgeName, takesStep } from './rule.js';

/** What a purge needs from this node's votes. */
export interface PurgedVotes {
  /** While a voter learns, it may still get a vote for a deleted value. */
  readonly adopter: { readonly isLearning: boolean };
  readonly registers: {
    readonly table: {
      readonly unshared: { hasOldDeletions(ageMs: number): boolean };
      isFenced(key: string): boolean;
      hasVoteBefore(deletion: KeyVersion): boolean;
      dropVotesUpTo(deletion: KeyVersion): boolean;
    };
  };
}

/** What a purge needs from the `Applier`. */
interface DeletionSink {
  readonly purges: Purges;
  merge(entry: Entry): PutOutcome;
}

type PurgeStep = QuestionOf<'purge'> & Pick<PurgeName, 'from'>;

/** Does this node's part of a purge. */
export class PurgeAnswers {
  readonly #ports: ClusterPorts;
  readonly #applier: DeletionSink;
  readonly #peers: Peers;
  readonly #votes: PurgedVotes;
  readonly #counters;
  #joined: (PurgeName & { readonly list: VoterList | undefined }) | undefined;

  constructor(ports: ClusterPorts, peers: Peers, applier: DeletionSink, votes: PurgedVotes) {
    this.#peers = peers;
    this.#ports = ports;
    this.#applier = applier;
    this.#votes = votes;
    this.#counters = counters(ports.metrics, {
      repram_store_purged_total: 'Deletions and markers that were forgotten before they expired.',
    });
  }

  hasUnstoredDeletions(ageMs: number): boolean {
    return this.#votes.registers.table.unshared.hasOldDeletions(ageMs);
  }

  /** Returns false if this node refuses the step. */
  take(request: PurgeStep): boolean {
    const { step, ms, from, list, entries, purges: theirs = NO_PURGES } = request;
    const { purges } = this.#applier;
    if (step === 'ask') return isSameEra(purges.stamp, theirs) && !isBehind(theirs, purges.stamp);
    const { voterTable, state } = this.#peers;
    const joined = this.#joined;
    const isJoined = joined?.ms === ms && joined.from === from;
    // A purge outlasts a renewal of the list. A removed node doesn't follow the list any more.
    const own = voterTable.list;
    if (!(state.now.removal || (own && (isJoined ? haveSameVoters(own, joined.list) : compareLists(own, list) === 0))))
      return false;
    purges.join(theirs);
    // A leader that is behind would bring back the deletions that the others have forgotten.
    if (!isSameEra(purges.stamp, theirs) || isBehind(theirs, purges.stamp)) return false;
    if (!takesStep(purges.stamp, joined, request)) return false;
    this.#joined = { ms, from, list: own };
    if (step === 'forget') this.#forget(entries);
    else if (this.#votes.adopter.isLearning) return false;
    if (step === 'check') purges.check(ms);
    return step !== 'apply' || entries.every((entry) => this.#apply(entry));
  }

  /** A purge would spare the deletion of such a key. */
  isFenced(key: string): boolean {
    return this.#votes.registers.table.isFenced(key);
  }

  /** Returns true if no value that the deletion replaces can return from this node. */
  #apply(deletion: Entry): boolean {
    const { table } = this.#votes.registers;
    // If the deletion doesn't fit, the store has no entry for the key. But then nothing outranks an old vote.
    return this.#applier.merge(deletion) !== 'full' || !table.hasVoteBefore(deletion) || table.dropVotesUpTo(deletion);
  }

  /** If a key is in use, its deletion stays, and repair copies it back to the other members. */
  #forget(deletions: readonly Entry[]): void {
    const { store } = this.#ports;
    for (const deletion of deletions) {
      const { key, version } = deletion;
      const known = store.lastVersion(key);
      const order = known === undefined ? -1 : compareVersions(known, version);
      const isCurrentValue = order === 0 && store.get(key) !== undefined;
      if (order > 0 || isCurrentValue || !this.#votes.registers.table.dropVotesUpTo(deletion)) continue;
      store.forget(key);
      if (known !== undefined) this.#counters.repram_store_purged_total.inc();
    }
  }
}
