import { setTimeout as sleep } from 'node:timers/promises';
import type { z } from 'zod';
import { RepramError } from '../../basics/error.js';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { KeyPaths, unsendableKeyText } from '../../client/key-paths.js';
import { UpstreamCheck } from '../../client/upstream.js';
import {
  CREATED_AT_HEADER,
  CUT_OFF_HEADER,
  dataIn,
  eventsIn,
  HEALTH_PATH,
  NODE_HEADER,
  type NodeUrl,
  ORIGINAL_TTL_HEADER,
  originalTag,
  parseNodeUrl,
  READY_PATH,
  REMAINING_TTL_HEADER,
  retryAfterMs,
} from '../../contract/http-api.js';
import {
  BEGIN_PATH,
  DRAIN_PATH,
  GROUPS_PATH,
  JOIN_PATH,
  JOIN_TOKEN_PATH,
  MERGE_PATH,
  MIGRATIONS_PATH,
  NEXT_PATH,
  NODES_PATH,
  OPERATIONS_PATH,
  REFRESH_PATH,
  TOPOLOGY_PATH,
} from '../../network/envelope/paths.js';
import { type HttpAnswer, type HttpCall, type HttpStream, readBody } from '../../network/requests/http-call.js';
import type { KeyPage } from '../../ports/store.js';
import type { StreamEvent } from '../events/node-event.js';
import type {
  Begun,
  ClusterGroup,
  ClusterGroupPlan,
  ClusterMigration,
  ClusterNode,
  ClusterOperation,
  Joined,
  JoinToken,
  Merged,
  Next,
  NodeStatus,
  RefreshedRoots,
  Topology,
} from './answers.js';
import type {
  ApiClientOptions,
  ApiClientPorts,
  Consistency,
  EventQuery,
  JoinTokenOptions,
  KeyQuery,
  MigrationWish,
  PutResult,
  StoredValue,
} from './calls.js';
import {
  authorization,
  dataPath,
  expectNode,
  followReplacement,
  headerSeconds,
  headerText,
  idPath,
  notANode,
  type RequestLocation,
  refused,
  replyOf,
  ttlQuery,
  unreachable,
} from './exchange.js';
import { loopbackOriginIn } from './loopback-origin.js';

/** Maximum size of a JSON response. Far larger than a full page of maximum-length keys. */
const MAX_JSON_BYTES = 256 * 1024 * 1024;

/** A stream times out after three missed heartbeats. Nodes send a heartbeat every 15 seconds. */
const MAX_SILENCE_MS = 45_000;

type ClientCall = Pick<HttpCall, 'method' | 'path' | 'maxBytes' | 'body'>;

/** Selects the schema for a response. The schemas are loaded lazily, when the first response arrives. */
type FormOf<T> = (forms: typeof import('./answers.js')) => z.ZodType<T>;

/**
 * An HTTP client for a single node, covering the data and management APIs. It also works with upstream nodes.
 *
 * Methods reject with a `RepramError`: `REQUEST_FAILED` if the response is missing or unexpected, and `BAD_USAGE` if an
 * argument is invalid.
 */
export class ApiClient {
  /** The node's URL as shown in messages. */
  readonly url: string;
  readonly #ports: ApiClientPorts;
  readonly #node: NodeUrl;
  readonly #timeoutMs: number;
  readonly #authorization: Readonly<Record<string, string>>;
  /** The header that carries the client token, if one is set. */
  readonly #shown: Pick<HttpCall, 'headers'>;
  readonly #keyPaths = new KeyPaths();
  readonly #upstream = new UpstreamCheck();
  #isCutOff = false;
  /** Where management requests go, once the node has refused one that didn't come through loopback. */
  #loopbackOrigin: string | undefined;

  constructor(ports: ApiClientPorts, options: ApiClientOptions) {
    const node = parseNodeUrl(options.url);
    if (node === undefined)
      throw new RepramError('BAD_USAGE', 'invalid node URL: expected http://host:port or host:port');
    this.#ports = ports;
    this.#node = node;
    this.#timeoutMs = options.timeoutMs;
    this.#authorization = authorization(options.adminToken, 'admin token');
    this.#shown = options.token === undefined ? {} : { headers: authorization(options.token) };
    this.url = node.origin + node.prefix;
  }

  /** Whether the node said in its latest response that it can't reach a majority, or keeps stalling. */
  get isCutOff(): boolean {
    return this.#isCutOff;
  }

