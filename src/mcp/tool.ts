import { z } from 'zod';
import type { Client } from '../client/client.js';
import { BadUsage } from '../client/errors.js';
import type { CallOptions, Change, Entry, WaitOptions } from '../client/types.js';
import type { Prefixes } from '../config/scope.js';
import { didYouMean } from '../config/similar-names.js';
import { MAX_WAIT_SECONDS } from '../contract/http-api.js';
import { converted, isLeftEmpty } from './arguments.js';
import { isPlaceholder } from './placeholders.js';

export type KeyChange = Pick<Change, 'kind' | 'key'>;

/** The plain reads that the tools make. */
export interface Reader extends Pick<Client, 'getEntry' | 'getInfo' | 'keys' | 'readEach'> {
  wait(key: string, options: WaitOptions): Promise<Entry | undefined>;
  watch(prefix: string, options: CallOptions & { readonly existing: true }): AsyncIterable<KeyChange>;
}

export interface ToolContext {
  readonly notes: Client;
  /** If set, it answers the plain reads instead of `notes`. */
  readonly copy?: Reader | undefined;
  /** If set, a plain store first needs only one node. It then waits for a majority, unless this returns true. */
  readonly acceptsUnconfirmed?: () => boolean;
  /** The prefixes that the caller's token is limited to, if the server knows them. */
  readonly scope?: Prefixes | undefined;
  /** What a generated key starts with, so that the caller's token may use it. */
  readonly keyPrefix?: () => Promise<string>;
  /** The lock tools note the version that they write here. Unlocking with it saves a round trip. */
  readonly lock?: { version?: string } | undefined;
  /** Aborts when the caller cancels the call. */
  readonly signal: AbortSignal;
  /** Aborts when the caller has probably stopped listening. It may be wrong, so most tools ignore it. */
  readonly abandoned?: AbortSignal | undefined;
  /** Identifies the caller's MCP session. Over HTTP, revision 2026-07-28 has no sessions. */
  readonly session?: string | undefined;
  /** The MCP client's name. The agent's locks and tasks show it instead of the name of `notes`. */
  readonly agent?: string | undefined;
}

/** Objects are returned as JSON, and strings unchanged. */
export type ToolAnswer = Readonly<Record<string, unknown>> | string;

/**
 * What a tool does to the data. Agents may ask their user before they run a tool that destroys.
 *
 * - `reads`: changes nothing.
 * - `advances`: counts, uses a lock, or moves a task to its next state.
 * - `destroys`: may overwrite or delete what somebody else has stored.
 */
type Effect = 'reads' | 'advances' | 'destroys';

