/** The `sessionStorage` key for the token, which is kept until the tab closes. */
const KEY = 'repram-token';

let token = stored();

/** `sessionStorage` throws if the browser blocks site data. */
function stored(): string | null {
  try {
    return sessionStorage.getItem(KEY);
  } catch {
    return null;
  }
}

/** Sends this token with all later requests. */
export function useToken(text: string): void {
  token = text;
  try {
    sessionStorage.setItem(KEY, text);
  } catch {}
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
