import { whyNotServing } from '../../gossip/state/node-state.js';
import { jsonReply, type Reply, textReply } from '../../network/http/replies.js';
import { FAULT_TEXT } from '../../omega/root-list.js';
import { within } from '../../ports/timers.js';
import { unreachedBy } from '../status/root-list-report.js';
import type { AdminParts } from './admin-parts.js';

/** Shorter than the commands' default timeout, so that the operator learns what is slow. */
const WAIT_MS = 8000;

const NO_SOURCE = 'This node uses no root list: it has no --omega-domain, --omega-url, --omega-file or --omega-list';
const SLOW = `No source of the root list has answered within ${WAIT_MS / 1000} s. The node keeps trying`;

/** The admin route that makes a node fetch its root list. A volunteer runs it itself, because it needs no authority. */
export async function refreshRoots({ core }: AdminParts): Promise<Reply> {
  const { roots } = core.seeds;
  if (roots === undefined) return textReply(409, NO_SOURCE);
  const before = roots.current();
  const outcome = await within(core.clock, roots.fetch(), WAIT_MS);
  if (outcome === undefined) return textReply(504, SLOW);
  const { failure } = outcome;
  if (failure !== undefined)
    return textReply(502, `No usable root list from ${failure.source}: ${FAULT_TEXT[failure.code]}`);
  const list = roots.current();
  // Such a node has stopped its refresher, so no source was asked.
  if (list === undefined || whyNotServing(core.state.now) !== undefined)
    return textReply(503, 'This node is shutting down, or was removed');
  return jsonReply(200, {
    status: list === before ? 'unchanged' : 'updated',
    expires_unix_seconds: list.expiresS,
    nodes: list.nodes,
    unreached: unreachedBy(core),
  });
}
