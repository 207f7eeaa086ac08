import type { IncomingMessage, ServerResponse } from 'node:http';
import { Scope } from '../../config/scope.js';
import { type BodyResult, badBodyReply } from '../../network/http/bodies.js';
import { REMOVED_REPLY, type Reply } from '../../network/http/replies.js';
import type { RequestTarget } from '../../network/http/request-target.js';
import { checkScope } from '../calls/refusals.js';
import type { RouteRequest } from '../calls/route-request.js';
import type { RouteParts } from '../data/route-parts.js';
import type { Route } from './route.js';
import { routeAt } from './route-lookup.js';

/** Ends a request whose body the handler must not get. It has no reply if the client has left. */
export class RejectedBody extends Error {
  readonly reply: Reply | undefined;

  constructor(reply: Reply | undefined) {
    super('the body was rejected');
    this.reply = reply;
  }
}

type BodyParts = Pick<RouteParts, 'core' | 'bodies'>;

/** A request on its way through `Router`, which fills in the fields as the checks pass. */
export class RoutedRequest implements RouteRequest {
  readonly req: IncomingMessage;
  readonly res: ServerResponse;
  readonly path: string;
  readonly query: string;
  readonly route: Route;
  /** The parameter of the path, still percent-encoded. */
  readonly parameter: string | undefined;
  subject = '';
  scope: Scope = Scope.ALL;
  isOutsider = false;
  readonly #parts: BodyParts;

  constructor(parts: BodyParts, req: IncomingMessage, res: ServerResponse, { path, query }: RequestTarget) {
    const { route, parameter } = routeAt(path);
    this.#parts = parts;
    this.req = req;
    this.res = res;
    this.path = path;
    this.query = query;
    this.route = route;
    this.parameter = parameter;
  }

  checkScope(name: string): void {
    const { route } = this;
    if (route.kind !== 'data' || route.names === 'none') throw new Error('the route declares no names');
    checkScope(this.scope, { names: route.names }, name);
  }

  async body(): Promise<Buffer> {
    return this.#bytesOf(await this.#read());
  }

  async bodyIfItFits(): Promise<Buffer | undefined> {
    const result = await this.#read();
    return !result.ok && result.reason === 'too-large' ? undefined : this.#bytesOf(result);
  }

  #read(): Promise<BodyResult> {
    return this.#parts.bodies.read(this.req, this.#maxBytes, this.route.kind === 'peer' ? 'peers' : 'clients');
  }

  #bytesOf(result: BodyResult): Buffer {
    if (!result.ok) throw new RejectedBody(badBodyReply(result.reason, this.#maxBytes));
    // The node may have been removed while the body was arriving. It is then already handing its data over.
    const isRemoved = this.#parts.core.state.now.removal !== undefined;
    if (isRemoved && this.route.kind === 'data' && !this.route.servesAfterRemoval)
      throw new RejectedBody(REMOVED_REPLY);
    return result.bytes;
  }

  /** If a client's body can never fit into this node's memory budget, it gets 413 rather than a 503 to retry. */
  get #maxBytes(): number {
    const { kind, maxBodyBytes = 0 } = this.route;
    return kind === 'peer' ? maxBodyBytes : Math.min(maxBodyBytes, this.#parts.bodies.largestBytes);
  }
}
