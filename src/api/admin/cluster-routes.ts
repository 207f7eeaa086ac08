// Admin routes to inspect, remove and drain nodes, and to follow those operations.

import { MAX_ID_BYTES } from '../../basics/limits.js';
import { isName } from '../../basics/text.js';
import { OPERATIONS_PATH, pathSegment } from '../../network/envelope/paths.js';
import { jsonReply, REMOVED_REPLY, type Reply, textReply } from '../../network/http/replies.js';
import { flagIn, percentDecode } from '../../network/http/request-target.js';
import type { NodeReport, RemovalAnswer } from '../../operations/operations.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import type { Operation } from '../../wire/message.js';
import { valid } from '../calls/refusals.js';
import type { RouteRequest } from '../calls/route-request.js';
import type { ClusterNode } from '../client/answers.js';
import { placeOf } from '../events/member-events.js';
import { vitalsOf } from '../status/vitals.js';
import type { AdminParts } from './admin-parts.js';
import { operationJson } from './migration-routes.js';

export async function listNodes({ core }: AdminParts): Promise<Reply> {
  const reports = await core.operations.nodes();
  return jsonReply(200, { nodes: reports.map(nodeJson) });
}

export async function showNode({ core }: AdminParts, { subject: id }: RouteRequest): Promise<Reply> {
  const report = await core.operations.node(id);
  return report === undefined ? textReply(404, unknownNode(id)) : jsonReply(200, nodeJson(report));
}

export async function removeNode(parts: AdminParts, request: RouteRequest): Promise<Reply | undefined> {
  const { subject: id, query } = request;
  const answer = await parts.core.operations.remove(id, { force: valid(flagIn(query, 'force')) });
  if (answer.kind === 'accepted') return acceptedReply(parts, answer.operation);
  if (answer.kind === 'needs-root') return parts.relay.pass(request, { subject: id });
  if (answer.kind === 'outside') return REMOVED_REPLY;
  if (answer.kind === 'already-removed') return jsonReply(200, { status: 'already_removed' });
  return textReply(...whyNotRemoved(id, answer));
}

export async function drain(parts: AdminParts, { query }: RouteRequest): Promise<Reply> {
  const { operations } = parts.core;
  const waits = valid(flagIn(query, 'wait'));
  const operation = operations.drain();
  if (!waits) return acceptedReply(parts, operation);
  return jsonReply(200, operationJson(parts, await operations.drained));
}

export function listOperations(parts: AdminParts): Reply {
  return jsonReply(200, { tasks: parts.core.operations.all().map((each) => operationJson(parts, each)) });
}

export async function showOperation(parts: AdminParts, request: RouteRequest): Promise<Reply> {
  const id = request.subject;
  const relayed = await parts.relay.follow(request, id);
  if (relayed !== undefined) return relayed;
  const operation = parts.core.operations.get(id);
  if (operation === undefined) return textReply(404, `Operation ${quoted(id)} not found`);
  return jsonReply(200, operationJson(parts, operation));
}

function acceptedReply(parts: AdminParts, operation: Operation): Reply {
  const location = `${OPERATIONS_PATH}/${pathSegment(operation.id)}`;
  return jsonReply(202, operationJson(parts, operation), ['Location', location]);
}

/** Decodes an id from a path. Like a key, an id may contain slashes, percent-encoded or not. */
export function parseId(encoded: string): Parsed<string> {
  const id = percentDecode(encoded);
  if (id === undefined) return refuse('Invalid id: must be percent-encoded UTF-8');
  return isName(id) ? accept(id) : refuse(`Invalid id: must be 1 to ${MAX_ID_BYTES} bytes of printable UTF-8`);
}

const NOT_REMOVABLE =
  'It cannot be removed, because the cluster secret makes it an administrator. ' +
  'Stop it, or set a new secret on all other nodes. For access that you can revoke, give it only a client token';

function unknownNode(id: string): string {
  return `Node ${quoted(id)} not found`;
}

function whyNotRemoved(
  id: string,
  answer: Exclude<RemovalAnswer, { readonly kind: 'accepted' | 'already-removed' | 'outside' }>,
): readonly [status: number, text: string] {
  switch (answer.kind) {
    case 'alive':
      return [409, `The node may be alive (${answer.detail}). Use force=true to remove it anyway`];
    case 'below-quorum': {
      const { enclave, unit, live, needed } = answer;
      const left = `${live} live ${unit}${live === 1 ? '' : 's'}, but a majority is ${needed}`;
      const risk = `The other ${unit}s may still be running behind a partition`;
      return [
        409,
        `Removing ${quoted(id)} would leave enclave ${quoted(enclave)} with ${left}. ${risk}. Use force=true to remove it anyway`,
      ];
    }
    case 'attached':
      return [400, `${quoted(id)} is attached to ${quoted(answer.parent)}. ${NOT_REMOVABLE}`];
    case 'self':
      return [400, 'A node cannot remove itself: drain it with POST /v1/cluster/drain instead'];
    default:
      return [404, unknownNode(id)];
  }
}

function nodeJson({ answer, ...report }: NodeReport): ClusterNode {
  return {
    ...placeOf(report),
    state: report.state,
    incarnation: report.incarnation,
    last_heard_ms: report.silentMs,
    failed_probes: report.strikes,
    role: answer?.role,
    children: answer?.children,
    version: answer?.version,
    zone: report.zone,
    voter: report.isVoter,
    root: report.isRoot,
    ...vitalsOf(answer, report.state === 'alive' && answer === undefined, report.roundTripMs),
    self: report.isSelf,
  };
}
