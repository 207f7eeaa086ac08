import { majorityOf } from '../../basics/majority.js';
import {
  electorsOf,
  isIn,
  isSameNode,
  MAX_VOTERS,
  MIN_TOLERANT_VOTERS,
  type Voter,
  type VoterList,
  votersFor,
} from '../../wire/voter-list.js';

/** Who is on a list. */
export type Electors = Pick<VoterList, 'voters' | 'tieBreaker'>;

/** Returns a node's zone. The nodes without a zone count as one more zone. */
export type ZoneOf = (voter: Voter) => string | undefined;

/** The current voters and the candidates, grouped by their state. */
export interface Roll {
  /** The voters whose processes are running. */
  readonly staying: readonly Voter[];
  /** The voters whose processes have crashed or can't be reached. All other voters have left, or are leaving. */
  readonly away: readonly Voter[];
  /** The voters in `away` that have been missing for minutes. */
  readonly overdue: readonly Voter[];
  /** The other nodes that are ready to vote, in order of preference. */
  readonly joining: readonly Voter[];
  /** The nodes in `joining` that have been ready long enough to replace a running voter. */
  readonly steady: readonly Voter[];
  readonly zoneOf: ZoneOf;
  /** The voters that an operator or the healer has given up on. */
  readonly writtenOff: readonly Voter[];
  /** The members that have stopped or died. An earlier list may have dropped them. */
  readonly departed: readonly Voter[];
  /** See `VoterTable.isMixed`. */
  readonly isMixed: boolean;
  /** False for a volunteer in an enclave that the roots run. */
  readonly isEligible: (voter: Voter) => boolean;
}

/**
 * Picks the next list, or returns `undefined` if the list should stay. Every node that is ready votes, up to the limit.
 * The votes are spread over the zones. Safety doesn't depend on this choice.
 *
 * A list of even size survives no more failures than the next smaller one. So it drops a voter that is away, or else
 * keeps a departed voter as its tie-breaker. Either way, every group that was a majority before still is one.
 */
export function nextElectors(list: Electors, everybody: Roll): Electors | undefined {
  const roll = withoutOverdue(withoutVolunteers(list, everybody));
  const { staying, away, joining, writtenOff, isMixed, zoneOf } = roll;
  const newcomers = without(joining, away);
  const chosen = [...staying, ...without(joining, newcomers)];
  const able = [...chosen];
  for (const node of spread(chosen, newcomers, zoneOf)) if (!mustWait(node, able, list, roll)) able.push(node);
  const all = [...able, ...without(away, joining)];
  const voters = all.slice(
    0,
    votersFor(Math.min(sizeAfter(list, able.length, staying.length + away.length), all.length), isMixed),
  );
  const isSame = voters.length === list.voters.length && voters.every((voter) => isIn(list.voters, voter));
  if (isSame) return away.length === 0 ? swapped(voters, roll) : undefined;
  if (able.length < majorityOf(voters.length)) return undefined;
  const [departed] = without([...electorsOf(list), ...roll.departed], [...voters, ...writtenOff]);
  return { voters, tieBreaker: voters.length % 2 === 0 ? departed : undefined };
}

/** Leaves out the volunteers, as soon as enough roots are ready to take over. */
function withoutVolunteers(list: Electors, roll: Roll): Roll {
  const { isEligible } = roll;
  const staying = roll.staying.filter(isEligible);
  const joining = roll.joining.filter(isEligible);
  const volunteers = [...electorsOf(list), ...roll.departed].filter((voter) => !isEligible(voter));
  const writtenOff = [...roll.writtenOff, ...volunteers];
  if (staying.length + joining.length < majorityOf(MIN_TOLERANT_VOTERS)) return { ...roll, writtenOff };
  return { ...roll, staying, joining, away: roll.away.filter(isEligible), writtenOff };
}

/** Drops the overdue voters while most voters run. The list stays large enough to survive a failure once they return. */
function withoutOverdue(roll: Roll): Roll {
  const { staying, away, overdue } = roll;
  if (staying.length <= away.length) return roll;
  const spare = Math.max(0, staying.length + away.length - MIN_TOLERANT_VOTERS);
  return { ...roll, away: without(away, away.filter((voter) => isIn(overdue, voter)).slice(0, spare)) };
}

/**
 * Whether the node must wait because its vote would give its zone the majority. The voter that had the vote may only be
 * restarting.
 */
function mustWait(node: Voter, chosen: readonly Voter[], list: Electors, { steady, zoneOf }: Roll): boolean {
  const electors = electorsOf(list);
  const most = majorityOf(MAX_VOTERS);
  const isSpread =
    electors.length === MAX_VOTERS && electors.every((each) => votersInZoneOf(each, electors, zoneOf) < most);
  return isSpread && votersInZoneOf(node, chosen, zoneOf) + 1 >= most && !isIn(steady, node);
}

/**
 * Returns the size of the next list.
 *
 * @param able the number of running nodes that can vote
 * @param kept the number of current voters that haven't left, including dead ones
 */
function sizeAfter({ voters }: Electors, able: number, kept: number): number {
  if (able >= kept) return able;
  if (able >= majorityOf(kept)) return kept % 2 === 0 ? kept - 1 : kept;
  // If voters go, the running ones must remain a majority. Otherwise the list could never change again.
  return kept < voters.length ? Math.max(0, 2 * able - 1) : kept;
}

/** Replaces one voter of the fullest zone, if that improves the spread. The first voters stay longest. */
function swapped(voters: readonly Voter[], { steady, zoneOf }: Roll): Electors | undefined {
  const [better] = spread(voters, improving(voters, steady, zoneOf), zoneOf);
  const counts = voters.map((voter) => votersInZoneOf(voter, voters, zoneOf));
  return better && { voters: [...voters.toSpliced(counts.lastIndexOf(Math.max(...counts)), 1), better] };
}

/**
 * Returns the candidates whose zone has at least two votes fewer than the fullest. Any other swap would gain nothing.
 */
export function improving(voters: readonly Voter[], candidates: readonly Voter[], zoneOf: ZoneOf): readonly Voter[] {
  const most = Math.max(...voters.map((voter) => votersInZoneOf(voter, voters, zoneOf)));
  return candidates.filter((candidate) => votersInZoneOf(candidate, voters, zoneOf) <= most - 2);
}

/** Picks up to `MAX_VOTERS` candidates, each from the zone with the fewest votes so far. Ties keep their order. */
export function spread(chosen: readonly Voter[], candidates: readonly Voter[], zoneOf: ZoneOf): readonly Voter[] {
  const all = [...chosen];
  const left = [...candidates];
  while (left.length > 0 && all.length < chosen.length + MAX_VOTERS) {
    const counts = left.map((candidate) => votersInZoneOf(candidate, all, zoneOf));
    all.push(...left.splice(counts.indexOf(Math.min(...counts)), 1));
  }
  return all.slice(chosen.length);
}

/** Returns the number of voters in the node's zone. */
function votersInZoneOf(node: Voter, voters: readonly Voter[], zoneOf: ZoneOf): number {
  const zone = zoneOf(node);
  return voters.filter((voter) => zoneOf(voter) === zone).length;
}

/** Whether every group of nodes that can elect a list before the change can still do so afterwards. */
export function keepsMajorities(before: Electors, next: Electors): boolean {
  const old = electorsOf(before);
  const electors = electorsOf(next);
  return majorityOf(old.length) - without(old, electors).length >= majorityOf(electors.length);
}

function without(voters: readonly Voter[], others: readonly Voter[]): readonly Voter[] {
  return voters.filter((voter) => !others.some((other) => isSameNode(voter, other)));
}
