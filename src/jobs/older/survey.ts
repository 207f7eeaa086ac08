// Only for 0.10.0. A queue's log starts from its task keys, so the coordinator needs the last state of each. Its own
// store may lack that state, because commits come late, and a killed proposer never sends them.
//
// Say B has proposed a `done`, C has accepted it, and B is then killed and upgraded. A is new already.
//
// 1. B's new process learns the vote from C. Until then only C has it, and a node of 0.10.0 can't be asked to finish it.
// 2. A and B refuse further votes on task keys, and finish their open ones. The `done` is now in B's store.
// 3. The coordinator copies the task keys from all running voters.

import { majorityOf } from '../../basics/majority.js';
import { isOlderVoter } from '../../consensus/list/older-voters.js';
import type { RunningVoter } from '../../gossip/peers/latency.js';
import { isAvailable, isLive, isOurs } from '../../gossip/peers/member.js';
import { within } from '../../ports/timers.js';
import type { HeldKey } from '../../wire/requests.js';
import type { Voter } from '../../wire/voter-list.js';
import type { JobParts } from '../cluster-for-jobs.js';
import type { Logs } from '../log/logs.js';
import { isOlderKey } from './older-format.js';

/** Asks a voter to run `Survey.finishVotes`. */
export const FINISH_VOTES = { kind: 'finish-votes' } as const;

/** The time limit for finishing the votes, and again for copying. */
const STEP_MS = 4000;
const RETRY_MS = 50;

/** Brings the last state of every task key into this node's store. */
export class Survey {
  readonly #parts: JobParts;
  readonly #logs: Pick<Logs, 'hasHeads'>;
  readonly #isSwitched: () => boolean;

  /** @param isSwitched whether this node refuses votes on task keys */
  constructor(parts: JobParts, logs: Pick<Logs, 'hasHeads'>, isSwitched: () => boolean) {
    this.#parts = parts;
    this.#logs = logs;
    this.#isSwitched = isSwitched;
  }

  /** Resolves with whether it has succeeded. */
  async run(): Promise<boolean> {
    return (await this.#finishAllVotes()) && this.#copyFromVoters();
  }

  /**
   * Finishes this voter's open votes on task keys, so that their values reach its store. Resolves with false if it may
   * still have, accept or learn such votes.
   */
  async finishVotes(): Promise<boolean> {
    const { state, conditional } = this.#parts.cluster;
    // A node that has no room for the values never gets its vote.
    const hasLearned = state.now.hasJoined || state.now.lacksRoom;
    return hasLearned && this.#isSwitched() && conditional.finishVotes(isOlderKey);
  }

  async #finishAllVotes(): Promise<boolean> {
    const { clock, cluster } = this.#parts;
    const endMs = clock.monotonicMs() + STEP_MS;
    while (this.#isSwitched() && clock.monotonicMs() < endMs) {
      const voters = cluster.voterTable.list?.voters ?? [];
      const answers = await Promise.all(voters.map((voter) => this.#finishVotesOf(voter)));
      if (answers.every(Boolean)) return true;
      await clock.sleep(RETRY_MS);
    }
    return false;
  }

  /**
   * Also asks a suspect, and a restarted node whose earlier process is still in the list. Resolves with false to ask
   * again.
   */
  async #finishVotesOf(voter: Voter): Promise<boolean> {
    const { self, cluster } = this.#parts;
    if (voter.id === self.id) return this.finishVotes();
    const member = cluster.members.get(voter.id);
    if (member === undefined || !isLive(member) || !isOurs(member) || isOlderVoter(voter, cluster.members)) return true;
    // A log shows that an earlier survey has finished the votes, so a suspect needn't hold up a failover.
    if (this.#logs.hasHeads && !isAvailable(member)) return true;
    const asked = await cluster.replicaClient.ask<'job'>(member, { op: 'job', call: FINISH_VOTES }, STEP_MS);
    return asked.kind === 'ok' && asked.answer.outcome?.['isFinished'] === true;
  }

  /** A commit may not have reached every voter yet. So this waits for all that run, but a majority is enough. */
  async #copyFromVoters(): Promise<boolean> {
    const { clock, cluster } = this.#parts;
    const stop = new AbortController();
    let copies = 0;
    const copying = cluster.latency.votersInOrder.map(async (voter) => {
      if (await this.#copyFrom(voter, stop.signal)) copies += 1;
    });
    await within(clock, Promise.all(copying), STEP_MS);
    stop.abort();
    return copies >= majorityOf(cluster.voterTable.list?.voters.length ?? 1);
  }

  async #copyFrom({ member, instance }: RunningVoter, stop: AbortSignal): Promise<boolean> {
    if (member === undefined) return true;
    // A task that doesn't fit here would be left out of the log, and then be deleted.
    let lacksTask = false;
    const onUnheld = ({ key, bytes, gone }: HeldKey): void => {
      lacksTask ||= bytes > 0 && !gone && isOlderKey(key);
    };
    return (await this.#parts.cluster.repair.takeFrom(member, instance, stop, onUnheld)) !== 'failed' && !lacksTask;
  }
}
