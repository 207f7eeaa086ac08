import { GROUPS_PATH } from '../../network/envelope/paths.js';
import { replyJson, replyText } from '../../network/http/replies.js';
import type { GroupPlan, GroupReport } from '../../operations/healing/cluster-groups.js';
import { quoted } from '../../runtime/text.js';
import type { ClusterGroup, ClusterGroupPlan } from '../client/answers.js';
import type { AdminParts, AdminRequest, AdminRoutes } from './admin-routes.js';

/** Admin routes to inspect manager groups and to pause or resume healing. */
export function groupRoutes({ core: { groups }, relay }: AdminParts): AdminRoutes {
  const unknown = ({ res, id }: AdminRequest): void => {
    const known = groups.all().map((group) => quoted(group.name));
    const others = known.length === 0 ? 'there are no groups' : `known groups: ${known.join(', ')}`;
    replyText(res, 404, `Group ${quoted(id)} not found; ${others}`);
  };
  const report = (request: AdminRequest): void => {
    const group = groups.all().find(({ name }) => name === request.id);
    return group === undefined ? unknown(request) : replyJson(request.res, 200, groupJson(group));
  };
  const order = async (request: AdminRequest, what: 'pause' | 'resume'): Promise<void> => {
    if (relay.isNeededForGroup(request.id)) return relay.pass(request.req, request.res);
    return (await groups[what](request.id)) ? report(request) : unknown(request);
  };
  return {
    [GROUPS_PATH]: { READ: ({ res }) => replyJson(res, 200, groups.all().map(groupJson)) },
    [`${GROUPS_PATH}/{name}/plan`]: {
      READ(request) {
        if (relay.isNeededForGroup(request.id)) return relay.pass(request.req, request.res);
        const plan = groups.plan(request.id);
        return plan === undefined ? unknown(request) : replyJson(request.res, 200, planJson(plan));
      },
    },
    [`${GROUPS_PATH}/{name}/pause`]: { POST: (request) => order(request, 'pause') },
    [`${GROUPS_PATH}/{name}/resume`]: { POST: (request) => order(request, 'resume') },
    [`${GROUPS_PATH}/{name}`]: { READ: report },
  };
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
