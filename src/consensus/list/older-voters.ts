// Only for 0.10.0, which stores each task under a key of its own. Delete this file with that release.

import { holdsForMajority } from '../../basics/majority.js';
import type { MemberTable } from '../../gossip/peers/member-table.js';
import { PREVIOUS_PROTOCOL } from '../../wire/protocol.js';
import type { Voter } from '../../wire/voter-list.js';
import type { Electors } from './next-list.js';

type Members = Pick<MemberTable, 'get'>;

/** Also holds while the list still names an earlier process of the node. A restart on 0.10.0 must not count as an upgrade. */
export function isOlderVoter({ id }: Pick<Voter, 'id'>, members: Members): boolean {
  return members.get(id)?.protocol === PREVIOUS_PROTOCOL;
}

export function hasOlderVoter({ voters }: Electors, members: Members): boolean {
  return voters.some((voter) => isOlderVoter(voter, members));
}

export function areMostVotersNew({ voters }: Electors, members: Members): boolean {
  return holdsForMajority(voters, (voter) => !isOlderVoter(voter, members));
}

/**
 * Nodes of 0.10.0 send their calls on queues to the first voter, which must be able to read the logs. Returns `undefined`
 * if the list should stay.
 */
export function withNewVotersFirst(list: Electors, members: Members): Electors | undefined {
  const { voters, tieBreaker } = list;
  const isOlder = (voter: Voter): boolean => isOlderVoter(voter, members);
  if (!(voters[0] && isOlder(voters[0]) && areMostVotersNew(list, members))) return undefined;
  return { voters: voters.toSorted((a, b) => Number(isOlder(a)) - Number(isOlder(b))), tieBreaker };
}
