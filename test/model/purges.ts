// A model of purges on one key, which runs the node's own rule (`src/replication/purge/rule.ts`). Nodes 0 to 2 vote, and
// node 3 is a laptop. Any node can miss any message, so that covers crashes, pauses and partitions of any length.
import { DELETED, isDeletion, type Version } from '../../src/basics/version.js';
import * as rule from '../../src/replication/purge/rule.js';
import { NO_PURGES, type PurgeStamp } from '../../src/wire/purge-stamp.js';

/** How often each event may happen. */
export interface Budget {
  readonly writes: number;
  readonly offlineWrites: number;
  readonly deletes: number;
  readonly purges: number;
  readonly restarts: number;
}

export interface PurgeSearch {
  readonly title: string;
  readonly nodes: 3 | 4;
  readonly budget: Budget;
  /** If false, a purge takes all its steps at once. */
  readonly hasSteps: boolean;
  readonly defects: readonly Defect[];
}

type Defect =
  | 'a-purge-skips-the-comparison'
  | 'a-voter-that-is-behind-votes'
  | 'members-follow-two-purges'
  | 'members-take-old-copies-from-anybody'
  | 'sent-writes-count-as-new'
  | 'offline-edits-count-as-new'
  | 'a-restart-keeps-the-era';

interface Node {
  readonly entry: Version | undefined;
  readonly stamp: PurgeStamp;
  readonly own: rule.UnconfirmedWrite | undefined;
  readonly joined: rule.PurgeName | undefined;
}

interface Purge extends rule.PurgeName {
  readonly party: readonly number[];
  readonly deletion: Version | undefined;
  /** Counts the steps that are done. */
  readonly done: number;
}

interface State {
  readonly nodes: readonly Node[];
  readonly left: Budget;
  readonly purges: readonly Purge[];
  readonly nowMs: number;
  readonly era: number;
  /** The last confirmed write or deletion. */
  readonly confirmed: Version | undefined;
  /** The times of the writes that must never be read again. */
  readonly banned: readonly number[];
  /** The times of the writes that any node but the writer has seen, or that replace such a write. */
  readonly seen: readonly number[];
  readonly fault?: string;
}

const MAJORITIES = [
  [0, 1],
  [0, 2],
  [1, 2],
];
const VOTERS = [0, 1, 2];
const LAPTOP = 3;
const KEY = 'k';

function emptyNode(era: number): Node {
  const stamp = { ...NO_PURGES, era: { era: { losses: 0, sinceMs: 0, by: '' }, number: era } };
  return { entry: undefined, stamp, own: undefined, joined: undefined };
}

const msOf = (version: Version | undefined): number => version?.ms ?? 0;
const nodeAt = (state: State, at: number): Node => state.nodes[at] as Node;

function withNode(state: State, at: number, change: Partial<Node>): State {
  return { ...state, nodes: state.nodes.with(at, { ...nodeAt(state, at), ...change }) };
}

function withEntry(state: State, at: number, entry: Version | undefined): State {
  return msOf(entry) > msOf(nodeAt(state, at).entry) ? withNode(state, at, { entry, own: undefined }) : state;
}

function spend(state: State, event: keyof Budget): State {
  return { ...state, nowMs: state.nowMs + 1, left: { ...state.left, [event]: state.left[event] - 1 } };
}

/** Every request and reply carries its sender's stamp. Nobody believes a laptop's. */
function meet(state: State, a: number, b: number): State {
  const hear = (before: State, at: number, from: number): State => {
    const stamp = rule.afterHearing(nodeAt(before, at).stamp, nodeAt(before, from).stamp);
    return from === LAPTOP || stamp === nodeAt(before, at).stamp ? before : withNode(before, at, { stamp });
  };
  return hear(hear(state, a, b), b, a);
}

class Model {
  readonly #search: PurgeSearch;
  readonly #defect: Defect | undefined;

  constructor(search: PurgeSearch, defect: Defect | undefined) {
    this.#search = search;
    this.#defect = defect;
  }

