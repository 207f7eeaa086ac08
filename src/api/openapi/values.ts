import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../basics/limits.js';
import type { NodeConfig } from '../../config/node-config.js';
import { formatDuration, LIFETIME_FORM } from '../../config/value-types.js';
import {
  CHANGE_PATH,
  CREATED_AT_HEADER,
  CURRENT_PARAMETER,
  CUT_OFF_HEADER,
  DATA_PREFIX,
  DEFAULT_TTL_SECONDS,
  FENCE_HEADER,
  LOCKS_PATH,
  ORIGINAL_TTL_HEADER,
  REMAINING_TTL_HEADER,
  SIZE_HEADER,
  TTL_HEADER,
  UNCONFIRMED_PARAMETER,
  WEAK_HEADER,
} from '../../contract/http-api.js';
import { MAX_INLINE_BYTES } from '../calls/inline-values.js';
import { KEYS_PATH, READ_PATH, WATCH_PATH } from '../calls/paths.js';
import { ABOUT_EXACT } from '../calls/ttls.js';
import type { VALUE_CALLS } from '../calls/value-calls.js';
import { CONSISTENCIES, WAIT_FORM } from '../data/data-routes.js';
import { MAX_LOCKS } from '../data/lock-list.js';
import {
  type ApiOperation,
  type ApiResponse,
  BAD_BODY,
  DEADLINE,
  FLAG,
  header,
  inPath,
  json,
  jsonBody,
  type Paths,
  query,
  REQUEST_IDS,
  REUSED_ID,
  stream,
  text,
  withHeaders,
} from './elements.js';
import type { Json } from './json.js';

type KeyCall = Extract<(typeof VALUE_CALLS)[keyof typeof VALUE_CALLS], { readonly method: string }>;

/** The build fails if a method or status of `VALUE_CALLS` has no description. */
type KeyOperations = {
  readonly [Call in KeyCall as Lowercase<Call['method']>]: ApiOperation & {
    readonly responses: Readonly<Record<Call['statuses'][number], ApiResponse>>;
  };
};

const inWords = (seconds: number): string => formatDuration(seconds * 1000);

const KEY = inPath(
  'key',
  `1 to ${MAX_KEY_BYTES} bytes of UTF-8, percent-encoded. May contain slashes, encoded or not. ` +
    `If a proxy would rewrite the key, send it as \`${DATA_PREFIX}?key=KEY\` instead.`,
  MAX_KEY_BYTES,
  'notes/1',
);

/** Arbitrary bytes, sent and returned unchanged. */
const BYTES: Json = { schema: { type: 'string', format: 'binary' } };

const VALUE_HEADERS = ['ETag', CREATED_AT_HEADER, ORIGINAL_TTL_HEADER, REMAINING_TTL_HEADER] as const;

const ATTEMPT = [
  DEADLINE,
  query('deadline', 'Alternative to the deadline header.'),
  ...REQUEST_IDS,
  query('request', 'Alternative to the request id header.'),
];

const CONDITIONS = [
  header(
    'If-Match',
    'Only proceed if the current value has this `ETag`, or one from a comma-separated list. `*` matches any value.',
  ),
  header('If-None-Match', 'With `*`, only proceed if the key has no value.'),
  query(
    'hold',
    'How long a loss of most voters can block the new value’s key: 15 s by default, or its TTL up to a day with `true`. ' +
      'With `false`, the call causes no block and waits for none.',
    { type: 'boolean' },
  ),
  query('force', 'Change the key even if it is a lock. A delete also passes a block.', FLAG),
  ...ATTEMPT,
];

const UNCONFIRMED = query(
  UNCONFIRMED_PARAMETER,
  `The remaining TTL of your write to this key that got 202 or no answer: ${LIFETIME_FORM}. ` +
    'The delete then outranks that write, even if it returns 404.',
);

const KNOWN = header('If-None-Match', 'The `ETag` of the value you already have. Returns 304 if it is unchanged.');

const CURRENT = query(
  CURRENT_PARAMETER,
  'See every change that was confirmed before the call, or get 503. Overrides `consistency`. ' +
    'A node with an upstream parent, `--replication` below 3 or `--write-timeout 0` reads its own copy instead.',
  FLAG,
);

const READ = [
  KEY,
  CURRENT,
  query(
    'consistency',
    '`one` reads this node’s copy, or another node’s if this node may lack the key. `quorum` returns the newest value from a quorum of replicas.',
    {
      type: 'string',
      enum: CONSISTENCIES,
      default: CONSISTENCIES[0],
    },
  ),
  query(
    'wait',
    `How long to wait for a value that you do not have yet: ${WAIT_FORM}. Not with \`consistency=quorum\`, unless \`current\` is set.`,
  ),
  query(
    'failover',
    `With \`wait\`: wait at most 2 s while the node is cut off from its cluster. The response then has the header \`${CUT_OFF_HEADER}\`.`,
    FLAG,
  ),
  KNOWN,
  header('If-Match', 'Only return the value if it has this `ETag`, or one from a comma-separated list.'),
];

