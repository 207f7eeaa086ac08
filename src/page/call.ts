// The page's reads. Changes go through the client: see `changes.ts`.
import { isFromNode } from '../contract/http-api.js';
import { recall, reloadWithoutData, remember } from './tab-storage.js';

/** A read fails if no bytes arrive for this long. A large answer on a slow line may take longer in all. */
const SILENCE_MS = 5000;

export const REPLACED = 'This node has been replaced. Open this page on the new node.';
export const NOT_RESPONDING = 'The node is not responding.';

let token = recall('token');

/** Sends this token with all later requests. */
export function useToken(text: string): void {
  token = text;
  remember('token', text);
}

export function hasToken(): boolean {
  return token !== '';
}

export function forgetToken(): void {
  useToken('');
  reloadWithoutData();
}

/** Resolves an API path relative to the page, so that it also works behind a proxy with a path prefix. */
export function urlOf(path: string): string {
  return new URL(path, new URL(`${location.pathname.replace(/\/*$/, '')}/`, location.origin)).href;
}

/** Sends a request to the node, with the token if there is one. */
export function callNode(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  if (hasToken()) headers.set('Authorization', `Bearer ${token}`);
  return fetch(urlOf(path), { cache: 'no-store', ...init, headers });
}

/** The node or the page has refused a call. The message is for the user. */
export class Refusal extends Error {
  readonly status: number;

  constructor(message: string, status = 0) {
    super(message);
    this.status = status;
  }
}

/** Returns the body of a successful response, or throws. Stops the download after at least `enoughBytes`. */
export async function ask(path: string, init: RequestInit, enoughBytes = Number.POSITIVE_INFINITY): Promise<Blob> {
  const request = new AbortController();
  const signal = AbortSignal.any([request.signal, ...(init.signal ? [init.signal] : [])]);
  const unlessSilent = <T>(step: Promise<T>): Promise<T> => {
    const timer = setTimeout(() => request.abort(), SILENCE_MS);
    return step.finally(() => clearTimeout(timer));
  };
  const response = await unlessSilent(callNode(path, { ...init, redirect: 'manual', signal }).then(checked));
  const reader = response.body?.getReader();
  const chunks: BlobPart[] = [];
  for (let size = 0; reader && size < enoughBytes; ) {
    const { done, value } = await unlessSilent(reader.read());
    if (done) break;
    chunks.push(value);
    size += value.length;
  }
  await reader?.cancel();
  return new Blob(chunks, { type: 'application/octet-stream' });
}

async function checked(response: Response): Promise<Response> {
  const { ok, status, type } = response;
  if (type === 'opaqueredirect') throw new Refusal(REPLACED);
  if (!isFromNode(response)) throw new Error(`A proxy returned ${status}.`);
  if (ok) return response;
  const text = (await response.text()).trim().slice(0, 300).replace(/\.$/, '');
  throw new Refusal(`The node returned ${status}${text && `: ${text}`}.`, status);
}

export async function askJson<T>(path: string, init: RequestInit): Promise<T> {
  const body = await ask(path, init);
  return JSON.parse(await body.text());
}

/** Explains an error from `ask`. Browsers' own texts for network errors and timeouts don't help. */
export function reasonOf(error: unknown): string {
  const isOurs = error instanceof Error && error.name === 'Error';
  return isOurs ? error.message : NOT_RESPONDING;
}

/** Leaves out empty parameters. */
export function pathOf(path: string, query: Readonly<Record<string, string | number>>): string {
  const pairs = Object.entries(query).filter(([, value]) => value !== '');
  return `${path}?${pairs.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join('&')}`;
}
