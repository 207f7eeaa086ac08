import { MAX_ID_BYTES, MAX_WIRE_TTL_S } from '../../basics/limits.js';
import { listed } from '../../basics/text.js';
import { LIFETIME_FORM } from '../../config/value-types.js';
import { MAX_WAIT_SECONDS, parseDuration } from '../../contract/http-api.js';
import {
  isAttemptId,
  isQueueName,
  isRandomId,
  isTaskId,
  isWorkerName,
  type ListedState,
  MAX_ATTEMPTS,
  MAX_WORKER_BYTES,
  PAGE,
} from '../../jobs/calls.js';
import { REQUEST_ID_FORM } from '../../network/http/attempts.js';
import { percentDecode } from '../../network/http/request-target.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import { isClientKey } from '../../wire/fields.js';
import { readRequestId } from '../../wire/request-id.js';
import { ABOUT_EXACT, TTL_RULES, type TtlRule } from './ttls.js';
import { KEY_FORM } from './value-checks.js';

export const DEFAULT_ATTEMPTS = 5;

interface Parameter<T> {
  /** What the parameter means, for the OpenAPI description. */
  readonly about: string;
  /** What `parse` accepts. */
  readonly form: string;
  readonly isInteger?: true;
  parse(text: string): T | undefined;
}

function text(about: string, form: string, isValid: (text: string) => boolean): Parameter<string> {
  return { about, form, parse: (given) => (isValid(given) ? given : undefined) };
}

function isBoolean(given: string): boolean {
  return given === 'true' || given === 'false';
}

function within(value: number | undefined, min: number, max: number): number | undefined {
  return value !== undefined && value >= min && value <= max ? value : undefined;
}

function integer(about: string, min = Number.MIN_SAFE_INTEGER, max = Number.MAX_SAFE_INTEGER): Parameter<number> {
  const parse = (given: string): number | undefined =>
    /^-?\d+$/.test(given) ? within(Number(given), min, max) : undefined;
  return { about, form: `a whole number from ${min} to ${max}`, isInteger: true, parse };
}

/** Stays text, because `readTtl` parses it. */
function lifetime(about: string, { defaultSeconds }: TtlRule): Parameter<string> {
  const fallback = defaultSeconds > 0 ? `${defaultSeconds} seconds` : 'none';
  return text(`${about} Defaults to ${fallback}. ${ABOUT_EXACT}`, LIFETIME_FORM, (given) => given !== '');
}

/** In milliseconds. */
function duration(about: string, maxSeconds: number): Parameter<number> {
  const form = `a duration from 0 to ${maxSeconds} seconds, such as 30, 500ms or 5m`;
  return { about, form, parse: (given) => within(parseDuration(given), 0, maxSeconds * 1000) };
}

export const CURSOR_FORM = 'the next_cursor of the previous page';
const STATES = { running: 'running', waiting: 'waiting', delayed: 'delayed', set_aside: 'aside' } as const;
const RANDOM_FORM = '16 to 64 random letters, digits, - or _';