const READ_ANSWERS = {
  304: { description: 'The value has not changed.', ...withHeaders(VALUE_HEADERS) },
  400: text('Invalid key or parameter.'),
  404: { description: 'The key does not exist or has expired.' },
  412: text('The value does not match `If-Match`. The headers describe the current value.', ...VALUE_HEADERS),
};

/** Responses shared by conditional writes and deletes. */
const CHANGE_ANSWERS = {
  400: text('Invalid key, TTL or condition, or `ttl=keep` without `If-Match`. `ttl_too_long` names the limit.'),
  409: text('The key is a lock, and nothing was changed. Its holder sends `If-Match`, and `lock=true` with a write.'),
  412: text('The condition failed and nothing was changed. The headers describe the current value.', ...VALUE_HEADERS),
  422: REUSED_ID,
  501: text('`If-Unmodified-Since` is not supported. Use `If-Match`.'),
  504: text('The outcome is unknown. Repeat the call with its request id, or read the key with `consistency=quorum`.'),
};

const written = (description: string): ApiResponse => text(description, ...VALUE_HEADERS, FENCE_HEADER);

function putValue({ minTtlSeconds: min, maxTtlSeconds: max }: NodeConfig): KeyOperations['put'] {
  const clamped = `The node clamps it to between ${inWords(min)} and ${max ? inWords(max) : 'its limit, which is 400 days in a private cluster'}. For conditional writes the minimum is one second.`;
  const keep = 'With `If-Match`, `keep` keeps the expiry of the value that is replaced.';
  const ttl = `Time to live: ${LIFETIME_FORM}. Defaults to ${inWords(DEFAULT_TTL_SECONDS)}. ${clamped} ${ABOUT_EXACT} ${keep}`;
  return {
    operationId: 'putValue',
    summary: 'Store a value',
    description:
      'Replaces the key’s value and TTL. If several writers send the same condition, at most one succeeds. ' +
      'With `ttl=keep`, the reported TTL is the time that was left, rounded up.',
    parameters: [
      KEY,
      query('ttl', ttl),
      header(TTL_HEADER, 'Alternative to the `ttl` parameter.'),
      query('cache', 'Return 507 above 80% of the storage cap, to leave room for other values.', FLAG),
      query(
        'failover',
        'Say that you may repeat this plain write on another node. If it gets no quorum, it then can’t undo a delete of the repeat.',
        FLAG,
      ),
      query('in_line', 'With `If-None-Match: *`, also return 412 if others wait for their turn.', FLAG),
      query('lock', 'With a condition: mark the value as a lock, for at most a day. Other changes then get 409.', FLAG),
      ...CONDITIONS,
    ],
    requestBody: {
      description: `The value, up to ${MAX_VALUE_BYTES} bytes. The content type is ignored, and \`Content-Range\` is rejected.`,
      required: true,
      content: { 'application/octet-stream': BYTES, 'text/plain': { schema: { type: 'string' }, example: 'hello' } },
    },
    responses: {
      200: written('The conditional write replaced an existing value.'),
      201: written('A majority of the voters stored the value.'),
      202: text(
        'This node stored the value, but a majority did not confirm it in time.',
        ...VALUE_HEADERS,
        WEAK_HEADER,
      ),
      ...CHANGE_ANSWERS,
      408: text('The call missed its deadline, or its body arrived too slowly.'),
      413: text('The value is too large.'),
      507: text('The node’s storage is full.'),
    },
  };
}

const MAX_VALUE_SIZE = query(
  'max_value_size',
  `Leave out values of more than this many bytes. Defaults to ${MAX_INLINE_BYTES}.`,
  { type: 'integer', minimum: 0, maximum: MAX_INLINE_BYTES },
);

const WITH_VALUES = [query('values', 'Include the values. Required for `max_value_size`.', FLAG), MAX_VALUE_SIZE];

const READ_VALUES: ApiOperation = {
  operationId: 'readValues',
  summary: 'Read many keys',
  description:
    'Reads this node’s copy by default. A node that may lack a key asks other nodes, and returns 503 if none can tell.',
  parameters: [CURRENT, MAX_VALUE_SIZE],
  requestBody: jsonBody('ReadRequest', { keys: ['notes/1', 'notes/2'] }),
  responses: {
    200: json('The values and the missing keys, in the order of the request and without repeats.', 'ReadResult'),
    400: text('Invalid body, key or parameter.'),
    ...BAD_BODY,
  },
};

