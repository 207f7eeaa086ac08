import { pause } from '../client/time.js';
import type { Contact, NodeOutage } from './contact.js';
import { explained, interrupted, marked, NO_MAJORITY_MS, needsCluster, runWatched, withWarning } from './outages.js';
import { OwnCopy } from './own-copy.js';
import type { ToolAnswer } from './tool.js';
import {
  isImpatient,
  isPlainRead,
  isPlainStore,
  runTool,
  type ToolCall,
  waitMsOf,
  withWaitUntil,
} from './tool-call.js';

/** How often a call that is held back looks at the node's contact. */
const LOOK_MS = 20;

/** An offline node gets this long to answer by itself. If it can't, it says 503, and the client would retry for 30 s. */
const LOCAL_MS = 1000;

/** A search among many silent candidates can take minutes. Calls that can use the node's own copy wait less. */
const SEARCH_MS = { ownCopy: 3000, cluster: 30_000 } as const;

/** After its parent has lost the majority, a node gets this long to find a better parent before calls fail. */
const MINORITY_MS = 5000;

const INCOMPLETE = 'This node has only a part of the notes, so the cluster may have more keys.';

/** Ends a read that must start again, because the node has gone offline or is back. */
const CONTACT_CHANGED = Symbol('contact changed');

/**
 * Runs a call on a node in this process. If an attached node is offline, the call fails.
 *
 * @param worksOffline lets an offline node read its own copy and keep plain writes in its outbox. The result says so
 */
export async function runOnNode(contact: Contact, call: ToolCall, worksOffline = false): Promise<ToolAnswer> {
  if (!contact.needsParent) return runOnce(contact, call, false);
  contact.checkParent();
  const mayBeLocal = isPlainStore(call)
    ? worksOffline || contact.excusesPending
    : (worksOffline || contact.isWeak) && isPlainRead(call);
  await untilAttached(contact, call, mayBeLocal);
  const endMs = performance.now() + waitMsOf(call);
  for (let attempt = call; ; attempt = withWaitUntil(call, endMs)) {
    try {
      return await runOnce(contact, attempt, mayBeLocal);
    } catch (error) {
      if (error !== CONTACT_CHANGED) throw error;
    }
  }
}

function isOffline(outage: NodeOutage | undefined): outage is NodeOutage {
  return (
    outage?.kind === 'offline' || (outage?.kind === 'searching' && Date.now() - outage.sinceMs >= SEARCH_MS.ownCopy)
  );
}

function runOnce(contact: Contact, call: ToolCall, mayBeLocal: boolean): Promise<ToolAnswer> {
  // A store can't start again, so it accepts a 202 in case the node goes offline meanwhile.
  const isLocal = mayBeLocal && (isPlainStore(call) || isOffline(contact.outage));
  const patienceMs = {
    offline: isLocal || isPlainRead(call) ? LOCAL_MS : 0,
    'no-majority': isImpatient(call) ? NO_MAJORITY_MS : Number.POSITIVE_INFINITY,
  };
  // The patience starts anew with each kind of outage.
  let last = { kind: contact.outage?.kind, sinceMs: 0 };
  const look = (overdueMs: number): void => {
    const { outage } = contact;
    if (outage?.kind !== last.kind) last = { kind: outage?.kind, sinceMs: overdueMs };
    if (mayBeLocal && isPlainRead(call) && isLocal !== isOffline(outage)) throw CONTACT_CHANGED;
    if (outage?.kind !== 'offline' && outage?.kind !== 'no-majority') return;
    if (overdueMs - last.sinceMs >= patienceMs[outage.kind]) throw interrupted(call, outage);
  };
  return runWatched(call, (watched) => runMarked(contact, watched, isLocal), look);
}

async function runMarked(contact: Contact, call: ToolCall, isLocal: boolean): Promise<ToolAnswer> {
  // An outage may end between the read and its result.
  const before = contact.outage;
  const copy = isLocal ? new OwnCopy(contact, call.context) : undefined;
  const acceptsUnconfirmed = (): boolean => {
    const kind = (contact.outage ?? before)?.kind;
    return kind === 'offline' || kind === 'searching' || contact.excusesPending;
  };
  try {
    const answer = await runTool(call, { copy, ...(isLocal && { acceptsUnconfirmed }) });
    if (!isLocal && !contact.isWeak) return answer;
    const result = marked(call, answer, contact.outage ?? before, contact.needsParent);
    return copy?.isIncomplete ? withWarning(result, INCOMPLETE, { incomplete: true }) : result;
  } catch (error) {
    throw explained(error, contact.outage);
  }
}

/** Holds a call back during a reattach. If that fails, the agent knows that the call had no effect. */
async function untilAttached(contact: Contact, call: ToolCall, mayBeLocal: boolean): Promise<void> {
  const endMs = performance.now() + SEARCH_MS.cluster;
  for (let { outage } = contact; outage && blocks(contact, outage, call, mayBeLocal); { outage } = contact) {
    if (!mayEndSoon(outage) || performance.now() >= endMs) throw needsCluster(outage);
    await pause(LOOK_MS, call.context.signal);
  }
}

/** If the agent has asked to wait, its call also waits for a majority. A wait for a note outlasts every outage. */
function blocks({ isWeak }: Contact, { kind }: NodeOutage, call: ToolCall, mayBeLocal: boolean): boolean {
  const waits = waitMsOf(call) > 0;
  if (kind === 'no-majority') return !waits && !(isWeak && (mayBeLocal || call.tool.isReadOnly));
  return kind !== 'catching-up' && !mayBeLocal && !(waits && isPlainRead(call));
}

function mayEndSoon({ kind, sinceMs }: NodeOutage): boolean {
  return kind === 'searching' || (kind === 'no-majority' && Date.now() - sinceMs < MINORITY_MS);
}
