import { timingSafeEqual } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { Scope } from '../../config/scope.js';
import { TOPOLOGY_PATH } from '../../network/envelope/paths.js';
import { type AccessRefusal, shownToken, unauthorized } from '../../network/http/admin-access.js';
import type { ClientTokens, Permission, TokenHolder } from '../../network/http/client-tokens.js';
import { onceClosed } from '../../network/http/connections.js';
import { replyText } from '../../network/http/replies.js';
import { quoted } from '../../runtime/text.js';
import type { ValueCall } from './value-calls.js';

/** Stands for every client if no token is needed. */
const ANYONE: TokenHolder = { name: 'anyone', may: 'write', scope: Scope.ALL };

const NOBODY: TokenHolder = { name: 'nobody', may: 'ask', scope: new Scope({ keys: [], queues: [] }) };

/** Authorizes client requests by their bearer token. Peer and admin routes have their own checks. */
export class ClientAccess {
  readonly #onChange: () => void;
  readonly #tokens: ClientTokens;
  #revision = 0;
  /**
   * Open responses, or their connections in the fast lane, and the token each was authorized with. Bounded by the number
   * of connections.
   */
  readonly #answers = new Map<ServerResponse | Socket, { readonly token: string; readonly holder: TokenHolder }>();
  /** The last valid token of each connection, so that it isn't hashed again. Cleared when the tokens change. */
  #proven = new WeakMap<Socket, { readonly token: Uint8Array; readonly holder: TokenHolder }>();

  /** @param onChange called after the set of valid tokens has changed */
  constructor(tokens: ClientTokens, onChange: () => void = () => undefined) {
    this.#onChange = onChange;
    this.#tokens = tokens;
    tokens.onChange = () => this.#endWithdrawn();
  }

  /** Whether the router would allow this call on this key. */
  allows(socket: Socket, token: string | undefined, call: ValueCall, key: string): boolean {
    const holder = this.holderOf(token, socket);
    return refusalFor(holder, call.permission) === undefined && holder.scope.whyOutside(call, key) === undefined;
  }

  /**
   * Returns the token's scope if it has the permission. Otherwise sends the error response. The route checks the name
   * once it has decoded it, so a name outside the scope never counts as a guessed token.
   */
  admit(req: IncomingMessage, res: ServerResponse, path: string, permission: Permission): Scope | undefined {
    if (!this.#tokens.areNeeded) return Scope.ALL;
    const token = shownToken(req);
    const refusal = this.whyNotPermitted(token, permission, path, req.socket);
    if (refusal !== undefined) {
      replyText(res, refusal.status, refusal.text, refusal.headers);
      return undefined;
    }
    this.follow(res, token, req.socket);
    onceClosed(res, () => this.unfollow(res));
    return this.holderOf(token, req.socket).scope;
  }

  /** The holder of a missing or invalid token may do nothing. */
  holderOf(token: string | undefined, socket?: Socket): TokenHolder {
    if (!this.#tokens.areNeeded) return ANYONE;
    if (token === undefined) return NOBODY;
    return (socket === undefined ? this.#tokens.holderOf(token) : this.#holderAt(socket, token)) ?? NOBODY;
  }

  /** Whether the token has been revoked, or has lost anything that `former` could do. */
  isNarrowed(token: string | undefined, former: TokenHolder): boolean {
    const { may, scope } = this.holderOf(token);
    return (may !== former.may && may !== 'write') || !scope.covers(former.scope);
  }

  /** Changes whenever the set of valid tokens changes. */
  get revision(): number {
    return this.#revision;
  }

  /** Returns why `token` lacks the permission, or `undefined` if it has it. */
  whyNotPermitted(
    token: string | undefined,
    permission: Permission,
    path?: string,
    socket?: Socket,
  ): AccessRefusal | undefined {
    if (!this.#tokens.areNeeded) return undefined;
    if (token === undefined) return unauthorized('Client token required: send it as Authorization: Bearer TOKEN');
    return refusalFor(this.holderOf(token, socket), permission, path);
  }

  /** Destroys `answer` if the token is revoked or narrowed before `unfollow` is called. */
  follow(answer: ServerResponse | Socket, token: string | undefined, socket: Socket): void {
    if (this.#tokens.areNeeded && token !== undefined)
      this.#answers.set(answer, { token, holder: this.holderOf(token, socket) });
  }

  unfollow(answer: ServerResponse | Socket): void {
    this.#answers.delete(answer);
  }

  /** A proxy sends the tokens of many clients over one connection, so this comparison must take constant time too. */
  #holderAt(socket: Socket, token: string): TokenHolder | undefined {
    const bytes = Buffer.from(token, 'latin1');
    const proven = this.#proven.get(socket);
    if (proven?.token.length === bytes.length && timingSafeEqual(proven.token, bytes)) return proven.holder;
    const holder = this.#tokens.holderOf(token);
    // Copy the bytes, or each connection would keep a whole buffer pool in memory.
    if (holder !== undefined) this.#proven.set(socket, { token: new Uint8Array(bytes), holder });
    return holder;
  }

  /** Closes responses whose token was revoked or narrowed. A stream would otherwise stay open forever. */
  #endWithdrawn(): void {
    this.#revision++;
    this.#proven = new WeakMap();
    for (const [res, { token, holder }] of this.#answers) if (this.isNarrowed(token, holder)) res.destroy();
    this.#onChange();
  }
}

function refusalFor(holder: TokenHolder, permission: Permission, path?: string): AccessRefusal | undefined {
  if (holder === NOBODY) return forbidden('Invalid or revoked client token');
  if (holder.may === 'ask' && path !== TOPOLOGY_PATH)
    return forbidden(`A node’s token is only valid for ${TOPOLOGY_PATH}`);
  if (holder.may === 'write' || permission === 'read') return undefined;
  return forbidden(`The client token of ${quoted(holder.name)} is read-only`);
}

function forbidden(text: string): AccessRefusal {
  return { status: 403, text, headers: [] };
}
