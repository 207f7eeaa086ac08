import { type SessionData, Store } from 'express-session';
import { type Decided, type Duration, type Entry, Refused, type Repram, type TtlOptions } from '../client/index.js';
import { stopwatch } from '../client/time.js';
import { type Patience, patienceOf } from './patience.js';
import { type Expiry, needsRefresh, refreshInterval } from './session-refresh.js';
import { checkArguments, DEFAULT_TTL, deleteAll, deleteKey, withinTtlLimit } from './shared.js';

export interface RepramStoreOptions {
  /** Defaults to `session/`. */
  readonly prefix?: string | undefined;
  /** The TTL of a session whose cookie has no `maxAge`. Defaults to one day. */
  readonly ttl?: Duration | undefined;
}

type Callback<T = void> = (error: unknown, result?: T) => void;

type Write = (ttl: { ttl: Duration } & TtlOptions) => Promise<Decided | undefined>;

interface SentResponse {
  readonly headersSent: boolean;
  hasHeader(name: string): boolean;
}

interface Stored extends Expiry {
  readonly json: string;
  readonly version: string;
}

/** A session as a request last read or wrote it. */
interface Snapshot {
  readonly id: string;
  /** `undefined` while a save is pending, or after it failed. */
  readonly content: string | undefined;
  readonly lifetimeMs: number | undefined;
  readonly expiresAtMs: number | undefined;
  /** Saves a refresh from reading the session again. */
  readonly stored: Stored | undefined;
}

/** express-session recomputes `originalMaxAge` from the clock, so it drifts. */
const MAX_DRIFT_MS = 500;
const SLOW_REQUEST_MS = 1000;

function expiresAtMsOf({ cookie }: SessionData): number | undefined {
  return cookie?.expires ? new Date(cookie.expires).getTime() : undefined;
}

/** A request's cookie is an instance of express-session's `Cookie`. `get` and `all` return plain data instead. */
function hasRequestCookie({ cookie }: SessionData): boolean {
  return '_expires' in Object(cookie);
}

/**
 * The time left until a `cookie.expires` that the program has set in plain data. Other dates may be outdated while the
 * session is still in use, as after a long request. Setting a request's `cookie.expires` changes its lifetime instead.
 */
function explicitTtlMsOf(session: SessionData, before: Snapshot | undefined): number | undefined {
  const atMs = expiresAtMsOf(session);
  const isNewDate = atMs !== undefined && !Number.isNaN(atMs) && atMs !== before?.expiresAtMs;
  return isNewDate && !hasRequestCookie(session) ? atMs - Date.now() : undefined;
}

function hasEnded(ttlMs: number | undefined): boolean {
  return ttlMs !== undefined && ttlMs <= 0;
}

function lifetimeMsOf({ cookie }: SessionData): number | undefined {
  // `cookie.expires = false` makes both fields `false`.
  if (typeof cookie?.originalMaxAge === 'number') return cookie.originalMaxAge;
  return cookie?.expires ? new Date(cookie.expires).getTime() - Date.now() : undefined;
}

function isSameLifetime(a: number | undefined, b: number | undefined): boolean {
  return a === undefined || b === undefined ? a === b : Math.abs(a - b) < MAX_DRIFT_MS;
}

function snapshotOf(id: string, session: SessionData, stored?: Stored): Snapshot {
  const cookie = { ...session.cookie, expires: null, _expires: null, originalMaxAge: null };
  const content = JSON.stringify({ ...session, cookie });
  return { id, content, lifetimeMs: lifetimeMsOf(session), expiresAtMs: expiresAtMsOf(session), stored };
}

function extendedJson(session: SessionData, lifetimeMs: number | undefined): string {
  const expires = lifetimeMs === undefined ? null : new Date(Date.now() + lifetimeMs);
  return JSON.stringify({ ...session, cookie: { ...session.cookie, originalMaxAge: lifetimeMs ?? null, expires } });
}

