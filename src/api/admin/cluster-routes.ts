import type { IncomingMessage, ServerResponse } from 'node:http';
import { MAX_ID_BYTES } from '../../basics/limits.js';
import { isName } from '../../basics/text.js';
import { DRAIN_PATH, NODES_PATH, OPERATIONS_PATH, pathSegment } from '../../network/envelope/paths.js';
import { AdminAccess } from '../../network/http/admin-access.js';
import { isRead, replyJson, replyMethodNotAllowed, replyRemoved, replyText } from '../../network/http/replies.js';
import { flagIn, percentDecode, type RequestTarget } from '../../network/http/request-target.js';
import type { NodeReport, RemovalAnswer } from '../../operations/operations.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import type { Operation } from '../../wire/message.js';
import { valid } from '../calls/refusals.js';
import type { ClusterNode } from '../client/answers.js';
import { placeOf } from '../events/member-events.js';
import { vitalsOf } from '../status/vitals.js';
import type { AdminParts, AdminRoutes } from './admin-routes.js';
import { groupRoutes } from './group-routes.js';
import { invitationRoutes } from './invitation-routes.js';
import { migrationRoutes, operationJson } from './migration-routes.js';
import { rolloutRoutes } from './rollout-routes.js';
import { rootListRoutes } from './root-list-routes.js';

/** The admin API, with which operators inspect and manage the cluster. This class checks access for every request. */
export class ClusterRoutes {
  readonly #routes;
  readonly #access: AdminAccess;

  constructor(parts: AdminParts, adminToken: string | undefined, loopbackUrl?: () => string | undefined) {
    this.#access = new AdminAccess(adminToken, loopbackUrl);
    const tables = [
      nodeRoutes,
      rolloutRoutes,
      rootListRoutes,
      invitationRoutes,
      groupRoutes,
      migrationRoutes,
      operationRoutes,
    ];
    this.#routes = tables
      .flatMap((table) => Object.entries(table(parts)))
      .map(([route, methods]) => ({ route, pattern: patternOf(route), methods }));
  }

  /** All routes, with path parameters in braces. */
  get paths(): readonly string[] {
    return this.#routes.map(({ route }) => route);
  }

  async handle(req: IncomingMessage, res: ServerResponse, { path, query }: RequestTarget): Promise<void> {
    const refusal = this.#access.whyNotAdmin(req);
    // Dropping Origin suppresses the CORS headers, so other web pages can't read the response.
    delete req.headers.origin;
    if (refusal !== undefined) return replyText(res, refusal.status, refusal.text, refusal.headers);
    const { pattern, methods } = this.#routes.find((route) => route.pattern.test(path)) ?? {};
    if (methods === undefined) return replyText(res, 404, 'Not found');
    const encoded = pattern?.exec(path)?.[1];
    const id = encoded === undefined ? '' : valid(idOf(encoded));
    const handler = (isRead(req) && methods.READ) || methods[req.method as keyof typeof methods];
    if (handler !== undefined) return handler({ req, res, query, id });
    replyMethodNotAllowed(res, [...Object.keys(methods), 'OPTIONS'].join(', ').replace('READ', 'GET, HEAD'));
  }
}

function nodeRoutes(parts: AdminParts): AdminRoutes {
  const { operations } = parts.core;
  const accepted = (res: ServerResponse, operation: Operation): void =>
    replyJson(res, 202, operationJson(parts, operation), [
      'Location',
      `${OPERATIONS_PATH}/${pathSegment(operation.id)}`,
    ]);
  return {
    [NODES_PATH]: { READ: async ({ res }) => replyJson(res, 200, { nodes: (await operations.nodes()).map(nodeJson) }) },
    [`${NODES_PATH}/{id}`]: {
      async READ({ res, id }) {
        const report = await operations.node(id);
        if (report === undefined) return replyText(res, 404, unknownNode(id));
        replyJson(res, 200, nodeJson(report));
      },
      async DELETE({ req, res, query, id }) {
        const answer = await operations.remove(id, { force: valid(flagIn(query, 'force')) });
        if (answer.kind === 'accepted') return accepted(res, answer.operation);
        if (answer.kind === 'needs-root') return parts.relay.pass(req, res, { subject: id });
        if (answer.kind === 'outside') return replyRemoved(res);
        if (answer.kind === 'already-removed') return replyJson(res, 200, { status: 'already_removed' });
        replyText(res, ...whyNotRemoved(id, answer));
      },
    },
    [DRAIN_PATH]: {
      async POST({ res, query }) {
        const waits = valid(flagIn(query, 'wait'));
        const operation = operations.drain();
        if (!waits) return accepted(res, operation);
        replyJson(res, 200, operationJson(parts, await operations.drained));
      },
    },
  };
}

function operationRoutes(parts: AdminParts): AdminRoutes {
  const { operations } = parts.core;
  return {
    [OPERATIONS_PATH]: {
      READ: ({ res }) => replyJson(res, 200, { tasks: operations.all().map((each) => operationJson(parts, each)) }),
    },
    [`${OPERATIONS_PATH}/{id}`]: {
      async READ({ req, res, id }) {
        if (await parts.relay.follow(req, res, id)) return;
        const operation = operations.get(id);
        if (operation === undefined) return replyText(res, 404, `Operation ${quoted(id)} not found`);
        replyJson(res, 200, operationJson(parts, operation));
      },
    },
  };
}

/** Builds a regex that matches the route and captures its path parameter. */
function patternOf(route: string): RegExp {
  return new RegExp(`^${route.replace(/\{\w+\}/, '(.*)')}$`);
}

/** Decodes an id from a path. Like a key, an id may contain slashes, percent-encoded or not. */
function idOf(encoded: string): Parsed<string> {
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
