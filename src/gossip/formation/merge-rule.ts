import { formatSeed, type HostPort, isIp, type Seed, sameHostPort, seedIsAt } from '../../basics/address.js';
import { hashOfText } from '../../basics/hash.js';
import { MAX_SEED_DIGESTS } from '../../basics/limits.js';
import type { JoinerLinks, NodeInfo, OtherCluster } from '../../wire/message.js';
import type { MemberTable } from '../peers/member-table.js';
import type { Self } from '../peers/self.js';
import { addressOf } from '../peers/transitions.js';
import type { FormationState } from '../state/formation-states.js';
import type { ConfiguredSeeds, SeedBook } from './seed-book.js';

/** The inputs for deciding whether to join a cluster with a different identity. */
export interface MergeFacts {
  readonly state: FormationState;
  readonly self: Self;
  readonly members: Pick<MemberTable, 'live' | 'get' | 'all'>;
  readonly seeds: Pick<ConfiguredSeeds, 'current' | 'bySource' | 'areComplete'>;
  readonly book: Pick<SeedBook, 'findingOf' | 'stateOf' | 'onePerMachine'>;
  /** The members saved in the data directory, if they belong to this node's current cluster. */
  readonly remembered: readonly { readonly address: HostPort }[] | undefined;
  /** Whether the grace period for slow seeds is over. */
  readonly hasAsked: boolean;
  /** Whether this node has waited long enough to hear from its own cluster. */
  readonly hasListened: boolean;
  /** Whether the operator set this node's id, which then stays the same across restarts. */
  readonly hasChosenId: boolean;
  /** Whether this node saw the given cluster while its own cluster had a working majority. */
  isSeparate(clusterId: string): boolean;
  holdsValues(): boolean;
}

/**
 * Decides whether this node joins the cluster that answered at `seed`. If it does, its members follow.
 *
 * The address may now belong to an unrelated node, so a working cluster needs strong evidence. The other cluster must
 * either be configured to join this one, or run on this cluster's restarted machines. A node without a working cluster
 * needs less evidence.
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
  const hasMostSeeds = 2 * there > all;
  // A node that remembers its cluster won't switch because of a single seed IP address, which may have been reassigned.
  // A single DNS name is enough, because names are kept up to date.
  const restsOnOneIp = there <= 1 && isIp(seed.host);
  const isLikely = isKnown || (hasMostSeeds && !restsOnOneIp);
  const isBestChoice = (): boolean => other.knowsYou || hasMostSeeds || isOnlyChoice(facts, other);
  const byState: Readonly<Record<FormationState, () => boolean>> = {
    seeking: () => isSeed && isBestChoice(),
    returning: () => facts.hasListened && isLikely,
    provisional: () => (facts.remembered === undefined ? isSeed : isLikely),
    // Unresponsive seeds stay in the total, which makes a majority harder to reach. They may be in this node's own
    // cluster, behind a partition.
    minority: () => !facts.isSeparate(other.identity.id) && (isKnown || 2 * there > all - vacant),
    member: () => isSeed && isOwn,
    unattached: () => false,
    transient: () => false,
  };
  return byState[facts.state]();
}

/**
 * Decides whether this node joins a cluster that contacts it. This recovers a node that restarted with wrong seeds or
 * none. The node's own seeds take precedence, because the caller may be looking for the previous owner of this address.
 *
 * @returns `later` if the node should first give its own seeds time to start
 */
export function joinsCaller(facts: MergeFacts, links: JoinerLinks): 'yes' | 'later' | 'no' {
  const { state, self, members, seeds, book } = facts;
  const isUnbound = state === 'seeking' || (state === 'provisional' && members.live().length === 0);
  if (!isUnbound || facts.remembered !== undefined || hasJustJoined(facts)) return 'no';
  if (links.isSeed && sharesSeeds(facts, links)) return 'yes';
  const states = seeds.current().map((seed) => book.stateOf(seed));
  const hasOwnSeeds = !seeds.areComplete || states.some((known) => known !== 'itself');
  const isTheirFirstNode = links.isSeed && !hasOwnSeeds && mayBeTheirSeed(facts, links);
  const isExpected = links.expects === self.id || isTheirFirstNode;
  if (!isExpected || states.includes('met') || states.includes('other')) return 'no';
  return hasOwnSeeds && !facts.hasListened ? 'later' : 'yes';
}

