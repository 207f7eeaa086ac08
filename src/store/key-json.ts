// Values and their changes, as `GET /v1/keys?details` and `GET /v1/watch` describe them.
import { z } from 'zod';
import { type Infer, time, whole } from '../runtime/schema-parts.js';

export const entryFacts = z.object({
  key: z.string(),
  size: whole.describe('Size of the value in bytes.'),
  original_ttl: whole.describe('The TTL that the node applied, in seconds.'),
  remaining_ttl: whole.describe('Seconds until the value expires.'),
  etag: z.string().describe('The ETag, including its quotes.'),
  lock: z.literal(true).optional().describe('Present if the value is marked as a lock.'),
});
/** A value's metadata, as shown in listings and events. */
export type EntryFacts = Infer<typeof entryFacts>;

const change = {
  /** Increases by one with each change. */
  id: whole,
  /** From this node's clock. */
  at: time,
};

const keyChange = z.union([
  z.object({ ...change, kind: z.literal('written'), ...entryFacts.shape }),
  z.object({ ...change, kind: z.enum(['expired', 'deleted']), key: z.string() }),
]);
/** A change to this node's store, as sent to clients. */
export type KeyChange = Infer<typeof keyChange>;

export const keyEvent = z.union([
  z.object({ ...change, kind: z.literal('hello'), node_id: z.string(), prefixes: z.array(z.string()).optional() }),
  z.object({ ...change, kind: z.literal('gap'), after: whole }),
  z.object({ ...change, kind: z.literal('cut-off') }),
  keyChange,
]);
