import type { Entry } from '../basics/entry.js';
import { majorityOf } from '../basics/majority.js';
import { compareVersions, isDeletion, type Version } from '../basics/version.js';
import { isOurs, type Member } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import type { Counted } from '../gossip/peers/voter-table.js';
import { isSettled } from '../gossip/state/formation-states.js';
import { awaitsFirstMajority } from '../gossip/state/node-state.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { shuffled } from '../ports/ports.js';
import type { KeyPage, Store } from '../ports/store.js';
import type { QuestionOf, ReplicaReply } from '../wire/requests.js';
import { type Cover, haveAllValues } from '../wire/voter-list.js';
import { LOWEST } from '../wire/votes.js';
import type { Purges } from './purge/purges.js';
import type { Quorums } from './quorums.js';
import type { ReplicaClient } from './replica-client.js';

/** How long one member has to answer. */
const ASK_MS = 1000;

/** A lookup asks no further member after this time. */
const LOOKUP_MS = 3000;

/** Maximum number of keys that one page scans, including expired keys that haven't been swept. */
const LOOKS = 8192;

export type PageQuery = Omit<QuestionOf<'keys'>, 'op' | 'isCurrent'>;

/** The newest version of a key that a lookup has met. If it has no entry, it has expired or is this node's own. */
export interface NewestCopy {
  readonly version: Version | undefined;
  readonly entry: Entry | undefined;
}

interface LookupParts {
  readonly client: ReplicaClient;
  readonly listChanger: { readonly cover: Cover | undefined };
  readonly quorums: Pick<Quorums, 'readsAskVoters'>;
  readonly purges: Pick<Purges, 'mayBeDeleted' | 'lapses'>;
}

/**
 * Asks the members one by one for what this node may lack, and stops at a member that has all values. The methods
 * resolve with `undefined` if the members can't tell.
 */
export class MemberLookups {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #parts: LookupParts;
  /** The id of the last member that lacked nothing. */
  #preferred: string | undefined;

  constructor(ports: ClusterPorts, peers: Peers, parts: LookupParts) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
  }

  /**
   * An older copy doesn't end the search if this node or a member has had no room for a newer version.
   *
   * @param missed the version that this node had no room for
   */
  async find(key: string, missed?: Version): Promise<NewestCopy | undefined> {
    const { purges } = this.#parts;
    const { lapses } = purges;
    let newer = missed;
    const known = this.#ports.store.lastVersion(key);
    const held = known && purges.mayBeDeleted({ key, version: known }) ? undefined : known;
    let newest: typeof held = held;
    let found: Entry | undefined;
    const isBehind = (): boolean => newer !== undefined && compareVersions(newest ?? LOWEST, newer) < 0;
    const isComplete = await this.#askMembers({ op: 'read', key, ...(held && { held }) }, (answer) => {
      const { entry, version = entry?.version } = answer;
      if (answer.newer !== undefined && compareVersions(answer.newer, newer ?? LOWEST) > 0) newer = answer.newer;
      if (version !== undefined && (newest === undefined || compareVersions(version, newest) > 0)) {
        newest = version;
        found = entry?.key === key ? entry : undefined;
      }
      const hasValue = found !== undefined && !isDeletion(found.version);
      return !isBehind() && (hasValue || lacksNothing(answer));
    });
    // An answer has revealed a purge, so `held` may be a deleted value.
    if (purges.lapses !== lapses) return this.find(key, missed);
    // The newer version is lost if no member has it. But upstream nodes can't be asked.
    const mayBeOld = isBehind() && !this.#peers.members.votingPeers().every(isOurs);
    return isComplete && !mayBeOld ? { version: newest, entry: found } : undefined;
  }

  async keys(query: PageQuery): Promise<readonly KeyPage[] | undefined> {
    const pages: KeyPage[] = [];
    const isComplete = await this.#askMembers({ op: 'keys', ...query }, (answer) => {
      const { keys, cursor } = answer;
      pages.push({ keys, ...(cursor !== undefined && { nextCursor: cursor }) });
      return lacksNothing(answer);
    });
    return isComplete ? pages : undefined;
  }

  /**
   * Passes the members' answers to `take`, until it returns true. Resolves with true if that happened, or if every
   * running member has answered and no dead one is needed.
   */
  async #askMembers<Op extends 'read' | 'keys'>(
    question: QuestionOf<Op>,
    take: (answer: ReplicaReply<Op>) => boolean,
  ): Promise<boolean> {
    const { clock } = this.#ports;
    const { listChanger } = this.#parts;
    const state = this.#peers.state.now;
    const endMs = clock.monotonicMs() + LOOKUP_MS;
    let haveAllAnswered = isSettled(state.cluster) && !awaitsFirstMajority(state);
    const covers = [listChanger.cover];
    for (const member of this.#askingOrder()) {
      if (clock.monotonicMs() >= endMs) return false;
      const answer = await this.#ask(member, question);
      haveAllAnswered &&= answer !== undefined;
      covers.push(answer?.cover);
      if (answer !== undefined && take(answer)) return true;
    }
    return haveAllAnswered && this.#needsNoOthers(covers.filter((cover) => cover !== undefined));
  }

  /** Whether the running nodes together have every confirmed value. `covers` are from the voters among them. */
  #needsNoOthers(covers: readonly Cover[]): boolean {
    const { members, voterTable } = this.#peers;
    // Until a new node has the voters' list, it may know only some of them.
    if (voterTable.list === undefined && covers.length > 0) return false;
    const listed = (this.#parts.quorums.readsAskVoters && voterTable.list?.voters) || [];
    // A voter that this process has never reached isn't a dead replica.
    const isMissing = (node: Counted): boolean => node === undefined || (node !== 'self' && node.state === 'dead');
    if (!members.hasDeadReplica && !voterTable.nodesOf(listed).some(isMissing)) return true;
    return listed.length > 0 && haveAllValues(covers, majorityOf(listed.length), listed.length);
  }

  async #ask<Op extends 'read' | 'keys'>(
    member: Member,
    question: QuestionOf<Op>,
  ): Promise<ReplicaReply<Op> | undefined> {
    const outcome = await this.#parts.client.ask<Op>(member, question, ASK_MS);
    const answer = outcome.kind === 'ok' ? outcome.answer : undefined;
    if (answer !== undefined && lacksNothing(answer)) this.#preferred = member.id;
    else if (this.#preferred === member.id) this.#preferred = undefined;
    return answer;
  }

  /** Upstream nodes can't be asked. */
  #askingOrder(): readonly Member[] {
    const rankOf = (member: Member): number =>
      2 * Number(member.state !== 'alive') + Number(member.id !== this.#preferred);
    const askable = this.#peers.members.votingPeers().filter(isOurs);
    return shuffled(this.#ports.rng, askable).sort((a, b) => rankOf(a) - rankOf(b));
  }
}

function lacksNothing({ mayLack, isCatchingUp }: Pick<ReplicaReply<'read'>, 'mayLack' | 'isCatchingUp'>): boolean {
  return !mayLack && !isCatchingUp;
}

export function ownKeys(store: Store, query: PageQuery): KeyPage {
  return store.keys({ ...query, looks: LOOKS });
}
