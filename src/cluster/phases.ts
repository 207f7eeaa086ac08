/**
 * Says which of the cluster's parts are running.
 *
 * - `new`: none have started yet.
 * - `member`: all of them.
 * - `attached`: only the watchers, which check this node's address and its event loop. Calls go to a parent.
 * - `handing-off`: an operator has removed this node. It still probes the others, to know who can take its values.
 * - `removed`: the hand-off is over. It still answers requests.
 * - `stopped`: none. The member table is kept.
 */
export type Phase = 'new' | 'member' | 'attached' | 'handing-off' | 'removed' | 'stopped';

export type LifeEvent = 'start' | 'attach' | 'rejoin' | 'removal' | 'handed-off' | 'stop';

/**
 * - `start-parts`: start the member's parts and the watchers. `stop-member-parts` and `stop-watchers` stop each group.
 * - `call-parent`, `call-replicas`: change where reads and writes go.
 * - `resign`: say goodbye to the members, and then forget them.
 * - `come-back`: catch up, and announce an incarnation that outranks the goodbye.
 * - `hand-off`: stop the parts that a removed node doesn't need, and give away the values that no other node has.
 * - `report-handed-off`: log that the operator may stop this node.
 */
export type LifeEffect =
  | 'start-parts'
  | 'stop-member-parts'
  | 'stop-watchers'
  | 'call-parent'
  | 'call-replicas'
  | 'resign'
  | 'come-back'
  | 'hand-off'
  | 'report-handed-off';

interface Step {
  readonly to: Phase;
  /** In the order in which they must run. */
  readonly effects: readonly LifeEffect[];
}

type Steps = Readonly<Partial<Record<LifeEvent, Step>>>;

const START: Step = { to: 'member', effects: ['start-parts'] };

const attach = (to: Phase): Step => ({ to, effects: ['call-parent', 'stop-member-parts', 'resign'] });

// A removal can also arrive in `stopped`, because the port stays open while the node says goodbye. The node then only logs
// its removal: the shutdown has run its own hand-off, so `Repair.giveAll` starts none. The shutdown ends with a second
// `stop`, which leads back to `stopped`.
const IN_ANY_PHASE: Steps = {
  removal: { to: 'handing-off', effects: ['hand-off'] },
  stop: { to: 'stopped', effects: ['stop-member-parts', 'stop-watchers'] },
};

// A removed or stopped node may still find out that it can't be dialled. It attaches then, but can't rejoin.
const TABLE: Readonly<Record<Phase, Steps>> = {
  new: { start: START, attach: attach('attached') },
  member: { attach: attach('attached') },
  attached: { rejoin: { to: 'member', effects: ['call-replicas', 'start-parts', 'come-back'] } },
  'handing-off': {
    'handed-off': { to: 'removed', effects: ['stop-member-parts', 'report-handed-off'] },
    attach: attach('removed'),
  },
  removed: { attach: attach('removed') },
  stopped: { start: START, attach: attach('stopped') },
};

/** An event that neither table lists for the phase is ignored. */
export function nextPhase(phase: Phase, event: LifeEvent): Step {
  return TABLE[phase][event] ?? IN_ANY_PHASE[event] ?? { to: phase, effects: [] };
}
