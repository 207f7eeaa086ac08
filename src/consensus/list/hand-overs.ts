import { holdsForMajority } from '../../basics/majority.js';
import { isGone, isLive } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { Counted } from '../../gossip/peers/voter-table.js';
import { ceilingMs } from '../../ports/backoff.js';
import type { Clock } from '../../ports/ports.js';
import type { QuestionOf, ReplicaReply } from '../../wire/requests.js';
import { compareLists, electorsOf, type Origin, type Voter, type VoterList, voterOf } from '../../wire/voter-list.js';
import type { RightToVote } from '../learning/right-to-vote.js';
import type { ClaimsMemory } from '../memory/claims-memory.js';
import type { VoterNews } from './voter-news.js';

/** Delay before telling the voters about a rival list again. */
const AGAIN = { baseMs: 50, capMs: 1000 } as const;

/** The part of `ListAdopter` that a hand-over uses. */
interface Adopter {
  readonly isStopped: boolean;
  readonly memory: Pick<ClaimsMemory, 'hasFile' | 'isOwn'>;
  readonly news: Pick<VoterNews, 'isRunning'>;
  readonly rightToVote: Pick<RightToVote, 'mustMark'>;
  readonly announcement: QuestionOf<'voters'>;
  heard(list: VoterList): void;
  receiveList(question: QuestionOf<'voters'>): ReplicaReply<'voters'>;
  ask(voter: Voter, question: QuestionOf<'voters'>): Promise<ReplicaReply<'voters'> | undefined>;
}

/** After this node has changed its era, it tells the new voters to learn from the list that it has given up. */
export class HandOvers {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #adopter: Adopter;
  /** Number of lists that the current voters haven't been told about yet. */
  #open = 0;
  /** Counts the unproven lists that this process has adopted. */
  #unprovenLists = 0;
  /** The voters of the list that this node gave up last. */
  #rivalVoters: readonly Voter[] = [];

  constructor(clock: Clock, peers: Peers, adopter: Adopter) {
    this.#clock = clock;
    this.#peers = peers;
    this.#adopter = adopter;
  }

  get areDone(): boolean {
    return this.#open === 0;
  }

  /** Like `!areDone`, but also true if most voters of the old list are missing. They may still use that list. */
  get hasRival(): boolean {
    const isMissing = (node: Counted): boolean => typeof node === 'object' && !isLive(node) && !isGone(node);
    return !this.areDone || holdsForMajority(this.#peers.voterTable.nodesOf(this.#rivalVoters), isMissing);
  }

  adopted(list: VoterList): void {
    if (list.unproven !== undefined) this.#unprovenLists++;
  }

  /** Goes on until a majority of the current voters knows of the running voters of `before`. */
  async run(before: VoterList, list: VoterList): Promise<void> {
    const rival = { ...before, unproven: this.#doubtAbout(before, list) };
    this.#open++;
    this.#rivalVoters = rival.voters;
    const unprovenLists = this.#unprovenLists;
    for (let attempts = 0; !this.#adopter.isStopped; attempts++) {
      const voters = this.#runningIn(rival);
      const isTold = voters.length === 0 || (await this.#tellOf({ ...rival, voters, former: [] }));
      // A voter that restarts forgets a doubt, unless its list has it.
      if (isTold && (this.#unprovenLists > unprovenLists || !this.#adopter.rightToVote.mustMark(rival.unproven))) break;
      await this.#clock.sleep(ceilingMs(attempts, AGAIN));
    }
    this.#open--;
  }

  /**
   * Wiped nodes that start first elect a list of their own. If this node gives up its earlier list for that one, it must
   * pass on that the missing voters may have granted locks.
   */
  #doubtAbout(before: VoterList, list: VoterList): Origin | undefined {
    const { voterTable, members } = this.#peers;
    const { memory, news } = this.#adopter;
    const isNewer = list.era.losses === 0 && compareLists(list, before) < 0;
    const votesWithDisk = memory.hasFile && !members.isNonVoting;
    if (!isNewer || !votesWithDisk || !voterTable.haveDirectories(electorsOf(before))) return undefined;
    // These voters pass on their locks and blocks when the lists merge.
    const remembers = (voter: Voter): boolean => news.isRunning(voter) || memory.isOwn(voter);
    if (before.unproven === undefined && holdsForMajority(before.voters, remembers)) return undefined;
    return { era: before.era, number: before.number, hasReplaced: true };
  }

  /** Returns the processes that now run in the places of a list's current and previous voters. */
  #runningIn({ voters, former, unproven }: VoterList): readonly Voter[] {
    const { self, voterTable: table } = this.#peers;
    // A doubt must be reported even if none of them runs.
    const own: readonly Counted[] = unproven ? ['self'] : [];
    return [...new Set([...table.nodesOf(voters), ...table.nodesOf(former), ...own])].flatMap((node) => {
      if (node === 'self') return [voterOf(self, self)];
      return node?.extension !== undefined && isLive(node) ? [voterOf(node, node.extension)] : [];
    });
  }

  async #tellOf(rival: VoterList): Promise<boolean> {
    const adopter = this.#adopter;
    const { list } = this.#peers.voterTable;
    if (list === undefined) return true;
    const question = { ...adopter.announcement, rival };
    const tell = async (voter: Voter): Promise<boolean> => {
      const isSelf = voter.instance === this.#peers.self.instance;
      const reply = isSelf ? adopter.receiveList(question) : await adopter.ask(voter, question);
      if (reply?.list !== undefined) adopter.heard(reply.list);
      return reply !== undefined && compareLists(reply.list ?? list, list) === 0;
    };
    return holdsForMajority(await Promise.all(list.voters.map(tell)), (isTold) => isTold);
  }
}
