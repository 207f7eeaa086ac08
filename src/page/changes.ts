// Every change goes through our client. Its deadlines keep a stalled node from applying a change after the page gave up.
import { reasonIn } from '../client/doubt.js';
import { ClientError, NotReachable } from '../client/errors.js';
import { connect, type Repram } from '../client/index.js';
import { ERROR_CODES } from '../contract/error-codes.js';
import { NODE_HEADER } from '../contract/http-api.js';
import { callNode, NOT_RESPONDING, REPLACED, Refusal, reasonOf, urlOf } from './call.js';

const NODE_URL = urlOf('').replace(/\/$/, '');

export const HELD_LOCK = 'This key is a held lock.';

export const client: Repram = connect(NODE_URL, { fetch: send });

/** Adds the current token. The page may only talk to its own node, so a redirect becomes a refusal. */
async function send(url: RequestInfo | URL, init?: RequestInit): Promise<Response> {
  const response = await callNode(String(url), { ...init, redirect: 'manual' });
  if (response.type !== 'opaqueredirect') return response;
  return new Response(REPLACED, { status: 410, headers: { [NODE_HEADER]: '' } });
}

/** Says whether a failed action has taken effect, and why it failed. */
export function failureText(error: unknown): string {
  if (error instanceof Refusal) return `Refused. ${error.message}`;
  if (!(error instanceof ClientError)) return `Failed. ${reasonOf(error)}`;
  // After an attempt that may have arrived, the client throws `OutcomeUnknown` instead.
  if (error instanceof NotReachable) return `Failed. ${NOT_RESPONDING}`;
  const verdict = ERROR_CODES[error.code].happened === 'no' ? 'Refused.' : 'It may or may not have taken effect.';
  return `${verdict} ${explain(error)}`;
}

/** The client's messages are written for programmers, so they name its options and variables. */
function explain(error: ClientError): string {
  if (error.cause instanceof ClientError) return explain(error.cause);
  if (error instanceof NotReachable) return NOT_RESPONDING;
  if (error.code === 'key_is_lock') return HELD_LOCK;
  const text = reasonIn(error)
    .replace(NODE_URL, 'the node')
    .replace("option 'ttl'", 'the TTL')
    .replace(/ \(set REPRAM_CLIENT_TOKEN.*\)$|\.$/, '');
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}
