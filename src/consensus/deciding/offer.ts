// The shortcut that decides in one round. A voter usually knows its key's last decision already, so it offers the
// change without asking for promises first. The other voters take the offer only if they know nothing newer.

import { compareReadings, isShareable } from '../../basics/version.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { MIN_FORMER } from '../../wire/votes.js';
import { replacedLockMs } from '../memory/replaced-locks.js';
import { needsVote, type ProposalResult } from './proposal.js';
import { type Again, type Change, type ProposalState, presentOf } from './proposal-state.js';
import { Receipts } from './receipts.js';

/** On more voters, the two promises of an offer are no majority, and a new voter could miss their fence. */
const MAX_VOTERS_FOR_LOCK_OFFERS = 3;

/** Returns `undefined`, having sent nothing, if the proposal needs a full attempt. */
export function offer(state: ProposalState): Promise<ProposalResult | Again> | undefined {
  const { ports, polls, key, proposal } = state;
  if (!polls.takesOffers || needsVote(proposal)) return undefined;
  const { decided: last, held, isDecided, fenceMs } = ports.registers.look(key);
  if (last ? !isDecided : held && isShareable(held.version)) return undefined;
  const newest = last ?? held;
  if (replacedLockMs(last, newest, ports.clock.nowMs()) > 0) return undefined;
  const present = presentOf(ports, key, newest, proposal);
  // After a jump of cluster time, a stored lease may look older than it is. But voters keep a lease's register, and
  // decline an offer that lacks its history.
  if (present === 'no-bytes') return undefined;

  const receipts = new Receipts(last, ports.clock.clusterMs());
  const plan = proposal.plan(present, 0, receipts);
  if (!state.isChange(plan, present !== undefined)) return undefined;
  const offersLock = plan !== 'nothing' && plan.isLock === true;
  if (offersLock && state.voterCount > MAX_VOTERS_FOR_LOCK_OFFERS) return undefined;
  return send(state, { newest, present, plan, receipts }, fenceMs, newest !== last || undefined);
}

/** @param isFromStore set if the change replaces a stored entry for which this voter has no register */
function send(
  state: ProposalState,
  change: Change,
  fenceMs: number | undefined,
  isFromStore: true | undefined,
): Promise<ProposalResult | Again> | undefined {
  const { ports, polls, key, proposal } = state;
  const { newest, present, receipts } = change;
  const now = { ms: ports.clock.clusterMs(), logical: 0 };
  const least = state.leastAfter(newest);
  const ballot = state.ballotAbove(compareReadings(least, now) > 0 ? least : now);
  // Voters take offers only while nobody competes, so a short history is enough.
  const { decided, keepsExpiry } = state.acceptStep(ballot, change, MIN_FORMER, fenceMs);
  const replacesValue = present !== undefined;
  const step = { kind: 'offer', key, ballot, decided, keepsExpiry, replacesValue, isFromStore, fenceMs } as const;
  // Checked after the ballot is chosen, because the process can freeze between any two lines.
  if (ports.clock.isPast(proposal.untilMs)) return undefined;
  const isLarge = (decided.bytes?.byteLength ?? 0) > LARGE_VALUE_BYTES;
  if (isShareable(ballot) || state.isTooLong(decided) || isLarge) return undefined;

  const { list } = polls;
  return polls.offer(step)?.then((outcome) => {
    if (outcome.kind === 'majority' && state.isMajority(outcome, list)) return state.win(step, change, outcome.holders);
    if (outcome.kind !== 'void') state.ownValues.add({ decided, former: present, receipts });
    return 'at-once';
  });
}
