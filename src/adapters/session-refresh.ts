import type { Stopwatch } from '../client/time.js';

/** A session's TTL and remaining time in seconds, as a node reported them. */
export interface Expiry {
  readonly ttl: number;
  readonly expiresIn: number;
  readonly sinceReport: Stopwatch;
}

/** Nodes report whole seconds, which is too coarse for a shorter session. So every request refreshes it. */
const MIN_TTL_S = 60;
const SHARE = 0.1;
const MAX_INTERVAL_S = 300;

/** The seconds between two refreshes of a session. */
export function refreshInterval(ttl: number): number {
  return ttl < MIN_TTL_S ? 0 : Math.min(Math.floor(ttl * SHARE), MAX_INTERVAL_S);
}

/** @param cookieSeconds the lifetime of the cookie that this response sets, if it sets one */
export function needsRefresh({ ttl, expiresIn, sinceReport }: Expiry, cookieSeconds: number | undefined): boolean {
  if (ttl < MIN_TTL_S) return true;
  // Nodes round the remaining time down.
  const left = expiresIn + 1 - Math.floor(sinceReport() / 1000);
  // If `--max-ttl` has cut the session, no refresh can make it last as long as its cookie.
  const canCoverCookie = cookieSeconds !== undefined && cookieSeconds <= ttl;
  return left < (canCoverCookie ? cookieSeconds : ttl - refreshInterval(ttl));
}
