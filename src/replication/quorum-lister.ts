import { majorityOf } from '../basics/majority.js';
import { compareKeys } from '../basics/text.js';
import { compareVersions, isLock, type Version } from '../basics/version.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import type { Store } from '../ports/store.js';
import { within } from '../ports/timers.js';
import type { CurrentPage, ListedKey } from '../ports/uplink.js';
import type { ReplicaReply } from '../wire/requests.js';
import { ownKeys, type PageQuery } from './member-lookups.js';
import type { ReadOutcome, Unreached } from './read-outcome.js';
import type { Survey, VoterSurvey } from './voter-survey.js';

/** How many keys of a page get a quorum read at once. Each may fetch a value of 10 MiB. */
const READS_AT_A_TIME = 16;
/** How long a page with more doubtful keys than that waits for the remaining voters. */
const OTHERS_MS = 500;

export type ListOutcome = CurrentPage | Unreached | { readonly kind: 'overloaded' };

type VoterPage = Pick<ReplicaReply<'keys'>, 'keys' | 'versions' | 'open' | 'cursor' | 'cover'>;

/**
 * Returns the keys whose last vote hasn't reached this node's store, and the keys that a lock may still take.
 *
 * @param listed the only keys to check for such a lock. Without it, all selected keys are checked
 */
export type OpenVotes = (isSelected: (key: string) => boolean, listed?: readonly string[]) => readonly string[];

/** Returns one voter's part of a current page. */
export function voterPage(store: Store, openVotes: OpenVotes, query: PageQuery): VoterPage {
  const { prefix, cursor: start, limit } = query;
  const { keys, nextCursor } = ownKeys(store, query);
  const isWithin = (key: string): boolean =>
    key.startsWith(prefix) &&
    (start === undefined || compareKeys(key, start) > 0) &&
    (nextCursor === undefined || compareKeys(key, nextCursor) <= 0);
  const open = openVotes(isWithin, query.onlyLocks ? undefined : keys).toSorted(compareKeys);
  const cursor = open.length > limit ? open[limit - 1] : nextCursor;
  const versions = keys.map((key) => store.lastVersion(key) as Version);
  return { keys, versions, open: open.slice(0, limit), ...(cursor !== undefined && { cursor }) };
}

/**
 * Lists keys through a majority of the voters. Every confirmed change is in one of their stores, or among their open
 * votes. So if a majority lists a key, or none does, that is right. Any other key gets a quorum read.
 */
export class QuorumLister {
  readonly #ports: Pick<ClusterPorts, 'clock' | 'store'>;
  readonly #voters: VoterSurvey;
  readonly #openVotes: OpenVotes;
  readonly #read: (key: string) => Promise<ReadOutcome>;

  constructor(
    ports: Pick<ClusterPorts, 'clock' | 'store'>,
    voters: VoterSurvey,
    openVotes: OpenVotes,
    read: (key: string) => Promise<ReadOutcome>,
  ) {
    this.#ports = ports;
    this.#voters = voters;
    this.#openVotes = openVotes;
    this.#read = read;
  }

  /** Call this only if the node has a voter list. Never rejects. */
  async page(query: PageQuery): Promise<ListOutcome> {
    const survey = await this.#voters.ask<'keys'>(() => ({ op: 'keys', ...query, isCurrent: true }));
    if (survey.kind === 'unreached') return survey;
    const { items, doubtful, nextCursor } = await this.#compare(survey, query);
    const settled = new Map<string, ListedKey>();
    for (let at = 0; at < doubtful.length; at += READS_AT_A_TIME) {
      for (const outcome of await Promise.all(doubtful.slice(at, at + READS_AT_A_TIME).map(this.#read))) {
        if (outcome.kind === 'unreached' || outcome.kind === 'overloaded') return outcome;
        if (outcome.kind === 'found')
          settled.set(outcome.entry.key, { key: outcome.entry.key, version: outcome.entry.version });
      }
    }
    if (doubtful.length === 0) return { kind: 'listed', items, nextCursor };
    const unsure = new Set(doubtful);
    const kept = items.flatMap((item) => (unsure.has(item.key) ? (settled.get(item.key) ?? []) : item));
    return { kind: 'listed', items: kept, nextCursor };
  }

  /** A full voter lacks many keys. The other voters' pages settle those faster than a read of each. */
  async #compare({ list, isVoter, ownCover, answers, asked }: Survey<'keys'>, query: PageQuery): Promise<Comparison> {
    const { clock, store } = this.#ports;
    const own = isVoter ? [{ ...voterPage(store, this.#openVotes, query), cover: ownCover }] : [];
    const compare = (): Comparison => {
      const pages = [...answers.filter(({ counts }) => counts).map(({ answer }) => answer), ...own];
      return compared(query.onlyLocks ? pages.map(withOnlyLocks) : pages, query.limit, majorityOf(list.voters.length));
    };
    const first = compare();
    if (first.doubtful.length <= READS_AT_A_TIME) return first;
    await within(clock, Promise.all(asked), OTHERS_MS);
    return compare();
  }
}

/** Only for 0.10.0, whose voters list all keys. Each of those would otherwise get a quorum read. */
function withOnlyLocks({ keys, versions = [], ...rest }: VoterPage): VoterPage {
  const isKept = (_: unknown, at: number): boolean => versions[at] === undefined || isLock(versions[at]);
  return { ...rest, keys: keys.filter(isKept), versions: versions.filter(isKept) };
}

interface Comparison {
  /** Every key that any voter has named, in order. */
  readonly items: readonly ListedKey[];
  /** The keys among them that no majority lists, or that have an open vote. */
  readonly doubtful: readonly string[];
  readonly nextCursor: string | undefined;
}

interface Tally {
  readonly key: string;
  version: Version | undefined;
  /** How many pages list the key, and how many of those come from voters that aren't `lacking`. */
  votes: number;
  sureVotes: number;
}

/** Merges pages that start at the same cursor. The result ends where the shortest page ends. */
function compared(pages: readonly VoterPage[], limit: number, needed: number): Comparison {
  const [end] = pages.flatMap(({ cursor }) => cursor ?? []).sort(compareKeys);
  const tally = new Map<string, Tally>();
  for (const { keys, versions, cover } of pages) {
    const sureVote = cover === 'lacking' ? 0 : 1;
    for (const [at, key] of keys.entries()) {
      const known = tally.get(key) ?? { key, version: versions?.[at], votes: 0, sureVotes: 0 };
      known.version = sharedBy(known.version, versions?.[at]);
      known.votes++;
      known.sureVotes += sureVote;
      tally.set(key, known);
    }
  }
  for (const key of pages.flatMap(({ open = [] }) => open))
    tally.set(key, { key, version: undefined, votes: 0, sureVotes: 0 });
  const all = [...tally.values()]
    .filter(({ key }) => end === undefined || compareKeys(key, end) <= 0)
    .sort((a, b) => compareKeys(a.key, b.key));
  const items = all.slice(0, limit);
  const isDoubtful = ({ votes, sureVotes }: Tally): boolean => votes < pages.length && sureVotes < needed;
  const doubtful = items.filter(isDoubtful).map(({ key }) => key);
  return { items, doubtful, nextCursor: all.length > limit ? items.at(-1)?.key : end };
}

/** Only a version that the whole majority has may be shown without a quorum read. A later read could miss any other. */
function sharedBy(a: Version | undefined, b: Version | undefined): Version | undefined {
  return a && b && compareVersions(a, b) === 0 ? a : undefined;
}
