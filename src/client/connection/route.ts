import type { Fault, Step } from './retry-policy.js';

/** A node that a call may try. */
export interface Turn {
  readonly url: string;
  /** The earliest start, on the `performance.now()` clock. */
  readonly atMs: number;
  /** How often each fault has occurred on this node. */
  readonly times: Partial<Record<Fault, number>> | undefined;
}

/** The nodes that a call has yet to try. */
export interface Route {
  readonly turns: readonly Turn[];
  /** The client's order of nodes when `turns` was last sorted. */
  readonly order: readonly string[] | undefined;
}

export function routeOf(urls: readonly string[]): Route {
  return { turns: urls.map((url) => ({ url, atMs: 0, times: undefined })), order: undefined };
}

export function startingWith({ turns }: Route, url: string): Route {
  return { turns: [...routeOf([url]).turns, ...turns], order: undefined };
}

/** Adds the nodes that the call has given up on, apart from `current`. */
export function widened({ turns }: Route, current: string, urls: readonly string[], atMs: number): Route {
  const kept = new Set([current, ...turns.map(({ url }) => url)]);
  const added = urls.filter((url) => !kept.has(url)).map((url) => ({ url, atMs, times: undefined }));
  return { turns: [...turns, ...added], order: undefined };
}

/** Puts a failed turn back, if `step` says so. While it failed, the client may have found a node that responds. */
export function requeued(route: Route, turn: Turn, { step }: Step, order: readonly string[]): Route {
  if (step === 'again') return { ...route, turns: [turn, ...route.turns] };
  if (step !== 'later') return sorted(route, order);
  const at = route.turns.findLastIndex(({ atMs }) => atMs <= turn.atMs) + 1;
  return sorted({ ...route, turns: route.turns.slice(0, at).concat(turn, route.turns.slice(at)) }, order);
}

export function sorted(route: Route, order: readonly string[]): Route {
  if (order === route.order) return route;
  const ranks = new Map(order.map((url, rank) => [url, rank]));
  const turns = [...route.turns].sort((a, b) => a.atMs - b.atMs || (ranks.get(a.url) ?? 0) - (ranks.get(b.url) ?? 0));
  return { turns, order };
}
