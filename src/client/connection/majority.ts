import { orNothing, unlessAborted } from '../time.js';
import { canShareWork } from './platform.js';

/** After a search that found no node, the next one starts no sooner than this, in milliseconds. */
const REST_MS = 2000;

/**
 * For this long after a search that found no node, calls don't wait for the next search. If the other nodes are
 * unreachable, waiting would slow down a busy client for as long as the partition lasts.
 */
const DOUBT_MS = 10_000;

/** Learned addresses are checked if the client's own URLs haven't passed within this time. */
const HEAD_START_MS = 500;

type Check = (url: string) => Promise<boolean>;

/**
 * Looks for a node that can reach a majority, after another node has said that it is cut off. It asks all candidates
 * at once, and concurrent calls share one search.
 */
export class MajoritySearch {
  readonly #check: Check;
  #running: Promise<string | undefined> | undefined;
  #failedMs = Number.NEGATIVE_INFINITY;

  /** @param check whether a node is ready and not cut off; it must settle within a few seconds */
  constructor(check: Check) {
    this.#check = check;
  }

  /** Returns the first node to pass the check, or `undefined` if the caller should stay with its node for now. */
  async find(
    urls: readonly string[],
    signal: AbortSignal | undefined,
    spares: readonly string[] = [],
  ): Promise<string | undefined> {
    signal?.throwIfAborted();
    const agoMs = performance.now() - this.#failedMs;
    if (agoMs < REST_MS) return undefined;
    if (this.#running === undefined || !canShareWork()) this.#running = this.#search(urls, spares);
    const running = this.#running;
    if (agoMs < DOUBT_MS) return undefined;
    return unlessAborted(running, signal);
  }

  /** Reports that the node that was found didn't serve the call. This counts as a search that found nothing. */
  failed(): void {
    this.#failedMs = performance.now();
  }

  async #search(urls: readonly string[], spares: readonly string[]): Promise<string | undefined> {
    const found = await bestToPass(urls, spares, this.#check);
    this.#failedMs = found === undefined ? performance.now() : Number.NEGATIVE_INFINITY;
    this.#running = undefined;
    return found;
  }
}

/** Like `firstToPass`, but checks `spares` only if `urls` fail or are slow. */
export async function bestToPass(
  urls: readonly string[],
  spares: readonly string[],
  check: Check,
): Promise<string | undefined> {
  const preferred = firstToPass(urls, check);
  if (spares.length === 0) return preferred;
  const early = await orNothing(HEAD_START_MS, undefined, (signal) => unlessAborted(preferred, signal));
  return early ?? firstFound([preferred, firstToPass(spares, check)]);
}

/** Checks all nodes at once and returns the first to pass, or `undefined` if none does. */
export function firstToPass(urls: readonly string[], check: Check): Promise<string | undefined> {
  return firstFound(urls.map(async (url) => ((await check(url)) ? url : undefined)));
}

function firstFound(searches: readonly Promise<string | undefined>[]): Promise<string | undefined> {
  return Promise.any(searches.map(async (search) => (await search) ?? Promise.reject())).catch(() => undefined);
}