/** `req.session.save` passes the old `cookie.expires`. If we stored that date, a copy of the session would end early. */
function savedJson(session: SessionData): string {
  if (!hasRequestCookie(session) || !session.cookie.expires) return JSON.stringify(session);
  return extendedJson({ ...session, cookie: JSON.parse(JSON.stringify(session.cookie)) }, lifetimeMsOf(session));
}

function storedOf({ version, ttl, expiresIn }: Entry | Decided, json: string): Stored {
  return { json, version, ttl, expiresIn, sinceReport: stopwatch() };
}

/** With `rolling: true`, each response extends the cookie. A store can't see that option, but it can see the response. */
async function maySetCookie(session: SessionData & { req?: { res?: SentResponse } }): Promise<boolean> {
  // express-session writes the headers right after it calls the store.
  await Promise.resolve();
  const response = session.req?.res;
  return !response?.headersSent || response.hasHeader('set-cookie');
}

function callBack<T>(work: Promise<T>, callback: Callback<T> | undefined): void {
  work.then(
    (result) => callback?.(null, result),
    (error: Error) => (callback ? callback(error) : process.emitWarning(error)),
  );
}

/**
 * A store for express-session. Reads use a quorum and writes are conditional, so all nodes agree on who is logged in.
 * The store remembers which session objects it has read or written. Such an object can replace its key but never create
 * it, so a slow request can't undo a logout.
 */
export class RepramStore extends Store {
  readonly #client: Repram;
  readonly #patience: Patience;
  readonly #prefix: string;
  readonly #ttl: Duration;
  readonly #snapshots = new WeakMap<SessionData, Snapshot>();
  /** The lowest exact TTL that a node has refused, usually because of `--max-ttl`. */
  #refusedTtl = Number.POSITIVE_INFINITY;

  constructor(client: Repram, options: RepramStoreOptions = {}) {
    super();
    checkArguments(client, options, ['prefix', 'ttl']);
    this.#client = client;
    this.#patience = patienceOf(client);
    this.#prefix = options.prefix ?? 'session/';
    this.#ttl = options.ttl ?? DEFAULT_TTL;
  }

  override createSession(...args: Parameters<Store['createSession']>): ReturnType<Store['createSession']> {
    const session = super.createSession(...args);
    const read = this.#snapshot(session.id, args[1]);
    if (read) this.#snapshots.set(session, snapshotOf(session.id, session, read.stored));
    return session;
  }

