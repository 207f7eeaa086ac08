import type { Entry } from '../../basics/entry.js';
import { compareVersions } from '../../basics/version.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters } from '../../ports/ports.js';
import type { PutOutcome } from '../../ports/store.js';
import { NO_PURGES } from '../../wire/purge-stamp.js';
import type { KeyVersion, QuestionOf, ReplicaReply } from '../../wire/requests.js';
import { compareLists } from '../../wire/voter-list.js';
import type { Purges } from './purges.js';
import { isBehind, isSameEra, type PurgeName, takesStep } from './rule.js';

/**
 * How long a node starts no purge after a step of another node's. `Purger` pauses for longer than this after a failed
 * `apply`, and after `forget` unless it has more to purge. So every node gets a turn, even if the leader lacks most
 * deletions or keeps failing.
 */
const YIELD_MS = { apply: 1000, check: 4000, forget: 500 } as const;

/** What a purge needs from this node's votes. */
export interface PurgedVotes {
  /** While a voter learns, it may still get a vote for a deleted value. */
  readonly adopter: { readonly isLearning: boolean };
  readonly registers: {
    readonly table: {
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
  #joined: PurgeName | undefined;
  #yieldsUntilMs = Number.NEGATIVE_INFINITY;
  /** Monotonic time at which another node's purge last got past its first step here. */
  askedMs: number = Number.NEGATIVE_INFINITY;

  constructor(ports: ClusterPorts, peers: Peers, applier: DeletionSink, votes: PurgedVotes) {
    this.#peers = peers;
    this.#ports = ports;
    this.#applier = applier;
    this.#votes = votes;
    this.#counters = counters(ports.metrics, {
      repram_store_purged_total: 'Deletions and markers that were forgotten before they expired.',
    });
  }

  /** Whether another node's purge may still be running. */
  get isYielding(): boolean {
    return this.#ports.clock.monotonicMs() < this.#yieldsUntilMs;
  }

  /** Answers another node. A purge that fails at its first step must not keep this node from trying. */
  receive(request: PurgeStep): ReplicaReply<'purge'> {
    const { step } = request;
    if (!this.take(request)) return { op: 'purge' };
    const nowMs = this.#ports.clock.monotonicMs();
    if (step !== 'apply') this.askedMs = nowMs;
    this.#yieldsUntilMs = nowMs + YIELD_MS[step];
    return { op: 'purge', isDone: true };
  }

  /** Returns false if this node refuses the step. */
  take(request: PurgeStep): boolean {
    const [{ step, ms, from, list, entries, purges: theirs = NO_PURGES }, { purges }] = [request, this.#applier];
    const { voterTable, state } = this.#peers;
    // A removed node doesn't follow the list any more.
    const isSameList = state.now.removal || (voterTable.list && compareLists(voterTable.list, list) === 0);
    if (!isSameList) return false;
    purges.join(theirs);
    // A leader that is behind would bring back the deletions that the others have forgotten.
    if (!isSameEra(purges.stamp, theirs) || isBehind(theirs, purges.stamp)) return false;
    if (!takesStep(purges.stamp, this.#joined, request)) return false;
    this.#joined = { ms, from };
    if (step === 'forget') this.#forget(entries);
    else if (this.#votes.adopter.isLearning) return false;
    if (step === 'check') purges.check(ms);
    return step !== 'apply' || entries.every((entry) => this.#apply(entry));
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
