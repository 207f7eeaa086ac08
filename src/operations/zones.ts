import { groupBy } from '../basics/group-by.js';
import { majorityOf } from '../basics/majority.js';
import { listed } from '../basics/text.js';
import { MAX_VOTERS, votersFor } from '../wire/voter-list.js';
import { isReplica, isUp, type ListRules, type NodeFacts } from './node-facts.js';

/** With fewer zones, one of them always has at least half of the voters. */
const MIN_ZONES = 3;

/** The ids of a zone's nodes. Each node is in one of the lists. */
interface ZoneNodes {
  /** `null` for the nodes without a zone. */
  readonly name: string | null;
  readonly voting: readonly string[];
  readonly standby: readonly string[];
  readonly down: readonly string[];
}

/**
 * Whether an enclave survives the loss of a zone. It is separate from `Assessment`, because it never affects health.
 */
export interface ZoneReport {
  readonly survives: boolean;
  readonly detail: string;
  readonly advice?: string;
  /** Empty if no node has a zone. */
  readonly list: readonly ZoneNodes[];
}

/**
 * Covers the assessing node's enclave. Returns `undefined` if its voters are unknown, or it is small and has no zones.
 */
export function zoneReport(facts: readonly NodeFacts[]): ZoneReport | undefined {
  const self = facts.find(({ isSelf }) => isSelf);
  if (self?.rules === undefined || self.state === 'removed') return undefined;
  const { rules, enclave } = self;
  const counts = (node: NodeFacts) => node.isVoter || (isReplica(node) && !node.uncounted && !node.isUpstream);
  const nodes = facts.filter((node) => node.enclave === enclave && counts(node));
  if (nodes.every(({ zone }) => zone === undefined)) return withoutZones(nodes.filter(isUp).length, rules);
  const list = byZone(nodes);
  const margin = sum(list.map(({ voting }) => voting.length)) - majorityOf(rules.seats);
  // The assessment already says what to do.
  if (margin < 0) return { survives: false, detail: 'too many voters are down already', list };
  const critical = list.filter(({ voting }) => voting.length > margin);
  const loss = critical.length > 0 ? lossText(critical, rules) : undefined;
  const unzoned = nodes.filter((node) => node.zone === undefined && isUp(node)).map(({ id }) => id);
  if (unzoned.length > 0) {
    const detail = loss ?? 'nodes without a zone may fail together with any zone';
    return { survives: false, detail, advice: `set --zone on ${listed(unzoned)}`, list };
  }
  if (loss !== undefined) return { survives: false, detail: loss, advice: remedy(list, rules), list };
  return { survives: true, detail: 'a majority of the voters survives the loss of any one zone', list };
}

function withoutZones(up: number, { seats }: ListRules): ZoneReport | undefined {
  if (up <= MAX_VOTERS) return undefined;
  return {
    survives: false,
    detail: `only ${seats} of ${up} nodes vote, and no node has a zone`,
    advice: 'if the nodes run in several zones or racks, set --zone to spread the voters over them',
    list: [],
  };
}

function byZone(nodes: readonly NodeFacts[]): readonly ZoneNodes[] {
  const zones = groupBy(nodes, ({ zone }) => zone);
  const { compare } = new Intl.Collator('en', { numeric: true });
  return [...zones.keys()].sort().map((name) => {
    const ids = (matches: (node: NodeFacts) => boolean): readonly string[] =>
      (zones.get(name) ?? [])
        .filter(matches)
        .map(({ id }) => id)
        .sort(compare);
    return {
      name: name ?? null,
      voting: ids((node) => isUp(node) && node.isVoter === true),
      standby: ids((node) => isUp(node) && !node.isVoter),
      down: ids((node) => !isUp(node)),
    };
  });
}

function lossText(critical: readonly ZoneNodes[], { writesNeedVoters }: ListRules): string {
  const names = critical.map(({ name }) => (name === null ? 'the nodes without a zone' : `zone ${name}`));
  return `losing ${names.join(' or ')} would stop ${writesNeedVoters ? 'locks, quorum reads and confirmed writes' : 'locks'}`;
}

/** Returns the least that the operator has to do: wait, bring nodes back, or add nodes. */
function remedy(zones: readonly ZoneNodes[], rules: ListRules): string {
  const up = zones.map((zone) => sizeOf(zone) - zone.down.length);
  if (survivesOnceSpread(up, rules)) return 'wait: the voters are still spreading over the zones';
  const down = zones.flatMap((zone) => zone.down);
  const restart = `bring back ${listed(down)}`;
  // The zone of a node that died before this node started may be unknown.
  if (zones.some(({ name }) => name === null) || survivesOnceSpread(zones.map(sizeOf), rules)) return restart;
  return `${down.length > 0 ? `${restart}, and ` : ''}add ${listed(additions(zones, rules))}`;
}

/** Adds nodes to the smallest zone until there are enough. Three zones of `MAX_VOTERS` nodes always are. */
function additions(zones: readonly ZoneNodes[], rules: ListRules): readonly string[] {
  const places = [
    ...zones.map((zone) => ({ name: `zone ${zone.name}`, size: sizeOf(zone), added: 0 })),
    ...['first', 'second', 'third']
      .slice(zones.length, MIN_ZONES)
      .map((nth) => ({ name: `a ${nth} zone`, size: 0, added: 0 })),
  ];
  const sizes = (): readonly number[] => places.map(({ size, added }) => size + added);
  for (let left = MIN_ZONES * MAX_VOTERS; left > 0 && !survivesOnceSpread(sizes(), rules); left--) {
    places.reduce((a, b) => (b.size + b.added < a.size + a.added ? b : a)).added++;
  }
  return places
    .filter(({ added }) => added > 0)
    .map(({ name, added }) => `${added} ${added === 1 ? 'node' : 'nodes'} in ${name}`);
}

/** @param sizes the number of running nodes in each zone */
function survivesOnceSpread(sizes: readonly number[], { seats, isMixed }: ListRules): boolean {
  const voters = votersFor(sum(sizes), isMixed);
  // A dead voter keeps its vote if no node can replace it.
  const margin = voters - majorityOf(sum(sizes) < seats ? seats : voters);
  return sum(sizes.map((size) => Math.min(size, margin))) >= voters;
}

function sizeOf({ voting, standby, down }: ZoneNodes): number {
  return voting.length + standby.length + down.length;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((a, b) => a + b, 0);
}
