import { formatSeed, type HostPort, isIp, type Seed, sameHostPort, seedIsAt } from '../address.js';
import type { MemberTable } from '../membership/member-table.js';
import { addressOf } from '../membership/transitions.js';
import type { Self } from '../self.js';
import { hashOfText } from '../topology/view.js';
import { MAX_SEED_DIGESTS } from '../wire/limits.js';
import type { JoinerLinks, NodeInfo, OtherCluster } from '../wire/message.js';
import type { ConfiguredSeeds, SeedBook } from './seed-book.js';
import type { BelongingState } from './state.js';

/** What a node knows when it meets a cluster with another identity. */
export interface MergeFacts {
  readonly state: BelongingState;
  readonly self: Self;
  readonly members: Pick<MemberTable, 'live' | 'get' | 'all'>;
  readonly seeds: Pick<ConfiguredSeeds, 'current' | 'bySource' | 'areComplete'>;
  readonly book: Pick<SeedBook, 'findingOf' | 'stateOf' | 'onePerMachine'>;
  /** The members in the data directory, if this node is in the cluster that it names. */
  readonly remembered: readonly { readonly address: HostPort }[] | undefined;
  /** Whether slow seeds have had a moment to answer. */
  readonly hasAsked: boolean;
  /** Whether this node's own cluster has had the time to answer or to call. */
  readonly hasListened: boolean;
  /** Whether the operator chose this node's id, so that it is the same after a restart. */
  readonly hasChosenId: boolean;
  /** Whether this node has seen that cluster while its own had a working majority. */
  isSeparate(clusterId: string): boolean;
  holdsValues(): boolean;
}

/**
 * Decides whether this node joins the cluster that answered at `seed`. Its members follow it.
 *
 * An address may have passed to a stranger, so a working cluster joins only a cluster that is configured for it too, or
 * that consists of its own restarted machines. A node without a working cluster needs less evidence.
 *
 * @param seed a configured seed, or the address of a former member
 * @param theirs a sample of the other cluster's nodes
 */
export function joinsCluster(
  facts: MergeFacts,
  seed: Seed,
  other: OtherCluster,
  theirs: readonly NodeInfo[] = [],
): boolean {
  const isSeed = isConfigured(facts, seed);
  if (isSeed && other.wantsYou) return true;
  if (hasJustJoined(facts)) return false;
  const isOwn = runsOnFormerMachines(facts, theirs);
  const isKnown = isOwn || other.knowsYou || isSigned(facts, seed);
  const { there, all, vacant } = countSeeds(facts, other);
  // A single address says too little to a node that remembers its cluster. A name is kept up to date.
  const isLikely = isKnown || (2 * there > all && (there > 1 || !isIp(seed.host)));
  const byState: Readonly<Record<BelongingState, () => boolean>> = {
    seeking: () => isSeed && (other.knowsYou || 2 * there > all || isOnlyChoice(facts, other)),
    returning: () => facts.hasListened && isLikely,
    provisional: () => (facts.remembered === undefined ? isSeed : isLikely),
    // Silent seeds count against the other cluster: this node may only be cut off from them.
    minority: () => !facts.isSeparate(other.identity.id) && (isKnown || 2 * there > all - vacant),
    member: () => isSeed && isOwn,
    unattached: () => false,
    transient: () => false,
  };
  return byState[facts.state]();
}

/**
 * Decides whether this node joins a cluster that calls it. That finds a node which came back with wrong seeds or none.
 * The node's own seeds come first, because the caller may be looking for the previous owner of this address.
 *
 * @returns `later` if the node should first give its own seeds the time to start
 */
export function joinsCaller(facts: MergeFacts, links: JoinerLinks): 'yes' | 'later' | 'no' {
  const { state, self, members, seeds, book } = facts;
  const isUnbound = state === 'seeking' || (state === 'provisional' && members.live().length === 0);
  if (!isUnbound || facts.remembered !== undefined || hasJustJoined(facts)) return 'no';
  if (links.isSeed && sharesSeeds(facts, links)) return 'yes';
  const states = seeds.current().map((seed) => book.stateOf(seed));
  const hasOwnSeeds = !seeds.areComplete || states.some((known) => known !== 'itself');
  const isExpected = links.expects === self.id || (links.isSeed && !hasOwnSeeds && mayBeTheirSeed(facts, links));
  if (!isExpected || states.includes('met') || states.includes('other')) return 'no';
  return hasOwnSeeds && !facts.hasListened ? 'later' : 'yes';
}

/** The first node of a cluster often has no seeds. This decides whether a node without seeds is that first node. */
function mayBeTheirSeed(facts: MergeFacts, { expects }: JoinerLinks): boolean {
  if (expects !== undefined) return !facts.hasChosenId;
  return facts.state === 'seeking' || !facts.holdsValues();
}

