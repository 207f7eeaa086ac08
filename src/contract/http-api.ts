// Header names are spelled as nodes send them. Use lowercase to look them up in the headers of node:http or undici.

/**
 * Nodes send their version in this header, which distinguishes their responses from those sent by any other server. Some
 * upstream nodes omit it: see `UpstreamCheck`.
 */
export const NODE_HEADER = 'X-REPRAM-Node';

export function isFromNode({ headers }: { readonly headers: Pick<Headers, 'has'> }): boolean {
  return headers.has(NODE_HEADER);
}

/**
 * A node sends this header while it can't reach a majority of its cluster. It still answers, but it may be missing
 * writes.
 */
export const CUT_OFF_HEADER = 'X-REPRAM-Cut-Off';

/**
 * With `current=true`, a read, wait or listing sees every change that was confirmed before it began. If the node can't
 * promise that, it uses its own copy. This overrides `consistency`.
 */
export const CURRENT_PARAMETER = 'current';

/**
 * Comes with a 202 from a node that can't promise confirmed writes, and says why. In a session, that reason is the
 * answer's body.
 */
export const WEAK_HEADER = 'X-REPRAM-Weak';

/** A node sends this header if it took the key from the query string. Upstream nodes can't. */
export const KEY_HEADER = 'X-REPRAM-Key';

/** A change may carry `FROM-UNTIL` in this header: the span of cluster time in which it may take effect. */
export const DEADLINE_HEADER = 'X-REPRAM-Deadline';

/** The cluster time in milliseconds. Nodes send it in answer to a deadline and to a health check. */
export const CLUSTER_TIME_HEADER = 'X-REPRAM-Time';

/**
 * A conditional write, a delete or an increment may carry `CLIENT[.SERIAL.OLDEST[.SINCE]]` in this header. A repeat with
 * the same id gets the first result. See "Request ids" in docs/use/http.md.
 */
export const REQUEST_ID_HEADER = 'X-REPRAM-Request-Id';

/** The query parameter that replaces that header. Our clients use it, because a proxy may drop a header silently. */
export const REQUEST_ID_PARAMETER = 'request';

/**
 * The query parameter of a delete whose client has an unconfirmed write to the key: the seconds that this write may still
 * live. The voters keep the deletion that long, even if they have no value.
 */
export const UNCONFIRMED_PARAMETER = 'unconfirmed';

/** Sent with the cluster time once the node knows its cluster. */
export const CLUSTER_ID_HEADER = 'X-REPRAM-Cluster-Id';

/** The node's enclave, percent-encoded. Sent with the cluster time. */
export const ENCLAVE_HEADER = 'X-REPRAM-Enclave';

/**
 * A client that wants to learn the members sends the tag of its list, or `0`. If the node's list differs, the response
 * has `TAG CLUSTER-ID ENCLAVE SELF MEMBER… [+]`. See "Learning the members" in docs/reference/http.md.
 */
export const MEMBERS_HEADER = 'X-REPRAM-Members';

/** Ends a list in `MEMBERS_HEADER` that leaves members out. */
export const MEMBERS_CUT_SHORT = '+';

/** Names the cause of a refusal with one of `ERROR_CODES`. */
export const ERROR_HEADER = 'X-REPRAM-Error';

/** In a 401 from a node without an admin token: the loopback URL at which that node takes admin requests. */
export const ADMIN_URL_HEADER = 'X-REPRAM-Admin-Url';

/** The status for a change that has missed its deadline. */
export const LATE_STATUS = 408;

/** A call may send its TTL in this header instead of the query string. */
export const TTL_HEADER = 'X-TTL';

/** Starts a TTL that the node must grant exactly, as in `exact:10s`. */
export const EXACT_PREFIX = 'exact:';

// Response headers that describe a value.
export const CREATED_AT_HEADER = 'X-Created-At';
export const ORIGINAL_TTL_HEADER = 'X-Original-TTL';
export const REMAINING_TTL_HEADER = 'X-Remaining-TTL';
export const FENCE_HEADER = 'X-Fencing-Number';
export const SIZE_HEADER = 'X-Value-Size';

/** TTL for writes that don't specify one (wire v1). */
export const DEFAULT_TTL_SECONDS = 3600;