const CHANGE_VALUES: ApiOperation = {
  operationId: 'changeValues',
  summary: 'Put, create and delete many keys',
  description: 'Each key succeeds or fails by itself, and counts against the rate limit.',
  parameters: [...ATTEMPT, query('failover', 'As for a single plain write. It applies to each `put`.', FLAG)],
  requestBody: jsonBody('ChangeRequest', {
    changes: [{ create: 'notes/3', value: 'hello', ttl: '10m' }, { delete: 'notes/2' }],
  }),
  responses: {
    200: json('One result for each change, in order.', 'ChangeResult'),
    400: text('Invalid body or change. Nothing was changed.'),
    408: text('The call missed its deadline, or its body arrived too slowly.'),
    413: text('The request body is too large.'),
  },
};

const PAGING = [
  query('prefix', 'Only list keys that start with this prefix.'),
  query('cursor', 'The `next_cursor` from the previous response.'),
];
const POSITIVE = { type: 'integer', minimum: 1 };
const KEY_PAGING = [
  ...PAGING,
  query('limit', 'Maximum number of keys to return. Defaults to all.', POSITIVE),
  query('details', 'Include each key’s size, TTL and `ETag`, and `lock: true` for a lock.', FLAG),
];

/** Parameters for resuming an event stream. */
export const POSITION: readonly Json[] = [
  query('since', 'Resume after this event id. Use 0 to replay all retained events.', {
    type: 'integer',
    minimum: 0,
  }),
  header('Last-Event-ID', 'The header that browsers send to resume a stream. Takes precedence over `since`.'),
  query('lastEventId', 'The same as `Last-Event-ID`, for `EventSource` polyfills.'),
];

const WATCHED = `id: 7
event: written
data: {"id":7,"at":"2026-01-01T12:00:00.000Z","kind":"written","key":"notes/1","size":5,"original_ttl":600,"remaining_ttl":600,"etag":"\\"1a-2b\\""}

`;

function keyOperations(config: NodeConfig): KeyOperations {
  return {
    get: {
      operationId: 'getValue',
      summary: 'Read a value, or wait for it',
      parameters: READ,
      responses: {
        ...READ_ANSWERS,
        200: {
          ...withHeaders(VALUE_HEADERS),
          description: 'The value.',
          content: { 'application/octet-stream': BYTES },
        },
      },
    },
    head: {
      operationId: 'headValue',
      summary: 'Check whether a value exists and get its TTL',
      parameters: READ,
      responses: {
        ...READ_ANSWERS,
        200: { ...withHeaders([...VALUE_HEADERS, SIZE_HEADER]), description: 'The value exists.' },
      },
    },
    put: putValue(config),
    delete: {
      operationId: 'deleteValue',
      summary: 'Delete a value',
      parameters: [KEY, UNCONFIRMED, ...CONDITIONS],
      responses: {
        ...CHANGE_ANSWERS,
        200: text('The value was deleted.'),
        404: text('There was nothing to delete.'),
        408: text('The call missed its deadline.'),
        507: text('With `unconfirmed`: the key has no value, and the node’s storage is full.'),
      },
    },
  };
}

export function valuePaths(config: NodeConfig): Paths {
  return {
    [`${DATA_PREFIX}{key}`]: keyOperations(config),
    [KEYS_PATH]: {
      get: {
        operationId: 'listKeys',
        summary: 'List keys',
        description:
          'Keys are sorted bytewise, so `10` comes before `2`. If the response has a `next_cursor`, more keys follow. ' +
          'If the node needs its peers for the list and loses them after the first 64 KiB, it closes the connection.',
        parameters: [...KEY_PAGING, CURRENT, ...WITH_VALUES],
        responses: {
          200: json('The keys.', ['KeyPage', 'KeyDetailsPage', 'KeyValuePage'], {
            keys: ['notes/1', 'notes/2'],
            next_cursor: 'notes/2',
          }),
          400: text('Invalid parameter.'),
        },
      },
    },
    [LOCKS_PATH]: {
      get: {
        operationId: 'listLocks',
        summary: 'List locks and their holders',
        description:
          `Lists the keys that are marked as locks, in order and at most ${MAX_LOCKS} at a time. ` +
          'Continue while the response has a `next_cursor`, even if its page is short or empty.',
        parameters: [...PAGING, query('limit', 'Maximum number of locks to return.', POSITIVE), CURRENT],
        responses: { 200: json('The locks.', 'LockPage', { locks: [] }), 400: text('Invalid parameter.') },
      },
    },
    [READ_PATH]: { post: READ_VALUES },
    [CHANGE_PATH]: { post: CHANGE_VALUES },
    [WATCH_PATH]: {
      get: {
        operationId: 'watchKeys',
        summary: 'Stream changes to keys',
        parameters: [
          query('prefix', 'Only watch keys that start with this prefix.'),
          query('failover', 'Send a `cut-off` event every 2 s while the node is cut off from its cluster.', FLAG),
          ...WITH_VALUES,
          ...POSITION,
        ],
        responses: {
          200: stream('An open-ended stream of events.', 'KeyEvent', WATCHED),
          400: text('Invalid parameter.'),
        },
      },
    },
  };
}
