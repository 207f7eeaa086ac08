import { ERROR_CODES } from '../../contract/error-codes.js';
import {
  CREATED_AT_HEADER,
  DEADLINE_HEADER,
  ERROR_HEADER,
  FENCE_HEADER,
  ORIGINAL_TTL_HEADER,
  REMAINING_TTL_HEADER,
  REQUEST_ID_HEADER,
  SIZE_HEADER,
  WEAK_HEADER,
} from '../../contract/http-api.js';
import { REQUEST_ID_FORM } from '../../network/http/attempts.js';
import { DEADLINE_FORM } from '../../network/http/deadlines.js';
import { IDEMPOTENCY_KEY_HEADER } from '../calls/repeats.js';
import { type Json, refTo } from './json.js';
import type { SchemaName } from './schemas.js';

// Building blocks for the OpenAPI 3.1 description.

export interface ApiResponse {
  readonly description: string;
  readonly headers?: Readonly<Record<string, Json>>;
  readonly content?: Readonly<Record<string, Json>>;
}

/**
 * Responses by status code. There is no `default`, because it would stop generated client types from telling responses
 * apart.
 */
export type Answers = Readonly<Record<string, ApiResponse | Json>>;

export interface ApiOperation {
  /** The function name in generated clients. */
  readonly operationId: string;
  readonly summary: string;
  readonly description?: string;
  readonly parameters?: readonly Json[];
  readonly requestBody?: Json;
  /** Excludes the common errors, which `describeApi` adds. */
  readonly responses: Answers;
}

/** The operations on one path. `HEAD` is only listed if it is useful in its own right. */
export interface PathItem {
  readonly summary?: string;
  readonly description?: string;
  readonly get?: ApiOperation;
  readonly head?: ApiOperation;
  readonly put?: ApiOperation;
  readonly post?: ApiOperation;
  readonly delete?: ApiOperation;
}

/** Keyed by the router's path patterns. */
export type Paths = Readonly<Record<string, PathItem>>;

const TEXT = { type: 'string' };

/** A plain-text response. */
export function text(description: string, ...headers: readonly HeaderName[]): ApiResponse {
  return { description, ...withHeaders(headers), content: { 'text/plain': { schema: TEXT } } };
}

/** A JSON response. If several schemas are given, the body matches any one of them. */
export function json(description: string, schemas: SchemaName | readonly SchemaName[], example?: unknown): ApiResponse {
  const [first, ...others] = [schemas].flat().map((name) => refTo('schemas', name));
  const schema = others.length === 0 ? first : { anyOf: [first, ...others] };
  return { description, content: { 'application/json': { schema, ...(example !== undefined && { example }) } } };
}

/** A response with server-sent events. */
export function stream(description: string, event: SchemaName, example: string): ApiResponse {
  const contentSchema = { type: 'array', items: refTo('schemas', event) };
  const schema = { ...TEXT, contentMediaType: 'text/event-stream', contentSchema };
  return { description, content: { 'text/event-stream': { schema, example } } };
}

export function withHeaders(names: readonly HeaderName[]): Pick<ApiResponse, 'headers'> {
  if (names.length === 0) return {};
  return { headers: Object.fromEntries(names.map((name) => [name, refTo('headers', name)])) };
}

export function query(name: string, description: string, schema: Json = TEXT): Json {
  return { name, in: 'query', description, schema };
}

export function header(name: string, description: string): Json {
  return { name, in: 'header', description, schema: TEXT };
}

export function jsonBody(schema: SchemaName | Json, example: Json): Json {
  const body = { schema: typeof schema === 'string' ? refTo('schemas', schema) : schema, example };
  return { required: true, content: { 'application/json': body } };
}

/** A path that is only read, and has one response. */
export function readOnly(operationId: string, summary: string, answer: ApiResponse): PathItem {
  return { get: { operationId, summary, responses: { 200: answer } } };
}

