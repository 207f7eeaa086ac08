import type { IncomingMessage, ServerResponse } from 'node:http';
import { MAX_ID_BYTES } from '../../basics/limits.js';
import { isName } from '../../basics/text.js';
import {
  BEGIN_PATH,
  DRAIN_PATH,
  GROUPS_PATH,
  JOIN_PATH,
  JOIN_TOKEN_PATH,
  MERGE_PATH,
  MIGRATIONS_PATH,
  NEXT_PATH,
  NODES_PATH,
  OPERATIONS_PATH,
  pathSegment,
} from '../../network/envelope/paths.js';
import { AdminAccess } from '../../network/http/admin-access.js';
import {
  isRead,
  READ_METHODS,
  replyJson,
  replyMethodNotAllowed,
  replyRemoved,
  replyText,
} from '../../network/http/replies.js';
import { countMalformed, flagIn, percentDecode, type RequestTarget } from '../../network/http/request-target.js';
import type { NodeReport, Operations, RemovalAnswer } from '../../operations/operations.js';
import type { Metrics } from '../../ports/ports.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import type { Operation } from '../../wire/message.js';
import type { ClusterNode } from '../client/answers.js';
import { vitalsOf } from '../status/vitals.js';
import type { GroupRoutes } from './group-routes.js';
import type { InvitationRoutes } from './invitation-routes.js';
import { type MigrationRoutes, type OperationTiming, operationJson } from './migration-routes.js';
import type { RolloutRoutes } from './rollout-routes.js';
import type { RootRelay } from './root-relay.js';

/** Handles a request. `id` is the value of the route's path parameter. */
type ClusterRouteHandler = (
  req: IncomingMessage,
  res: ServerResponse,
  query: string,
  id: string,
) => void | Promise<void>;

/**
 * The admin API, with which operators inspect and manage the cluster. This class checks admin access for every request
 * and handles nodes, operations and drain itself. It delegates the other paths to their own route classes.
 */