/** What this node tells a joiner that has another identity. */
export function describeCluster(facts: MergeFacts, joiner: NodeInfo, links: JoinerLinks): OtherCluster {
  const { self, members, seeds, book } = facts;
  const address = addressOf(joiner);
  const theirs = joiner.extension?.identity?.id;
  const leadsThere = (seed: Seed): boolean => {
    const finding = book.findingOf(seed);
    return finding?.state === 'other' && finding.cluster.identity.id === theirs;
  };
  const isSeedThere = seeds.current().some(leadsThere);
  const former = members.get(joiner.id);
  const wasMember = former !== undefined && sameHostPort(former.address, address);
  return {
    identity: self.identity,
    isProvisional: facts.state === 'provisional',
    knowsYou: wasMember || isSeedThere || seeds.current().some((seed) => seedIsAt(seed, address)),
    wantsYou: isSeedThere || sharesSeeds(facts, links),
  };
}

/** What this node says about its reasons when it asks `seed` to admit it. */
export function linksTo(facts: MergeFacts, seed: Seed): JoinerLinks {
  // If the seed is a name, its address is known only from its last answer.
  const finding = facts.book.findingOf(seed);
  const lone = finding?.state === 'other' && finding.members.length === 1 ? finding.members : [];
  const places = [seed, ...lone.map(addressOf)];
  let expected: { readonly id: string; readonly arrival: number } | undefined;
  for (const member of facts.members.all()) {
    const wasThere = places.some((place) => seedIsAt(place, member.address));
    if (wasThere && member.arrival > (expected?.arrival ?? 0)) expected = member;
  }
  return { isSeed: isConfigured(facts, seed), expects: expected?.id, seedDigests: seedDigests(facts) };
}

export function isConfigured({ seeds }: MergeFacts, seed: Seed): boolean {
  const name = formatSeed(seed);
  return seeds.current().some((known) => formatSeed(known) === name);
}

/** A starting node that is in a cluster already only has to find its enclave there. */
function hasJustJoined({ state, self, members }: MergeFacts): boolean {
  if (state === 'seeking') return self.identity.id !== '' && members.live().length > 0;
  return state === 'returning' && members.live().some(({ extension }) => extension?.seeking !== true);
}

/** Nodes with the same seeds, or the same root list, are meant to be one cluster. */
function sharesSeeds(facts: MergeFacts, links: JoinerLinks): boolean {
  return seedDigests(facts).some((digest) => links.seedDigests.includes(digest));
}

/** One hash for each source of seeds. It covers the names, so pointing a name at another cluster doesn't make a match. */
function seedDigests({ seeds }: MergeFacts): readonly number[] {
  const sources = seeds.bySource().filter((source) => source.seeds.length > 0);
  const texts = sources.map(({ label = '', seeds: listed }) =>
    [label, ...new Set(listed.map(formatSeed).sort())].join(),
  );
  return texts.slice(0, MAX_SEED_DIGESTS).map(hashOfText);
}

/** Members that restart together without data directories come back as a new cluster. A single node proves too little. */
function runsOnFormerMachines({ members, remembered = [] }: MergeFacts, theirs: readonly NodeInfo[]): boolean {
  const former = [...members.all(), ...remembered];
  return (
    theirs.length > 1 && theirs.every((info) => former.some(({ address }) => sameHostPort(address, addressOf(info))))
  );
}

function isSigned({ seeds }: MergeFacts, seed: Seed): boolean {
  return seeds.bySource().some((source) => source.isSigned && source.seeds.some((known) => seedIsAt(known, seed)));
}

/** How many seeds there are, how many of them belong to the other cluster, and how many refuse connections. */
function countSeeds(
  { seeds, book }: MergeFacts,
  { identity }: OtherCluster,
): { readonly all: number; readonly there: number; readonly vacant: number } {
  const all = book.onePerMachine(seeds.current());
  const findings = all.map((seed) => book.findingOf(seed));
  const theirs = findings.map((finding) =>
    finding?.state === 'other' && finding.cluster.identity.id === identity.id ? finding : undefined,
  );
  const listed = theirs.find((finding) => finding !== undefined)?.members.map(addressOf) ?? [];
  const there = all.filter((seed, at) => theirs[at] !== undefined || listed.some((address) => seedIsAt(seed, address)));
  return {
    all: all.length,
    there: there.length,
    vacant: findings.filter((finding) => finding?.state === 'vacant').length,
  };
}

/** A provisional cluster is no rival: it will join whichever cluster this node picks. */
function isOnlyChoice({ seeds, book, hasAsked }: MergeFacts, { identity, isProvisional }: OtherCluster): boolean {
  const findings = book.onePerMachine(seeds.current()).map((seed) => book.findingOf(seed));
  if (!hasAsked && (!seeds.areComplete || findings.includes(undefined))) return false;
  return findings.every((finding) => {
    if (finding?.state !== 'other' || finding.cluster.identity.id === identity.id) return true;
    return finding.cluster.isProvisional && (!finding.cluster.knowsYou || !isProvisional);
  });
}
