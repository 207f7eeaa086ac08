// The bodies that carry values inside JSON.
import { z } from 'zod';
import { time, whole } from '../../runtime/schema-parts.js';
import { entryFacts, keyEvent } from '../../store/key-json.js';
import { OMISSIONS } from '../calls/inline-values.js';
import { MAX_LIST_CHANGES } from '../calls/value-lists.js';
import { MAX_READ_KEYS } from '../data/read-routes.js';

const max_value_size = whole.describe('Values of up to this many bytes are included. Upstream nodes omit this field.');

const keyValue = entryFacts.extend({
  created_at: time.optional().describe('When the value was written. Present if the value is included.'),
  value: z
    .string()
    .optional()
    .describe('The value, if it is UTF-8 without control characters other than tab, CR and LF.'),
  value_base64: z.string().optional().describe('The value, if it is not text.'),
  value_omitted: z.enum(OMISSIONS).optional().describe('Why the value is not included.'),
});

const hold = z.boolean().optional().describe('As for a single key.');

const value = z.string().optional().describe('The value as text. Give either this or `value_base64`.');
const ttl = z.union([z.string(), z.number()]).optional();

const change = z.union([
  z.strictObject({
    put: z.string().min(1).describe('The key.'),
    value,
    value_base64: z.string().optional(),
    ttl: ttl.describe('As for a plain write.'),
    cache: z.boolean().optional().describe('As for a single key.'),
  }),
  z.strictObject({
    create: z.string().min(1).describe('The key, which must have no value.'),
    value,
    value_base64: z.string().optional(),
    ttl: ttl.describe('As for a conditional write.'),
    hold,
  }),
  z.strictObject({
    delete: z.string().min(1).describe('The key.'),
    if_match: z.string().optional().describe('Like `If-Match`. Without it, a lock is kept, and gets 409.'),
    hold,
  }),
]);

const changeResult = entryFacts.partial().extend({
  status: whole.describe(
    'The status that a single `PUT` or `DELETE` would get. A 201 or 202 also describes the new value.',
  ),
  code: z.string().optional(),
  error: z.string().optional(),
  created_at: time.optional(),
  fence: whole.optional(),
  weak: z.string().optional().describe('For a 202: why the node can’t promise confirmed writes.'),
});

export const VALUE_SCHEMAS = {
  ChangeRequest: z.strictObject({ changes: z.array(change).max(MAX_LIST_CHANGES) }),
  ChangeResult: z.object({ results: z.array(changeResult) }),
  KeyEvent: z.union([
    ...keyEvent.options,
    z.object({
      id: whole,
      at: time,
      kind: z.literal('hello'),
      node_id: z.string(),
      prefixes: z.array(z.string()).optional().describe('The parts of the prefix that the token may read.'),
      max_value_size,
    }),
    z.object({ id: whole, at: time, kind: z.literal('written'), ...keyValue.shape }),
  ]),
  KeyValue: keyValue,
  KeyValuePage: z.object({ max_value_size, keys: z.array(keyValue), next_cursor: z.string().optional() }),
  LockPage: z.object({
    locks: z.array(
      keyValue.extend({
        holder: z.string().optional().describe('The name of the client that holds the lock, if it gave one.'),
        claim_value: z.string().optional().describe('The value that the holder passed: a string, or else its JSON.'),
        held_since: time.optional().describe('When the lock was taken, by the holder’s clock.'),
        waiting: z.boolean().describe('Whether a client waits for the lock.'),
        encrypted: z.boolean().describe('If true, the node can’t read `holder`, `claim_value` and `held_since`.'),
      }),
    ),
    next_cursor: z.string().optional(),
  }),
  ReadRequest: z.strictObject({ keys: z.array(z.string().min(1)).max(MAX_READ_KEYS) }),
  ReadResult: z.object({ max_value_size, keys: z.array(keyValue), missing: z.array(z.string()) }),
};
