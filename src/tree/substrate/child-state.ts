import { MORE_ROOM_ELSEWHERE, NO_MAJORITY } from '../frame.js';
import { CLOSE, type CloseCode } from '../ports.js';

/**
 * The states of a child's socket.
 *
 * - `waiting`: no hello has arrived yet.
 * - `contesting`: it claims the id of an attached child, which is being pinged.
 * - `attached`: the child was admitted.
 * - `leaving`: the child was asked to leave, and has some time to find another parent.
 * - `closed`: its frames are ignored, though the connection may take a while to close.
 */
export const CHILD_STATES = ['waiting', 'contesting', 'attached', 'leaving', 'closed'] as const;
export type ChildState = (typeof CHILD_STATES)[number];

/**
 * The decision on a socket's first hello.
 *
 * - `admitted`: the child is accepted.
 * - `contested`: an attached child has the same id.
 * - `id-taken`: this node or a live member has the same id.
 * - `still-member`: the child has just stopped being a member, and this node still lists its process as alive.
 * - `foreign`: the child belongs to another cluster.
 * - `at-capacity`: this node has no room left.
 * - `elsewhere`: another member has much more room.
 * - `no-majority`: the child asked for a majority, and this node can't be sure that it has one.
 * - `draining`: this node is shutting down.
 * - `outdated`: the hello's timestamp is too old.
 * - `too-old`: this node doesn't mix with the child's release.
 */
export type AdmissionResult =
  | 'admitted'
  | 'contested'
  | 'id-taken'
  | 'still-member'
  | 'foreign'
  | 'at-capacity'
  | 'elsewhere'
  | 'no-majority'
  | 'draining'
  | 'outdated'
  | 'too-old';

/**
 * The events of a socket. Besides the verdict on its hello, these are:
 *
 * - `hello-again`: a second hello arrived.
 * - `work`: a write or a request arrived.
 * - `talk`: any other frame arrived, including one of an unknown type.
 * - `unreadable`: a frame is malformed or has a bad signature.
 * - `no-hello`: the hello didn't arrive in time.
 * - `rival-alive`: the existing socket with the same id is alive.
 * - `rival-gone`: the existing socket with the same id is unresponsive or closed.
 * - `ousted`: this socket was unresponsive and lost its id to a new one.
 * - `goodbye`: the child is leaving.
 * - `silent`: nothing has arrived for too long.
 * - `overfull`: too much is buffered for the child.
 * - `flooded`: the child sent too many frames or writes.
 * - `drain`: this node is shutting down.
 * - `drain-over`: the child's time to leave has run out.
 * - `ended`: the connection has closed.
 */
export type ChildEvent =
  | AdmissionResult
  | 'hello-again'
  | 'work'
  | 'talk'
  | 'unreadable'
  | 'no-hello'
  | 'rival-alive'
  | 'rival-gone'
  | 'ousted'
  | 'goodbye'
  | 'silent'
  | 'overfull'
  | 'flooded'
  | 'drain'
  | 'drain-over'
  | 'ended';

/** Children match some of these texts (see `OBJECTIONS` in parent-search.ts), so don't change them. */
export type GoodbyeReason =
  | 'id taken'
  | 'still a member'
  | 'of another cluster'
  | 'at capacity'
  | typeof MORE_ROOM_ELSEWHERE
  | typeof NO_MAJORITY
  | 'shutdown'
  | 'too slow'
  | 'too many frames';

/**
 * The actions that an event can trigger.
 *
 * - `refuse`: send a goodbye and close the socket, after a short delay if the child is an upstream node.
 * - `handle`: pass the frame to the listener.
 */
export type ChildAction =
  | { readonly kind: 'welcome' | 'contest' | 'handle' | 'terminate' }
  | { readonly kind: 'goodbye'; readonly reason: GoodbyeReason }
  | { readonly kind: 'close'; readonly code: CloseCode }
  | { readonly kind: 'refuse'; readonly reason: GoodbyeReason; readonly code: CloseCode };

export interface ChildTransition {
  readonly to: ChildState;
  readonly actions: readonly ChildAction[];
}

/** The transitions from one state. Events that aren't listed are ignored. */
type ChildTransitions = Readonly<Partial<Record<ChildEvent, ChildTransition>>>;

