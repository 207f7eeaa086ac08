import type { IncomingHttpHeaders } from 'node:http';
import type { Entry } from '../../basics/entry.js';
import { type RefusalCode, statusOfCode } from '../../contract/error-codes.js';
import type { Weakness } from '../../ports/uplink.js';
import type { WriteOutcome } from '../../replication/writes/writer.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import type { ChangeOutcome, Condition, PresentValue } from '../../wire/conditional-change.js';
import { SOPHOLETH_LACKS } from '../../wire/sopholeth.js';
import { LATE_TEXT } from './deadlines.js';

/** The response to a write or a delete. */
export interface ChangeAnswer {
  readonly status: number;
  readonly code?: RefusalCode;
  readonly text: Uint8Array;
  /** The entry that a conditional write stored. Its fencing number is the timestamp in its version. */
  readonly decided?: Entry | undefined;
  /** The current value, if the condition failed. */
  readonly present?: PresentValue | undefined;
  /** For a 202, why this node can't promise confirmed writes. */
  readonly weakness?: Weakness | undefined;
  /** For a 503, in seconds. The default is 1. */
  readonly retryAfter?: number;
  /** The outcome in the metrics, if `status` doesn't determine it. */
  readonly outcome?: 'cache_full' | undefined;
  /** The cause of a 500. */
  readonly error?: unknown;
}

export function refusedChange(code: RefusalCode, text: string): ChangeAnswer {
  return { status: statusOfCode(code), code, text: Buffer.from(text) };
}

export const REUSED_TEXT =
  'Nothing was changed: a different request has used this request id. Use a new id for each call';

export const OVER_SHARE_TEXT = 'Node storage capacity exceeded: this address has used its share';

export const LOCK_TEXT = 'Nothing was changed: the key is a lock, and this change would take it from its holder';

/** The texts for 201, 202 and 507 are part of wire v1 and must not change. */
const WRITE_ANSWERS: Readonly<Record<WriteOutcome, ChangeAnswer>> = {
  quorum: { status: 201, text: Buffer.from('OK') },
  pending: { status: 202, text: Buffer.from('Accepted (quorum pending)') },
  full: refusedChange('storage_full', 'Node storage capacity exceeded'),
  overloaded: refusedChange('unavailable', 'Too many writes are waiting for a quorum'),
  unsure: refusedChange('unavailable', 'Nothing was changed: the key may be a lock, and too few nodes are answering'),
  unknown: refusedChange(
    'outcome_unknown',
    'Outcome unknown: read the key with ?consistency=quorum to see whether the change was applied',
  ),
  refused: refusedChange(
    'invalid_request',
    `Nothing was changed: this node's parent runs Sopholeth, which takes ${SOPHOLETH_LACKS}, and no values over its NODE_MAX_VALUE_BYTES`,
  ),
  late: refusedChange('deadline_passed', LATE_TEXT),
  locked: refusedChange(
    'key_is_lock',
    `${LOCK_TEXT}. Use another key for data, or break the lock with force=true (--force)`,
  ),
};

export function answerToChange(outcome: WriteOutcome | ChangeOutcome): ChangeAnswer {
  if (typeof outcome === 'string') return WRITE_ANSWERS[outcome];
  switch (outcome.kind) {
    case 'written':
      return { status: outcome.isNew ? 201 : 200, text: Buffer.from('OK'), decided: outcome.entry };
    case 'deleted':
      return { status: 200, text: Buffer.from('Deleted') };
    case 'absent':
      return refusedChange('no_value', 'Nothing to delete');
    case 'unmet':
      return { ...refusedChange('condition_failed', unmetText(outcome.present)), present: outcome.present };
    case 'undecided':
      return {
        ...refusedChange(undecidedCode(outcome), `Nothing was changed: ${outcome.why}`),
        retryAfter: retryAfterOf(outcome),
      };
    case 'reused':
      return refusedChange('request_id_reused', REUSED_TEXT);
    case 'unknown':
    case 'full':
    case 'late':
    case 'locked':
    case 'overloaded':
      return WRITE_ANSWERS[outcome.kind];
  }
}

