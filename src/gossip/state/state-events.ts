import type { HostPort } from '../../basics/address.js';
import type { Tombstone } from '../../wire/message.js';
import { type FormationEvent, formationTransition, isSettled } from './formation-states.js';
import { maySayAbsent, type NodeState } from './node-state.js';

export const STARTING_NODE: NodeState = {
  isDraining: false,
  removal: undefined,
  successor: undefined,
  role: 'member',
  isLearner: false,
  isNonVoting: false,
  cluster: 'seeking',
  awaitsSeeds: false,
  address: 'works',
  majority: 'held',
  isCutOff: false,
  hasCaughtUp: false,
  lacksRoom: false,
  hasMissedWrites: false,
  isBehind: false,
  isCache: false,
  parent: undefined,
  list: 'none',
  isVoteDue: false,
  isVoter: false,
  lacksEarlierValues: false,
  hasJoined: false,
};

/** An event in which one part of the node reports the current value of its fields. */
type Report<Kind, Fields extends keyof NodeState> = { readonly kind: Kind } & Pick<NodeState, Fields>;

/** The comments name the senders. */
export type StateEvent =
  | { readonly kind: 'draining' } // drainAndStop
  | { readonly kind: 'removed'; readonly removal: Tombstone } // UpdateReceiver
  | { readonly kind: 'moved'; readonly successor: HostPort } // MigrationSource
  | { readonly kind: 'formation'; readonly event: FormationEvent } // Formation
  | { readonly kind: 'caught-up' } // CatchUp, Transient
  | Report<'role', 'isLearner' | 'isNonVoting'> // MemberTable
  | Report<'seeds', 'awaitsSeeds'> // Formation
  | Report<'address', 'address'> // AddressWatch
  | Report<'room', 'lacksRoom'> // Repair
  | Report<'missed-writes', 'hasMissedWrites'> // MissedWrites
  | Report<'purges', 'isBehind'> // Purges
  | Report<'cache', 'isCache'> // Cache
  | Report<'parent', 'parent' | 'majority' | 'isCutOff'> // Transient
  | Report<'silence', 'isCutOff'> // SilentPeers
  | Report<'voters', 'majority' | 'list' | 'isVoteDue'> // VoterStatus
  | Report<'progress', 'isVoter' | 'lacksEarlierValues'>; // RightToVote

/** The only code that changes the record. Returns the same object if the event changes nothing. */
export function nextState(state: NodeState, event: StateEvent): NodeState {
  const changes = changesOf(state, event);
  const fields = Object.keys(changes) as (keyof NodeState)[];
  return fields.every((field) => changes[field] === state[field]) ? state : { ...state, ...changes };
}

function changesOf(state: NodeState, event: StateEvent): Partial<NodeState> {
  switch (event.kind) {
    case 'draining':
      return { isDraining: true };
    case 'removed':
      return { removal: state.removal ?? event.removal };
    case 'formation':
      return afterFormation(state, event.event);
    case 'caught-up':
      return { hasCaughtUp: isSettled(state.cluster) };
    case 'parent':
      return state.role === 'attached'
        ? { parent: event.parent, majority: event.majority, isCutOff: event.isCutOff }
        : {};
    case 'silence':
      return state.role === 'member' ? { isCutOff: event.isCutOff } : {};
    case 'voters': {
      const { majority, list, isVoteDue } = event;
      const reachesVoters = list !== 'none' && majority === 'held';
      const joins = isSettled(state.cluster) && reachesVoters && !isVoteDue;
      return state.role === 'member' ? { majority, list, isVoteDue, hasJoined: state.hasJoined || joins } : {};
    }
    default: {
      const { kind: _, ...fields } = event;
      return fields;
    }
  }
}

function afterFormation(state: NodeState, event: FormationEvent): Partial<NodeState> {
  const { to: cluster, action } = formationTransition(state.cluster, event);
  switch (action) {
    case 'settle':
      return { cluster, awaitsSeeds: false };
    case 'attach':
      // Whatever it lacked as a member, it lacks until it has copied from a parent.
      return {
        cluster,
        awaitsSeeds: false,
        role: 'attached',
        majority: 'lost',
        isCutOff: true,
        hasMissedWrites: !maySayAbsent(state),
      };
    case 'rejoin':
      return { cluster, role: 'member', parent: undefined, hasCaughtUp: false };
    case 'catch-up':
      return { cluster, hasCaughtUp: false };
    default:
      return { cluster };
  }
}
