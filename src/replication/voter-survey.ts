import { majorityOf } from '../basics/majority.js';
import { isLive, type Member } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { isUp } from '../gossip/peers/voter-table.js';
import { ceilingMs } from '../ports/backoff.js';
import type { Clock } from '../ports/ports.js';
import type { QuestionOf, ReplicaAnswer } from '../wire/requests.js';
import { type Cover, compareLists, haveAllValues, isIn, type VoterList } from '../wire/voter-list.js';
import type { Unreached } from './read-outcome.js';
import type { ReplicaClient } from './replica-client.js';

/** Delay before asking the voters again. They may be changing the list, or catching up. */
export const AGAIN = { baseMs: 5, capMs: 200 } as const;

export const LEARNING = 'too few voters are answering or have caught up';
export const LACKING_VOTERS =
  'the voters that answer are too full to be sure of this key; "repram-node status" names full and missing nodes';

/** This node as a voter. `ListAdopter` implements it. */
export interface OwnVote {
  readonly mayRead: boolean;
  readonly cover: Cover | undefined;
  readonly mayUseList: boolean;
}

type SurveyOp = 'read' | 'keys';

export interface VoterAnswer<Op extends SurveyOp> {
  readonly member: Member;
  readonly answer: ReplicaAnswer<Op>;
  /** False if the voter is still learning, or follows another list. */
  readonly counts: boolean;
}

/** One question that went to all live voters of a list. */
export interface Survey<Op extends SurveyOp> {
  readonly kind: 'surveyed';
  readonly list: VoterList;
  /** Whether this node's own copies count. */
  readonly isVoter: boolean;
  readonly ownCover: Cover;
  /** The answers so far. They include a majority that has every confirmed value. */
  readonly answers: readonly VoterAnswer<Op>[];
  /** One promise for each voter that was asked. It resolves with `undefined` if the voter doesn't answer. */
  readonly asked: readonly Promise<VoterAnswer<Op> | undefined>[];
}

/** Asks the voters for their copies, until a majority has answered under this node's list. */
export class VoterSurvey {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #own: OwnVote;
  readonly #timeoutMs: number;

  constructor(clock: Clock, peers: Peers, client: ReplicaClient, own: OwnVote, timeoutMs: number) {
    this.#clock = clock;
    this.#peers = peers;
    this.#client = client;
    this.#own = own;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Call this only if the node has a list. Never rejects.
   *
   * @param questionOf called for each attempt
   */
  async ask<Op extends SurveyOp>(
    questionOf: () => QuestionOf<Op>,
    deadlineMs: number = this.#clock.monotonicMs() + this.#timeoutMs,
  ): Promise<Survey<Op> | Unreached> {
    const { voterTable } = this.#peers;
    for (let attempts = 0; ; attempts++) {
      const list = voterTable.list as VoterList;
      if (!voterTable.hasVoters) return this.#tooFewVoters(list);
      const needed = majorityOf(list.voters.length);
      const [survey, covers] = this.#own.mayUseList ? await this.#attempt(list, questionOf(), deadlineMs) : [];
      if (survey && covers && haveAllValues(covers, needed, list.voters.length)) return survey;
      await this.#clock.sleep(ceilingMs(attempts, AGAIN));
      const answered = covers?.length ?? 0;
      const why = answered < needed ? LEARNING : LACKING_VOTERS;
      if (this.#clock.monotonicMs() >= deadlineMs) return { kind: 'unreached', answered, needed, why };
    }
  }

  /** Returns `undefined` if the voter doesn't answer. Never rejects. */
  async askOne<Op extends SurveyOp>(
    member: Member,
    list: VoterList,
    question: QuestionOf<Op>,
    deadlineMs: number,
  ): Promise<VoterAnswer<Op> | undefined> {
    const timeoutMs = Math.min(deadlineMs - this.#clock.monotonicMs(), this.#timeoutMs / 2);
    const outcome = await this.#client.ask<Op>(member, question, timeoutMs);
    if (outcome.kind !== 'ok') return undefined;
    return {
      member,
      answer: outcome.answer,
      counts: this.#counts(member, outcome.answer as ReplicaAnswer<SurveyOp>, list),
    };
  }

  /**
   * Resolves as soon as the answers that count are enough, or can't become a majority. If some of those voters have missed
   * writes, it briefly waits for others. They may have a value that an earlier read has returned.
   */
  #attempt<Op extends SurveyOp>(
    list: VoterList,
    question: QuestionOf<Op>,
    deadlineMs: number,
  ): Promise<readonly [Survey<Op>, readonly Cover[]]> {
    const needed = majorityOf(list.voters.length);
    const members = this.#peers.voterTable
      .nodesOf(list.voters)
      .filter((node) => typeof node === 'object')
      .filter(isLive);
    const { mayRead: isVoter, cover = 'share' } = this.#own;
    const covers = isVoter ? [cover] : [];
    const answers: VoterAnswer<Op>[] = [];
    let open = members.length;
    let complete = Number(isVoter && !this.#peers.state.now.hasMissedWrites);
    return new Promise((resolve) => {
      const end = (): void =>
        resolve([{ kind: 'surveyed', list, isVoter, ownCover: cover, answers, asked }, [...covers]]);
      const endSoon = (): void => void this.#clock.setTimer(AGAIN.capMs, end);
      const endIfEnough = (): void => {
        const isEnough = haveAllValues(covers, needed, list.voters.length);
        if (open === 0 || (isEnough && complete >= needed)) end();
        else if (isEnough) endSoon();
      };
      const count = (answer: ReplicaAnswer<SurveyOp>): void => {
        covers.push(answer.cover ?? 'share');
        if (!answer.mayLack) complete++;
      };
      const asked = members.map(async (member) => {
        const heard = await this.askOne(member, list, question, deadlineMs);
        open--;
        if (heard !== undefined) answers.push(heard);
        if (heard?.counts) count(heard.answer as ReplicaAnswer<SurveyOp>);
        // This voter may count in a moment, so don't wait long for silent ones.
        else if (heard !== undefined) endSoon();
        if (covers.length + open < needed) end();
        else endIfEnough();
        return heard;
      });
      endIfEnough();
    });
  }

  #counts(member: Member, answer: ReplicaAnswer<SurveyOp>, list: VoterList): boolean {
    const theirs = answer.witness?.list;
    const isSame = theirs !== undefined && compareLists(theirs, list) === 0;
    if (!isSame) this.#peers.voterTable.doubts.add(member);
    return isSame && answer.cover !== undefined && isIn(list.voters, answer);
  }

  #tooFewVoters({ voters }: VoterList): Unreached {
    const up = this.#peers.voterTable.nodesOf(voters).filter(isUp).length;
    const needed = majorityOf(voters.length);
    const lack =
      voters.length === 1
        ? 'the only voter is down'
        : `${needed} of the ${voters.length} voters must answer, but only ${up} can`;
    return { kind: 'unreached', answered: 0, needed, why: `${lack}; "repram-node status" names the missing nodes` };
  }
}
