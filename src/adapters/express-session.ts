import { type SessionData, Store } from 'express-session';
import type { Duration, Entry, Repram } from '../client/index.js';
import { checkArguments, DEFAULT_TTL, deleteAll, deleteKey, retrying } from './shared.js';

export interface RepramStoreOptions {
  /** Defaults to `session/`. */
  readonly prefix?: string | undefined;
  /** How long an unused session lasts if its cookie has no `maxAge`. Defaults to one day. */
  readonly ttl?: Duration | undefined;
}

type Callback<T = void> = (error: unknown, result?: T) => void;

/** A session as a request last read or wrote it. */
interface Snapshot {
  readonly id: string;
  /** `undefined` while a save is pending, or after it failed. */
  readonly content: string | undefined;
  readonly lifetimeMs: number | undefined;
}

/** express-session recomputes `originalMaxAge` from the clock, so it drifts. */
const MAX_DRIFT_MS = 500;

function lifetimeMsOf({ cookie }: SessionData): number | undefined {
  return cookie?.originalMaxAge ?? (cookie?.expires ? new Date(cookie.expires).getTime() - Date.now() : undefined);
}

function isSameLifetime(a: number | undefined, b: number | undefined): boolean {
  return a === undefined || b === undefined ? a === b : Math.abs(a - b) < MAX_DRIFT_MS;
}

function snapshotOf(id: string, session: SessionData): Snapshot {
  const cookie = { ...session.cookie, expires: null, _expires: null, originalMaxAge: null };
  return { id, content: JSON.stringify({ ...session, cookie }), lifetimeMs: lifetimeMsOf(session) };
}

function extendedJson(session: SessionData, lifetimeMs: number | undefined): string {
  const expires = lifetimeMs === undefined ? null : new Date(Date.now() + lifetimeMs);
  return JSON.stringify({ ...session, cookie: { ...session.cookie, originalMaxAge: lifetimeMs ?? null, expires } });
}

/** A page sends many requests at once. One refresh a second is enough, unless the session is very short. */
function isFresh({ ttl, expiresIn }: Entry): boolean {
  return ttl >= 60 && ttl - expiresIn <= 1;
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
  readonly #prefix: string;
  readonly #ttl: Duration;
  readonly #snapshots = new WeakMap<SessionData, Snapshot>();

  constructor(client: Repram, options: RepramStoreOptions = {}) {
    super();
    checkArguments(client, options, ['prefix', 'ttl']);
    this.#client = client;
    this.#prefix = options.prefix ?? 'session/';
    this.#ttl = options.ttl ?? DEFAULT_TTL;
  }

  override createSession(...args: Parameters<Store['createSession']>): ReturnType<Store['createSession']> {
    const session = super.createSession(...args);
    if (this.#snapshot(session.id, args[1])) this.#snapshots.set(session, snapshotOf(session.id, session));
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

  async #read(id: string): Promise<SessionData | null> {
    const session = await this.#client.getJson<SessionData>(this.#prefix + id, { quorum: true });
    if (session === undefined) return null;
    this.#snapshots.set(session, snapshotOf(id, session));
    return session;
  }

  async #delete(id: string): Promise<void> {
    await deleteKey(this.#client, this.#prefix + id);
  }

  async #save(id: string, session: SessionData): Promise<void> {
    const [before, now] = [this.#snapshot(id, session), snapshotOf(id, session)];
    // With `resave: true`, express-session refreshes a session by saving it.
    if (before?.content === now.content) return this.#refresh(id, session);
    if (now.lifetimeMs !== undefined && now.lifetimeMs <= 0) return this.#delete(id);
    const [key, json, ttl] = [this.#prefix + id, JSON.stringify(session), this.#ttlFor(now.lifetimeMs)];
    if (before) this.#snapshots.set(session, { ...before, content: undefined });
    const created = before ? undefined : await retrying(() => this.#client.create(key, json, { ttl }));
    if (!created) await retrying(() => this.#client.replace(key, json, { ttl, etag: '*' }));
    this.#snapshots.set(session, now);
  }

  /** Extends the stored session. It keeps its data, and also its lifetime unless this request changed that. */
  async #refresh(id: string, session: SessionData): Promise<void> {
    const [key, before, askedMs] = [this.#prefix + id, this.#snapshot(id, session), lifetimeMsOf(session)];
    if (askedMs !== undefined && askedMs <= 0) return this.#delete(id);
    const keepsLifetime = before !== undefined && isSameLifetime(before.lifetimeMs, askedMs);
    await retrying(async () => {
      for (;;) {
        const entry = await this.#client.getEntry(key, { quorum: true });
        if (entry === undefined || (keepsLifetime && isFresh(entry))) return;
        const stored = entry.json<SessionData>();
        const lifetimeMs = keepsLifetime ? lifetimeMsOf(stored) : askedMs;
        const json = extendedJson(stored, lifetimeMs);
        const written = await this.#client.replace(key, json, { ttl: this.#ttlFor(lifetimeMs), etag: entry });
        // If another request wrote first, it has extended the session.
        if (written || keepsLifetime) return;
      }
    });
  }
}

/** @alias */
export default RepramStore;
