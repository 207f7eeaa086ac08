import type { Entry } from '../basics/entry.js';
import { majorityOf } from '../basics/majority.js';
import { compareVersions, isDeletion, isLock, type Version } from '../basics/version.js';
import type { Formation } from '../gossip/formation/formation.js';
import { countsForQuorum, isOurs, isUpstream, type Member } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { forwards, readQuorumSize } from '../gossip/peers/quorum.js';
import { ceilingMs } from '../ports/backoff.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { shuffled } from '../ports/ports.js';
import { within } from '../ports/timers.js';
import type { KeyVersion } from '../wire/requests.js';
import { LOWEST, type Told } from '../wire/votes.js';
import { CopyCheck, showsNoVoteBeyond } from './copy-check.js';
import { holdersOf, isSafeFromLocks } from './lock-check.js';
import type { PageQuery } from './member-lookups.js';
import { type ListOutcome, type OpenVotes, QuorumLister } from './quorum-lister.js';
import type { Quorums } from './quorums.js';
import { outcomeOf, type ReadOutcome, type Unreached, versionIn } from './read-outcome.js';
import { ReadTally } from './read-tally.js';
import type { Applier } from './receiving/receiver.js';
import type { ReplicaClient } from './replica-client.js';
import { AGAIN, LACKING_VOTERS, LEARNING, type OwnVote, VoterSurvey } from './voter-survey.js';
import { type Finding, WriteBack } from './write-back.js';

const NO_VOTERS = 'no majority of the voters is answering, or this node does not know the voters yet';
const DEAD_NODES = 'dead nodes count until they return or are removed; "repram-node status" says how';
export const BUSY_VOTERS =
  "the voters' memory budget for vote records is used up; slow down, or raise their memory limit";
const CATCHING_UP = 'one replica is still catching up and another is not answering';

const NO_LIST: Unreached = { kind: 'unreached', answered: 0, needed: 1, why: NO_VOTERS };

/** What a read needs to know about the voters and their decisions. `Voting` implements it. */
export interface ReadVoting {
  readonly writer: {
    recall(key: string): Promise<Recall>;
    lineage(key: string): Promise<readonly Version[] | undefined>;
  };
  readonly polls: {
    look(
      key: string,
      prefersMore: (told: readonly Told[]) => boolean,
    ): Promise<readonly Told[] | 'silent' | 'lacking' | undefined>;
  };
  readonly openVotes: OpenVotes;
  readonly changer: { search(): Promise<'found' | 'none' | 'unknown'> };
  readonly adopter: OwnVote & { mayBeLocked(key: string): boolean };
}

type Arrival = Pick<Formation, 'mayBeAlone' | 'isSettled' | 'settled'>;

/** The state of one read in progress. */
interface ReadRound {
  readonly key: string;
  readonly reading: ReadTally;
  /** Number of answers needed. Increases if a member reports more replicas than this node knows of. */
  needed: number;
  /** Whether some live member couldn't be queried or didn't answer. */
  hasGaps: boolean;
  /** Members not yet queried, used as a stack. */
  readonly waiting: Member[];
  readonly deadlineMs: number;
  readonly askTimeoutMs: number;
  readonly settle: (failure: ReadOutcome | undefined) => void;
  /** Number of requests in flight. */
  open: number;
}

interface ReaderParts {
  readonly timeoutMs: number;
  readonly peers: Peers;
  readonly quorums: Quorums;
  readonly client: ReplicaClient;
  readonly applier: Applier;
  readonly voting: ReadVoting;
  /** Delays reads on a starting node, so that the node doesn't mistake itself for the only replica. */
  readonly formation: Arrival;
}

/**
 * Reads the newest version of a key from a quorum of replicas, so that the read sees every write that returned 201. It
 * returns a version only once a majority has it, so that no later read returns an older one.
 *
 * The quorum is a majority of the voters, unless `Quorums` says that writes may do without them. The read must then
 * overlap every group of `--replication` copies. A replica that is still catching up may have lost a write when it
 * restarted, so its answer counts only if every live member has answered too.
 */
export class QuorumReader {
  readonly #ports: ClusterPorts;
  readonly #parts: ReaderParts;
  readonly #voters: VoterSurvey;
  readonly #writeBack: WriteBack;
  readonly #lister: QuorumLister;

