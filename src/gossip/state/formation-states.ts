/**
 * A node's relationship to its cluster.
 *
 * - `seeking`: it has just started and doesn't know its cluster.
 * - `returning`: it has just started, and its data directory identifies its cluster.
 * - `provisional`: it started a cluster because it found none, and most of its seeds haven't joined yet.
 * - `member`: it is in a cluster and can reach a majority of the members.
 * - `minority`: it is in a cluster and can reach at most half of the members.
 * - `unattached`: it accepts no inbound connections and hasn't had a parent yet.
 * - `transient`: it accepts no inbound connections. From here on, the tree keeps it attached.
 */
export const FORMATION_STATES = [
  'seeking',
  'returning',
  'provisional',
  'member',
  'minority',
  'unattached',
  'transient',
] as const;
export type FormationState = (typeof FORMATION_STATES)[number];

/**
 * - `recalled`: the node's seeds have changed and lead to no cluster, so it falls back on its data directory.
 * - `arrived`: the node met a settled node in its enclave.
 * - `started`: the node started a cluster or enclave, because none can exist yet or an operator requested it.
 * - `confirmed`: the cluster that it started has gained other members, including most of the seeds.
 * - `switched`: it adopted the identity of another cluster.
 * - `found-enclave`: it was alone in its enclave and met a node that had already settled.
 * - `majority-lost`, `majority-regained`: the share of members that it can reach has changed.
 * - `undialable`: other nodes can't dial it, or it can't dial them.
 * - `dialable`: a later check has shown that they can.
 * - `attached`: a parent accepted it.
 */
export const FORMATION_EVENTS = [
  'recalled',
  'arrived',
  'started',
  'confirmed',
  'switched',
  'found-enclave',
  'majority-lost',
  'majority-regained',
  'undialable',
  'dialable',
  'attached',
] as const;
export type FormationEvent = (typeof FORMATION_EVENTS)[number];

/**
 * - `settle`: announce that this node has found its cluster, and release the writes that were held back.
 * - `catch-up`: sync with the enclave again before reporting ready.
 * - `attach`: stop being a member and look for a parent.
 * - `rejoin`: leave the parent and look for the cluster as a member.
 */
export type FormationAction = 'settle' | 'catch-up' | 'attach' | 'rejoin';

export interface FormationTransition {
  readonly to: FormationState;
  readonly action?: FormationAction;
}

/** The transitions out of one state. Unlisted events are ignored. */
type FormationTransitions = Readonly<Partial<Record<FormationEvent, FormationTransition>>>;

const STARTING: FormationTransitions = {
  arrived: { to: 'member', action: 'settle' },
  started: { to: 'provisional', action: 'settle' },
  undialable: { to: 'unattached', action: 'attach' },
};

const TO_TRANSIENT: FormationTransition = { to: 'transient', action: 'attach' };

const REJOIN: FormationTransition = { to: 'seeking', action: 'rejoin' };

const TABLE: Readonly<Record<FormationState, FormationTransitions>> = {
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

export function formationTransition(state: FormationState, event: FormationEvent): FormationTransition {
  return TABLE[state][event] ?? { to: state };
}

/** Whether a node in this state has found its cluster. The node isn't ready until it has. */
export function isSettled(state: FormationState): boolean {
  return state !== 'seeking' && state !== 'returning' && state !== 'unattached';
}