const TERMINATED: ChildTransition = { to: 'closed', actions: [{ kind: 'terminate' }] };
const ENDED: ChildTransition = { to: 'closed', actions: [] };
const VIOLATION = closed(CLOSE.policy);
const ID_TAKEN = refused('id taken', CLOSE.policy);

const WAITING: ChildTransitions = {
  admitted: { to: 'attached', actions: [{ kind: 'welcome' }] },
  contested: { to: 'contesting', actions: [{ kind: 'contest' }] },
  'id-taken': ID_TAKEN,
  'still-member': refused('still a member', CLOSE.normal),
  foreign: refused('of another cluster', CLOSE.policy),
  'at-capacity': refused('at capacity', CLOSE.normal),
  elsewhere: refused(MORE_ROOM_ELSEWHERE, CLOSE.normal),
  'no-majority': refused(NO_MAJORITY, CLOSE.normal),
  draining: refused('shutdown', CLOSE.normal),
  outdated: VIOLATION,
  // Such a child would ignore a goodbye with a new reason, but it logs a warning for this close code.
  'too-old': VIOLATION,
  work: VIOLATION,
  talk: VIOLATION,
  unreadable: VIOLATION,
  'no-hello': VIOLATION,
  goodbye: closed(CLOSE.normal),
  flooded: VIOLATION,
  drain: closed(CLOSE.goingAway),
  ended: ENDED,
};

const CONTESTING: ChildTransitions = {
  'hello-again': VIOLATION,
  unreadable: VIOLATION,
  'rival-alive': ID_TAKEN,
  'rival-gone': { to: 'attached', actions: [{ kind: 'welcome' }] },
  goodbye: closed(CLOSE.normal),
  flooded: VIOLATION,
  drain: closed(CLOSE.goingAway),
  ended: ENDED,
};

const ATTACHED: ChildTransitions = {
  'hello-again': VIOLATION,
  work: { to: 'attached', actions: [{ kind: 'handle' }] },
  talk: { to: 'attached', actions: [{ kind: 'handle' }] },
  unreadable: VIOLATION,
  ousted: TERMINATED,
  goodbye: closed(CLOSE.normal),
  silent: TERMINATED,
  'id-taken': ID_TAKEN,
  overfull: farewell('too slow', CLOSE.tryAgainLater),
  flooded: farewell('too many frames', CLOSE.policy),
  drain: { to: 'leaving', actions: [{ kind: 'goodbye', reason: 'shutdown' }] },
  ended: ENDED,
};

const LEAVING: ChildTransitions = {
  // The child may have sent this frame before it read the goodbye.
  work: { to: 'leaving', actions: [{ kind: 'handle' }] },
  unreadable: VIOLATION,
  ousted: TERMINATED,
  goodbye: closed(CLOSE.normal),
  silent: TERMINATED,
  overfull: TERMINATED,
  flooded: VIOLATION,
  'drain-over': closed(CLOSE.goingAway),
  ended: ENDED,
};

const TABLE: Readonly<Record<ChildState, ChildTransitions>> = {
  waiting: WAITING,
  contesting: CONTESTING,
  attached: ATTACHED,
  leaving: LEAVING,
  closed: {},
};

export const CHILD_EVENTS: readonly ChildEvent[] = Object.keys({
  ...WAITING,
  ...CONTESTING,
  ...ATTACHED,
  ...LEAVING,
}) as ChildEvent[];

/** Returns the next state and the actions for an event. See `src/tree/README.md`. */
export function childTransition(state: ChildState, event: ChildEvent): ChildTransition {
  return TABLE[state][event] ?? { to: state, actions: [] };
}

function closed(code: CloseCode): ChildTransition {
  return { to: 'closed', actions: [{ kind: 'close', code }] };
}

function refused(reason: GoodbyeReason, code: CloseCode): ChildTransition {
  return { to: 'closed', actions: [{ kind: 'refuse', reason, code }] };
}

function farewell(reason: GoodbyeReason, code: CloseCode): ChildTransition {
  return {
    to: 'closed',
    actions: [
      { kind: 'goodbye', reason },
      { kind: 'close', code },
    ],
  };
}
