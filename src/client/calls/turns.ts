import { resolvable } from '../../basics/promises.js';
import { fullJitterMs } from '../../ports/backoff.js';
import type { Nodes } from '../connection/nodes.js';
import { canShareWork } from '../connection/platform.js';
import { pause, platformRng, unlessAborted, within } from '../time.js';
import type { KeyInfo } from '../types.js';
import { AGAIN, ROUND_MS, Wait, type WaitLimit } from '../waiting.js';
import { Place } from './place.js';
import { pollValue } from './wait.js';

/** If the nodes' line is missing or fails, a waiter watches the key for this long before it tries the line again. */
const WATCHING_MS = 10_000;

/** The line counts as failed after this many polls in a row that woke us in vain. A full node may lack the claim. */
const MAX_MISSES = 4;

/**
 * Waiters that watch the key learn at the same moment that it is free. To avoid a stampede, each waits a random time of
 * up to `baseMs` and tries only if no new holder has appeared. The range doubles with each attempt, up to
 * `capMs`.
 */
const SPREAD = { baseMs: 4, capMs: 80 } as const;

/** If a holder dies, waiters spread their attempts randomly over this period after its claim expires. */
const GONE_MS = 700;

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

interface Patience extends WaitLimit {
  /** How long the caller has waited in earlier calls. */
  readonly waitedMs?: number;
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
  async take<T>(key: string, attempt: Attempt<T>, patience: Patience): Promise<T | undefined> {
    if (patience.endMs <= performance.now()) return (await attempt(false)).taken;
    // A caller that returns may be ahead of the local callers, so the node must place it.
    if (patience.waitedMs)
      return new Waiter(this.#nodes, key, attempt, patience, { last: Promise.resolve(), isAnswered: true }).lead();
    const callers = this.#callers.get(key) ?? { last: Promise.resolve(), isAnswered: true };
    const before = this.#callers.has(key) ? callers.last : undefined;
    const { promise: own, resolve: end } = resolvable();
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
  return within(Math.max(0, endMs - performance.now()), signal, (limited) => unlessAborted(before, limited));
}

/** One call that waits for a claim. It stands in the nodes' line, and watches the key instead if that fails. */
class Waiter<T> {
  readonly #nodes: Nodes;
  readonly #key: string;
  readonly #attempt: Attempt<T>;
  readonly #patience: Patience;
  readonly #callers: Callers;
  readonly #wait: Wait;
  readonly #sinceMs = performance.now();
  #turn: Turn<T> = {};
  /** Whether the last attempt failed. It may have taken the claim, and the line would then wait for its expiry. */
  #isInDoubt = false;
  #misses = 0;
  #watchesUntilMs = Number.NEGATIVE_INFINITY;
  #spreadTries = 0;
  /** When to try next while watching. Errors don't postpone it, or a proxy that rejects long polls would block us. */
  #tryMs = 0;

  constructor(nodes: Nodes, key: string, attempt: Attempt<T>, patience: Patience, callers: Callers) {
    this.#nodes = nodes;
    this.#key = key;
    this.#attempt = attempt;
    this.#patience = patience;
    this.#callers = callers;
    this.#wait = new Wait(nodes, patience);
  }

  async lead(): Promise<T | undefined> {
    const first = this.#tryFirst();
    this.#callers.isAnswered = first.catch(() => false);
    const isAnswered = await first;
    if (this.#turn.taken !== undefined || (isAnswered && this.#wait.isOver)) return this.#turn.taken;
    return this.#waitInLine();
  }

  /** Doesn't pass the earlier callers, unless their requests fail. */
  async follow(before: Promise<void>): Promise<T | undefined> {
    if (!(await this.#callers.isAnswered)) await this.#tryFirst();
    else this.#wait.accepted();
    if (this.#turn.taken !== undefined) return this.#turn.taken;
    try {
      await ended(before, this.#patience);
      if (!this.#wait.isOver) return this.#waitInLine();
    } catch (error) {
      if (this.#patience.signal?.aborted) throw error;
    }
    // Only a node knows that the claim is still taken.
    return (await this.#attempt(true)).taken;
  }

  /** Returns false after an error that the caller can wait out. */
  async #tryFirst(): Promise<boolean> {
    try {
      await this.#try(true);
      return true;
    } catch (error) {
      if (this.#wait.survives(error)) return false;
      throw error;
    }
  }

  async #try(isInLine: boolean): Promise<void> {
    this.#patience.signal?.throwIfAborted();
    this.#isInDoubt = true;
    this.#learn(await this.#attempt(isInLine));
    this.#isInDoubt = false;
  }

  #learn(turn: Turn<T>): void {
    this.#turn = turn;
    this.#tryMs = timeToTry(turn.holder, this.#spreadTries);
    this.#callers.isAnswered = true;
    this.#wait.accepted();
  }

  async #waitInLine(): Promise<T | undefined> {
    const place = new Place(this.#nodes, this.#key, this.#sinceMs - (this.#patience.waitedMs ?? 0));
    try {
      return await this.#wait.run<T>((untilMs) => this.#poll(place, untilMs));
    } finally {
      if (this.#turn.taken === undefined) await place.leave();
    }
  }

  async #poll(place: Place, untilMs: number | undefined): Promise<T | typeof AGAIN | undefined> {
    try {
      if (untilMs === undefined || this.#isInDoubt) await this.#try(true);
      else if (!(await this.#standInLine(place, untilMs)) && !(await this.#watch(untilMs))) return undefined;
    } catch (error) {
      this.#callers.isAnswered = false;
      throw error;
    }
    return this.#turn.taken ?? (this.#wait.isOver ? undefined : AGAIN);
  }

  /** Returns false if the line doesn't work. */
  async #standInLine(place: Place, untilMs: number): Promise<boolean> {
    const { endMs, signal } = this.#patience;
    const startMs = performance.now();
    if (startMs < this.#watchesUntilMs) return false;
    const hasTurn = await place.waitForTurn(untilMs, signal).catch(() => undefined);
    signal?.throwIfAborted();
    if (hasTurn === undefined && !this.#wait.isOver) return this.#startWatching();
    await this.#try(!hasTurn);
    if (this.#turn.taken !== undefined) return true;
    this.#misses = hasTurn || performance.now() < untilMs ? this.#misses + 1 : 0;
    if (this.#misses >= MAX_MISSES) return this.#startWatching();
    const restMs = SPREAD.baseMs * this.#misses ** 2;
    await pause(Math.min(startMs + restMs, endMs) - performance.now(), signal);
    return true;
  }

  #startWatching(): false {
    this.#watchesUntilMs = performance.now() + WATCHING_MS;
    return false;
  }

  /** Waits for news of the key, or tries to acquire the claim if it appears to be free. Returns false if neither. */
  async #watch(untilMs: number): Promise<boolean> {
    const wait = { key: this.#key, after: this.#turn.holder?.version, isOptional: true, signal: this.#patience.signal };
    if (performance.now() < this.#tryMs) {
      const answer = await pollValue(this.#nodes, wait, Math.min(this.#tryMs, untilMs));
      if (answer?.status === 200 || (answer?.status === 404 && wait.after !== undefined)) {
        this.#learn({ holder: answer.status === 200 ? knownOf(answer.facts) : undefined });
        return true;
      }
      if (this.#tryMs >= Math.min(performance.now() + ROUND_MS, untilMs)) return false;
      await pause(this.#tryMs - performance.now(), wait.signal);
    }
    this.#spreadTries++;
    await this.#try(false);
    return true;
  }
}

function timeToTry(holder: ClaimVersion | undefined, tries: number): number {
  if (holder === undefined) return performance.now() + fullJitterMs(platformRng, tries, SPREAD);
  return holder.endMs + Math.random() * GONE_MS;
}
