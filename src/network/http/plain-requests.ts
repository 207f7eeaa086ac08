import { ownedText } from '../../basics/text.js';
import { MEMBERS_HEADER, TTL_HEADER } from '../../contract/http-api.js';
import type { Condition } from '../../wire/conditional-change.js';
import { mayBeBrowser } from './admin-access.js';
import { type Attempt, parseAttempt, REQUEST_ID_FIELD } from './attempts.js';
import { conditionOf } from './conditions.js';
import { DEADLINE_FIELD } from './deadlines.js';
import { isHostField } from './request-target.js';

/**
 * A request that all HTTP/1.1 parsers interpret the same way. The bytes after the headers are the body, and no header
 * changes the state of the connection.
 */
export interface PlainRequest {
  readonly method: string;
  /** The request target, in origin form. */
  readonly url: string;
  readonly headBytes: number;
  readonly fields: PlainFields;
  /** The bearer token, if the request has one in the usual form. */
  readonly token: string | undefined;
}

export interface PlainFields extends Attempt {
  readonly contentLength: number;
  /** The `X-TTL` header, or an empty string if it is absent. */
  readonly ttl: string;
  /** Parsed from `If-Match` and `If-None-Match`. */
  readonly condition: Condition | undefined;
  /** The tag in `MEMBERS_HEADER`. */
  readonly membersTag: string | undefined;

  /** True if the request's condition, deadline and id are valid, all its headers are in `USUAL`, and no browser sent it. */
  readonly isUsual: boolean;
}

/** Requests with longer headers are left to node:http. */
const MAX_HEAD_BYTES = 2048;

/** Maximum number of cached header blocks. A full cache takes 1 MiB. */
const MAX_KNOWN = 512;

const REQUEST_LINE = /^(GET|HEAD|PUT|POST|DELETE|OPTIONS) (\/[\w.~%!$&'()*+,;=:@/?-]*) HTTP\/1\.1$/;
const BEARER = /(?:^|\r\n)authorization: Bearer ([!-~]+)(?=\r\n|$)/i;
const FIELD = /^([\w.-]+): ?([!-~][ -~]*)$/;

/** `TTL_HEADER` as it appears in parsed headers. */
export const TTL_FIELD: string = TTL_HEADER.toLowerCase();

/** `MEMBERS_HEADER` as it appears in parsed headers. */
export const MEMBERS_FIELD: string = MEMBERS_HEADER.toLowerCase();

/** Headers that the fast lane either handles or can safely ignore. */
const USUAL: ReadonlySet<string> = new Set([
  ...['accept', 'accept-encoding', 'accept-language', 'cache-control', 'connection', 'content-length', 'content-type'],
  ...['authorization', 'host', 'if-match', 'if-none-match', 'pragma', 'sec-fetch-mode', 'user-agent', TTL_FIELD],
  DEADLINE_FIELD,
  REQUEST_ID_FIELD,
  MEMBERS_FIELD,
]);

/** Headers that change the body's framing or the state of the connection. */
const UNCLEAR: ReadonlySet<string> = new Set(['expect', 'proxy-connection', 'transfer-encoding', 'upgrade']);

const HEAD_END = '\r\n\r\n';

/**
 * Parses the request line and headers of plain requests. Clients repeat the same headers, so parsed header blocks are
 * cached.
 */
export class PlainRequests {
  /** Parsed header blocks, keyed by their raw text. Bounded by `MAX_KNOWN`. */
  readonly #known = new Map<string, PlainFields>();

  /**
   * Parses the request at the start of `chunk`. Returns `undefined` if it is not plain or its headers are incomplete.
   */
  read(chunk: Buffer): PlainRequest | undefined {
    const text = chunk.toString('latin1', 0, MAX_HEAD_BYTES);
    const lineEnd = text.indexOf('\r\n');
    const end = text.indexOf(HEAD_END, lineEnd + 1);
    if (lineEnd < 0 || end < 0) return undefined;
    const line = REQUEST_LINE.exec(text.slice(0, lineEnd));
    if (line === null) return undefined;
    const block = text.slice(lineEnd + '\r\n'.length, end);
    const bearer = BEARER.exec(block);
    const fields = this.#fieldsOf(bearer === null ? block : withoutToken(block, bearer));
    if (fields === undefined) return undefined;
    const headBytes = end + HEAD_END.length;
    return { method: line[1] as string, url: line[2] as string, headBytes, fields, token: bearer?.[1] };
  }

  #fieldsOf(text: string): PlainFields | undefined {
    const known = this.#known.get(text);
    if (known !== undefined) return known;
    // Copy the text. A substring would keep the whole request in memory, including the start of a value that may have
    // expired.
    const owned = ownedText(text);
    const fields = readFields(owned);
    // Headers with a request id differ on every call, so don't cache them.
    if (fields === undefined || fields.requestId !== undefined) return fields;
    if (this.#known.size >= MAX_KNOWN) this.#known.clear();
    this.#known.set(owned, fields);
    return fields;
  }
}

/** Keeps tokens out of the cache, because its lookups don't take constant time. */
function withoutToken(block: string, { index, 0: line, 1: token = '' }: RegExpExecArray): string {
  const end = index + line.length;
  return `${block.slice(0, end - token.length)}-${block.slice(end)}`;
}

function readFields(text: string): PlainFields | undefined {
  const fields = linesIn(text);
  if (fields === undefined) return undefined;
  const length = fields.get('content-length') ?? '0';
  if (!isHostField(fields.get('host') ?? '') || !/^(0|[1-9]\d{0,8})$/.test(length)) return undefined;
  if ((fields.get('connection') ?? 'keep-alive').toLowerCase() !== 'keep-alive') return undefined;
  const condition = conditionOf({ 'if-match': fields.get('if-match'), 'if-none-match': fields.get('if-none-match') });
  const attempt = parseAttempt(fields.get(DEADLINE_FIELD), fields.get(REQUEST_ID_FIELD));
  const isUsual = condition.ok && attempt.ok && [...fields.keys()].every((name) => USUAL.has(name));
  const ttl = fields.get(TTL_FIELD) ?? '';
  return {
    contentLength: Number(length),
    ttl,
    condition: condition.ok ? condition.value : undefined,
    deadline: attempt.ok ? attempt.value.deadline : undefined,
    requestId: attempt.ok ? attempt.value.requestId : undefined,
    membersTag: fields.get(MEMBERS_FIELD),
    isUsual: isUsual && !mayBeBrowser((name) => fields.get(name)),
  };
}

/** Returns the headers by lowercase name, or `undefined` if any is malformed, duplicated or in `UNCLEAR`. */
function linesIn(text: string): ReadonlyMap<string, string> | undefined {
  const fields = new Map<string, string>();
  for (const line of text.split('\r\n')) {
    const [, name, value] = FIELD.exec(line) ?? [];
    if (name === undefined || value === undefined || value.endsWith(' ')) return undefined;
    const known = name.toLowerCase();
    if (fields.has(known) || UNCLEAR.has(known)) return undefined;
    fields.set(known, value);
  }
  return fields;
}