/** The parameters of the calls on counters and queues. */
export const PARAMETERS = {
  key: text('The counter or lock.', KEY_FORM, isClientKey),
  by: integer('What to add. Defaults to 1.'),
  limit: integer('The maximum. If `by` is negative, a limit of 0 or less is the minimum.'),
  initial_ttl: lifetime('The TTL of a new counter. An existing counter keeps its expiry.', TTL_RULES.counter),
  request: text(
    'Alternative to the request id header.',
    REQUEST_ID_FORM,
    (given) => readRequestId(given) !== undefined,
  ),
  queue: text('The queue.', '1 to 128 of A-Z a-z 0-9 _ . : - that start with a letter, a digit or _', isQueueName),
  id: text('The task.', `1 to ${MAX_ID_BYTES} bytes of UTF-8 without control characters`, isTaskId),
  request_id: text('Makes it safe to repeat the call. Use a new one for each call.', RANDOM_FORM, isRandomId),
  first: text('Has no effect. Clients of 0.10.0 send it.', 'true or false', isBoolean),
  ttl: lifetime(
    'How long the task can be taken, including any delay. The default starts after the delay.',
    TTL_RULES.task,
  ),
  result_ttl: lifetime('How long the outcome and the result are kept.', TTL_RULES.result),
  time_limit: lifetime('An attempt fails after this long.', TTL_RULES.attempt),
  set_aside: text('Whether to set the task aside at once.', 'true or false', isBoolean),
  prefix: text(
    'Only queues whose names start with this.',
    "the start of a queue's name",
    (given) => given === '' || isQueueName(given),
  ),
  delay: duration('How long nobody can take the task.', MAX_WIRE_TTL_S),
  max_attempts: integer(
    `The task is set aside after this many takes. Defaults to ${DEFAULT_ATTEMPTS}.`,
    1,
    MAX_ATTEMPTS,
  ),
  wait: duration('How long to wait.', MAX_WAIT_SECONDS),
  lease: lifetime('How long the task belongs to the caller from now.', TTL_RULES.lease),
  lease_id: text('Identifies one take. A take that is repeated with it gets the same task.', RANDOM_FORM, isRandomId),
  next: text('Also takes the next task, with this lease id.', RANDOM_FORM, isRandomId),
  waited: duration('How long the caller has waited already. This keeps its place in the line.', MAX_WIRE_TTL_S),
  cursor: text('Where to continue.', CURSOR_FORM, (given) => given !== ''),
  page_size: integer(`The most tasks on a page. Defaults to ${PAGE}.`, 1, PAGE),
  state: {
    about: 'Only tasks in this state.',
    form: 'running, waiting, delayed or set_aside',
    parse: (given) => (Object.hasOwn(STATES, given) ? STATES[given as keyof typeof STATES] : undefined),
  } as Parameter<ListedState>,
  worker: text(
    "The worker's name, for listings. It is not encrypted.",
    `1 to ${MAX_WORKER_BYTES} bytes of UTF-8 without control characters`,
    isWorkerName,
  ),
  attempt_id: text('The attempt to end.', "a running task's attempt_id", isAttemptId),
};

export type ParameterName = keyof typeof PARAMETERS;

export type Arguments = { [Name in ParameterName]: NonNullable<ReturnType<(typeof PARAMETERS)[Name]['parse']>> };

export interface Signature {
  /** The first is the call's subject: a counter or a queue. */
  readonly needs: readonly [] | readonly ['key' | 'queue', ...ParameterName[]];
  readonly takes: readonly ParameterName[];
}

/**
 * Parses a query string. Unknown parameters are rejected, because a misspelled `limit` must not count without a limit.
 *
 * @param subject the decoded subject, unless it is in the query
 */
export function parseArguments(
  signature: Signature,
  subject: string | undefined,
  query: string,
): Parsed<Partial<Arguments>> {
  const { needs } = signature;
  const fields = query.split('&').filter(Boolean).map(fieldOf);
  if (subject !== undefined && needs[0] !== undefined) fields.unshift([needs[0], subject]);
  return parseFields(signature, fields);
}

/** A parameter's name and text. The text is `undefined` if it couldn't be decoded. */
type Field = readonly [name: string, value: string | undefined];

export function parseFields({ needs, takes }: Signature, fields: readonly Field[]): Parsed<Partial<Arguments>> {
  const values: Partial<Record<ParameterName, unknown>> = {};
  for (const [given, value] of fields) {
    const name = given as ParameterName;
    if (!takes.includes(name) && !needs.some((needed) => needed === name)) {
      const names = [...needs, ...takes];
      return refuse(`Unknown parameter ${quoted(given)}: this call takes ${listed(names, names.length)}`);
    }
    if (values[name] !== undefined) return refuse(`Invalid ${name}: must be given only once`);
    if (value === undefined) return refuse(`Invalid ${name}: must be percent-encoded UTF-8`);
    values[name] = PARAMETERS[name].parse(value);
    if (values[name] === undefined)
      return refuse(`Invalid ${name} ${quoted(value)}: expected ${PARAMETERS[name].form}`);
  }
  const missing = needs.find((name) => !(name in values));
  return missing
    ? refuse(`Missing ${missing}: expected ${PARAMETERS[missing].form}`)
    : accept(values as Partial<Arguments>);
}

function fieldOf(field: string): Field {
  const at = field.indexOf('=');
  return at < 0 ? [field, ''] : [field.slice(0, at), decoded(field.slice(at + 1))];
}

function decoded(value: string): string | undefined {
  return /[%+]/.test(value) ? percentDecode(value.replaceAll('+', ' ')) : value;
}
