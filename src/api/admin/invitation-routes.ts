import type { IncomingMessage, ServerResponse } from 'node:http';
import { MAX_TOKEN_TEXT_BYTES } from '../../basics/limits.js';
import { parseLifetime } from '../../client/http-api.js';
import { LIFETIME_FORM } from '../../config/value-types.js';
import type { BodyReader } from '../../network/http/bodies.js';
import { replyJson, replyMethodNotAllowed, replyText } from '../../network/http/replies.js';
import { flagIn } from '../../network/http/request-target.js';
import type { Invitations, JoinAnswer, TokenAnswer } from '../../operations/invitations.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import type { JoinToken } from '../client/answers.js';
import { replyToBadBody } from '../data/data-routes.js';

const JOIN_STATUS: Readonly<Record<Exclude<JoinAnswer['kind'], 'joined' | 'attached'>, number>> = {
  'bad-token': 400,
  'has-members': 409,
  'cannot-join': 409,
  refused: 409,
  'no-answer': 504,
};

/** Admin routes to create a join token and to join a cluster with one. `ClusterRoutes` has already checked access. */
export class InvitationRoutes {
  readonly #invitations: Pick<Invitations, 'create' | 'accept'>;
  readonly #bodies: Pick<BodyReader, 'read'>;

  constructor(invitations: Pick<Invitations, 'create' | 'accept'>, bodies: Pick<BodyReader, 'read'>) {
    this.#invitations = invitations;
    this.#bodies = bodies;
  }

  create(req: IncomingMessage, res: ServerResponse, query: string): void {
    if (req.method !== 'GET') return replyMethodNotAllowed(res, 'GET, OPTIONS');
    const ttl = ttlIn(query);
    const once = flagIn(query, 'once');
    if (!ttl.ok || !once.ok) return replyText(res, 400, (ttl.ok ? undefined : ttl.detail) ?? faultOf(once));
    const answer = this.#invitations.create({ once: once.value, ...(ttl.value && { ttlMs: ttl.value * 1000 }) });
    if (answer.kind !== 'created') return replyText(res, answer.kind === 'bad-ttl' ? 400 : 409, answer.detail);
    replyJson(res, 200, tokenJson(answer));
  }

  /** The request body is the join token. */
  async accept(req: IncomingMessage, res: ServerResponse): Promise<void> {
    if (req.method !== 'POST') return replyMethodNotAllowed(res, 'POST, OPTIONS');
    const body = await this.#bodies.read(req, MAX_TOKEN_TEXT_BYTES, 'clients');
    if (!body.ok) return replyToBadBody(res, body.reason, MAX_TOKEN_TEXT_BYTES);
    const answer = await this.#invitations.accept(Buffer.from(body.bytes).toString());
    if (answer.kind === 'joined') return replyJson(res, 200, { status: 'joined', members: answer.members });
    if (answer.kind === 'attached') return replyJson(res, 200, { status: 'attached' });
    replyText(res, JOIN_STATUS[answer.kind], answer.detail);
  }
}

function ttlIn(query: string): Parsed<number | undefined> {
  const text = new URLSearchParams(query).getAll('ttl').join();
  if (text === '') return accept(undefined);
  const seconds = parseLifetime(text);
  return seconds === undefined ? refuse(`Invalid ttl ${quoted(text)}: expected ${LIFETIME_FORM}`) : accept(seconds);
}

function faultOf(parsed: Parsed<unknown>): string {
  return (parsed.ok ? undefined : parsed.detail) ?? 'Bad request';
}

function tokenJson({ token, enclave, expiresMs, once }: Extract<TokenAnswer, { readonly kind: 'created' }>): JoinToken {
  return { token, enclave, expires_at: new Date(expiresMs).toISOString(), once };
}
