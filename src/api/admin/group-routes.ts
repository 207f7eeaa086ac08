// Admin routes to inspect manager groups and to pause or resume healing.

import { jsonReply, type Reply, textReply } from '../../network/http/replies.js';
import type { GroupPlan, GroupReport } from '../../operations/healing/cluster-groups.js';
import { quoted } from '../../runtime/text.js';
import type { LaterReply, RouteRequest } from '../calls/route-request.js';
import type { ClusterGroup, ClusterGroupPlan } from '../client/answers.js';
import type { AdminParts } from './admin-parts.js';

export function listGroups({ core }: AdminParts): Reply {
  return jsonReply(200, core.groups.all().map(groupJson));
}

export function showGroup(parts: AdminParts, { subject: name }: RouteRequest): Reply {
  const group = parts.core.groups.all().find((each) => each.name === name);
  return group === undefined ? unknownGroup(parts, name) : jsonReply(200, groupJson(group));
}

export function showPlan(parts: AdminParts, request: RouteRequest): LaterReply {
  const name = request.subject;
  if (parts.relay.isNeededForGroup(name)) return parts.relay.pass(request);
  const plan = parts.core.groups.plan(name);
  return plan === undefined ? unknownGroup(parts, name) : jsonReply(200, planJson(plan));
}

export function pauseGroup(parts: AdminParts, request: RouteRequest): LaterReply {
  return changeHealing(parts, request, 'pause');
}

export function resumeGroup(parts: AdminParts, request: RouteRequest): LaterReply {
  return changeHealing(parts, request, 'resume');
}

async function changeHealing(
  parts: AdminParts,
  request: RouteRequest,
  order: 'pause' | 'resume',
): Promise<Reply | undefined> {
  const name = request.subject;
  if (parts.relay.isNeededForGroup(name)) return parts.relay.pass(request);
  const isKnown = await parts.core.groups[order](name);
  return isKnown ? showGroup(parts, request) : unknownGroup(parts, name);
}

function unknownGroup({ core }: AdminParts, name: string): Reply {
  const known = core.groups.all().map((group) => quoted(group.name));
  const others = known.length === 0 ? 'there are no groups' : `known groups: ${known.join(', ')}`;
  return textReply(404, `Group ${quoted(name)} not found; ${others}`);
}

function groupJson({ name, size, quorum, leader, isPaused, isNew, members }: GroupReport): ClusterGroup {
  return {
    name,
    size,
    quorum,
    leader: leader ?? null,
    paused: isPaused,
    ...(isNew && { waiting: true }),
    members: members.map(({ logicalId, nodeId, state }) => ({ logical_id: logicalId, node_id: nodeId ?? null, state })),
  };
}

function planJson({ name, detail, starts }: GroupPlan): ClusterGroupPlan {
  return {
    name,
    detail,
    starts: starts.map(({ logicalId, by, nodeId, needsConsent, inMs }) => ({
      logical_id: logicalId,
      by: nodeId,
      by_logical_id: by,
      needs_consent: needsConsent,
      in_ms: inMs,
    })),
  };
}