/** A path parameter. */
export function inPath(name: string, description: string, maxLength: number, example: string): Json {
  return { name, in: 'path', required: true, description, schema: { ...TEXT, minLength: 1, maxLength }, example };
}

export const FLAG: Json = { type: 'boolean', default: false };

const seconds = { type: 'integer', minimum: 0 };

type HeaderName = keyof typeof HEADERS;

const CODE_ROWS = Object.entries(ERROR_CODES)
  .filter(([, { status }]) => status !== undefined)
  .map(([code, { status, happened, repeat }]) => `| \`${code}\` | ${status} | ${happened} | ${repeat} |`);

/** The codes aren't an `enum`, because generated clients would then reject the codes of later releases. */
const ABOUT_CODES: string = [
  'The stable code of the refusal. Treat an unknown code like the first code with the same status.',
  '',
  '| Code | Status | Happened | Repeat |',
  '| --- | --- | --- | --- |',
  ...CODE_ROWS,
].join('\n');

/** Response headers shared between operations. */
export const HEADERS = {
  ETag: { description: 'Quoted tag that identifies the write. It is the same on every node.', schema: TEXT },
  [CREATED_AT_HEADER]: { description: 'When the value was written.', schema: { ...TEXT, format: 'date-time' } },
  [ORIGINAL_TTL_HEADER]: { description: 'The TTL that the node applied, in seconds.', schema: seconds },
  [REMAINING_TTL_HEADER]: { description: 'Seconds until the value expires.', schema: seconds },
  [FENCE_HEADER]: { description: 'Increases with each conditional write to the key.', schema: seconds },
  [SIZE_HEADER]: { description: 'The size of the value in bytes, even if a proxy compresses.', schema: seconds },
  [WEAK_HEADER]: { description: 'Set if this node cannot promise confirmed writes, and says why.', schema: TEXT },
  [ERROR_HEADER]: { description: ABOUT_CODES, schema: TEXT },
  'Retry-After': { description: 'Seconds to wait before retrying.', schema: seconds },
  Location: { description: 'The URL to request next.', schema: { ...TEXT, format: 'uri-reference' } },
  'WWW-Authenticate': { description: 'The required authentication scheme.', schema: { ...TEXT, const: 'Bearer' } },
};

export type RefusalName = keyof typeof REFUSALS;

/** Error responses shared by many routes. */
export const REFUSALS = {
  Unauthorized: text('The node requires a token, and none was sent.', 'WWW-Authenticate', ERROR_HEADER),
  Forbidden: text(
    'The token is invalid or does not allow this operation or name. Or the address or page is not allowed.',
    ERROR_HEADER,
  ),
  TooManyRequests: text('Too many requests from this address.', 'Retry-After', ERROR_HEADER),
  Unavailable: text(
    'The node is busy, stopping, removed or without a majority, or cannot tell whether a key exists. Or the key is blocked. Retry, or use another node.',
    'Retry-After',
    ERROR_HEADER,
  ),
  Moved: text(
    'Another node has replaced this one. Repeat the request there with the same method and body.',
    'Location',
  ),
  Failed: text('Internal error. See the node’s log for details.', ERROR_HEADER),
};

export const DEADLINE: Json = header(
  DEADLINE_HEADER,
  `${DEADLINE_FORM}. Outside this span, the node returns 408. Wait for its end before you repeat an unanswered call.`,
);

export const REQUEST_IDS: readonly Json[] = [
  header(
    REQUEST_ID_HEADER,
    `Makes the call safe to repeat for 10 s, unless it is a plain write. Must be ${REQUEST_ID_FORM}.`,
  ),
  header(
    IDEMPOTENCY_KEY_HEADER,
    'Alternative to the request id header. It may hold any text. Any other id takes precedence.',
  ),
];

export const REUSED_ID: ApiResponse = text('A different request has used the request id. Nothing was changed.');

export const BAD_BODY: Answers = {
  408: text('The request body arrived too slowly.'),
  413: text('The request body is too large.'),
};
