import type { IncomingMessage, ServerResponse } from 'node:http';
import type { BodyReader } from '../../network/http/bodies.js';
import type { Core } from '../parts/core.js';
import type { RootRelay } from './root-relay.js';

export interface AdminParts {
  readonly core: Core;
  readonly bodies: BodyReader;
  readonly relay: RootRelay;
  /** How long a migration's target may be down. */
  readonly abortAfterMs: number;
}

/** A request that has passed the admin access check. */
export interface AdminRequest {
  readonly req: IncomingMessage;
  readonly res: ServerResponse;
  readonly query: string;
  /** The value of the route's path parameter. */
  readonly id: string;
}

type AdminHandler = (request: AdminRequest) => void | Promise<void>;

/** The handlers by path and method. The first matching path wins. `READ` stands for GET and HEAD. */
export type AdminRoutes = Readonly<Record<string, Partial<Record<'READ' | 'GET' | 'POST' | 'DELETE', AdminHandler>>>>;