/**
 * Whether this node could be the first node of the caller's cluster. Called only if this node has no seeds, as is
 * common for a first node.
 */
function mayBeTheirSeed(facts: MergeFacts, { expects }: JoinerLinks): boolean {
  if (expects !== undefined) return !facts.hasChosenId;
  return facts.state === 'seeking' || !facts.holdsValues();
}

/** Whether a node at an unknown address has the same seeds as this node, or asks for it by its `--node-id`. */
export function isRelated(facts: MergeFacts, links: JoinerLinks): boolean {
  return sharesSeeds(facts, links) || (facts.hasChosenId && links.expects === facts.self.id);
}

/** Describes this cluster to a joining node that has a different identity. */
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

/** Builds the part of a join request that explains why this node is contacting `seed`. */
export function linksTo(facts: MergeFacts, seed: Seed): JoinerLinks {
  // If the seed is a DNS name, take its address from its last answer.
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

/** Whether this node is still starting but has already joined a cluster. It then only needs to find its enclave. */
function hasJustJoined({ state, self, members }: MergeFacts): boolean {
  if (state === 'seeking') return self.identity.id !== '' && members.live().length > 0;
  return state === 'returning' && members.live().some(({ extension }) => extension?.seeking !== true);
}

/** Whether both nodes have the same seeds or root list, which means that they belong in one cluster. */
function sharesSeeds(facts: MergeFacts, links: JoinerLinks): boolean {
  return seedDigests(facts).some((digest) => links.seedDigests.includes(digest));
}

/**
 * One hash per seed source. Hashes cover DNS names, not their addresses, so pointing a name at another cluster doesn't
 * cause a match.
 */
function seedDigests({ seeds }: MergeFacts): readonly number[] {
  const sources = seeds.bySource().filter((source) => source.seeds.length > 0);
  const texts = sources.map(({ label = '', seeds: listed }) =>
    [label, ...new Set(listed.map(formatSeed).sort())].join(),
  );
  return texts.slice(0, MAX_SEED_DIGESTS).map(hashOfText);
}

/**
 * Whether the other cluster runs at the addresses of this node's former members. That happens when members restart
 * together without data directories. At least two addresses must match.
 */
function runsOnFormerMachines({ members, remembered = [] }: MergeFacts, theirs: readonly NodeInfo[]): boolean {
  const former = [...members.all(), ...remembered];
  return (
    theirs.length > 1 && theirs.every((info) => former.some(({ address }) => sameHostPort(address, addressOf(info))))
  );
}

function isSigned({ seeds }: MergeFacts, seed: Seed): boolean {
  return seeds.bySource().some((source) => source.isSigned && source.seeds.some((known) => seedIsAt(known, seed)));
}

/** Counts all seeds, the seeds in the other cluster, and the seeds that refuse connections. */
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

/**
 * Whether the seeds lead to this cluster and no other. Provisional (newly started) clusters are normally ignored,
 * because they will join whichever cluster this node picks.
 */
function isOnlyChoice({ seeds, book, hasAsked }: MergeFacts, { identity, isProvisional }: OtherCluster): boolean {
  const findings = book.onePerMachine(seeds.current()).map((seed) => book.findingOf(seed));
  if (!hasAsked && (!seeds.areComplete || findings.includes(undefined))) return false;
  return findings.every((finding) => {
    if (finding?.state !== 'other' || finding.cluster.identity.id === identity.id) return true;
    return finding.cluster.isProvisional && (!finding.cluster.knowsYou || !isProvisional);
  });
}
