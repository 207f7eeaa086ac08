import { type Command, InvalidArgumentError, Option } from 'commander';
import { printable } from '../basics/text.js';
import { containsSecret, secretsFrom } from '../client/secrets.js';
import { isNearMiss } from '../config/similar-names.js';
import { bearerToken } from '../config/tokens.js';
import { itemsOf, VARIABLE_PREFIX } from '../config/value-types.js';
import { CA_FILE_VARIABLE, URL_VARIABLE, variableText } from '../config/variables.js';
import {
  type NodeUrl,
  parseDuration,
  parseNodeUrl,
  SECRET_FILE_VARIABLE,
  SECRET_VARIABLE,
} from '../contract/http-api.js';
import { quoted } from '../runtime/text.js';
import { EXIT, usageError } from './errors.js';
import { pathOption } from './help/help.js';
import { type CliIo, renderTable, say } from './io.js';
import type { TableHeader } from './table.js';

/** Flags shared by all client commands. */
export interface ClientFlags {
  readonly url?: string;
  readonly caFile?: string;
  readonly json?: true;
  /** In milliseconds. */
  readonly timeout: number;
  readonly consistency?: 'one' | 'quorum';
}

/** The part of `CliIo` needed to create clients. */
export type ClientIo = Pick<CliIo, 'env' | 'request' | 'openStream' | 'pause' | 'connect'>;

export const DEFAULT_URL = 'http://localhost:8080';
export const DEFAULT_TIMEOUT_MS = 10_000;
export const MAX_TIMEOUT_MS: number = 60 * 60 * 1000;

export function timeoutMs(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined || ms < 1 || ms > MAX_TIMEOUT_MS) {
    throw new InvalidArgumentError('Expected a duration from 1ms to 1h, such as 500ms, 2s or 2 (seconds).');
  }
  return ms;
}

/** Returns a parser for integers from 1 to `most`. */
export function upTo(most: number): (text: string) => number {
  return (text) => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
    if (!(value >= 1 && value <= most)) throw new InvalidArgumentError(`Expected an integer from 1 to ${most}.`);
    return value;
  };
}

/** Joins the values of a repeated flag with commas. */
export function joined(value: string, previous: string | undefined): string {
  return previous === undefined ? value : `${previous},${value}`;
}

export function timeoutOption(): Option {
  return new Option('--timeout <duration>', 'Timeout for each call')
    .default(DEFAULT_TIMEOUT_MS, '10s')
    .argParser(timeoutMs);
}

const GROUP = 'Node:';

export function caFileOption(): Option {
  const text = `CA certificates to verify https:// nodes with [${CA_FILE_VARIABLE}]`;
  return pathOption('--ca-file <file>', text);
}

/** Adds `--url` and `--ca-file`. `summary` is the help text for `--url`. */
export function addUrlOptions(command: Command, summary = 'Node URL, or a comma-separated list for failover'): Command {
  const text = `${summary} [${URL_VARIABLE}; default: ${DEFAULT_URL}]`;
  command.addOption(new Option('--url <url>', text).helpGroup(GROUP));
  return command.addOption(caFileOption().helpGroup(GROUP));
}

export function addClientOptions(command: Command, summary?: string): Command {
  return addAccessOptions(command, summary).option('--json', 'Print JSON');
}

/** Like `addClientOptions`, but without `--json`. For commands that pass through another program's output. */
export function addAccessOptions(command: Command, summary?: string): Command {
  return addUrlOptions(command, summary).addOption(timeoutOption().helpGroup(GROUP));
}

/** Prints a result as one line of JSON, or as `text`. */
export async function printResult(
  io: CliIo,
  { json }: Pick<ClientFlags, 'json'>,
  result: object,
  text: string | Uint8Array,
): Promise<number> {
  await io.stdout.write(json ? `${JSON.stringify(result)}\n` : text);
  return EXIT.ok;
}

/** Prints a result as JSON or as a table. If the table is empty, prints the message `none` to stderr instead. */
export async function print(
  io: CliIo,
  { json }: Pick<ClientFlags, 'json'>,
  answer: unknown,
  header: TableHeader | undefined,
  rows: readonly (readonly string[])[],
  none?: string,
): Promise<number> {
  if (json) await io.stdout.write(`${JSON.stringify(answer, null, 2)}\n`);
  else if (rows.length === 0 && none !== undefined) await say(io, none);
  else await io.stdout.write(renderTable(io.stdout, header, rows));
  return EXIT.ok;
}

/** The CA file and proxy variables that apply to a command's connections. Returns `undefined` if there are none. */
export function trustOf({ env }: ClientIo, { caFile }: Pick<ClientFlags, 'caFile'>): TrustSettings | undefined {
  const path = caFile ?? variableText(env, CA_FILE_VARIABLE);
  const proxyEnv = env['NODE_USE_ENV_PROXY'] === '1' ? env : undefined;
  const ca = path ? { path, name: caFile === undefined ? CA_FILE_VARIABLE : '--ca-file' } : undefined;
  return ca === undefined && proxyEnv === undefined ? undefined : { ca, proxyEnv };
}

export interface TrustSettings {
  /** `name` is the flag or variable that gave the path. */
  readonly ca: { readonly path: string; readonly name: string } | undefined;
  readonly proxyEnv: ClientIo['env'] | undefined;
}

/** Parses the comma-separated node URLs in `--url` or `REPRAM_URL`. */
export function givenNodes({ env }: ClientIo, { url }: Pick<ClientFlags, 'url'>): readonly [NodeUrl, ...NodeUrl[]] {
  const name = url === undefined ? URL_VARIABLE : '--url';
  const nodeAt = (text: string): NodeUrl => {
    const node = parseNodeUrl(text);
    if (node !== undefined) return node;
    const forms = 'http://host:port, https://host:port or host:port';
    throw usageError(`${name}: invalid URL ${quoted(text)}; expected ${forms}`);
  };
  const text = url ?? (variableText(env, URL_VARIABLE) || DEFAULT_URL);
  const [first = text, ...others] = itemsOf(text);
  return [nodeAt(first), ...others.map(nodeAt)];
}

const TOKEN_VARIABLE = 'REPRAM_CLIENT_TOKEN';

/** Returns the client token from the environment, if it is set. */
export function clientTokenOf({ env }: Pick<ClientIo, 'env'>): string | undefined {
  const text = env[TOKEN_VARIABLE]?.trim();
  if (!text) return undefined;
  const token = bearerToken.parse(text);
  if (token.ok) return token.value;
  const why = token.detail === undefined ? '' : `: ${token.detail}`;
  throw usageError(`${TOKEN_VARIABLE}: invalid token${why}; expected ${bearerToken.allowed}`);
}

/**
 * Returns the secrets for values from the environment, or `false` if values aren't encrypted. Call it once per command,
 * because the file may be a pipe.
 */
export function secretsOf({ env }: Pick<ClientIo, 'env'>): readonly string[] | false {
  const secrets = secretsFrom((name) => env[name]);
  if (secrets.length > 0) return secrets;
  // Otherwise a misspelled variable would silently store values in the clear.
  const names = Object.keys(env).filter((name) => env[name]);
  const stray =
    names.find((name) => name.startsWith(VARIABLE_PREFIX) && containsSecret(env[name] ?? '')) ??
    names.find((name) => isNearMiss(name, [SECRET_VARIABLE, SECRET_FILE_VARIABLE]));
  if (stray === undefined) return false;
  throw usageError(
    `${printable(stray)} looks like a secret for values; did you mean ${SECRET_VARIABLE} or ${SECRET_FILE_VARIABLE}?`,
  );
}
