import { dataPath } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import { canShareWork } from '../connection/platform.js';
import type { ClientAnswer } from '../entry.js';
import { blocksUntil, canWaitOut, isPassing } from '../errors.js';
import { onAbort, pause, TimeUp, within } from '../time.js';
import type { KeyInfo } from '../types.js';
import { Place } from './place.js';

/** If the nodes' line is missing or fails, a waiter watches the key for this long before it tries the line again. */
const WATCHING_MS = 10_000;

/** The line counts as failed after this many polls in a row that woke us in vain. A full node may lack the claim. */
const MAX_MISSES = 4;

/** How long a waiter that knows of no holder polls for its turn. */
const FIRST_POLL_MS = 5000;

/**
 * Waiters that watch the key learn at the same moment that it is free. To avoid a stampede, each waits a random time of
 * up to `SPREAD_MS` and tries only if no new holder has appeared. The range doubles with each attempt, up to
 * `MAX_SPREAD_MS`.
 */
const SPREAD_MS = 4;
const MAX_SPREAD_MS = 80;

/** If a holder dies, waiters spread their attempts randomly over this period after its claim expires. */
const GONE_MS = 700;

/** Long-poll duration in seconds. Proxies may close connections that stay idle for longer. */
const WAIT_S = 20;

/** Minimum interval between polls that find no change. Also the average backoff after a failure. */
const ROUND_MS = 1000;

/** The version of a claim's value, and its expiry time on the monotonic clock. */
interface ClaimVersion {
  readonly version: string;
  readonly endMs: number;
}

/** The metadata must be fresh, since `expiresIn` is counted from now. */
export function knownOf({ version, expiresIn }: Pick<KeyInfo, 'version' | 'expiresIn'>): ClaimVersion {
  return { version, endMs: performance.now() + 1000 * expiresIn };
}

/**
 * The result of an attempt to acquire a claim. `taken` is set on success. Otherwise `holder` is the current holder, if
 * there is one.
 */
export interface Turn<T> {
  readonly taken?: T;
  readonly holder?: ClaimVersion | undefined;
}

export interface WaitLimit {
  /** How long the caller has waited in earlier calls. */
  readonly waitedMs?: number;
  /** Deadline on the monotonic clock. */
  readonly endMs: number;
  readonly signal: AbortSignal | undefined;
}

/** @param isInLine makes the attempt fail while other claims wait for the key */
type Attempt<T> = (isInLine: boolean) => Promise<Turn<T>>;

/** The callers of one client that want the same key. */
interface Callers {
  /** Resolves when the last caller is done. */
  last: Promise<void>;
  /** Whether the nodes answered the callers' latest request. It is pending during the very first attempt. */
  isAnswered: boolean | Promise<boolean>;
}

/**
 * Queues the callers of one client that are waiting for claims. For each key, only the first caller stands in the
 * nodes' line. The others join it later, with the time of their call.
 */
