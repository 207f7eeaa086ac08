// The bodies that carry values inside JSON.
import { z } from 'zod';
import { time, whole } from '../../runtime/schema-parts.js';
import { entryFacts, keyEvent } from '../../store/key-json.js';
import { OMISSIONS } from '../calls/inline-values.js';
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

export const VALUE_SCHEMAS = {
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