export interface Tool {
  readonly description: string;
  /** The arguments, as JSON Schema. */
  readonly inputSchema: Readonly<Record<string, unknown>>;
  readonly isReadOnly: boolean;
  readonly isDestructive: boolean;
  /** Set for a tool that writes, but may wait too long for a shutdown. Tools that only read always end then. */
  readonly endsAtShutdown?: true;
  /** Returns the arguments as the tool will use them, or throws. */
  check(args: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>>;
  /** Takes the result of `check`. On failure, rejects with the error from the node or the client. */
  run(args: Readonly<Record<string, unknown>>, context: ToolContext): Promise<ToolAnswer>;
}

/** Agents may still send these arguments to tools that now behave that way by default. */
const NOW_DEFAULT: readonly string[] = ['exact_ttl', 'not_a_lock'];

/**
 * Defines a tool. A placeholder for an optional argument counts as omitted. The schema of each optional argument must
 * allow the empty value of its type, because frameworks validate calls against it. It can't also list `null`: some
 * models reject union types.
 *
 * @param meaningful the placeholders that have a meaning of their own, by argument
 */
export function tool<Shape extends z.ZodRawShape>(
  effect: Effect,
  description: string,
  shape: Shape,
  run: (args: z.output<z.ZodObject<Shape>>, context: ToolContext) => Promise<ToolAnswer>,
  meaningful: { readonly [Name in keyof Shape]?: unknown } = {},
): Tool {
  const schema = z.object(shape);
  const names = Object.keys(shape);
  const optional = Object.entries(shape).flatMap(([name, type]) => (z.safeParse(type, undefined).success ? name : []));
  const meansNothing = (name: string, value: unknown): boolean =>
    isLeftEmpty(name, value) && value !== meaningful[name];
  const isOmitted = (name: string, value: unknown): boolean =>
    value === null || (optional.includes(name) && meansNothing(name, value));
  // Some models reject a schema that contains `$schema`.
  const { $schema: _, ...inputSchema } = z.toJSONSchema(schema, {
    io: 'input',
    override: ({ jsonSchema }) => shorten(jsonSchema),
  });
  const typeOf = (name: string): unknown => Object(inputSchema.properties?.[name]).type;
  const checked = (sent: Readonly<Record<string, unknown>>) => {
    const given = Object.entries(sent).filter(([name, value]) => !isOmitted(name, value));
    const args = Object.fromEntries(given.map(([name, value]) => [name, converted(name, value, typeOf(name))]));
    const unknown = Object.keys(args).find((name) => !names.includes(name) && !NOW_DEFAULT.includes(name));
    if (unknown === undefined) return schema.parse(args);
    const hint = didYouMean(unknown, names) || `; valid arguments: ${names.join(', ')}`;
    throw new BadUsage(`unknown argument ${unknown}${hint}`);
  };
  return {
    description,
    isReadOnly: effect === 'reads',
    isDestructive: effect === 'destroys',
    inputSchema,
    check: checked,
    run: (args, context) => run(args as Parameters<typeof run>[0], context),
  };
}

/** Drops the keywords that tell a model nothing, because it reads the schemas on every turn. Calls are still checked. */
function shorten(schema: z.core.JSONSchema.BaseSchema): void {
  if (isPlaceholder(schema.default)) delete schema.default;
  if (schema.minimum === 0 || schema.minimum === Number.MIN_SAFE_INTEGER) delete schema.minimum;
  if (schema.maximum === Number.MAX_SAFE_INTEGER) delete schema.maximum;
}

/** An agent may think for minutes before it renews a lease or a lock. */
export const DEFAULT_LEASE_S = 600;

/** The terms of a lock or a lease. A node may cut only the default, because the agent didn't ask for it. */
export function leaseOf(seconds: number): { readonly ttl: number; readonly exactTtl: boolean } {
  return { ttl: Math.ceil(seconds) || DEFAULT_LEASE_S, exactTtl: seconds > 0 };
}

/** Some clients give up after 60 s without telling us. A call that still waited then would hold a task or a lock. */
export const MAX_TAKE_WAIT_S = 50;

export function seconds(description: string): z.ZodDefault<z.ZodCoercedNumber> {
  return z.coerce.number().min(0).default(0).describe(description);
}

export function flag(description: string): z.ZodDefault<z.ZodBoolean> {
  return z.boolean().default(false).describe(description);
}

/** The `timeout_seconds` of a tool that only reads. */
export function waitSeconds(byDefault: number, description: string): z.ZodDefault<z.ZodCoercedNumber> {
  return z.coerce.number().min(0).max(MAX_WAIT_SECONDS).default(byDefault).describe(description);
}

export function expiresAt(seconds: number): string {
  return new Date(Date.now() + seconds * 1000).toISOString();
}

export interface TimeLeft {
  readonly remaining_ttl_seconds?: number;
}

/** Part of a refusal that says how long the key stays taken. It is empty if that is unknown, because the refusal stands. */
export async function timeLeft(key: string, { notes, signal }: ToolContext): Promise<TimeLeft> {
  try {
    return { remaining_ttl_seconds: (await notes.getInfo(key, { quorum: true, signal }))?.expiresIn ?? 0 };
  } catch {
    return {};
  }
}
