import { WebSocket } from 'ws';
import { connect, type Repram } from '../../../src/client/index.js';

export const QUEUE = 'drill';
export const LEASE_SECONDS = 3;

/** Creates a client that prefers the node at index `first`. Even indexes use a session, and odd ones use HTTP. */
export function clientOf(urls: readonly string[], first: number, create: typeof connect = connect): Repram {
  const at = first % urls.length;
  return create([...urls.slice(at), ...urls.slice(0, at)], { WebSocket: first % 2 === 0 && WebSocket, secret: false });
}

/** Counts the errors that reached the program. */
export class CallErrors {
  /** One entry per call and error class. */
  readonly #seen = new Map<string, { readonly times: number; readonly last: string }>();

  add(call: string, error: unknown): void {
    const last = String(error);
    const key = `${call} ${last.split(':', 1)}`;
    this.#seen.set(key, { times: (this.#seen.get(key)?.times ?? 0) + 1, last: `${call} threw ${last}` });
  }

  get lines(): readonly string[] {
    return [...this.#seen.values()].map(({ times, last }) => `${times} × ${last}`);
  }
}
