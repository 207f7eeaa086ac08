/**
 * Where a node belongs.
 *
 * - `seeking`: it has just started and doesn't know its cluster.
 * - `returning`: it has just started, and its data directory names its cluster.
 * - `provisional`: it started a cluster because it found none, and most of its seeds haven't joined yet.
 * - `member`: it is in a cluster and reaches a majority of the members.
 * - `minority`: it is in a cluster and reaches at most half of the members.
 * - `unattached`: it can't be dialled and hasn't had a parent yet.
 * - `transient`: it can't be dialled. The tree keeps it attached from here on.
 */
export const BELONGING_STATES = [
  'seeking',
  'returning',
  'provisional',
  'member',
  'minority',
  'unattached',
  'transient',
] as const;
export type BelongingState = (typeof BELONGING_STATES)[number];

/**
 * - `recalled`: the node's seeds have changed and lead to no cluster, so it falls back on its data directory.
 * - `arrived`: the node met a settled node of its enclave.
 * - `started`: the node starts a cluster or an enclave, because there can be none or an operator said so.
 * - `confirmed`: the cluster that it started now has other members, and most of the seeds are among them.
 * - `switched`: it took the identity of another cluster.
 * - `found-enclave`: it was alone in its enclave and met a node that was settled before.
 * - `majority-lost`, `majority-regained`: the share of members that it reaches has changed.
 * - `undialable`: other nodes can't dial it.
 * - `attached`: a parent accepted it.
 */
export const BELONGING_EVENTS = [
  'recalled',
  'arrived',
  'started',
  'confirmed',
  'switched',
  'found-enclave',
  'majority-lost',
  'majority-regained',
  'undialable',
  'attached',
] as const;
export type BelongingEvent = (typeof BELONGING_EVENTS)[number];

/**
 * - `settle`: tell the members that this node knows its cluster, and release the writes that waited for that.
 * - `catch-up`: compare with the enclave again before reporting ready.
 * - `attach`: stop being a member and look for a parent.
 */
export type BelongingAction = 'settle' | 'catch-up' | 'attach';

export interface BelongingTransition {
  readonly to: BelongingState;
  readonly action?: BelongingAction;
}

/** Events that a row doesn't list change nothing. */
type Row = Readonly<Partial<Record<BelongingEvent, BelongingTransition>>>;

const STARTING: Row = {
  arrived: { to: 'member', action: 'settle' },
  started: { to: 'provisional', action: 'settle' },
  undialable: { to: 'unattached', action: 'attach' },
};

const TO_TRANSIENT: BelongingTransition = { to: 'transient', action: 'attach' };

const TABLE: Readonly<Record<BelongingState, Row>> = {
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
  unattached: { attached: { to: 'transient', action: 'settle' } },
  transient: {},
};

export function belongingTransition(state: BelongingState, event: BelongingEvent): BelongingTransition {
  return TABLE[state][event] ?? { to: state };
}

/** Whether a node in this state knows where it belongs. Until it does, it isn't ready. */
export function isSettled(state: BelongingState): boolean {
  return state !== 'seeking' && state !== 'returning' && state !== 'unattached';
}
