// The fields of the events on `GET /v1/events`.
import { z } from 'zod';
import { type Infer, object, parent, texts, whole } from '../../runtime/schema-parts.js';

const member = object({
  id: z.string(),
  address: z.string(),
  enclave: z.string(),
  /** The state after the event: `alive`, `suspect`, `dead`, `left` or `removed`. */
  state: z.string(),
  http_port: whole,
  /** Absent for upstream nodes. */
  incarnation: whole.optional(),
});
/** A member as it appears in events: the fields from `/v1/topology` plus its state. */
export interface EventMember extends Infer<typeof member> {}

const manager = object({
  group: z.string(),
  /** The slot's name: `L1`, `L2` and so on. */
  logical_id: z.string(),
});
/** The slot in a manager group for which a new manager is being started. */
export interface EventManager extends Infer<typeof manager> {}

/** The fields of each event, keyed by the event's subject. */
export const DETAILS = {
  hello: object({ node_id: z.string(), members: z.array(member) }),
  gap: object({ after: whole }),
  member: object({ member, cause: z.string().optional() }),
  child: object({ child: object(texts('id', 'enclave')), cause: z.string() }),
  parent: object({
    parent,
    cause: z.string(),
    /** How long this node was without a parent, in milliseconds. Only set on `attached` events. */
    duration_ms: z.number().optional(),
  }),
  start: object({
    manager,
    /** Id of the manager that is starting the new manager. */
    by: z.string(),
    /** Why starting the manager succeeded or failed. */
    cause: z.string().optional(),
  }),
  recovery: object({ outcome: z.enum(['recovered', 'stopped']) }),
  node: object({}),
};

/** `node` is special because zod's type for an empty object forbids all fields, even those that every event has. */
export type Details<Subject extends keyof typeof DETAILS> = Subject extends 'node'
  ? object
  : Infer<(typeof DETAILS)[Subject]>;