  /** Whether the node is ready and can reach a majority of its cluster. False if it doesn't respond in time. */
  isWithMajority(timeoutMs: number): Promise<boolean> {
    const { origin, prefix } = this.#node;
    const call = { method: 'GET', origin, path: prefix + READY_PATH, timeoutMs, maxBytes: MAX_JSON_BYTES } as const;
    const has = (answer: HttpAnswer, name: string): boolean => headerText(answer, name) !== undefined;
    return this.#ports.request(call).then(
      (answer) => answer.status === 200 && has(answer, NODE_HEADER) && !has(answer, CUT_OFF_HEADER),
      () => false,
    );
  }

  /** Fetches the node's status from `GET /v1/status`. `verbose` adds the assessment, which can take a second. */
  status({ verbose = false }: { readonly verbose?: boolean } = {}): Promise<NodeStatus> {
    return this.#json(verbose ? '/v1/status?verbose' : '/v1/status', ({ nodeStatus }) => nodeStatus);
  }

  /** Rejects unless the node responds. A proxy's 5xx doesn't count. */
  async ping(signal: AbortSignal): Promise<void> {
    const answer = await this.#askHealth(signal);
    if (answer.status >= 500) expectNode(this.url, answer);
  }

  /** Fetches the node's peers from `GET /v1/topology`. `children` adds the nodes attached to each peer. */
  topology({ children = false }: { readonly children?: boolean } = {}): Promise<Topology> {
    return this.#json(children ? `${TOPOLOGY_PATH}?children` : TOPOLOGY_PATH, ({ topology }) => topology);
  }

  /** Returns the value of `key`, or `undefined` if it doesn't exist or has expired. */
  async get(
    key: string,
    options: { readonly consistency?: Consistency | undefined } = {},
  ): Promise<StoredValue | undefined> {
    const query = options.consistency === undefined ? '' : `?consistency=${options.consistency}`;
    const answer = await this.#call({ method: 'GET', path: dataPath(key) + query, maxBytes: MAX_VALUE_BYTES });
    // A 404 with a body means that the path is unknown, not that the key is missing.
    if (answer.status === 404 && answer.body.length === 0) return undefined;
    if (answer.status !== 200) throw refused(this.url, answer);
    const tag = headerText(answer, 'etag');
    return {
      bytes: answer.body,
      createdAt: headerText(answer, CREATED_AT_HEADER),
      originalTtlSeconds: headerSeconds(answer, ORIGINAL_TTL_HEADER),
      remainingTtlSeconds: headerSeconds(answer, REMAINING_TTL_HEADER),
      etag: tag && originalTag(tag),
    };
  }

  /**
   * Stores `bytes`. Set the TTL with either `ttl` (such as `'5m'`) or `ttlSeconds`. The node clamps the TTL to its
   * limits, and uses its default if neither is set.
   */
  async put(
    key: string,
    bytes: Uint8Array,
    options: { readonly ttl?: string | undefined; readonly ttlSeconds?: number | undefined } = {},
  ): Promise<PutResult> {
    const path = dataPath(key) + ttlQuery(options.ttl ?? options.ttlSeconds);
    const answer = await this.#call({ method: 'PUT', path, body: bytes, maxBytes: MAX_JSON_BYTES });
    if (answer.status === 201) return 'stored';
    if (answer.status === 202) return 'pending';
    throw refused(this.url, answer);
  }

  /** Returns one page of keys in ascending byte order. */
  async keys(query: KeyQuery = {}): Promise<KeyPage> {
    const { prefix, limit, cursor } = query;
    const path = `/v1/keys${search({ prefix: prefix || undefined, limit, cursor: cursor || undefined })}`;
    const { keys, next_cursor: nextCursor } = await this.#json(path, ({ keysAnswer }) => keysAnswer);
    return nextCursor ? { keys, nextCursor } : { keys };
  }

  /** Lists all nodes in the cluster, starting with the queried node. */
  async nodes(): Promise<readonly ClusterNode[]> {
    return (await this.#order('GET', NODES_PATH, ({ clusterNodes }) => clusterNodes)).nodes;
  }

  /** Returns `undefined` if the id is unknown. */
  async node(id: string): Promise<ClusterNode | undefined> {
    return this.#find(idPath(NODES_PATH, id), ({ clusterNode }) => clusterNode);
  }

  /**
   * Removes a node from the cluster and returns the removal operation. Unless `force` is set, rejects with status 409
   * in `meta` if the node may be alive or if its enclave would lose its quorum.
   */
  async removeNode(
    id: string,
    { force = false }: { readonly force?: boolean | undefined } = {},
  ): Promise<ClusterOperation | 'already-removed'> {
    const path = idPath(NODES_PATH, id);
    const answer = await this.#manage('DELETE', force ? `${path}?force=true` : path);
    if (answer.status !== 200) return this.#read(answer, path, ({ clusterOperation }) => clusterOperation, 202);
    await this.#read(answer, path, ({ alreadyRemoved }) => alreadyRemoved);
    return 'already-removed';
  }

  /** Lists running and finished operations, newest first. */
  async operations(): Promise<readonly ClusterOperation[]> {
    return (await this.#order('GET', OPERATIONS_PATH, ({ clusterOperations }) => clusterOperations)).tasks;
  }

  /** Returns `undefined` if the id is unknown. */
  async operation(id: string): Promise<ClusterOperation | undefined> {
    return this.#find(idPath(OPERATIONS_PATH, id), ({ clusterOperation }) => clusterOperation);
  }

  /**
   * Stops the queried node gracefully. Returns the drain operation when it starts or, with `wait`, when it finishes.
   */
  drain({ wait = false }: { readonly wait?: boolean } = {}): Promise<ClusterOperation> {
    const path = wait ? `${DRAIN_PATH}?wait=true` : DRAIN_PATH;
    return this.#order('POST', path, ({ clusterOperation }) => clusterOperation, wait ? 200 : 202);
  }

  /** Lists the manager groups, sorted by name. */
  groups(): Promise<readonly ClusterGroup[]> {
    return this.#order('GET', GROUPS_PATH, ({ clusterGroups }) => clusterGroups);
  }

  /** Returns `undefined` if the group is unknown. */
  async group(name: string): Promise<ClusterGroup | undefined> {
    return this.#find(idPath(GROUPS_PATH, name), ({ clusterGroup }) => clusterGroup);
  }

  /** Returns what the group will do next, or `undefined` if the group is unknown. */
  async groupPlan(name: string): Promise<ClusterGroupPlan | undefined> {
    return this.#find(`${idPath(GROUPS_PATH, name)}/plan`, ({ clusterGroupPlan }) => clusterGroupPlan);
  }

  /** Stops the group from starting managers until it is resumed, for at most a day. Returns the updated group. */
  async pauseGroup(name: string): Promise<ClusterGroup> {
    return this.#order('POST', `${idPath(GROUPS_PATH, name)}/pause`, ({ clusterGroup }) => clusterGroup);
  }

  /** Resumes starting missing managers and resets the backoff. Returns the updated group. */
  async resumeGroup(name: string): Promise<ClusterGroup> {
    return this.#order('POST', `${idPath(GROUPS_PATH, name)}/resume`, ({ clusterGroup }) => clusterGroup);
  }

  /** Lists running and finished migrations, newest first. */
  async migrations(): Promise<readonly ClusterMigration[]> {
    return (await this.#order('GET', MIGRATIONS_PATH, ({ clusterMigrations }) => clusterMigrations)).migrations;
  }

  /** Returns `undefined` if the id is unknown. */
  async migration(id: string): Promise<ClusterMigration | undefined> {
    return this.#find(idPath(MIGRATIONS_PATH, id), ({ clusterMigration }) => clusterMigration);
  }

  /** Replaces `source` with `target`. Rejects with the reason if the migration is not possible, even in a dry run. */
  async migrate({ source, target, dryRun = false }: MigrationWish): Promise<ClusterMigration | 'possible'> {
    const wish = Buffer.from(JSON.stringify({ source, target, dry_run: dryRun }));
    const answer = await this.#manage('POST', MIGRATIONS_PATH, wish);
    if (!dryRun) return this.#read(answer, MIGRATIONS_PATH, ({ clusterMigration }) => clusterMigration, 202);
    await this.#read(answer, MIGRATIONS_PATH, ({ possible }) => possible);
    return 'possible';
  }

  /** Cancels a migration before its cutover. Returns the updated migration. */
  async cancelMigration(id: string): Promise<ClusterMigration> {
    const path = `${idPath(MIGRATIONS_PATH, id)}/cancel`;
    return this.#order('POST', path, ({ clusterMigration }) => clusterMigration, 202);
  }

  /** Creates a token that admits a new node to the queried node's enclave. */
  async joinToken({ ttl, once = false }: JoinTokenOptions = {}): Promise<JoinToken> {
    const query = `${ttlQuery(ttl) || '?'}${once ? '&once=true' : ''}`;
    return this.#read(await this.#manage('GET', JOIN_TOKEN_PATH + query), JOIN_TOKEN_PATH, (forms) => forms.joinToken);
  }

  /** Makes the queried node join the cluster that issued the token. The node must not have any peers yet. */
  async join(token: string): Promise<Joined> {
    return this.#read(await this.#manage('POST', JOIN_PATH, Buffer.from(token)), JOIN_PATH, ({ joined }) => joined);
  }

  /** Asks whether it is safe to stop another node. Upstream nodes lack this route, so for them the answer is no. */
  async next(): Promise<Next> {
    const answer = await this.#manage('GET', NEXT_PATH);
    if (answer.status !== 404) return this.#read(answer, NEXT_PATH, ({ next }) => next);
    return { ok: false, detail: `${this.url} is an upstream node, which cannot tell whether a stop is safe` };
  }

  /** Makes the queried node start a new cluster or enclave when it cannot tell whether one already exists. */
  begin(): Promise<Begun> {
    return this.#order('POST', BEGIN_PATH, ({ begun }) => begun);
  }

  /**
   * Makes the queried node fetch its root list now, and pass a newer list on to the other nodes. Returns `undefined` if
   * it is an upstream node or runs 0.10.0, which lack this route.
   */
  async refreshRoots(): Promise<RefreshedRoots | undefined> {
    const answer = await this.#manage('POST', REFRESH_PATH);
    return answer.status === 404 ? undefined : this.#read(answer, REFRESH_PATH, ({ refreshedRoots }) => refreshedRoots);
  }

  /** Merges this node's cluster into the cluster of the node at `address` (`host:port`). This can't be undone. */
  merge(address: string): Promise<Merged> {
    return this.#order('POST', MERGE_PATH + search({ with: address }), ({ merged }) => merged);
  }

  /**
   * Streams `GET /v1/events` over one connection. Returns when the node closes the stream, and rejects if the
   * connection fails. To resume, call it again with the last event id as `since`. Event kinds added by later releases
   * are skipped.
   */
  async *events({
    kinds = [],
    since,
    signal = new AbortController().signal,
  }: EventQuery = {}): AsyncGenerator<StreamEvent> {
    const path = `/v1/events${search({ kinds: kinds.join() || undefined, since })}`;
    const { readEvent } = await import('./event-answers.js');
    try {
      for await (const text of eventsIn(await this.#open(path, signal))) {
        const data = dataIn(text);
        const event = data === undefined ? 'unknown' : readEvent(data);
        if (event === 'malformed') throw notANode(this.url, path);
        if (event !== 'unknown') yield event;
      }
    } catch (error) {
      if (!signal.aborted) throw this.#failure(error);
    }
  }

  async #open(path: string, signal: AbortSignal): Promise<HttpStream['body']> {
    const { openStream } = this.#ports;
    if (openStream === undefined) throw new RepramError('BAD_USAGE', 'events() requires the openStream port');
    const open = async (place: RequestLocation, timeoutMs: number) => {
      const shown = this.#shownAt(place, path);
      const stream = await openStream({ ...place, ...shown, silenceMs: MAX_SILENCE_MS, signal, timeoutMs });
      if (stream.status === 200) return stream;
      const { status, headers = {} } = stream;
      return this.#identified(path, { status, headers, body: await readBody(stream.body, MAX_JSON_BYTES) });
    };
    const { body, ...head } = await this.#ask(path, (place, ms) => followReplacement(place, ms, open), signal);
    if (body instanceof Uint8Array) throw refused(this.url, { ...head, body });
    return body;
  }

  async #json<T>(path: string, formOf: FormOf<T>): Promise<T> {
    return this.#read(await this.#call({ method: 'GET', path, maxBytes: MAX_JSON_BYTES }), path, formOf);
  }

  async #order<T>(method: HttpCall['method'], path: string, formOf: FormOf<T>, status?: number): Promise<T> {
    return this.#read(await this.#manage(method, path), path, formOf, status);
  }

  async #find<T>(path: string, formOf: FormOf<T>): Promise<T | undefined> {
    const answer = await this.#manage('GET', path);
    return answer.status === 404 ? undefined : this.#read(answer, path, formOf);
  }

  /** Parses a response. Throws if its status or schema is not the expected one. */
  async #read<T>(answer: HttpAnswer, path: string, formOf: FormOf<T>, status = 200): Promise<T> {
    if (answer.status !== status) throw refused(this.url, answer);
    const form = formOf(await import('./answers.js'));
    try {
      return form.parse(JSON.parse(Buffer.from(answer.body).toString()));
    } catch {
      throw notANode(this.url, path);
    }
  }

  /** Sends a management request. Never follows redirects, so the admin token only reaches the configured URL. */
  #manage(method: HttpCall['method'], path: string, body?: Uint8Array): Promise<HttpAnswer> {
    const { request } = this.#ports;
    const call = { method, maxBytes: MAX_JSON_BYTES, ...(body && { body }) };
    return this.#ask(path, async (place, timeoutMs) => {
      if (this.#loopbackOrigin === undefined) {
        const answer = await request({ ...call, ...place, headers: this.#authorization, timeoutMs });
        if (answer.status === 401)
          this.#loopbackOrigin = await loopbackOriginIn(answer, place.origin, this.#ports, timeoutMs);
        if (answer.status !== 401 || this.#loopbackOrigin === undefined) return this.#identified(path, answer);
      }
      return request({ ...call, origin: this.#loopbackOrigin, path, timeoutMs });
    });
  }

  #call(call: ClientCall): Promise<HttpAnswer> {
    return this.#ask(call.path, async (_place, timeoutMs) => {
      const answer = await this.#keyPaths.send<HttpAnswer>(this.url, call.path, {
        send: (path) => this.#send({ ...call, path }, timeoutMs),
        get: (path) => this.#send({ method: 'GET', path, maxBytes: MAX_VALUE_BYTES }, timeoutMs),
        hasHeader: (reply, name) => headerText(reply, name) !== undefined,
      });
      if (typeof answer !== 'string') return answer;
      throw new RepramError('REQUEST_FAILED', unsendableKeyText(this.url, answer), {
        meta: { url: this.url, code: 'unsendable_key' },
      });
    });
  }

  async #send({ path, ...call }: ClientCall, timeoutMs: number): Promise<HttpAnswer> {
    const { origin, prefix } = this.#node;
    const request = (place: RequestLocation, leftMs: number) =>
      this.#ports.request({ ...call, ...place, ...this.#shownAt(place, path), timeoutMs: leftMs });
    return this.#identified(path, await followReplacement({ origin, path: prefix + path }, timeoutMs, request));
  }

  /** Adds `NODE_HEADER` if the answer comes from an upstream node that omits it. */
  async #identified(path: string, answer: HttpAnswer): Promise<HttpAnswer> {
    const askHealth = async () => replyOf(await this.#askHealth());
    if (!(await this.#upstream.vouchesFor(path, replyOf(answer), askHealth))) return answer;
    return { ...answer, headers: { ...answer.headers, [NODE_HEADER.toLowerCase()]: '' } };
  }

  #askHealth(signal?: AbortSignal): Promise<HttpAnswer> {
    const { origin, prefix } = this.#node;
    const limits = { ...(signal && { signal }), timeoutMs: this.#timeoutMs, maxBytes: MAX_JSON_BYTES };
    return this.#ports.request({ method: 'GET', origin, path: prefix + HEALTH_PATH, ...limits });
  }

  /**
   * Returns the client token header if the request goes to the configured node, or to the same path on a redirect
   * target. Sending the token after a redirect is safe, because the redirecting node has already seen it.
   */
  #shownAt({ origin, path: there }: RequestLocation, path: string): Pick<HttpCall, 'headers'> {
    const isNode = there === path || (origin === this.#node.origin && there === this.#node.prefix + path);
    return isNode ? this.#shown : {};
  }

  /** Sends a request. After a 429, waits as long as the node asks and retries, unless that would exceed the timeout. */
  async #ask<T extends Pick<HttpStream, 'status' | 'headers'> & { readonly body: unknown }>(
    path: string,
    ask: (place: RequestLocation, timeoutMs: number) => Promise<T>,
    signal: AbortSignal = new AbortController().signal,
  ): Promise<T> {
    const { pause = (ms, ended) => sleep(ms, undefined, { signal: ended }).catch(() => undefined) } = this.#ports;
    const { origin, prefix } = this.#node;
    try {
      for (let leftMs = this.#timeoutMs; ; ) {
        const answer = await ask({ origin, path: prefix + path }, leftMs);
        const pauseMs = retryAfterMs(answer.status, headerText(answer, 'retry-after')) || 1000;
        if (answer.status !== 429 || pauseMs >= leftMs) {
          expectNode(this.url, answer);
          this.#isCutOff = headerText(answer, CUT_OFF_HEADER) !== undefined;
          return answer;
        }
        await pause(pauseMs, signal);
        leftMs -= pauseMs;
      }
    } catch (error) {
      throw this.#failure(error);
    }
  }

  #failure(error: unknown): RepramError {
    return error instanceof RepramError ? error : unreachable(this.url, error, this.#timeoutMs);
  }
}

/** Builds a query string, skipping `undefined` values. */
function search(values: Readonly<Record<string, string | number | undefined>>): string {
  const given = new URLSearchParams();
  for (const [name, value] of Object.entries(values)) if (value !== undefined) given.set(name, String(value));
  return given.size > 0 ? `?${given}` : '';
}
