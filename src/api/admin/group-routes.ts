import type { IncomingMessage, ServerResponse } from 'node:http';
import { isRead, READ_METHODS, replyJson, replyMethodNotAllowed, replyText } from '../../network/http/replies.js';
import type { GroupPlan, GroupReport, Groups } from '../../operations/healing/cluster-groups.js';
import { quoted } from '../../runtime/text.js';
import type { ClusterGroup, ClusterGroupPlan } from '../client/answers.js';
import type { RootRelay } from './root-relay.js';

/**
 * Admin routes to inspect manager groups and to pause or resume healing. `ClusterRoutes` has already checked access.
 */
export class GroupRoutes {
  readonly #groups: Groups;
  readonly #relay: RootRelay;

  constructor(groups: Groups, relay: RootRelay) {
    this.#relay = relay;
    this.#groups = groups;
  }

  list(req: IncomingMessage, res: ServerResponse): void {
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    replyJson(res, 200, this.#groups.all().map(groupJson));
  }

  one(req: IncomingMessage, res: ServerResponse, name: string): void {
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    this.#report(res, name);
  }

  async plan(req: IncomingMessage, res: ServerResponse, name: string): Promise<void> {
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    if (this.#relay.isNeededForGroup(name)) return this.#relay.pass(req, res);
    const plan = this.#groups.plan(name);
    if (plan === undefined) return this.#unknown(res, name);
    replyJson(res, 200, planJson(plan));
  }

  async order(req: IncomingMessage, res: ServerResponse, name: string, order: 'pause' | 'resume'): Promise<void> {
    if (req.method !== 'POST') return replyMethodNotAllowed(res, 'POST, OPTIONS');
    if (this.#relay.isNeededForGroup(name)) return this.#relay.pass(req, res);
    if (!(await this.#groups[order](name))) return this.#unknown(res, name);
    this.#report(res, name);
  }

  #report(res: ServerResponse, name: string): void {
    const group = this.#groups.all().find((known) => known.name === name);
    if (group === undefined) return this.#unknown(res, name);
    replyJson(res, 200, groupJson(group));
  }

  #unknown(res: ServerResponse, name: string): void {
    const known = this.#groups.all().map((group) => quoted(group.name));
    const others = known.length === 0 ? 'there are no groups' : `known groups: ${known.join(', ')}`;
    replyText(res, 404, `Group ${quoted(name)} not found; ${others}`);
  }
}

function groupJson({ name, size, quorum, leader, isPaused, members }: GroupReport): ClusterGroup {
  return {
    name,
    size,
    quorum,
    leader: leader ?? null,
    paused: isPaused,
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
