import { EXACT_PREFIX, isEncrypted, isFromNode, originalTag, REMAINING_TTL_HEADER } from '../client/http-api.js';
import { callNode } from './call.js';
import { byId, html, set, setText } from './dom.js';
import { bytes, count, duration } from './format.js';

/** Maximum number of bytes to display for a text value and for a binary value. */
const MAX_TEXT = 64 * 1024;
const MAX_BINARY = 1024;
/** Bytes per row in the hex dump, chosen to fit on a phone screen. */
const ROW = 8;
/** Control characters that mark a value as binary. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern exists to detect them
const NO_TEXT = /[\0-\x08\x0e-\x1f\x7f]/;

/** A value formatted for display, either as text or as a hex dump. */
interface ShownValue {
  readonly kind: string;
  readonly text: string;
}

export function shownValue(value: Uint8Array): ShownValue {
  const text = textIn(value);
  const most = text === undefined ? MAX_BINARY : MAX_TEXT;
  const part = value.length > most ? `, showing the first ${bytes(most)}` : '';
  const size = `${bytes(value.length)}${part}`;
  if (text === undefined)
    return { kind: `${isEncrypted(value) ? 'encrypted' : 'binary'}, ${size}`, text: dump(value.subarray(0, most)) };
  return { kind: `text, ${size}`, text: text.slice(0, most) };
}

function textIn(value: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(value);
    return NO_TEXT.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}

