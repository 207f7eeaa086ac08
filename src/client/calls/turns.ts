import { dataPath } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import { canShareWork } from '../connection/platform.js';
import type { ClientAnswer } from '../entry.js';
import { blocksUntil, canWaitOut, isPassing } from '../errors.js';
import { onAbort, pause, TimeUp, within } from '../time.js';
import type { KeyInfo } from '../types.js';

/**
 * All waiters learn at the same moment that a claim is free. To avoid a stampede, each waits a random time of up to
 * `SPREAD_MS` and tries only if no new holder has appeared. The range doubles with each attempt, up to `MAX_SPREAD_MS`.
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
  /** Deadline on the monotonic clock. */
  readonly endMs: number;
  readonly signal: AbortSignal | undefined;
}

/**
 * Queues the callers of one client that are waiting for claims. For each key, only the first caller in the queue polls
 * the nodes. The others wait for their turn.
 */
export class Turns {
  readonly #nodes: Nodes;
  /** For each key, a promise that resolves when its last waiter is done. The entry is then removed. */
  readonly #last = new Map<string, Promise<void>>();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /**
   * Calls `attempt` until it acquires the claim. Returns `undefined` if the deadline passes first. If the first attempt
   * fails, the caller queues behind earlier waiters.
   */
  async take<T>(key: string, attempt: () => Promise<Turn<T>>, patience: WaitLimit): Promise<T | undefined> {
    const before = this.#last.get(key) ?? Promise.resolve();
    let end = () => {};
    const own = new Promise<void>((resolve) => {
      end = resolve;
    });
    const last = before.then(() => own);
    if (canShareWork()) this.#last.set(key, last);
    try {
      // Try right away, so the call fails fast if no node is reachable. Later failures are retried.
      const first = await attempt().catch((error: unknown): Turn<T> => {
        if (canWaitOut(error, patience.endMs)) return {};
        throw error;
      });
      if (first.taken !== undefined) return first.taken;
      await ended(before, patience);
      return await awaitTurn(this.#nodes, key, attempt, first, patience);
    } catch (error) {
      if (error instanceof TimeUp) return undefined;
      throw error;
    } finally {
      end();
      void last.then(() => this.#last.get(key) === last && this.#last.delete(key));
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

/**
 * Tries to acquire the claim whenever it appears to be free, and retries after temporary errors. If the deadline passes
 * right after an error, throws that error.
 */
async function awaitTurn<T>(
  nodes: Nodes,
  key: string,
  attempt: () => Promise<Turn<T>>,
  first: Turn<T>,
  { endMs, signal }: WaitLimit,
): Promise<T | undefined> {
  let spreadMs = SPREAD_MS;
  let turn = first;
  // The time of the next attempt. Errors don't postpone it, or a proxy that rejects every long poll would block all
  // attempts.
  let tryMs = timeToTry(first.holder, spreadMs);
  let fault: unknown;
  while (turn.taken === undefined && performance.now() < endMs) {
    fault = undefined;
    try {
      const news = await listen(nodes, key, turn.holder?.version, Math.min(tryMs, endMs), signal);
      if (news !== undefined) {
        turn = news;
      } else if (performance.now() < endMs) {
        spreadMs = Math.min(2 * spreadMs, MAX_SPREAD_MS);
        turn = await attempt();
      }
      tryMs = timeToTry(turn.holder, spreadMs);
    } catch (error) {
      if (signal?.aborted || !isPassing(error) || blocksUntil(error, endMs)) throw error;
      fault = error;
      await pause(Math.min(2 * Math.random() * ROUND_MS, endMs - performance.now()), signal);
    }
  }
  if (fault !== undefined) throw fault;
  return turn.taken;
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