export class ClusterRoutes {
  /** The first matching pattern wins. */
  readonly #routes: readonly {
    readonly route: string;
    readonly pattern: RegExp;
    readonly answer: ClusterRouteHandler;
  }[];
  readonly #timing: OperationTiming;
  readonly #malformed;
  readonly #access: AdminAccess;
  readonly #operations: Operations;
  readonly #relay: RootRelay;

  constructor(
    ports: { readonly timing: OperationTiming; readonly metrics: Metrics },
    { adminToken }: { readonly adminToken?: string | undefined },
    operations: Operations,
    {
      invitations,
      groups,
      migrations,
      rollout,
      relay,
    }: {
      readonly invitations: InvitationRoutes;
      readonly groups: GroupRoutes;
      readonly migrations: MigrationRoutes;
      readonly rollout: RolloutRoutes;
      readonly relay: RootRelay;
    },
  ) {
    this.#timing = ports.timing;
    this.#malformed = countMalformed(ports.metrics);
    this.#access = new AdminAccess(adminToken);
    this.#operations = operations;
    this.#relay = relay;
    const answers: readonly (readonly [string, ClusterRouteHandler])[] = [
      [NODES_PATH, (req, res) => this.#nodes(req, res)],
      [`${NODES_PATH}/{id}`, (req, res, query, id) => this.#node(req, res, id, query)],
      [DRAIN_PATH, (req, res, query) => this.#drain(req, res, query)],
      [NEXT_PATH, (req, res) => rollout.next(req, res)],
      [BEGIN_PATH, (req, res) => rollout.begin(req, res)],
      [MERGE_PATH, (req, res, query) => rollout.merge(req, res, query)],
      [JOIN_TOKEN_PATH, (req, res, query) => invitations.create(req, res, query)],
      [JOIN_PATH, (req, res) => invitations.accept(req, res)],
      [GROUPS_PATH, (req, res) => groups.list(req, res)],
      [`${GROUPS_PATH}/{name}/plan`, (req, res, _, name) => groups.plan(req, res, name)],
      [`${GROUPS_PATH}/{name}/pause`, (req, res, _, name) => groups.order(req, res, name, 'pause')],
      [`${GROUPS_PATH}/{name}/resume`, (req, res, _, name) => groups.order(req, res, name, 'resume')],
      [`${GROUPS_PATH}/{name}`, (req, res, _, name) => groups.one(req, res, name)],
      [MIGRATIONS_PATH, (req, res) => migrations.all(req, res)],
      [`${MIGRATIONS_PATH}/{id}/cancel`, (req, res, _, id) => migrations.cancel(req, res, id)],
      [`${MIGRATIONS_PATH}/{id}`, (req, res, _, id) => migrations.one(req, res, id)],
      [OPERATIONS_PATH, (req, res) => this.#listOperations(req, res)],
      [`${OPERATIONS_PATH}/{id}`, (req, res, _, id) => this.#showOperation(req, res, id)],
    ];
    this.#routes = answers.map(([route, answer]) => ({ route, pattern: patternOf(route), answer }));
  }

  /** All routes, with path parameters in braces. */
  get paths(): readonly string[] {
    return this.#routes.map(({ route }) => route);
  }

  async handle(req: IncomingMessage, res: ServerResponse, { path, query }: RequestTarget): Promise<void> {
    const refusal = this.#access.refusalOf(req);
    // Dropping Origin suppresses the CORS headers, so other web pages can't read the response.
    delete req.headers.origin;
    if (refusal !== undefined) return replyText(res, refusal.status, refusal.text, refusal.headers);
    for (const { pattern, answer } of this.#routes) {
      const match = pattern.exec(path);
      if (match === null) continue;
      const [, encoded] = match;
      if (encoded === undefined) return answer(req, res, query, '');
      const id = idOf(encoded);
      return id.ok ? answer(req, res, query, id.value) : this.#refuse(res, id.detail);
    }
    replyText(res, 404, 'Not found');
  }

  #refuse(res: ServerResponse, fault = 'Bad request'): void {
    this.#malformed.inc();
    replyText(res, 400, fault);
  }

  async #nodes(req: IncomingMessage, res: ServerResponse): Promise<void> {
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    replyJson(res, 200, { nodes: (await this.#operations.nodes()).map(nodeJson) });
  }

  async #node(req: IncomingMessage, res: ServerResponse, id: string, query: string): Promise<void> {
    if (req.method === 'DELETE') return this.#remove(req, res, id, query);
    if (!isRead(req)) return replyMethodNotAllowed(res, 'GET, HEAD, DELETE, OPTIONS');
    const report = await this.#operations.node(id);
    if (report === undefined) return replyText(res, 404, unknownNode(id));
    replyJson(res, 200, nodeJson(report));
  }

  async #remove(req: IncomingMessage, res: ServerResponse, id: string, query: string): Promise<void> {
    const force = flagIn(query, 'force');
    if (!force.ok) return this.#refuse(res, force.detail);
    const answer = await this.#operations.remove(id, { force: force.value });
    if (answer.kind === 'accepted') return this.#accepted(res, answer.operation);
    if (answer.kind === 'needs-root') return this.#relay.pass(req, res, { subject: id });
    if (answer.kind === 'outside') return replyRemoved(res);
    if (answer.kind === 'already-removed') return replyJson(res, 200, { status: 'already_removed' });
    const [status, text] = refusalOf(id, answer);
    replyText(res, status, text);
  }

  #listOperations(req: IncomingMessage, res: ServerResponse): void {
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    replyJson(res, 200, {
      tasks: this.#operations.all().map((operation) => operationJson(this.#timing, operation)),
    });
  }

  async #showOperation(req: IncomingMessage, res: ServerResponse, id: string): Promise<void> {
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    if (await this.#relay.follow(req, res, id)) return;
    const operation = this.#operations.get(id);
    if (operation === undefined) return replyText(res, 404, `Operation ${quoted(id)} not found`);
    replyJson(res, 200, operationJson(this.#timing, operation));
  }

  async #drain(req: IncomingMessage, res: ServerResponse, query: string): Promise<void> {
    if (req.method !== 'POST') return replyMethodNotAllowed(res, 'POST, OPTIONS');
    const wait = flagIn(query, 'wait');
    if (!wait.ok) return this.#refuse(res, wait.detail);
    const operation = this.#operations.drain();
    if (!wait.value) return this.#accepted(res, operation);
    replyJson(res, 200, operationJson(this.#timing, await this.#operations.drained));
  }

  #accepted(res: ServerResponse, operation: Operation): void {
    replyJson(res, 202, operationJson(this.#timing, operation), [
      'Location',
      `${OPERATIONS_PATH}/${pathSegment(operation.id)}`,
    ]);
  }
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

function refusalOf(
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
    id: report.id,
    address: report.address.host,
    http_port: report.address.port,
    enclave: report.enclave,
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
