import { orElse } from '../basics/error.js';
import { ERROR_HEADER, isFromNode } from '../client/http-api.js';

/** The `sessionStorage` key for the token, which is kept until the tab closes. */
const KEY = 'repram-token';

let token = stored();

/** `sessionStorage` throws if the browser blocks site data. */
function stored(): string | null {
  return orElse(() => sessionStorage.getItem(KEY), null);
}

/** Sends this token with all later requests. */
export function useToken(text: string): void {
  token = text;
  try {
    sessionStorage.setItem(KEY, text);
  } catch {}
}

export function hasToken(): boolean {
  return token !== null;
}

/** Reloads the page, so that nothing that the token could read stays in it. */
export function forgetToken(): void {
  try {
    sessionStorage.removeItem(KEY);
  } catch {}
  location.reload();
}

/** Resolves an API path relative to the page, so that it also works behind a proxy with a path prefix. */
export function urlOf(path: string): string {
  return new URL(path, new URL(`${location.pathname.replace(/\/*$/, '')}/`, location.origin)).href;
}

/** Sends a request to the node, with the token if there is one. */
export function callNode(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  if (token !== null) headers.set('Authorization', `Bearer ${token}`);
  return fetch(urlOf(path), { cache: 'no-store', ...init, headers });
}

/** The node has answered, and a change has had no effect. The message is for the user. */
export class Refusal extends Error {
  readonly status: number;

  constructor(message: string, status = 0) {
    super(message);
    this.status = status;
  }
}

/**
 * Returns a successful response, or one with an `expected` status. Throws a `Refusal`, or any other error if the outcome
 * is unknown.
 */
export async function ask(path: string, init: RequestInit, ...expected: readonly number[]): Promise<Response> {
  const response = await callNode(path, { redirect: 'manual', ...init });
  const { ok, status, type, headers } = response;
  if (type === 'opaqueredirect') throw new Refusal('This node has been replaced. Open this page on the new node.');
  if (!isFromNode(response)) throw new Error(`A proxy returned ${status}.`);
  if (ok || expected.includes(status)) return response;
  if (headers.get(ERROR_HEADER) === 'key_is_lock') throw new Refusal('This key is a held lock.', status);
  const text = `The node returned ${status}: ${(await response.text()).trim().slice(0, 300).replace(/\.$/, '')}.`;
  throw status === 500 || status === 504 ? new Error(text) : new Refusal(text, status);
}

export async function askJson<T>(path: string, init: RequestInit): Promise<T> {
  return (await ask(path, init)).json();
}

/** Explains an error from `ask`. Browsers' own texts for network errors and timeouts don't help. */
export function reasonOf(error: unknown): string {
  const isOurs = error instanceof Error && error.name === 'Error';
  return isOurs ? error.message : 'The node is not responding.';
}

/** The key goes in the query, because a proxy may rewrite it in the path. */
export function keyPath(key: string, query: Readonly<Record<string, string>> = {}): string {
  return pathOf('v1/data/', { key, ...query });
}

/** Leaves out empty parameters. */
export function pathOf(path: string, query: Readonly<Record<string, string | number>>): string {
  const pairs = Object.entries(query).filter(([, value]) => value !== '');
  return `${path}?${pairs.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join('&')}`;
}