export class Turns {
  readonly #nodes: Nodes;
  /** Has an entry for each key with a caller. */
  readonly #callers = new Map<string, Callers>();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /** Calls `attempt` until it acquires the claim. Returns `undefined` if the deadline passes first. */
  async take<T>(key: string, attempt: Attempt<T>, patience: WaitLimit): Promise<T | undefined> {
    if (patience.endMs <= performance.now()) return (await attempt(false)).taken;
    // A caller that returns may be ahead of the local callers, so the node must place it.
    if (patience.waitedMs)
      return new Waiter(this.#nodes, key, attempt, patience, { last: Promise.resolve(), isAnswered: true }).lead();
    const callers = this.#callers.get(key) ?? { last: Promise.resolve(), isAnswered: true };
    const before = this.#callers.has(key) ? callers.last : undefined;
    let end = () => {};
    const own = new Promise<void>((resolve) => {
      end = resolve;
    });
    const last = before?.then(() => own) ?? own;
    callers.last = last;
    if (canShareWork()) this.#callers.set(key, callers);
    try {
      const waiter = new Waiter(this.#nodes, key, attempt, patience, callers);
      return await (before === undefined ? waiter.lead() : waiter.follow(before));
    } finally {
      end();
      void last.then(() => callers.last === last && this.#callers.delete(key));
    }
  }
}

/** Waits for `before`. Throws `TimeUp` if the deadline passes first. */
function ended(before: Promise<void>, { endMs, signal }: WaitLimit): Promise<void> {
  return within(Math.max(0, endMs - performance.now()), signal, (limited) => {
    return new Promise((resolve, reject) => {
      onAbort(limited, () => reject(limited.reason));
      void before.then(resolve);
    });
  });
}

/** One call that waits for a claim. It stands in the nodes' line, and watches the key instead if that fails. */
class Waiter<T> {
  readonly #nodes: Nodes;
  readonly #key: string;
  readonly #attempt: Attempt<T>;
  readonly #patience: WaitLimit;
  readonly #callers: Callers;
  readonly #sinceMs = performance.now();
  #turn: Turn<T> = {};
  #misses = 0;
  #watchesUntilMs = Number.NEGATIVE_INFINITY;
  #spreadMs = SPREAD_MS;
  /** When to try next while watching. Errors don't postpone it, or a proxy that rejects long polls would block us. */
  #tryMs = 0;

  constructor(nodes: Nodes, key: string, attempt: Attempt<T>, patience: WaitLimit, callers: Callers) {
    this.#nodes = nodes;
    this.#key = key;
    this.#attempt = attempt;
    this.#patience = patience;
    this.#callers = callers;
  }

  async lead(): Promise<T | undefined> {
    const first = this.#tryFirst();
    this.#callers.isAnswered = first.catch(() => false);
    await first;
    return this.#turn.taken ?? this.#wait();
  }

  /** Doesn't pass the earlier callers, unless their requests fail. */
  async follow(before: Promise<void>): Promise<T | undefined> {
    if (!(await this.#callers.isAnswered)) await this.#tryFirst();
    if (this.#turn.taken !== undefined) return this.#turn.taken;
    try {
      await ended(before, this.#patience);
      if (performance.now() < this.#patience.endMs) return this.#wait();
    } catch (error) {
      if (this.#patience.signal?.aborted) throw error;
    }
    // Only a node knows that the claim is still taken.
    return (await this.#attempt(true)).taken;
  }

  /** Fails fast if no node is reachable. Returns false during a block that the caller can wait out. */
  async #tryFirst(): Promise<boolean> {
    try {
      await this.#try(true);
      return true;
    } catch (error) {
      if (canWaitOut(error, this.#patience.endMs)) return false;
      throw error;
    }
  }

  async #try(isInLine: boolean): Promise<void> {
    this.#patience.signal?.throwIfAborted();
    this.#learn(await this.#attempt(isInLine));
  }

  #learn(turn: Turn<T>): void {
    this.#turn = turn;
    this.#tryMs = timeToTry(turn.holder, this.#spreadMs);
    this.#callers.isAnswered = true;
  }

  async #wait(): Promise<T | undefined> {
    const place = new Place(this.#nodes, this.#key, this.#sinceMs - (this.#patience.waitedMs ?? 0));
    try {
      await this.#keepTrying(place);
      return this.#turn.taken;
    } finally {
      if (this.#turn.taken === undefined) await place.leave();
    }
  }

  /** Retries after temporary errors. If the deadline passes right after an error, throws that error. */
  async #keepTrying(place: Place): Promise<void> {
    const { endMs, signal } = this.#patience;
    let fault: unknown;
    while (this.#turn.taken === undefined && performance.now() < endMs) {
      fault = undefined;
      try {
        await (performance.now() < this.#watchesUntilMs ? this.#watch() : this.#standInLine(place));
      } catch (error) {
        if (signal?.aborted || !isPassing(error) || blocksUntil(error, endMs)) throw error;
        fault = error;
        this.#callers.isAnswered = false;
        await pause(Math.min(2 * Math.random() * ROUND_MS, endMs - performance.now()), signal);
      }
    }
    if (fault !== undefined) throw fault;
  }

  async #standInLine(place: Place): Promise<void> {
    const [{ endMs, signal }, startMs] = [this.#patience, performance.now()];
    // The poll ends soon after the holder's claim could expire, because a frozen node would never tell us.
    const dueMs = this.#turn.holder ? Math.max(this.#tryMs, startMs) + ROUND_MS : startMs + FIRST_POLL_MS;
    const untilMs = Math.min(dueMs, startMs + 1000 * WAIT_S, endMs);
    const hasTurn = await place.waitForTurn(untilMs, signal).catch(() => undefined);
    signal?.throwIfAborted();
    if (hasTurn === undefined) return this.#startWatching();
    await this.#try(!hasTurn);
    if (this.#turn.taken !== undefined) return;
    this.#misses = hasTurn || performance.now() < untilMs ? this.#misses + 1 : 0;
    if (this.#misses >= MAX_MISSES) return this.#startWatching();
    const restMs = SPREAD_MS * this.#misses ** 2;
    await pause(Math.min(startMs + restMs, endMs) - performance.now(), signal);
  }

  #startWatching(): void {
    this.#watchesUntilMs = performance.now() + WATCHING_MS;
  }

  /** Waits for news of the key, or tries to acquire the claim if it appears to be free. */
  async #watch(): Promise<void> {
    const { endMs, signal } = this.#patience;
    const news = await listen(this.#nodes, this.#key, this.#turn.holder?.version, Math.min(this.#tryMs, endMs), signal);
    if (news !== undefined) return this.#learn(news);
    if (performance.now() >= endMs) return;
    this.#spreadMs = Math.min(2 * this.#spreadMs, MAX_SPREAD_MS);
    await this.#try(false);
  }
}

function timeToTry(holder: ClaimVersion | undefined, spreadMs: number): number {
  return holder === undefined ? performance.now() + Math.random() * spreadMs : holder.endMs + Math.random() * GONE_MS;
}

/** Waits for the claim to be renewed, taken or released. Returns `undefined` if nothing changes before `endMs`. */
async function listen(
  nodes: Nodes,
  key: string,
  known: string | undefined,
  endMs: number,
  signal: AbortSignal | undefined,
): Promise<{ readonly holder: ClaimVersion | undefined } | undefined> {
  const ms = endMs - performance.now();
  if (ms <= 0) return undefined;
  try {
    return await within(ms, signal, async (limited) => {
      for (;;) {
        const startMs = performance.now();
        const { status, facts } = await ask(nodes, key, known, limited);
        if (status === 200) return { holder: knownOf(facts) };
        if (status === 404 && known !== undefined) return { holder: undefined };
        await pause(startMs + ROUND_MS - performance.now(), limited);
      }
    });
  } catch (error) {
    if (error instanceof TimeUp) return undefined;
    throw error;
  }
}

function ask(nodes: Nodes, key: string, known: string | undefined, signal: AbortSignal): Promise<ClientAnswer> {
  return nodes.ask({
    method: 'GET',
    path: `${dataPath(key)}?wait=${WAIT_S}s${nodes.failoverQuery}`,
    headers: known === undefined ? {} : { 'if-none-match': known },
    value: { key, known, waitS: WAIT_S },
    signal,
    waitsMs: 1000 * WAIT_S,
  });
}
