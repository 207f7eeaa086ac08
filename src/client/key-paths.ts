import { DATA_PREFIX, ERROR_HEADER, KEY_HEADER, NODE_HEADER } from '../contract/http-api.js';

/** Matches a percent-encoded key with an empty, `.` or `..` segment, which proxies merge or resolve. */
const ODD_SEGMENT = /(?:^|%2F)(?:\.|%2E){0,2}(?:%2F|$)/;

/** Matches an encoded `# % ; ? \` or control character. These change their meaning if a proxy decodes the path. */
const ODD_CHARACTER = /%(?:[01].|2[35]|3[BF]|5C|7F)/;

/** Each probe asks for a key that becomes invalid if a proxy rewrites such segments or characters. */
const PROBES = { segment: `${DATA_PREFIX}.%2F`, character: `${DATA_PREFIX}%25` } as const;

/** What a node answers to a path that it doesn't understand. */
const NOT_UNDERSTOOD: readonly number[] = [400, 404, 405];

interface KeyResponse {
  readonly status: number;
  readonly body: Uint8Array;
}

/** One call to one node, as the caller's HTTP library makes it. */
interface KeyRequester<T extends KeyResponse> {
  /** Sends the call to `path`. */
  send(path: string): Promise<T>;
  /** Sends a plain GET to `path`. */
  get(path: string): Promise<T>;
  hasHeader(reply: T, name: string): boolean;
}

/** Why a key can't reach a node: something would rewrite it, or it is `.` or `..` and the node is an upstream node. */
export type Unsendable = 'rewritten' | 'dots';

export function unsendableKeyText(url: string, why: Unsendable): string {
  if (why === 'dots') return `${url} is an upstream node, so a key must not be "." or ".."`;
  const advice = 'Make the proxy pass paths and queries unchanged';
  return `${url} cannot take this key: a proxy or the node would rewrite it in the URL path. ${advice}`;
}

/**
 * Puts keys into URLs so that no proxy turns them into other keys.
 *
 * Most keys go in the path, with literal slashes because Apache rejects `%2F`. Fragile keys go in the query string,
 * which proxies leave alone. Upstream nodes reject that form. They get the key in the path, but only after
 * a probe has shown that such paths arrive unchanged.
 */
export class KeyPaths {
  /** URLs of the probes that passed. At most two per node. */
  readonly #passed = new Set<string>();

  /**
   * Makes the call. Returns the reason, having changed nothing, if the key can't reach this node intact.
   *
   * @param path any API path with its query string. A key must be encoded as a single segment.
   */
  send<T extends KeyResponse>(url: string, path: string, exchange: KeyRequester<T>): Promise<T | Unsendable> {
    if (!path.startsWith(DATA_PREFIX)) return exchange.send(path);
    const end = path.includes('?') ? path.indexOf('?') : path.length;
    const key = path.slice(DATA_PREFIX.length, end);
    const query = path.slice(end);
    const hasOddSegment = ODD_SEGMENT.test(key);
    // `fetch` itself would resolve odd segments between literal slashes.
    const inPath = hasOddSegment ? path : DATA_PREFIX + key.replaceAll('%2F', '/') + query;
    if (!hasOddSegment && !ODD_CHARACTER.test(key)) return exchange.send(inPath);
    const inQuery = `${DATA_PREFIX}?key=${key}${query.replace('?', '&')}`;
    const probePath = hasOddSegment ? PROBES.segment : PROBES.character;
    return this.#sendFragile(url, { key, inQuery, inPath, probePath }, exchange);
  }

  async #sendFragile<T extends KeyResponse>(
    url: string,
    { key, inQuery, inPath, probePath }: Readonly<Record<'key' | 'inQuery' | 'inPath' | 'probePath', string>>,
    { send, get, hasHeader }: KeyRequester<T>,
  ): Promise<T | Unsendable> {
    if (this.#passed.has(url + probePath)) return send(inPath);
    const reply = await send(inQuery);
    if (hasHeader(reply, KEY_HEADER) || !NOT_UNDERSTOOD.includes(reply.status)) return reply;
    const probe = await get(probePath);
    // The token, the load or a gateway is at fault, so the call itself would get the same answer.
    if (probe.status > 400 && !NOT_UNDERSTOOD.includes(probe.status)) return probe;
    // If no node answered at all, the URL is wrong and the key isn't to blame.
    if (!hasHeader(probe, NODE_HEADER)) return hasHeader(reply, NODE_HEADER) ? 'rewritten' : reply;
    // Upstream nodes refuse every key with a slash, and send no code. The probe has a slash too.
    if (probePath === PROBES.segment && probe.status === 400 && !hasHeader(probe, ERROR_HEADER))
      return key.includes('%2F') ? probe : 'dots';
    // A 404 with a body means that the path is unknown, not that the key is missing.
    if (probe.status !== 200 && !(probe.status === 404 && probe.body.length === 0)) return 'rewritten';
    this.#passed.add(url + probePath);
    return send(inPath);
  }
}