function dump(value: Uint8Array): string {
  const rows: string[] = [];
  for (let at = 0; at < value.length; at += ROW) {
    const row = [...value.subarray(at, at + ROW)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const characters = row.map((byte) => (byte > 0x1f && byte < 0x7f ? String.fromCharCode(byte) : '·')).join('');
    rows.push(`${at.toString(16).padStart(4, '0')}  ${hex.padEnd(ROW * 3 - 1)}  ${characters}`);
  }
  return rows.join('\n');
}

/** Keys per page. */
const PAGE = 50;

interface KeyListResponse {
  readonly keys: readonly { readonly key: string; readonly size: number; readonly remaining_ttl: number }[];
  readonly next_cursor?: string;
}

/** Lists the node's keys by prefix, one page at a time. */
class KeyList {
  readonly #list = byId('keys');
  readonly #more = byId('more');
  readonly #open: (key: string) => void;
  #next: { readonly prefix: string; readonly cursor: string } | undefined;

  /** @param open called with the key that the user clicks */
  constructor(open: (key: string) => void, onMore: () => void) {
    this.#open = open;
    this.#more.addEventListener('click', onMore);
  }

  /**
   * Shows the first page for `prefix`, or appends the next page if `prefix` is omitted. Returns a status message, or
   * the response if the request failed.
   */
  async show(prefix?: string): Promise<string | Response> {
    const from = prefix === undefined ? this.#next : { prefix, cursor: '' };
    const query = new URLSearchParams({ ...from, current: 'true', details: 'true', limit: String(PAGE) });
    const response = await callNode(`v1/keys?${query}`, { redirect: 'manual' });
    if (prefix !== undefined) this.#list.replaceChildren();
    this.#more.hidden = true;
    if (!response.ok) return response;
    const { keys, next_cursor: cursor }: KeyListResponse = await response.json();
    this.#list.append(...keys.map((item) => this.#rowOf(item)));
    this.#next = cursor === undefined ? undefined : { prefix: from?.prefix ?? '', cursor };
    this.#more.hidden = cursor === undefined;
    const shown = this.#list.childElementCount;
    if (shown === 0) return from?.prefix === '' ? 'There are no keys.' : 'No keys start with this prefix.';
    return `${cursor === undefined ? '' : 'Showing the first '}${count(shown)} ${shown === 1 ? 'key' : 'keys'}.`;
  }

  #rowOf({ key, size, remaining_ttl: leftS }: KeyListResponse['keys'][number]): HTMLElement {
    const button = html('button', '', key);
    button.setAttribute('type', 'button');
    button.addEventListener('click', () => this.#open(key));
    return html('li', '', button, html('span', '', `${bytes(size)}, expires in ${duration(1000 * leftS)}`));
  }
}

/** Long-poll duration for a watched key, in seconds. Proxies may close connections that stay idle for longer. */
const WAIT_S = 50;
/** Delay before polling a watched key again after an error. */
const AGAIN_MS = 3000;
/** Thrown once the status line shows why the node rejected a read. */
const REFUSED = new Error('refused');

/** The form for reading, writing, watching and listing keys. */
export class KeyForm {
  readonly #key = byId<HTMLInputElement>('key');
  readonly #value = byId<HTMLTextAreaElement>('value');
  readonly #ttl = byId<HTMLInputElement>('ttl');
  readonly #watch = byId('watch');
  readonly #status = byId('key-status');
  readonly #life = byId('key-life');
  readonly #shown = byId('key-value');
  readonly #list = new KeyList(
    (key) => this.#choose(key),
    () => void this.#run(() => this.#showKeys()),
  );
  #expiresMs: number | undefined;
  #watching: AbortController | undefined;

  constructor() {
    byId('key-form').addEventListener('submit', (event) => {
      event.preventDefault();
      void this.#run(event.submitter?.id === 'write' ? () => this.#write() : () => this.#read());
    });
    byId('list-keys').addEventListener('click', () => void this.#run(() => this.#showKeys(this.#key.value)));
    this.#watch.addEventListener('click', () => this.#toggleWatch());
    this.#key.addEventListener('input', () => this.#stopWatching());
    setInterval(() => this.#tick(), 1000);
  }

  async #run(action: () => Promise<unknown>): Promise<void> {
    await action().catch((error: unknown) => {
      if (error !== REFUSED) this.#say('The node is not responding.');
    });
  }

  /** The key goes in the query, because a proxy may rewrite it in the path. */
  get #path(): string {
    return `v1/data/?key=${encodeURIComponent(this.#key.value)}`;
  }

  async #write(): Promise<void> {
    const body = new TextEncoder().encode(this.#value.value);
    const ttl = this.#ttl.value && EXACT_PREFIX + this.#ttl.value;
    const path = `${this.#path}&ttl=${encodeURIComponent(ttl)}`;
    const response = await callNode(path, { method: 'PUT', body, redirect: 'manual' });
    if (!isFromNode(response) || !response.ok) return this.#refused(response);
    this.#show(body, response);
    this.#say(
      response.status === 201
        ? 'Written: stored on a quorum (201).'
        : 'Not confirmed: no quorum yet (202). The write may take effect, or be lost.',
    );
  }

  /** Shows the first page for `prefix`, or the next page if `prefix` is omitted. */
  async #showKeys(prefix?: string): Promise<void> {
    this.#stopWatching();
    this.#clear();
    const outcome = await this.#list.show(prefix);
    if (typeof outcome === 'string') this.#say(outcome);
    else await this.#refused(outcome);
  }

  #choose(key: string): void {
    this.#stopWatching();
    this.#key.value = key;
    void this.#run(() => this.#read());
  }

  /** Reads and displays the value. Returns its ETag, or `undefined` if the key doesn't exist. */
  async #read(wait = '', headers: HeadersInit = {}, signal: AbortSignal | null = null): Promise<string | undefined> {
    const response = await callNode(`${this.#path}&current=true${wait}`, { redirect: 'manual', headers, signal });
    if (response.status === 304) return response.headers.get('ETag') ?? undefined;
    if (!isFromNode(response) || (response.status !== 404 && !response.ok)) {
      await this.#refused(response);
      throw REFUSED;
    }
    if (response.status === 404) {
      this.#clear();
      this.#say('Key not found. It may have expired or been deleted.');
      return undefined;
    }
    const kind = this.#show(new Uint8Array(await response.arrayBuffer()), response);
    this.#say(`Found: ${kind}.`);
    return response.headers.get('ETag') ?? undefined;
  }

  async #refused(response: Response): Promise<void> {
    this.#clear();
    const isElsewhere = response.type === 'opaqueredirect';
    if (isElsewhere) return this.#say('This node has been replaced. Open this page on the new node.');
    this.#say(`Request failed: ${response.status} ${(await response.text()).slice(0, 300)}`);
  }

  #toggleWatch(): void {
    if (this.#watching !== undefined) return this.#stopWatching();
    if (!this.#key.reportValidity()) return;
    set(this.#watch, { 'aria-pressed': 'true' });
    this.#watching = new AbortController();
    void this.#run(() => this.#follow(this.#watching?.signal as AbortSignal));
  }

  #stopWatching(): void {
    this.#watching?.abort();
    this.#watching = undefined;
    set(this.#watch, { 'aria-pressed': 'false' });
  }

  /** Long-polls the key until `signal` aborts. */
  async #follow(signal: AbortSignal): Promise<void> {
    let tag = await this.#read('', {}, signal).catch(() => undefined);
    while (!signal.aborted) {
      const known: HeadersInit = tag === undefined ? {} : { 'If-None-Match': originalTag(tag) };
      try {
        tag = await this.#read(`&wait=${WAIT_S}`, known, signal);
      } catch {
        await new Promise((resolve) => setTimeout(resolve, AGAIN_MS));
      }
    }
  }

  #say(text: string): void {
    setText(this.#status, text);
  }

  /** Displays the value and returns a description of its type and size. */
  #show(value: Uint8Array, { headers }: Response): string {
    const { kind, text } = shownValue(value);
    setText(this.#shown, text);
    this.#shown.hidden = false;
    this.#expiresMs = Date.now() + 1000 * Number(headers.get(REMAINING_TTL_HEADER));
    this.#tick();
    return kind;
  }

  #clear(): void {
    this.#shown.hidden = true;
    this.#expiresMs = undefined;
    this.#tick();
  }

  #tick(): void {
    const leftMs = this.#expiresMs === undefined ? undefined : this.#expiresMs - Date.now();
    if (leftMs !== undefined && leftMs <= 0) {
      this.#clear();
      return this.#say('This value has expired.');
    }
    setText(this.#life, leftMs === undefined ? '' : `Expires in ${duration(leftMs)}.`);
  }
}
