import type { WatchOptions } from '../types.js';

const INHERITED = Symbol('inherited keys');

/** The keys that a consumer already knows. */
export type Inherited = readonly { readonly key: string; readonly version: string; readonly leftMs: number }[];

/** Makes a watch take over from another one. It first reports how the cluster differs from `keys`. */
export function inheriting(options: WatchOptions, keys: Inherited): WatchOptions {
  return { ...options, existing: true, ...{ [INHERITED]: keys } };
}

export function inheritedIn(options: WatchOptions): Inherited {
  return (options as { readonly [INHERITED]?: Inherited })[INHERITED] ?? [];
}
