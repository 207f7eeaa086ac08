// Building blocks for the schemas of responses. Each response is declared once, as a schema: its TypeScript type, its
// parser in `ApiClient` and its entry in the OpenAPI description all come from the schema.
//
// Loading zod slows startup, so the node imports modules with schemas only with `import type` or `await import`.
// Don't re-export `z` or pass it around: the bundler would then have to keep all of zod.
import { z } from 'zod';

/** The type of the values that a schema accepts, read-only at every level. */
export type Infer<Schema extends z.ZodType> = DeepReadonly<z.output<Schema>>;

type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T;

/** Keeps fields that later releases add. Unlike with `z.looseObject`, the fields' comments reach the `.d.ts` files. */
export function openObject<Shape extends z.ZodRawShape>(shape: Shape): z.ZodObject<Shape, z.core.$loose> {
  return z.looseObject(shape) as z.ZodObject<Shape, z.core.$loose>;
}

/** Like `openObject`, but its type has only the declared fields. */
export function object<Shape extends z.ZodRawShape>(shape: Shape): z.ZodObject<Shape> {
  return z.looseObject(shape) as z.ZodObject<Shape>;
}

/** Builds a shape with a string field for each name. Spreading it hides the other fields' comments from `.d.ts` files. */
export function texts<Name extends string>(...names: readonly Name[]): Record<Name, z.ZodString> {
  return Object.fromEntries(names.map((name) => [name, z.string()])) as Record<Name, z.ZodString>;
}

export const whole = z.int().min(0);
/** ISO 8601. */
export const time = z.string().meta({ format: 'date-time' });

/** A node's storage usage. */
export const storage = object({
  keys: whole,
  bytes: whole,
  /** `null` if there is no limit. */
  max_bytes: whole.nullable(),
});

const audience = z.string().describe('`anyone`, `credentials`, `private`, `loopback`, `machine` or `process`.');

/** Who can use a node's data, and who can use its peers' routes. */
export const reach = object({
  data: audience,
  peers: audience,
  allow_from: z.array(z.string()).optional().describe('The ranges that add to `private` and `machine`.'),
});

/** How one node in a list of nodes is doing. A field is absent if the node is down or doesn't report it. */
export const vitals = object({
  storage: storage.optional(),
  round_trip_ms: z.number().optional().describe('The recent round trip from the responding node, capped at 1000.'),
  lag_ms: whole.optional().describe("How long a request waits for the node's event loop, on average."),
  problems: z
    .array(z.string())
    .optional()
    .describe('Any of `full`, `stalling`, `disk failing`, `not replicating`, `not ready` and `no report`.'),
});

const usage = object({
  values: whole,
  tasks: whole,
  finished_tasks: whole,
  deletions: whole,
  votes: whole,
  votes_outside_cap: whole.optional().describe('The memory for vote records that does not count towards the cap.'),
  purge_obstacle: z.string().optional().describe('Names the nodes that keep deleted keys from being freed.'),
  detail: z.string().describe('The largest parts and the longest queue, in words.'),
});

/** The node that this one is attached to. */
export const parent = object({ ...texts('id', 'address'), http_port: whole });

export const voters = object({
  total: whole,
  live: whole,
  needed: whole,
  may_fail: whole.describe('How many more voters may fail at once without losing the majority.'),
});

export const blocked = object({
  seconds: whole,
  keys: whole.optional().describe('Absent if every key is blocked.'),
  missing: z
    .array(z.string())
    .optional()
    .describe('Present if waiting does not help: these voters must return, or an operator must run `begin`.'),
  lost: z.literal(true).optional().describe('Present if too many data directories were lost, so only `begin` helps.'),
});

export const loss = object({
  age: whole.describe('Seconds since the voters went on.'),
  detail: z.string(),
});

export const rejected = object({
  detail: z.string(),
  advice: z.string(),
  files: z.array(
    object({
      file: z.string().describe('`client_tokens`, `tls`, `join_token` or `root_list`.'),
      nodes: z.array(z.string()),
      reason: z.string().describe("The first node's reason."),
    }),
  ),
});

export const notices = z.array(
  object({
    code: z
      .string()
      .describe('`state`, the kind of an advice, or the name of a warning. Later releases may add codes.'),
    level: z.string().describe('`error`, `warning`, `advice` or `info`.'),
    message: z.string(),
    command: z.string().optional().describe('The command that the message advises, without `--url`.'),
    url: z.string().optional().describe('The node to run the command on. Absent if that is the responding node.'),
  }),
);

export const zones = object({
  survives: z
    .boolean()
    .describe('True if every running node has a zone, and a majority of the voters survives the loss of any one zone.'),
  detail: z.string(),
  advice: z.string().optional(),
  list: z
    .array(
      object({
        name: z.string().nullable().describe('Null for the nodes without a zone.'),
        voting: z.array(z.string()).describe('Ids of the voters that are up.'),
        standby: z.array(z.string()).describe('Ids of the other nodes that are up.'),
        down: z.array(z.string()).describe('Ids of the nodes that are down or not answering.'),
      }),
    )
    .describe('Empty if no node has a zone.'),
});

/** What the schemas of a `Field` are built from. Add to it if a new field needs something else from zod. */
export const parts = {
  voters,
  blocked,
  loss,
  rejected,
  notices,
  zones,
  reach,
  text: z.string(),
  flag: z.boolean(),
  number: z.number(),
  /** An object whose fields aren't declared. */
  anyObject: z.record(z.string(), z.unknown()),
  list: z.array,
  whole,
  object,
  openObject,
  texts,
  storage,
  usage,
  parent,
};
