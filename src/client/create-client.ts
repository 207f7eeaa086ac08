import { orElse } from '../basics/error.js';
import { DISCOVER_VARIABLE, SECRET_VARIABLE } from '../contract/http-api.js';
import { bearerToken, checkOptions, discoverIn, flag, milliseconds } from './arguments.js';
import { Cipher } from './cipher.js';
import { Client } from './client.js';
import type { Lookup } from './connection/direct-urls.js';
import type { Exchange } from './connection/exchange.js';
import type { Discovery } from './connection/members.js';
import { Nodes } from './connection/nodes.js';
import { canShareWork, hasCors } from './connection/platform.js';
import { BadUsage } from './errors.js';
import { nameOf } from './own-name.js';
import { secretsFrom, secretsIn } from './secrets.js';
import { wantsExact } from './ttls.js';
import { tolerateRefusedTypeOfService } from './type-of-service.js';
import type { ConnectOptions, WebSocketClass } from './types.js';

const DEFAULT_URL = 'http://localhost:8080';
const DEFAULT_TIMEOUT = '30s';
const OPTIONS = [
  'timeout',
  'token',
  'secret',
  'fetch',
  'WebSocket',
  'onWarning',
  'exactTtl',
  'quorum',
  'name',
  'discover',
];

/**
 * @param exchange replaces `fetch` for everything but streams. The commands use it
 * @param lookup without it, the client learns no members
 */
export function createClient(
  nodes: string | readonly string[] = ofEnvironment('REPRAM_URL') ?? DEFAULT_URL,
  options: ConnectOptions = {},
  exchange?: Exchange,
  lookup?: Lookup,
): Client {
  checkOptions('connect', options, OPTIONS);
  const { timeout = DEFAULT_TIMEOUT, token = ofEnvironment('REPRAM_CLIENT_TOKEN'), onWarning = warn } = options;
  if (typeof onWarning !== 'function') throw new BadUsage("option 'onWarning' must be a function");
  const urls = typeof nodes === 'string' ? nodes.split(',') : nodes;
  const shown = token && bearerToken(token);
  const send = options.fetch ?? globalFetch();
  const secrets = 'secret' in options ? secretsIn(options.secret) : secretsOfEnvironment(onWarning);
  const cipher = secrets.length === 0 ? undefined : new Cipher(secrets);
  const timeoutMs = milliseconds('timeout', timeout);
  const discovery = discoveryOf(options, lookup, Boolean(shown));
  tolerateRefusedTypeOfService();
  return new Client(
    new Nodes(urls, {
      timeoutMs,
      token: shown,
      send,
      Socket: webSocketOf(options),
      exchange,
      discovery,
      warn: onWarning,
    }),
    onWarning,
    cipher,
    { exactTtl: wantsExact(options, undefined), quorum: flag('quorum', options.quorum), name: nameOf(options.name) },
  );
}

function discoveryOf(options: ConnectOptions, lookup: Lookup | undefined, hasToken: boolean): Discovery | undefined {
  const given = flag('discover', options.discover);
  // jsdom and bundles for Workers load the entry point for Node.js too.
  if (lookup === undefined || hasCors() || !canShareWork()) return undefined;
  const discover = given ?? discoverIn(ofEnvironment(DISCOVER_VARIABLE));
  return discover === false ? undefined : { lookup, trustsHttp: discover ?? !hasToken };
}

function warn(message: string): void {
  // biome-ignore lint/suspicious/noConsole: the console is the only log that every platform has.
  console.warn(`repram: ${message}`);
}

/** Looks `fetch` up for each request, because mocks and tracing libraries may replace it after `connect`. */
function globalFetch(): typeof fetch | undefined {
  return typeof fetch === 'function' ? (input, init) => fetch(input, init) : undefined;
}

/** With a custom `fetch`, the built-in WebSocket is not used because it may be unable to reach the same nodes. */
function webSocketOf({ fetch, WebSocket }: ConnectOptions): WebSocketClass | undefined {
  if (WebSocket !== undefined) return WebSocket || undefined;
  const platform = globalThis as { WebSocket?: WebSocketClass; navigator?: { userAgent?: string } };
  // jsdom's WebSocket crashes test runners whose event classes differ from jsdom's.
  const isJsdom = platform.navigator?.userAgent?.includes('jsdom/');
  return fetch === undefined && !isJsdom && canShareWork() ? platform.WebSocket : undefined;
}

function secretsOfEnvironment(onWarning: (message: string) => void): readonly string[] {
  try {
    return secretsFrom(variable);
  } catch (error) {
    if (error instanceof BadUsage) throw error;
    onWarning(
      `not encrypting, because ${SECRET_VARIABLE} is not accessible; set the option 'secret' to a secret or false`,
    );
    return [];
  }
}

/** Strips the quotes that env files leave around a value. Treats a blank or inaccessible variable as unset. */
function ofEnvironment(name: string): string | undefined {
  const text = orElse(() => variable(name)?.trim(), undefined);
  return text?.replace(/^(["'])(.*)\1$/s, '$2').trim() || undefined;
}

/** Throws on Deno without permission to read the environment. */
function variable(name: string): string | undefined {
  const { process } = globalThis as { process?: { env?: Record<string, string | undefined> } };
  return process?.env?.[name];
}