export function undecidedCode({ blockedMs }: { readonly blockedMs?: number | undefined }): RefusalCode {
  return blockedMs === undefined ? 'unavailable' : 'blocked';
}

/** Returns the seconds until a block ends. Any other cause may pass at any moment. */
export function retryAfterOf({ blockedMs = 0 }: { readonly blockedMs?: number | undefined }): number {
  return Math.max(1, Math.ceil(blockedMs / 1000));
}

export function unmetText(present: Pick<PresentValue, 'tag'> | undefined): string {
  const found = present === undefined ? 'the key has no value' : `the current ETag is ${present.tag}`;
  return `Precondition failed: ${found}`;
}

/** Whether a weak tag can match in each header (RFC 9110 section 13.1). */
const MATCHES_WEAKLY = { 'If-Match': false, 'If-None-Match': true } as const;

/** An entity tag (RFC 9110 section 8.8.3), and the separators allowed between tags. */
const TAG = /(W\/)?("[!#-~\x80-\xff]*")/g;
const BETWEEN = /^[\s,]*$/;
const TAG_FORM = 'a quoted ETag, a comma-separated list of ETags, or *';

/** Parses a header and returns the tags that can match, without `W/`. If none can, the condition always fails. */
function tagsOf(name: keyof typeof MATCHES_WEAKLY, text: string): Parsed<string> {
  if (text.trim() === '*') return accept('*');
  const tags = [...text.matchAll(TAG)];
  if (tags.length === 0 || !BETWEEN.test(text.replace(TAG, ''))) {
    return refuse(`Invalid ${name} ${quoted(text)}: expected ${TAG_FORM}`);
  }
  const able = tags.filter(([, weak]) => MATCHES_WEAKLY[name] || weak === undefined);
  return accept(able.map(([, , tag]) => tag).join(', '));
}

/** Parses an `If-Match` value into a condition. */
export function ifMatching(text: string): Parsed<Condition> {
  const tags = tagsOf('If-Match', text);
  return tags.ok ? accept({ ifMatch: tags.value }) : tags;
}

/** Whether a read may return the value with this tag. Like a write, it needs a strong match. */
export function isMatched(ifMatch: string | undefined, tag: string): Parsed<boolean> {
  const tags = ifMatch === undefined ? accept('*') : tagsOf('If-Match', ifMatch);
  return tags.ok ? accept(tags.value === '*' || tags.value.split(', ').includes(tag)) : tags;
}

/** Parses the request's condition. The value is `undefined` if the request is unconditional. */
export function conditionOf({
  'if-match': match,
  'if-none-match': noneMatch,
}: IncomingHttpHeaders): Parsed<Condition | undefined> {
  if (match === undefined && noneMatch === undefined) return accept(undefined);
  const ifMatch = match === undefined ? undefined : tagsOf('If-Match', match);
  if (ifMatch?.ok === false) return ifMatch;
  const ifNoneMatch = noneMatch === undefined ? undefined : tagsOf('If-None-Match', noneMatch);
  if (ifNoneMatch?.ok === false) return ifNoneMatch;
  return accept({ ifMatch: ifMatch?.value, ifNoneMatch: ifNoneMatch?.value });
}

interface HttpRefusal {
  readonly code: RefusalCode;
  readonly text: string;
}

/**
 * Rejects a write or delete whose headers we can neither honour nor safely ignore.
 *
 * `If-Unmodified-Since` has a resolution of one second, and a value can change many times in a second. It is ignored if
 * `If-Match` is present (RFC 9110 section 13.1.4). Ignoring `Content-Range` would replace the whole value with a
 * fragment (section 14.5).
 */
export function refusalOfChange(headers: IncomingHttpHeaders): HttpRefusal | undefined {
  if (headers['content-range'] !== undefined) {
    return { code: 'invalid_request', text: 'Content-Range is not supported: write the whole value' };
  }
  if (headers['if-unmodified-since'] === undefined || headers['if-match'] !== undefined) return undefined;
  return {
    code: 'unsupported_header',
    text: 'If-Unmodified-Since is not supported: use If-Match with an ETag',
  };
}
