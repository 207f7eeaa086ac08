// What `status` and `next` say while the nodes move from one root list to the next.

import { formatHostPort } from '../basics/address.js';
import { listed } from '../basics/text.js';
import { type NodesWarning, withoutBystanders } from './assessment.js';
import type { NodeFacts } from './node-facts.js';
import type { NodeReport } from './operations.js';

const REFRESH = 'repram-node omega refresh';
/** The operator needs every name, so more are listed than in other messages. */
const MAX_OLD_ROOTS = 16;

interface KnownList {
  readonly expires: number;
  /** Unknown if only a root of 0.10.0 has the list. */
  readonly hash?: number;
}

/** The newest list that a trusted node reports. A volunteer could claim any list. */
function newestList(believed: readonly NodeFacts[]): KnownList | undefined {
  const running = believed.filter(({ state }) => state === 'alive');
  const reported = running.flatMap(({ answer }) => answer?.root_list ?? []);
  const release010Lists = running
    .filter(({ isRoot }) => isRoot)
    .map(({ release010ListS = 0 }) => ({ expires: release010ListS }));
  const lists: readonly KnownList[] = [...reported, ...release010Lists];
  return lists.toSorted((a, b) => b.expires - a.expires).find(({ expires }) => expires > 0);
}

function hasOlderList({ state, answer, release010ListS }: NodeFacts, newest: KnownList): boolean {
  if (state !== 'alive') return false;
  const own = answer?.root_list;
  if (own === undefined) return release010ListS !== undefined && release010ListS < newest.expires;
  return own.expires === newest.expires ? own.hash !== newest.hash : own.expires < newest.expires;
}

/** Finds the members and attached nodes that have an older list. Nodes without any list have their own warning. */
function nodesBehind(known: readonly NodeFacts[], believed: readonly NodeFacts[]) {
  const newest = newestList(believed);
  if (newest === undefined) return { members: [], ids: [] };
  const members = known.filter((node) => node.answer?.root_list?.expires !== 0 && hasOlderList(node, newest));
  const children = known.flatMap(
    ({ state, answer }) => (state === 'alive' && answer?.root_list?.children_behind) || [],
  );
  return { members, ids: [...new Set([...members.map(({ id }) => id), ...children])].sort() };
}

/** Warns about the nodes that have an older list. */
export function olderRootLists(known: readonly NodeFacts[], believed: readonly NodeFacts[]): NodesWarning | undefined {
  const { members, ids: nodes } = nodesBehind(known, believed);
  if (nodes.length === 0) return undefined;
  const isOne = nodes.length === 1;
  const advice = `If that lasts, run "${REFRESH}" on ${isOne ? 'it' : 'them'} to see why`;
  const release010Ids = members.filter(({ release010ListS }) => release010ListS !== undefined).map(({ id }) => id);
  const parts = [
    `${listed(nodes)} still ${isOne ? 'has' : 'have'} an older root list`,
    ...(release010Ids.length < nodes.length ? [advice] : []),
    ...(release010Ids.length > 0 ? [release010Text(release010Ids)] : []),
  ];
  return { detail: parts.join('. '), nodes };
}

function release010Text(ids: readonly string[]): string {
  const verbs =
    ids.length === 1 ? 'runs 0.10.0, and gets lists only from its' : 'run 0.10.0, and get lists only from their';
  return `${listed(ids)} ${verbs} own source`;
}

/**
 * Blocks a stop until the roots of the newest list have taken over. A list that was only renewed blocks nothing, because
 * replacing a key or `--omega-list` takes a rolling restart.
 *
 * @param known all nodes known to the reporting node, including itself
 */
export function rootChangeObjection(known: readonly NodeReport[]): string | undefined {
  const believed = withoutBystanders(known).filter(({ state }) => state === 'alive');
  const newest = newestList(believed);
  if (newest === undefined || !known.some(({ isRoot }) => isRoot)) return undefined;
  const dropped = droppedAddresses(believed);
  const oldRoots = known.filter(({ state, address }) => state === 'alive' && dropped.has(formatHostPort(address)));
  const behind = believed.find((node) => {
    const own = node.answer?.root_list;
    // A node of 0.10.0 doesn't say which roots its list names.
    const hasOtherRoots = own ? own.expires > 0 && own.hash !== newest.hash : oldRoots.length > 0;
    return hasOtherRoots && hasOlderList(node, newest);
  });
  if (behind?.release010ListS !== undefined)
    return `${behind.id} still has an older root list; ${release010Text([behind.id])}`;
  if (behind !== undefined) return `${behind.id} still has an older root list; if that lasts, run "${REFRESH}" on it`;
  const [missing] = known.find(({ isSelf }) => isSelf)?.answer?.root_list?.missing ?? [];
  if (missing !== undefined && oldRoots.length > 0)
    return `the root at ${missing} is not running; start it before you stop ${listed(oldRoots.map(({ id }) => id))}`;
  const [voter] = believed.flatMap(({ answer }) => answer?.root_list?.unlisted_voters ?? []);
  return voter && `${voter} is not on the root list, but has not handed over its vote yet`;
}

/** Names the old roots that may stop, and the nodes that may still need them. Empty if no old root is running. */
export function oldRootsNote(known: readonly NodeReport[]): string {
  const believed = withoutBystanders(known);
  const dropped = droppedAddresses(believed);
  const running = known.filter(({ state }) => state === 'alive');
  // New roots may never have seen the old list. A volunteer's claim that it was a root only concerns itself.
  const wasRoot = (node: NodeReport): boolean =>
    dropped.has(formatHostPort(node.address)) || droppedAddresses([node]).has(formatHostPort(node.address));
  const ids = running.filter((node) => node.uncounted === 'non-voting' && wasRoot(node)).map(({ id }) => id);
  if (ids.length === 0) return '';
  const note = `; the old ${ids.length === 1 ? 'root' : 'roots'} ${listed(ids.sort(), MAX_OLD_ROOTS)} may stop now`;
  const behind = nodesBehind(known, believed).ids;
  const unreached = running.flatMap(({ isSelf, isRoot, answer }) => {
    // A parent without a list of its own passes none on.
    if (answer?.root_list === undefined) return answer?.children ?? [];
    return isSelf || isRoot ? (answer.root_list.unreached ?? []) : [];
  });
  const doubtful = [...new Set([...behind, ...unreached])].filter((id) => !ids.includes(id) && !isRootId(known, id));
  return doubtful.length === 0 ? note : `${note}, but ${listed(doubtful.sort())} may not know the new roots yet`;
}

function isRootId(known: readonly NodeFacts[], id: string): boolean {
  return known.some((node) => node.id === id && node.isRoot);
}

function droppedAddresses(nodes: readonly NodeFacts[]): ReadonlySet<string> {
  return new Set(nodes.flatMap(({ answer }) => answer?.root_list?.dropped ?? []));
}
