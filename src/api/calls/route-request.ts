import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Scope } from '../../config/scope.js';
import type { Reply } from '../../network/http/replies.js';
import type { RequestTarget } from '../../network/http/request-target.js';

/** An HTTP request that has passed the router's checks. */
export interface RouteRequest extends RequestTarget {
  readonly req: IncomingMessage;
  /** For noticing that the client has left, and for adding headers. Only the router sends the response. */
  readonly res: ServerResponse;
  /** The decoded parameter of the path, such as a key or a node's id. Empty if the path has none. */
  readonly subject: string;
  /** The keys and queues that the request's token reaches. */
  readonly scope: Scope;
  /** True for a peer's request from an unknown address, while this node may still attach. */
  readonly isOutsider: boolean;
  /** Ends the request with 403 unless the token reaches this name. The route's `names` says what kind of name it is. */
  checkScope(name: string): void;
  /**
   * Reads the body. Ends the request if the body exceeds the route's `maxBodyBytes`, can't be read, or arrives after
   * the node was removed.
   */
  body(): Promise<Buffer>;
  /** Like `body`, but returns `undefined` if the body is too large. */
  bodyIfItFits(): Promise<Buffer | undefined>;
}

/** What a handler returns. `undefined` means that nothing is left to send, usually because the client has left. */
export type LaterReply = Reply | Promise<Reply | undefined>;
