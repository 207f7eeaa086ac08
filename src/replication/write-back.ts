// A quorum read may find a write that only a minority has so far. Say A has the new value, and B and C don't:
//
// 1. A read that asks A and B finds the new value.
// 2. A later read that asks B and C would find the old one.
//
// So the first read gives the value to B and C, and returns only once one of them has it. This is the second phase of a
// read in Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing Systems", JACM 1995.

import type { Entry } from '../basics/entry.js';
import { majorityOf } from '../basics/majority.js';
import { compareVersions, isDeletion, type Version } from '../basics/version.js';
import type { Member } from '../gossip/peers/member.js';
import { ceilingMs } from '../ports/backoff.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { counters } from '../ports/ports.js';
import type { PurgeStamp } from '../wire/purge-stamp.js';
import type { KeyVersion, QuestionOf } from '../wire/requests.js';
import type { VoterList } from '../wire/voter-list.js';
import type { Unreached } from './read-outcome.js';
import type { ReplicaClient } from './replica-client.js';
import { AGAIN, type Survey, type VoterAnswer, type VoterSurvey } from './voter-survey.js';

const NOT_HELD = 'the newest value is not on a majority of the voters yet, and too few of them are answering';

/** The newest state that a read has found. */
export interface Finding extends KeyVersion {
  /** The value or the deletion. Missing if the version has expired. */
  readonly entry: Entry | undefined;
  /** The stamp of the node that had `entry`. */
  readonly purges: PurgeStamp;
}

/** A majority of the voters has the finding, or is full. */
interface Spread {
  readonly kind: 'spread';
  /** How many voters have it. That is a majority, or fewer if the others are full. */
  readonly copies: number;
}

/** What a voter has, after it has been given the finding if it needed that. */
type Holding = 'holds' | 'full' | 'unknown';

/** Makes sure that no later quorum read returns anything older than a finding. */
export class WriteBack {
  readonly #ports: ClusterPorts;
  readonly #client: ReplicaClient;
  readonly #voters: VoterSurvey;
  readonly #timeoutMs: number;
  readonly #counters;

  constructor(ports: ClusterPorts, client: ReplicaClient, voters: VoterSurvey, timeoutMs: number) {
    this.#ports = ports;
    this.#client = client;
    this.#voters = voters;
    this.#timeoutMs = timeoutMs;
    this.#counters = counters(ports.metrics, {
      repram_read_repairs_total: 'Entries sent to replicas that a quorum read found to be stale.',
    });
  }

  /**
   * Resolves once a majority of the voters has the finding. The other voters get it afterwards. Never rejects.
   *
   * @param first the answers in which the finding was made
   */
  async spread(finding: Finding, first: Survey<'read'>): Promise<Spread | Unreached> {
    const { clock } = this.#ports;
    const deadlineMs = clock.monotonicMs() + this.#timeoutMs;
    let survey: Survey<'read'> | Unreached = first;
    for (let attempts = 0; survey.kind === 'surveyed'; attempts++) {
      const needed = majorityOf(survey.list.voters.length);
      const spreading = this.#giveToMost(finding, survey, deadlineMs);
      // A deletion is stored only after a majority has voted for it, and every read asks for those votes.
      const copies = isDeletion(finding.version) ? needed : await spreading;
      if (copies !== undefined) return { kind: 'spread', copies };
      await clock.sleep(ceilingMs(attempts, AGAIN));
      if (clock.monotonicMs() >= deadlineMs) return { kind: 'unreached', answered: 0, needed, why: NOT_HELD };
      survey = await this.#voters.ask<'read'>(() => questionFor(finding), deadlineMs);
    }
    return survey;
  }

  /** Gives a replica the finding, and returns whether that replica has answered. Never rejects. */
  async give(member: Member, { key, version, entry, purges }: Finding): Promise<boolean> {
    this.#counters.repram_read_repairs_total.inc();
    const expired = [{ key, version, expiresAtMs: this.#ports.clock.nowMs() - 1 }];
    const copy = entry === undefined ? { entries: [], expired } : { entries: [entry] };
    return (await this.#client.ask<'give'>(member, { op: 'give', ...copy, purges }, this.#timeoutMs / 2)).kind === 'ok';
  }

  /**
   * Resolves with `Spread.copies`, or with `undefined` if too few voters count.
   *
   * A full voter counts only after all other voters have had their chance. Otherwise one full and one dead voter would
   * stop all reads of the values that only the third has.
   */
  #giveToMost(
    finding: Finding,
    { list, isVoter, asked }: Survey<'read'>,
    deadlineMs: number,
  ): Promise<number | undefined> {
    const needed = majorityOf(list.voters.length);
    const counts: Record<Holding, number> = { holds: 0, full: 0, unknown: 0 };
    if (isVoter) counts[this.#ownHolding(finding)]++;
    return new Promise((resolve) => {
      const count = async (asking: Promise<VoterAnswer<'read'> | undefined>): Promise<void> => {
        const heard = await asking;
        counts[heard === undefined ? 'unknown' : await this.#holdingOf(heard, finding, list, deadlineMs)]++;
        if (counts.holds >= needed) resolve(needed);
      };
      void Promise.all(asked.map(count)).then(() =>
        resolve(counts.holds + counts.full >= needed ? counts.holds : undefined),
      );
      if (counts.holds >= needed) resolve(needed);
    });
  }

  /** The read has stored the finding here, unless it didn't fit. */
  #ownHolding(finding: Finding): Holding {
    const { store } = this.#ports;
    const { key } = finding;
    return this.#isBehind(finding, store.lastVersion(key), store.get(key) !== undefined) ? 'full' : 'holds';
  }

  /** Asks again after the `give`, because only the answer to a read says whether the voter still counts. */
  async #holdingOf(
    first: VoterAnswer<'read'>,
    finding: Finding,
    list: VoterList,
    deadlineMs: number,
  ): Promise<Holding> {
    if (!this.#lacks(first, finding)) return first.counts ? 'holds' : 'unknown';
    if (!(await this.give(first.member, finding)) || !first.counts) return 'unknown';
    const second = await this.#voters.askOne<'read'>(first.member, list, questionFor(finding), deadlineMs);
    if (!second?.counts) return 'unknown';
    if (!this.#lacks(second, finding)) return 'holds';
    return second.answer.mayLack ? 'full' : 'unknown';
  }

  #lacks({ answer }: VoterAnswer<'read'>, finding: Finding): boolean {
    const { entry, version = entry?.version, expiredMs } = answer;
    return this.#isBehind(finding, version, version !== undefined && !isDeletion(version) && expiredMs === undefined);
  }

  /** If the finding has expired, a voter needn't have its version. It only must have no older value. */
  #isBehind({ version, entry }: Finding, theirs: Version | undefined, hasValue: boolean): boolean {
    if (theirs !== undefined && compareVersions(theirs, version) >= 0) return false;
    return hasValue || (entry !== undefined && this.#ports.clock.nowMs() < entry.expiresAtMs);
  }
}

function questionFor({ key, version }: Finding): QuestionOf<'read'> {
  return { op: 'read', key, held: version };
}