  override get(id: string, callback: Callback<SessionData | null>): void {
    callBack(this.#read(id), callback);
  }

  override set(id: string, session: SessionData, callback?: Callback): void {
    callBack(this.#save(id, session), callback);
  }

  override touch(id: string, session: SessionData, callback?: Callback): void {
    callBack(this.#refresh(id, session), callback);
  }

  override destroy(id: string, callback?: Callback): void {
    callBack(this.#delete(id), callback);
  }

  override all(callback: Callback<(SessionData & { id: string })[]>): void {
    const withId = (entry: Entry): SessionData & { id: string } => ({
      ...entry.json<SessionData>(),
      id: entry.key.slice(this.#prefix.length),
    });
    callBack((async () => (await this.#client.list(this.#prefix, { values: true })).map(withId))(), callback);
  }

  override length(callback: Callback<number>): void {
    callBack((async () => (await this.#client.keys(this.#prefix)).length)(), callback);
  }

  override clear(callback?: Callback): void {
    callBack(deleteAll(this.#client, this.#prefix), callback);
  }

  #snapshot(id: string, session: SessionData): Snapshot | undefined {
    const snapshot = this.#snapshots.get(session);
    return snapshot?.id === id ? snapshot : undefined;
  }

  #ttlFor(lifetimeMs: number | undefined): Duration {
    return lifetimeMs === undefined ? this.#ttl : Math.max(1, lifetimeMs / 1000);
  }

  async #load(key: string, signal: AbortSignal): Promise<Stored | undefined> {
    const entry = await this.#client.getEntry(key, { quorum: true, signal });
    return entry && storedOf(entry, entry.text());
  }

  async #read(id: string): Promise<SessionData | null> {
    const stored = await this.#patience.read((signal) => this.#load(this.#prefix + id, signal));
    if (stored === undefined) return null;
    const session: SessionData = JSON.parse(stored.json);
    this.#snapshots.set(session, snapshotOf(id, session, stored));
    return session;
  }

  async #delete(id: string): Promise<void> {
    await deleteKey(this.#client, this.#prefix + id);
  }

  async #save(id: string, session: SessionData): Promise<void> {
    const before = this.#snapshot(id, session);
    const now = snapshotOf(id, session);
    const explicitTtlMs = explicitTtlMsOf(session, before);
    // With `resave: true`, express-session refreshes a session by saving it.
    if (before?.content === now.content && explicitTtlMs === undefined) return this.#refresh(id, session);
    const ttlMs = explicitTtlMs ?? now.lifetimeMs;
    if (hasEnded(ttlMs)) return this.#delete(id);
    const key = this.#prefix + id;
    const json = savedJson(session);
    const ttl = this.#ttlFor(ttlMs);
    if (before) this.#snapshots.set(session, { ...before, content: undefined });
    const written = await withinTtlLimit(async (exact) => {
      const options = { ttl, ...exact, hold: false };
      const created = before
        ? undefined
        : await this.#patience.change((signal) => this.#client.create(key, json, { ...options, signal }));
      return (
        created ?? this.#patience.change((signal) => this.#client.replace(key, json, { ...options, etag: '*', signal }))
      );
    });
    this.#snapshots.set(session, { ...now, stored: written && storedOf(written, json) });
  }

  /** Extends the stored session. It keeps its data, and also its lifetime unless this request changed that. */
  async #refresh(id: string, session: SessionData): Promise<void> {
    const key = this.#prefix + id;
    const before = this.#snapshot(id, session);
    const askedMs = lifetimeMsOf(session);
    if (hasEnded(askedMs) || hasEnded(explicitTtlMsOf(session, before))) return this.#delete(id);
    const keepsLifetime = before !== undefined && isSameLifetime(before.lifetimeMs, askedMs);
    const setsCookie = askedMs !== undefined && (await maySetCookie(session));
    let known = keepsLifetime ? before.stored : undefined;
    if (known && !needsRefresh(known, setsCookie ? askedMs / 1000 : undefined)) return;
    await this.#patience.change(async (signal) => {
      for (;;) {
        const stored = known ?? (await this.#load(key, signal));
        if (stored === undefined) return;
        const data: SessionData = JSON.parse(stored.json);
        const lifetimeMs = keepsLifetime ? lifetimeMsOf(data) : askedMs;
        const json = extendedJson(data, lifetimeMs);
        const write: Write = (ttl) => this.#client.replace(key, json, { ...ttl, etag: stored, hold: false, signal });
        const written = await this.#extend(write, lifetimeMs, setsCookie);
        // If another request wrote first, it has extended the session, but maybe long before we set our cookie.
        if (written || (keepsLifetime && !(setsCookie && stored.sinceReport() > SLOW_REQUEST_MS))) return;
        known = undefined;
      }
    });
  }

  /** Each response extends a rolling cookie, so add the refresh interval to the TTL if `--max-ttl` allows it. */
  async #extend(write: Write, lifetimeMs: number | undefined, setsCookie: boolean): Promise<Decided | undefined> {
    const seconds = Math.ceil((lifetimeMs ?? 0) / 1000);
    const ttl = seconds + refreshInterval(seconds);
    if (setsCookie && ttl > seconds && ttl < this.#refusedTtl) {
      try {
        return await write({ ttl, exactTtl: true });
      } catch (error) {
        if (!(error instanceof Refused) || error.status !== 400) throw error;
        this.#refusedTtl = ttl;
      }
    }
    return withinTtlLimit((exact) => write({ ttl: this.#ttlFor(lifetimeMs), ...exact }));
  }
}

/** @alias */
export default RepramStore;