/** Upper limit for `?wait=`. */
export const MAX_WAIT_SECONDS = 300;

export const DATA_PREFIX = '/v1/data/';

/** Puts, creates and deletes many keys. */
export const CHANGE_PATH = '/v1/change';

export const LOCKS_PATH = '/v1/locks';

/** Returns 200 if the node is ready for clients. It needs no token and isn't rate limited. */
export const READY_PATH = '/readyz';

/** Every node responds to this path immediately and without a token. */
export const HEALTH_PATH = '/v1/health';

/** Syntax of a bearer token (RFC 6750 section 2.1). */
export const BEARER_TOKEN: RegExp = /^[\w.~+/-]+=*$/;

/** The variables that give clients the secret for encrypting values. */
export const SECRET_VARIABLE = 'REPRAM_VALUE_SECRET';
export const SECRET_FILE_VARIABLE = 'REPRAM_VALUE_SECRET_FILE';

/** Stands for the clients' option `discover`. */
export const DISCOVER_VARIABLE = 'REPRAM_DISCOVER';

export const SECRET_PREFIX = 'repram-secret-';

/** Hides any secret in a message that repeats what the user passed. */
export function withoutSecrets(message: string): string {
  return message.replace(new RegExp(`${SECRET_PREFIX}[0-9a-f]{8,}`, 'gi'), `${SECRET_PREFIX}…`);
}

/** Starts every encrypted value: 0xff and then `REPRAM`. UTF-8 never uses 0xff, so no text starts like this. */
export const ENCRYPTED_MARKER: readonly number[] = [0xff, 0x52, 0x45, 0x50, 0x52, 0x41, 0x4d];

/** Whether a stored value is encrypted, in any version of the format. */
export function isEncrypted(stored: Uint8Array): boolean {
  return ENCRYPTED_MARKER.every((byte, at) => stored[at] === byte);
}

const DURATION = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)?$/;
const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/**
 * Parses `500ms`, `1s`, `2m`, `1h` or `7d` into milliseconds. A plain number means seconds. Returns `undefined` for
 * invalid input.
 */
export function parseDuration(text: string): number | undefined {
  const [, amount, unit = 's'] = DURATION.exec(text.trim()) ?? [];
  return amount === undefined ? undefined : Math.round(Number(amount) * (UNIT_MS[unit] ?? 0));
}

/** Parses a TTL into seconds, rounded up. Returns `undefined` unless it is positive, and `Infinity` on overflow. */
export function parseLifetime(text: string): number | undefined {
  const ms = parseDuration(text);
  if (ms === 0) return /[1-9]/.test(text) ? 1 : undefined;
  return ms && Math.ceil(ms / 1000);
}

/**
 * Matches an API path at the end of a pasted URL. If a path such as `/v1/data/` stayed in the node URL, every call
 * would address the wrong key.
 */
const OWN_PATH = /\/v1\/(?:cluster|data|events|health|keys|metrics|status|topology|watch)(?:\/.*)?$/s;

/** The address of a node's API. */
export interface NodeUrl {
  /** Scheme, host and port. */
  readonly origin: string;
  /** The path before `/v1` if the node is behind a proxy. Either empty or starts with a slash. */
  readonly prefix: string;
}

/**
 * Parses `http://host:port`, `https://…`, `host`, `host:port` or `[ipv6]:port`. Without a scheme, the port defaults to
 * 8080. A trailing API path is stripped. Returns `undefined` for invalid input.
 */