  next(state: State): readonly State[] {
    const all = [...state.nodes.keys()];
    const ifLeft = <Item>(event: keyof Budget, items: readonly Item[]): readonly Item[] =>
      state.left[event] > 0 ? items : [];
    const meetings = all.flatMap((from) => all.filter((to) => to !== from).map((to) => [from, to] as const));
    return [
      ...ifLeft('writes', MAJORITIES).map((pair) => this.#write(state, pair)),
      ...ifLeft('deletes', MAJORITIES).map((pair) => this.#delete(state, pair)),
      ...ifLeft('offlineWrites', all).map((at) => this.#writeOffline(state, at)),
      ...meetings.flatMap(([from, to]) => {
        const met = meet(state, from, to);
        return [this.#give(met, from, to), to === LAPTOP ? undefined : this.#catchUp(met, from, to)];
      }),
      ...ifLeft('purges', [...MAJORITIES, VOTERS]).flatMap((party) =>
        [true, false].map((hasKey) => this.#begin(state, party, hasKey)),
      ),
      ...state.purges.map((_, at) => this.#step(state, at)),
      ...ifLeft('restarts', [state]).map((each) => this.#restart(each)),
    ].filter((next): next is State => next !== undefined && next !== state);
  }

  /** Returns the promise that is broken. */
  faultIn(state: State): string | undefined {
    for (const pair of state.era === 1 ? MAJORITIES : []) {
      const read = this.#read(state, pair);
      if (read === undefined) continue;
      if (state.banned.includes(msOf(read.newest))) return 'a deleted value has returned';
      if (state.confirmed && !isDeletion(state.confirmed) && msOf(read.newest) < state.confirmed.ms)
        return 'a majority lacks a confirmed value';
    }
    return state.fault;
  }

  #read(state: State, [a = 0, b = 0]: readonly number[]): { newest: Version | undefined } | undefined {
    const nodes = [a, b].map((at) => nodeAt(meet(state, a, b), at));
    if (this.#defect !== 'a-voter-that-is-behind-votes' && nodes.some(({ stamp }) => rule.isBehind(stamp)))
      return undefined;
    return { newest: nodes.map(({ entry }) => entry).sort((x, y) => msOf(y) - msOf(x))[0] };
  }

  #confirm(state: State, pair: readonly number[], confirmed: Version): State {
    return { ...pair.reduce((before, at) => withEntry(before, at, confirmed), state), confirmed };
  }

  #write(before: State, pair: readonly number[]): State {
    const state = spend(before, 'writes');
    const seen = [...state.seen, state.nowMs];
    return this.#confirm({ ...state, seen }, pair, { ms: state.nowMs, logical: 0, origin: 'client' });
  }

  #delete(before: State, pair: readonly number[]): State | undefined {
    const { newest } = this.#read(before, pair) ?? {};
    if (newest === undefined || isDeletion(newest)) return undefined;
    const state = pair.reduce((each, at) => this.#expose(each, at), spend(before, 'deletes'));
    return this.#confirm({ ...state, banned: state.seen }, pair, { ms: state.nowMs, logical: 0, origin: DELETED });
  }

  #writeOffline(before: State, at: number): State {
    const state = spend(before, 'offlineWrites');
    const { entry, own } = nodeAt(before, at);
    const version = { ms: state.nowMs, logical: 0, origin: `n${at}` };
    const replaced = entry && !isDeletion(entry) ? entry : undefined;
    // Another offline write may create the key anew. An edit that never left its node then replaces that one.
    const isAlone = this.#search.budget.offlineWrites === 1;
    const seen = isAlone && replaced && state.seen.includes(replaced.ms) ? [...state.seen, version.ms] : state.seen;
    return withNode({ ...state, seen }, at, { entry: version, own: { replaced, hasLeft: false, ...own, version } });
  }

  #expose(state: State, at: number): State {
    const { own } = nodeAt(state, at);
    if (own === undefined || own.hasLeft) return state;
    const seen = [...new Set([...state.seen, own.version.ms])].sort();
    return withNode({ ...state, seen }, at, { own: { ...own, hasLeft: true } });
  }

  /** A write that is sent without an answer, or a step of repair. */
  #give(state: State, from: number, to: number): State {
    const { entry, stamp } = nodeAt(state, from);
    const known = nodeAt(state, to).stamp;
    const isDoubted = entry && rule.isDoubted({ key: KEY, version: entry }, stamp, known);
    if (isDoubted && this.#defect !== 'members-take-old-copies-from-anybody') return state;
    return withEntry(this.#expose(state, from), to, entry);
  }

  #catchUp(state: State, at: number, partner: number): State | undefined {
    const { entry, stamp, own } = nodeAt(state, at);
    const theirs = nodeAt(state, partner);
    if (!rule.isSameEra(stamp, theirs.stamp)) return this.#join(state, at, partner);
    if (!rule.isBehind(stamp) || rule.isBehind(theirs.stamp, stamp)) return undefined;
    const checked = withNode(state, at, { stamp: { ...stamp, checkedMs: stamp.ms } });
    if (!entry || entry.ms === msOf(theirs.entry) || !rule.isDoubted({ key: KEY, version: entry }, stamp))
      return checked;
    if (own && this.#survives(own, theirs.entry)) return checked;
    const dropped = withNode(checked, at, { entry: undefined, own: undefined });
    const isLastCopy = dropped.nodes.every((node) => msOf(node.entry) < entry.ms);
    if (isLastCopy && !isDeletion(entry) && entry.ms === state.confirmed?.ms)
      return { ...dropped, fault: 'the last copy of a confirmed value was dropped' };
    const isNewKey = own && !own.hasLeft && own.replaced === undefined && msOf(theirs.entry) < entry.ms;
    return isNewKey ? { ...dropped, fault: 'a new key that never left its node was dropped' } : dropped;
  }

  /** Assumes that the member that takes a value from another era doesn't fail too, so that repair spreads the value. */
  #join(state: State, at: number, partner: number): State | undefined {
    const { stamp } = nodeAt(state, partner);
    if (VOTERS.some((voter) => rule.isBehind(stamp, nodeAt(state, voter).stamp))) return undefined;
    const spread = VOTERS.reduce((before, to) => this.#give(before, partner, to), this.#give(state, at, partner));
    return withNode(spread, at, { stamp: { ...stamp, checkedMs: stamp.ms } });
  }

  #survives(own: rule.UnconfirmedWrite, theirs: Version | undefined): boolean {
    if (this.#defect === 'sent-writes-count-as-new') return rule.survives({ ...own, hasLeft: false }, theirs);
    const isBlind = this.#defect === 'offline-edits-count-as-new';
    return rule.survives(isBlind ? { ...own, replaced: undefined } : own, theirs);
  }

  /** A purge may be for other keys' deletions only. */
  #begin(before: State, party: readonly number[], hasKey: boolean): State {
    const state = spend(before, 'purges');
    const [leader = 0] = party;
    const { entry } = nodeAt(state, leader);
    const deletion = hasKey && entry && isDeletion(entry) ? entry : undefined;
    const purge = { ms: state.nowMs, from: `n${leader}`, party, deletion, done: 0 };
    let next: State = { ...state, purges: [...state.purges, purge] };
    while (!this.#search.hasSteps && next.purges.length > 0) next = this.#step(next, 0);
    return next;
  }

  /** Each member takes each step on its own. The leader comes first, and stops at the first refusal. */
  #step(before: State, index: number): State {
    const purge = before.purges[index] as Purge;
    const { party, ms, from, deletion, done } = purge;
    const stage = (['apply', 'compare', 'check', 'raise', 'forget'] as const)[Math.floor(done / party.length)];
    const [leader = 0] = party;
    const at = party[done % party.length] as number;
    const purges = before.purges.toSpliced(index, 1);
    if (stage === undefined) return { ...before, purges };
    let state: State = { ...before, purges: before.purges.with(index, { ...purge, done: done + 1 }) };
    if (stage === 'compare' && party.length === VOTERS.length) return this.#step(state, index);
    if (stage === 'compare') return this.#compare(state, party, at);
    if (stage === 'raise' && at === leader) {
      const { stamp } = nodeAt(state, at);
      state = withNode(state, at, { stamp: rule.afterHearing(stamp, { ...stamp, ms, valuesMs: ms }) });
    }
    state = meet(state, leader, at);
    const { stamp, joined, entry } = nodeAt(state, at);
    const step = stage === 'raise' ? 'check' : stage;
    const followed = this.#defect === 'members-follow-two-purges' ? { ms, from } : joined;
    if (!rule.takesStep(stamp, followed, { step, ms, from })) return { ...state, purges };
    if (step === 'apply') return withNode(withEntry(state, at, deletion), at, { joined: { ms, from } });
    if (step === 'check') return withNode(state, at, { stamp: { ...stamp, checkedMs: Math.max(stamp.checkedMs, ms) } });
    return msOf(entry) <= msOf(deletion) ? withNode(state, at, { entry: undefined, own: undefined }) : state;
  }

  /** If a voter is absent, the other two exchange their values. */
  #compare(state: State, party: readonly number[], at: number): State {
    const other = party.find((each) => each !== at) as number;
    if (this.#defect === 'a-purge-skips-the-comparison') return state;
    return this.#give(meet(state, at, other), at, other);
  }

  /** All voters lose their memory. */
  #restart(before: State): State {
    const era = before.era + 1;
    const fresh = emptyNode(this.#defect === 'a-restart-keeps-the-era' ? before.era : era);
    const nodes = before.nodes.map((node, at) => (at === LAPTOP ? node : fresh));
    return { ...spend(before, 'restarts'), nodes, era, purges: [] };
  }
}

function keyOf({ nodes, left, purges, confirmed, banned, seen }: State): string {
  const ofNode = ({ entry, stamp, own, joined }: Node): string =>
    `${msOf(entry)}${entry?.origin},${stamp.era?.number},${stamp.ms},${stamp.checkedMs},${own?.hasLeft},${msOf(own?.replaced)},${joined?.ms}`;
  const ofPurge = ({ ms, party, deletion, done }: Purge): string => `${ms},${party},${msOf(deletion)},${done}`;
  const history = `${msOf(confirmed)}${confirmed?.origin}|${banned}|${seen}`;
  return `${nodes.map(ofNode).join(' ')}|${Object.values(left)}|${purges.map(ofPurge).join(' ')}|${history}`;
}

/** Visits every state, or stops at the first that breaks a promise. */
export function explorePurges(search: PurgeSearch, defect?: Defect): { fault: string | undefined; states: number } {
  const model = new Model(search, defect);
  const nodes = Array.from({ length: search.nodes }, () => emptyNode(1));
  const open: State[] = [
    { nodes, left: search.budget, purges: [], nowMs: 0, era: 1, confirmed: undefined, banned: [], seen: [] },
  ];
  const visited = new Set<string>();
  for (let state = open.pop(); state !== undefined; state = open.pop())
    for (const next of model.next(state)) {
      const isNew = visited.size < visited.add(keyOf(next)).size;
      const fault = isNew ? model.faultIn(next) : next.fault;
      if (fault !== undefined) return { fault, states: visited.size };
      if (isNew) open.push(next);
    }
  return { fault: undefined, states: visited.size };
}
