import { MAX_TOKEN_TEXT_BYTES } from '../../basics/limits.js';
import { LIFETIME_FORM } from '../../config/value-types.js';
import { parseLifetime } from '../../contract/http-api.js';
import { JOIN_PATH, JOIN_TOKEN_PATH } from '../../network/envelope/paths.js';
import { replyJson, replyText } from '../../network/http/replies.js';
import { flagIn } from '../../network/http/request-target.js';
import type { JoinAnswer, TokenAnswer } from '../../operations/invitations.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import type { JoinToken } from '../client/answers.js';
import { replyToBadBody } from '../data/data-routes.js';
import type { AdminParts, AdminRequest, AdminRoutes } from './admin-routes.js';

const JOIN_STATUS: Readonly<Record<Exclude<JoinAnswer['kind'], 'joined' | 'attached'>, number>> = {
  'bad-token': 400,
  'has-members': 409,
  'cannot-join': 409,
  refused: 409,
  'no-answer': 504,
};

/** Admin routes to create a join token and to join a cluster with one. */
export function invitationRoutes({ core: { invitations }, bodies }: AdminParts): AdminRoutes {
  const create = ({ res, query }: AdminRequest): void => {
    const ttl = ttlIn(query);
    const once = flagIn(query, 'once');
    if (!ttl.ok) return replyText(res, 400, ttl.detail ?? 'Bad request');
    if (!once.ok) return replyText(res, 400, once.detail ?? 'Bad request');
    const answer = invitations.create({ once: once.value, ...(ttl.value && { ttlMs: ttl.value * 1000 }) });
    if (answer.kind !== 'created') return replyText(res, answer.kind === 'bad-ttl' ? 400 : 409, answer.detail);
    replyJson(res, 200, tokenJson(answer));
  };
  /** The request body is the join token. */
  const join = async ({ req, res }: AdminRequest): Promise<void> => {
    const body = await bodies.read(req, MAX_TOKEN_TEXT_BYTES, 'clients');
    if (!body.ok) return replyToBadBody(res, body.reason, MAX_TOKEN_TEXT_BYTES);
    const answer = await invitations.accept(body.bytes.toString());
    if (answer.kind === 'joined') return replyJson(res, 200, { status: 'joined', members: answer.members });
    if (answer.kind === 'attached') return replyJson(res, 200, { status: 'attached' });
    replyText(res, JOIN_STATUS[answer.kind], answer.detail);
  };
  return { [JOIN_TOKEN_PATH]: { GET: create }, [JOIN_PATH]: { POST: join } };
}

function ttlIn(query: string): Parsed<number | undefined> {
  const text = new URLSearchParams(query).getAll('ttl').join();
  if (text === '') return accept(undefined);
  const seconds = parseLifetime(text);
  return seconds === undefined ? refuse(`Invalid ttl ${quoted(text)}: expected ${LIFETIME_FORM}`) : accept(seconds);
}

function tokenJson({ token, enclave, expiresMs, once }: Extract<TokenAnswer, { readonly kind: 'created' }>): JoinToken {
  return { token, enclave, expires_at: new Date(expiresMs).toISOString(), once };
}