export function parseNodeUrl(text: string): NodeUrl | undefined {
  const trimmed = text.trim();
  const hasScheme = /^[a-z][a-z\d+.-]*:\/\//i.test(trimmed);
  const [, name = '', path = ''] = /^([^/]*)(.*)$/s.exec(trimmed) ?? [];
  // An IPv6 address without a port may omit the brackets.
  const host = /^[^[]*:.*:/.test(name) ? `[${name}]` : name;
  const full = hasScheme ? trimmed : `http://${host}${path}`;
  if (!URL.canParse(full)) return undefined;
  const url = new URL(full);
  if (!hasScheme && !/:\d+$/.test(host)) url.port = '8080';
  if (!/^https?:$/.test(url.protocol) || url.username + url.password + url.search + url.hash !== '') return undefined;
  return { origin: url.origin, prefix: url.pathname.replace(OWN_PATH, '').replace(/\/+$/, '') };
}

/** The most tasks that one request may add or finish. */
export const MAX_TASKS_PER_REQUEST = 100;

/** Since macOS 15, a program gets `EHOSTUNREACH` for its own subnet, unless the app that started it is allowed there. */
export function localNetworkAdvice(): string | undefined {
  if ((globalThis as { process?: { platform?: string } }).process?.platform !== 'darwin') return undefined;
  return 'macOS may be blocking it: allow the app that started this program in System Settings > Privacy & Security > Local Network';
}

/** Readable messages for network error codes. */
export const FAILURES: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused; is a node running there?',
  ECONNRESET: 'connection reset',
  get EHOSTUNREACH() {
    return ['host unreachable', localNetworkAdvice()].filter(Boolean).join('; ');
  },
  ENETUNREACH: 'network unreachable',
  ENOTFOUND: 'no such host',
  EAI_AGAIN: 'temporary DNS failure',
  EPIPE: 'connection closed unexpectedly',
  UND_ERR_CONNECT_TIMEOUT: 'connection timed out',
  UND_ERR_BODY_TIMEOUT: 'timed out waiting for data',
  UND_ERR_SOCKET: 'connection closed before the response was complete',
};

/** Describes an unexpected response. Includes the start of the body unless it looks like HTML. */
export function refusalText(who: string, status: number, body: Uint8Array): string {
  const words = new TextDecoder().decode(body.subarray(0, 600)).trim();
  return `${who} returned ${status}${words === '' || words.startsWith('<') ? '' : `: ${words}`}`;
}

/** Ends the error message for a rejection without `NODE_HEADER`. */
export const PROXY_HINT = ' (a proxy may have answered instead of the node)';

/** Our ETag as a compressing proxy passes it on: nginx makes it weak, and Apache and Caddy append the encoding. */
const ALTERED_TAG = /^(?:W\/)?"([0-9a-z]+-[0-9a-z]+)(?:[-;][^"]*)?"$/;

/** Returns the ETag that the node sent. The tag names a write, so compression doesn't change what it stands for. */
export function originalTag(header: string): string {
  return header.replace(ALTERED_TAG, '"$1"');
}

/** Returns the delay before a retry in milliseconds, or `Infinity` if the response doesn't suggest one. */
export function retryAfterMs(status: number, header: string | null | undefined): number {
  // HTTP also allows a date here, but nodes never send one.
  if (/^\d+$/.test(header ?? '')) return 1000 * Number(header);
  // Rate limits pass quickly, so default to 1 s. Upstream nodes don't send `Retry-After` or expose it to browsers.
  return status === 429 ? 1000 : Number.POSITIVE_INFINITY;
}

/** Maximum number of redirects to follow. A node's replacement may itself have been replaced. */
export const MAX_MOVES = 3;

/** Whether a redirect is safe to follow. It must not downgrade from HTTPS to HTTP. */
export function mayMove(from: string, to: string): boolean {
  return to.startsWith('https:') || !from.startsWith('https:');
}

/** Maximum event size in characters. Large enough for a snapshot of all members. */
const MAX_EVENT_CHARS = 16 * 1024 * 1024;

/**
 * Returns an event's data, which nodes always write on one line. Returns `undefined` for heartbeats, which have no
 * data.
 */
export function dataIn(event: string): string | undefined {
  return /(?:^|\n)data: ?([^\r\n]*)/.exec(event)?.[1];
}

/** Splits a server-sent event stream into events. An incomplete event at the end is dropped. */
export async function* eventsIn(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string, void, undefined> {
  const decoder = new TextDecoder();
  let text = '';
  for await (const chunk of chunks) {
    const added = decoder.decode(chunk, { stream: true });
    text += added;
    // Split only after a newline arrives, to avoid rescanning a large event for every chunk.
    if (added.includes('\n')) {
      const events = text.split('\n\n');
      text = events.pop() ?? '';
      yield* events;
    }
    if (text.length > MAX_EVENT_CHARS) throw new Error(`received an event longer than ${MAX_EVENT_CHARS} characters`);
  }
}