  constructor(ports: ClusterPorts, parts: ReaderParts) {
    this.#ports = ports;
    this.#parts = parts;
    const { peers, client, voting, timeoutMs } = parts;
    this.#voters = new VoterSurvey(ports.clock, peers, client, voting.adopter, timeoutMs);
    this.#writeBack = new WriteBack(ports, client, this.#voters, timeoutMs);
    this.#lister = new QuorumLister(ports, this.#voters, voting.openVotes, (key) => this.read(key));
  }

  /** Never rejects. */
  async read(key: string): Promise<ReadOutcome> {
    return (await this.#findVoters()) ?? (await this.#readOwnFirst(key));
  }

  /** Returns `undefined` if reads don't go through the voters. Never rejects. */
  async list(query: PageQuery): Promise<ListOutcome | undefined> {
    return (await this.#findVoters()) ?? (this.#parts.quorums.readsAskVoters ? this.#lister.page(query) : undefined);
  }

  /**
   * Reads a key whose newest version may be on a minority of the voters. Returns `undefined` if no read is needed, because
   * a majority has that version, or reads don't ask the voters. Never rejects.
   */
  async readIfUnconfirmed({ key, version }: KeyVersion): Promise<ReadOutcome | undefined> {
    const { quorums, peers, voting } = this.#parts;
    if (!quorums.readsAskVoters) return undefined;
    const needed = majorityOf(peers.voterTable.list?.voters.length ?? 1);
    const hasIt = ({ held }: Told): boolean => held !== undefined && compareVersions(held.version, version) === 0;
    const isOnTooFew = (replies: readonly Told[]): boolean => replies.filter(hasIt).length < needed;
    // A look is cheaper than a read, because its replies have no values.
    const replies = await voting.polls.look(key, isOnTooFew);
    return typeof replies === 'object' && !isOnTooFew(replies) ? undefined : this.read(key);
  }

  /** Returns a failure unless this node knows the voters, or knows that there are none. */
  async #findVoters(): Promise<Unreached | undefined> {
    const { isSettled, mayBeAlone, settled } = this.#parts.formation;
    // A node without seeds waits briefly to be contacted, because it may be a restarted member of a cluster.
    if (!isSettled && mayBeAlone) await within(this.#ports.clock, settled, this.#parts.timeoutMs);
    const { voterTable } = this.#parts.peers;
    const search = voterTable.list === undefined ? await this.#parts.voting.changer.search() : 'found';
    return search === 'unknown' ? NO_LIST : undefined;
  }

  /**
   * Usually this node has the value already, and a majority only has to confirm its version. Those questions travel in
   * the batches of votes. The voters are asked for their values if the copies differ, or if they can't tell.
   */
  async #readOwnFirst(key: string): Promise<ReadOutcome> {
    const { clock } = this.#ports;
    const { voterTable } = this.#parts.peers;
    const deadlineMs = clock.monotonicMs() + this.#parts.timeoutMs;
    for (let attempts = 0; this.#parts.quorums.readsAskVoters && voterTable.hasVoters; attempts++) {
      const needed = majorityOf(voterTable.list?.voters.length ?? 1);
      const copy = new CopyCheck(this.#ports, key, needed);
      const replies = await this.#parts.voting.polls.look(key, copy.wantsMore);
      if (replies !== 'silent' && replies !== 'lacking')
        return (replies && copy.outcomeOf(replies)) ?? this.#fetch(key, replies);
      // The voters may only be overloaded, and a request for each read would make that worse.
      await clock.sleep(ceilingMs(attempts, AGAIN));
      if (clock.monotonicMs() < deadlineMs) continue;
      return {
        kind: 'unreached',
        answered: Number(this.#parts.voting.adopter.mayRead),
        needed,
        why: replies === 'lacking' ? LACKING_VOTERS : LEARNING,
      };
    }
    return this.#fetch(key);
  }

  /**
   * Queries the voters as well as the replicas, because a decision may not have reached the replicas yet.
   *
   * @param looked what a majority has replied to a `look` of this read
   */
  async #fetch(key: string, looked?: readonly Told[]): Promise<ReadOutcome> {
    const { lapses } = this.#parts.applier.purges;
    const outcome = await (this.#parts.quorums.readsAskVoters ? this.#askVoters(key, looked) : this.#askBoth(key));
    // If this node has just learned that it is behind, the read has counted its old copy.
    return this.#parts.applier.purges.lapses === lapses ? outcome : this.#fetch(key);
  }

  async #askBoth(key: string): Promise<ReadOutcome> {
    return combined(...(await Promise.all([this.#askReplicas(key), this.#parts.voting.writer.recall(key)])));
  }

  async #askVoters(key: string, looked: readonly Told[] | undefined): Promise<ReadOutcome> {
    let held: Version | undefined;
    const survey = await this.#voters.ask<'read'>(() => {
      held = this.#ownVersion(key);
      return { op: 'read', key, ...(held && { held }) };
    });
    if (survey.kind === 'unreached') return survey;
    const reading = new ReadTally(held, 0, false);
    for (const { member, answer } of survey.answers) reading.add(member, answer);
    const stored = this.#conclude(key, reading);
    const isNewest = stored.kind === 'found' && looked !== undefined && showsNoVoteBeyond(looked, stored.entry.version);
    // The recall comes second, because it needs no vote if this node has the newest value by then.
    const outcome = isNewest ? stored : combined(stored, await this.#parts.voting.writer.recall(key));
    const finding = this.#findingOf(key, outcome, reading);
    if (finding === undefined) return outcome;
    const spread = await this.#writeBack.spread(finding, survey);
    if (spread.kind === 'unreached') return spread;
    if (outcome.kind !== 'found' || looked === undefined || isLock(outcome.entry.version)) return outcome;
    const { version } = outcome.entry;
    const needed = majorityOf(survey.list.voters.length) - Number(this.#hasJustStored({ key, version }, held));
    return isSafeFromLocks(looked, version, needed) ? outcome : this.#checkForLock(outcome.entry, spread.copies);
  }

  /**
   * Whether this voter has stored the version since the look, and still has no fence.
   *
   * @param former the version that it had just after the look
   */
  #hasJustStored({ key, version }: KeyVersion, former: Version = LOWEST): boolean {
    const { adopter } = this.#parts.voting;
    const isNew =
      compareVersions(former, version) < 0 && compareVersions(this.#ownVersion(key) ?? LOWEST, version) >= 0;
    return isNew && adopter.mayRead && !adopter.mayBeLocked(key);
  }

  /**
   * Looks again, now that the entry has been spread. See `lock-check.ts`.
   *
   * @param needed the number of voters that have stored it
   */
  async #checkForLock(entry: Entry, needed: number): Promise<ReadOutcome> {
    const { key, version } = entry;
    const { polls, writer } = this.#parts.voting;
    const replies = await polls.look(key, (told) => holdersOf(told, version) < needed);
    if (replies === 'silent') return NO_LIST;
    if (typeof replies !== 'object' || isSafeFromLocks(replies, version, needed)) return outcomeOf(entry);
    // This vote restores the lock or aborts it. A recall alone might ask only voters without a fence.
    if ((await writer.lineage(key)) === undefined) return NO_LIST;
    return combined(outcomeOf(entry), await writer.recall(key));
  }

  /** Returns `undefined` if the read has failed, or nobody knows the key. */
  #findingOf(key: string, outcome: ReadOutcome, reading: ReadTally): Finding | undefined {
    const version = outcome.kind === 'found' || outcome.kind === 'absent' ? versionIn(outcome) : undefined;
    if (version === undefined) return undefined;
    const isSame = (other: Version | undefined): boolean => compareVersions(other ?? LOWEST, version) === 0;
    const copies = [this.#ports.store.entry(key), reading.entry];
    const deletion = isDeletion(version) ? copies.find((copy) => isSame(copy?.version)) : undefined;
    const isBorrowed = isSame(reading.entry?.version) && !isSame(this.#ownVersion(key));
    const purges = isBorrowed ? reading.holder : this.#parts.applier.purges.stamp;
    return { key, version, entry: outcome.kind === 'found' ? outcome.entry : deletion, purges };
  }

  /**
   * Queries all peers if there are at most ten, just as a write goes to all of them. With more peers, it queries a
   * random subset large enough for the quorum. Upstream nodes can't be queried and don't count.
   */
  async #askReplicas(key: string): Promise<ReadOutcome> {
    const members = this.#parts.peers.members;
    const { replication } = this.#parts.quorums;
    const timeoutMs = this.#parts.timeoutMs;
    const peers = members.enclavePeers();
    const others = readQuorumSize(this.#replicas, replication) - members.ownCopies;
    const needed = members.ownCopies + (this.#parts.formation.mayBeAlone ? others : Math.max(1, others));
    const askable = peers.filter((member) => countsForQuorum(member) && isOurs(member));
    const reading = new ReadTally(this.#ownVersion(key), members.ownCopies, this.#parts.peers.state.now.hasCaughtUp);
    if (needed === members.ownCopies) return this.#conclude(key, reading);
    const available = askable.length + members.ownCopies;
    if (available < needed) return this.#tooFew(reading, needed, available);
    const asksSome = forwards(peers.length);
    const failure = await new Promise<ReadOutcome | undefined>((settle) => {
      void this.#poll(asksSome ? needed : askable.length, {
        key,
        reading,
        needed,
        hasGaps: peers.some((member) => !member.verified && isOurs(member)),
        settle,
        waiting: asksSome ? shuffled(this.#ports.rng, askable) : [...askable],
        deadlineMs: this.#ports.clock.monotonicMs() + timeoutMs,
        // Leave time to query another member if this one doesn't answer.
        askTimeoutMs: asksSome ? timeoutMs / 2 : timeoutMs,
        open: 0,
      });
    });
    return failure ?? this.#conclude(key, reading);
  }

  /** If writes need a majority of our nodes, no upstream node can have one that all those who answer lack. */
  get #replicas(): number {
    const { members, voterTable } = this.#parts.peers;
    return this.#parts.quorums.writesNeedVoters ? voterTable.electorate : members.replicaCount();
  }

  /**
   * Queries `width` members in parallel and replaces each one that fails. Runs read repair once all requests have
   * finished.
   */
  async #poll(width: number, round: ReadRound): Promise<void> {
    round.open = Math.min(width, round.waiting.length);
    await Promise.all(Array.from({ length: round.open }, () => this.#askOne(round)));
    this.#repair(round);
  }

  /**
   * Queries members one after another. Stops once the answers received and the requests still pending add up to a
   * quorum.
   */
  async #askOne(round: ReadRound): Promise<void> {
    const { reading, waiting } = round;
    for (let member = waiting.pop(); member !== undefined; member = waiting.pop()) {
      const hasAnswered = await this.#askMember(round, member);
      round.hasGaps ||= !hasAnswered;
      const otherQuestions = round.open - 1;
      if (hasAnswered && reading.caughtUp + otherQuestions >= round.needed) break;
    }
    round.open--;
    const { needed, open, hasGaps } = round;
    const { caughtUp, answered } = reading;
    const available = answered + open + waiting.length;
    const haveAllAnswered = open === 0 && waiting.length === 0 && !hasGaps;
    if (caughtUp >= needed || (haveAllAnswered && answered >= needed)) round.settle(undefined);
    else if (available < needed) round.settle(this.#tooFew(reading, needed, available));
    else if (open === 0) round.settle({ kind: 'unreached', answered, needed, why: CATCHING_UP });
  }

  /**
   * Explains why no quorum is possible. The number of answers would mislead, because a read gives up without asking or
   * waiting for the remaining replicas.
   *
   * @param available the replicas that have answered or still could
   */
  #tooFew({ answered, replicas }: ReadTally, needed: number, available: number): ReadOutcome {
    const members = this.#parts.peers.members;
    const live = members.enclavePeers().filter(({ verified }) => verified);
    const hasDead = Math.max(replicas, members.replicaCount()) > live.length + 1;
    const hasUpstream = live.some(isUpstream);
    const why = [
      `${needed} replicas must answer, but only ${available} can`,
      ...(hasUpstream ? ['upstream nodes do not support quorum reads'] : []),
      ...(hasDead ? [DEAD_NODES] : []),
    ].join('; ');
    return { kind: 'unreached', answered, needed, why };
  }

  /** Returns whether the member answered in time. */
  async #askMember(round: ReadRound, member: Member): Promise<boolean> {
    const { key, reading } = round;
    const remainingMs = round.deadlineMs - this.#ports.clock.monotonicMs();
    if (remainingMs <= 0) return false;
    const held = reading.known;
    const question = { op: 'read', key, ...(held && { held }) } as const;
    const outcome = await this.#parts.client.ask(member, question, Math.min(remainingMs, round.askTimeoutMs));
    if (outcome.kind !== 'ok') return false;
    reading.add(member, outcome.answer);
    round.needed = Math.max(round.needed, readQuorumSize(reading.replicas, this.#parts.quorums.replication));
    return true;
  }

  /**
   * Builds the result of the read, and stores the newest version locally. If the store is full, the client still gets
   * the entry.
   */
  #conclude(key: string, reading: ReadTally): ReadOutcome {
    const entry = this.#newestOf(key, reading);
    return entry === undefined ? { kind: 'absent', version: reading.newest } : outcomeOf(entry);
  }

  /** A copy that this node doubts takes no part in a read. */
  #ownVersion(key: string): Version | undefined {
    const version = this.#ports.store.lastVersion(key);
    return version && !this.#parts.applier.purges.doubts({ key, version }) ? version : undefined;
  }

  /** Returns the entry with the newest known version, or `undefined` if there is none or it has expired. */
  #newestOf(key: string, reading: ReadTally): Entry | undefined {
    const { newest, entry: found, expiredMs } = reading;
    const { store, clock } = this.#ports;
    if (found !== undefined) this.#parts.applier.merge(found, reading.holder);
    else if (newest !== undefined && expiredMs !== undefined)
      this.#parts.applier.mergeExpired({ key, version: newest, expiresAtMs: expiredMs });
    const held = this.#ownVersion(key) && store.entry(key);
    if (newest === undefined || held === undefined) return stillAlive(found, clock.nowMs());
    return compareVersions(held.version, newest) >= 0 ? held : stillAlive(found, clock.nowMs());
  }

  #repair({ key, reading }: Pick<ReadRound, 'key' | 'reading'>): void {
    const finding = this.#findingOf(key, this.#conclude(key, reading), reading);
    if (finding?.entry === undefined) return;
    for (const member of reading.lacking(finding.version)) void this.#writeBack.give(member, finding);
  }
}

/** Returns the newer of the replicas' answer and the voters' decision. */
function combined(outcome: ReadOutcome, recalled: Recall): ReadOutcome {
  if (outcome.kind !== 'found' && outcome.kind !== 'absent') return outcome;
  if (recalled === 'undecided') return NO_LIST;
  if (recalled === 'busy') return { kind: 'unreached', answered: 0, needed: 1, why: BUSY_VOTERS };
  if (recalled === 'lacking') return { kind: 'unreached', answered: 0, needed: 1, why: LACKING_VOTERS };
  if (recalled?.version === undefined) return outcome;
  const version = versionIn(outcome);
  const order = version === undefined ? -1 : compareVersions(version, recalled.version);
  // A replica may consider a value expired before the voters do. In that case the voters' answer wins.
  if (order > 0 || (order === 0 && outcome.kind === 'found')) return outcome;
  const { entry } = recalled;
  return entry === undefined ? { kind: 'absent', version: recalled.version } : { kind: 'found', entry };
}

function stillAlive(entry: Entry | undefined, nowMs: number): Entry | undefined {
  return entry !== undefined && nowMs < entry.expiresAtMs ? entry : undefined;
}

/** The voters' view of a key: its current or last version, and its value if it has one. */
export interface Recalled {
  readonly version: Version | undefined;
  readonly entry?: Entry | undefined;
}

/**
 * - `undecided`: too few voters answer, or this node doesn't know them yet.
 * - `busy`: the read needs a vote, and the voters have no memory for it.
 * - `lacking`: the voters that answer are too full to tell.
 * - `undefined`: there are no voters, or they are waiting for old claims to expire.
 */
export type Recall = Recalled | 'undecided' | 'busy' | 'lacking' | undefined;
