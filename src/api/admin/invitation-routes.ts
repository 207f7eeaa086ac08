// Admin routes to create a join token and to join a cluster with one.

import { LIFETIME_FORM } from '../../config/value-types.js';
import { parseLifetime } from '../../contract/http-api.js';
import { jsonReply, type Reply, textReply } from '../../network/http/replies.js';
import { flagIn } from '../../network/http/request-target.js';
import type { JoinAnswer, TokenAnswer } from '../../operations/invitations.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import type { RouteRequest } from '../calls/route-request.js';
import type { JoinToken } from '../client/answers.js';
import type { AdminParts } from './admin-parts.js';

const JOIN_STATUS: Readonly<Record<Exclude<JoinAnswer['kind'], 'joined' | 'attached'>, number>> = {
  'bad-token': 400,
  'has-members': 409,
  'cannot-join': 409,
  refused: 409,
  'no-answer': 504,
};

export function createJoinToken({ core: { invitations } }: AdminParts, { query }: RouteRequest): Reply {
  const ttl = ttlIn(query);
  const once = flagIn(query, 'once');
  if (!ttl.ok) return textReply(400, ttl.detail ?? 'Bad request');
  if (!once.ok) return textReply(400, once.detail ?? 'Bad request');
  const answer = invitations.create({ once: once.value, ...(ttl.value && { ttlMs: ttl.value * 1000 }) });
  if (answer.kind !== 'created') return textReply(answer.kind === 'bad-ttl' ? 400 : 409, answer.detail);
  return jsonReply(200, tokenJson(answer));
}

/** The request body is the join token. */
export async function join({ core: { invitations } }: AdminParts, request: RouteRequest): Promise<Reply> {
  const token = await request.body();
  const answer = await invitations.accept(token.toString());
  if (answer.kind === 'joined') return jsonReply(200, { status: 'joined', members: answer.members });
  if (answer.kind === 'attached') return jsonReply(200, { status: 'attached' });
  return textReply(JOIN_STATUS[answer.kind], answer.detail);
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
