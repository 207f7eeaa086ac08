// How a node finds its cluster, as a pure state machine. `Formation` raises the events and runs the actions.
//
// Say A, B and C start together, each with the other two as seeds:
//
// 1. All are `seeking`. A sees that its seeds are looking for a cluster too, so it starts one and is `provisional`.
// 2. B and C meet A, which has settled, and are `member`s. Most seeds have now joined, so A is a `member` too.
// 3. C restarts with its data directory. It is `returning` until it meets A or B.
// 4. A firewall blocks C's port, so C becomes `transient`. When the port opens, C looks for its cluster again.

/** It is looking for its cluster. A `returning` node knows the cluster's identity, and a `seeking` node may not. */
interface Starting {
  readonly name: 'seeking' | 'returning';
  /** A running cluster has admitted it, so it starts no other. */
  readonly hasMetCluster: boolean;
  /** At some point all its peers were starting too, so it may start an enclave without waiting for others. */
  readonly cameFirst: boolean;
}

/**
 * - `provisional`: it started a cluster because it found none, and most of its seeds haven't joined yet.
 * - `member`: it reaches a majority of the members.
 * - `minority`: it reaches at most half of the members.
 */
interface InCluster {
  readonly name: 'provisional' | 'member' | 'minority';
  readonly hasMetCluster: true;
}

/** It accepts no inbound connections, and hasn't had a parent yet. */
interface Unattached {
  readonly name: 'unattached';
  readonly hasMetCluster: boolean;
}

/** It accepts no inbound connections. From here on, the tree keeps it attached. */
interface Transient {
  readonly name: 'transient';
  readonly hasMetCluster: boolean;
  /** It left a provisional cluster, so it belongs where its seeds are, not with the members that it met. */
  readonly wasProvisional: boolean;
}

/** These facts outlast a change of state, and can have either value in every state. */
interface History {
  readonly hasMetEnclave: boolean;
  /** It has switched clusters, and no member has answered at its own address since. */
  readonly hasJustSwitched: boolean;
}

export type Belonging = (Starting | InCluster | Unattached | Transient) & { readonly history: History };

export type FormationState = Belonging['name'];

export const FIRST_BELONGING: Belonging = {
  name: 'seeking',
  hasMetCluster: false,
  cameFirst: false,
  history: { hasMetEnclave: false, hasJustSwitched: false },
};

export type FormationEvent =
  | 'recalled' // It falls back on the cluster that it belonged to before.
  | 'arrived' // It met a settled node in its enclave.
  | 'started' // It started a cluster or enclave, because none can exist yet or an operator requested it.
  | 'confirmed' // The cluster that it started has gained other members, including most of the seeds.
  | 'switched' // It adopted the identity of another cluster.
  | 'found-enclave' // It met a settled replica. This counts only if it has met no replica before.
  | 'majority-lost'
  | 'majority-regained'
  | 'undialable' // Other nodes can't dial it, or it can't dial them.
  | 'dialable' // A later check has shown that they can.
  | 'attached' // A parent accepted it.
  // The remaining events only record a fact.
  | 'admitted' // A running cluster admitted it, as a member or an attached node.
  | 'came-first' // All its peers are starting too.
  | 'met-seeker' // It met a replica that is still starting.
  | 'verified'; // A member answered at its own address.

/**
 * - `settle`: announce that this node has found its cluster, and release the writes that were held back.
 * - `catch-up`: sync with the enclave again before reporting ready.
 * - `attach`: stop being a member and look for a parent.
 * - `rejoin`: leave the parent and look for the cluster as a member.
 */
export type FormationAction = 'settle' | 'catch-up' | 'attach' | 'rejoin';

interface Transition<State = FormationState> {
  readonly to: State;
  readonly action?: FormationAction;
}

/** The transitions out of one state. Other events leave the node in that state. */
type Transitions = Readonly<Partial<Record<FormationEvent, Transition>>>;

const STARTING: Transitions = {
  arrived: { to: 'member', action: 'settle' },
  started: { to: 'provisional', action: 'settle' },
  undialable: { to: 'unattached', action: 'attach' },
};

const TO_TRANSIENT: Transition = { to: 'transient', action: 'attach' };

const REJOIN: Transition = { to: 'seeking', action: 'rejoin' };

const TABLE: Readonly<Record<FormationState, Transitions>> = {
  seeking: { ...STARTING, recalled: { to: 'returning' } },
  returning: STARTING,
  provisional: {
    confirmed: { to: 'member' },
    switched: { to: 'member', action: 'catch-up' },
    'found-enclave': { to: 'provisional', action: 'catch-up' },
    undialable: TO_TRANSIENT,
  },
  member: {
    'majority-lost': { to: 'minority' },
    'found-enclave': { to: 'member', action: 'catch-up' },
    undialable: TO_TRANSIENT,
  },
  minority: {
    'majority-regained': { to: 'member' },
    switched: { to: 'minority', action: 'catch-up' },
    'found-enclave': { to: 'minority', action: 'catch-up' },
    undialable: TO_TRANSIENT,
  },
  unattached: { attached: { to: 'transient', action: 'settle' }, dialable: REJOIN },
  transient: { dialable: REJOIN },
};

/** What an event adds to the history, in every state. */
const RECORDED: Readonly<Partial<Record<FormationEvent, Partial<History>>>> = {
  'found-enclave': { hasMetEnclave: true },
  'met-seeker': { hasMetEnclave: true },
  switched: { hasJustSwitched: true },
  verified: { hasJustSwitched: false },
};

export function nextBelonging(from: Belonging, event: FormationEvent): Transition<Belonging> {
  if (event === 'found-enclave' && from.history.hasMetEnclave) return { to: from };
  const transition = formationTransition(from.name, event);
  return { ...transition, to: enter(transition.to, from, event) };
}

/** `NodeState` keeps only the name of the state, and follows the same table. */
export function formationTransition(state: FormationState, event: FormationEvent): Transition {
  return TABLE[state][event] ?? { to: state };
}

function enter(name: FormationState, from: Belonging, event: FormationEvent): Belonging {
  const history = { ...from.history, ...RECORDED[event] };
  const kept = { history, hasMetCluster: from.hasMetCluster || event === 'admitted' };
  switch (name) {
    case 'seeking':
    case 'returning':
      return { name, ...kept, cameFirst: isStarting(from) && (from.cameFirst || event === 'came-first') };
    case 'unattached':
      return { name, ...kept };
    case 'transient':
      return { name, ...kept, wasProvisional: from.name === 'provisional' || wasProvisional(from) };
    default:
      return { name, history, hasMetCluster: true };
  }
}

export function isStarting(belonging: Belonging): belonging is Belonging & Starting {
  return belonging.name === 'seeking' || belonging.name === 'returning';
}

export function wasProvisional(belonging: Belonging): boolean {
  return belonging.name === 'transient' && belonging.wasProvisional;
}

/** Whether a node in this state has found its cluster. The node isn't ready until it has. */
export function isSettled(state: FormationState): boolean {
  return state !== 'seeking' && state !== 'returning' && state !== 'unattached';
}
