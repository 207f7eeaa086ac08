import { printable } from '../basics/text.js';
import { actionButtons, perform } from './actions.js';
import { ask, askJson, pathOf, Refusal } from './call.js';
import { byId, setText } from './dom.js';
import { keepFocus } from './focus.js';
import { bytes, duration, factsText } from './format.js';
import { deleteKey, describeKey, downloadKey, type KeyJson, setTtl, valuePath, writeKey } from './key-actions.js';
import { liveList, PAGE_ROWS, type Row } from './list.js';
import type { ListPage } from './pages.js';
import { Poll } from './poll.js';
import { recall, remember, rememberField } from './tab-storage.js';
import { MAX_TEXT, type ShownValue, shownValue } from './value.js';

interface KeysJson {
  readonly keys: readonly KeyJson[];
  readonly next_cursor?: string;
}

type OpenKey = KeyJson & ShownValue;

/** Lists the keys, follows the open key's value, and runs the form. */
export class KeysView {
  readonly #key = byId<HTMLInputElement>('key');
  readonly #value = byId<HTMLTextAreaElement>('value');
  readonly #ttl = byId<HTMLInputElement>('ttl');
  readonly #prefix = rememberField('key-prefix', byId('key-prefix'));
  readonly #showActions = actionButtons(byId('key-actions'));
  readonly #poll = new Poll(
    byId('key-details'),
    (signal) => this.#read(signal),
    (found) => this.#draw(found),
  );
  #openKey = '';
  #shown: OpenKey | undefined;
  /** Whether the user has typed a value since they last opened or wrote a key. */
  #hasNewValue = false;

  constructor() {
    const list = liveList(byId('keys'), (cursor, signal) => this.#list(cursor, signal));
    this.#prefix.addEventListener('input', () => list.restart());
    this.#value.addEventListener('input', () => {
      this.#hasNewValue = this.#value.value !== '';
    });
    byId<HTMLFormElement>('key-form').addEventListener('submit', (event) => {
      event.preventDefault();
      void this.#submit(event.submitter?.id);
    });
    this.#ttl.addEventListener('keydown', (event) => {
      if (event.key !== 'Enter') return;
      event.preventDefault();
      if (!event.repeat) byId(this.#hasNewValue ? 'write' : 'set-ttl').click();
    });
    if (recall('key') !== '') this.#open(recall('key'));
  }

  async #submit(buttonId: string | undefined): Promise<void> {
    // The field can't hold a line break, so it shows the open key escaped.
    const key = this.#key.value === printable(this.#openKey) ? this.#openKey : this.#key.value;
    const value = this.#value.value;
    const ttl = this.#ttl.value.trim() || undefined;
    this.#open(key);
    if (buttonId === 'set-ttl') await perform(setTtl(key, ttl));
    if (buttonId !== 'write') return;
    const isWritten = await perform(writeKey(key, value, ttl));
    if (!isWritten && key === this.#openKey) this.#hasNewValue = this.#value.value !== '';
  }

  #open(key: string): void {
    this.#key.value = printable(key);
    this.#openKey = key;
    this.#hasNewValue = false;
    remember('key', key);
    setText(byId('key-name'), printable(key));
    byId('opened').hidden = false;
    this.#poll.restart();
    byId('opened').scrollIntoView({ block: 'nearest' });
  }

  async #list(cursor: string, signal: AbortSignal): Promise<ListPage<Row>> {
    const prefix = this.#prefix.value;
    const query = { prefix, cursor, current: 'true', details: 'true', limit: PAGE_ROWS };
    const { keys, next_cursor: next } = await askJson<KeysJson>(pathOf('v1/keys', query), { signal });
    const items = keys.map((found) => ({
      name: found.key,
      facts: factsOf(found, bytes(found.size)),
      actions: deleteKey(found),
      open: () => this.#open(found.key),
    }));
    return { items, next, empty: prefix === '' ? 'There are no keys.' : 'No keys start with this prefix.' };
  }

  /** Returns `null` if the key doesn't exist. Downloads only the start of the value, and only if it has changed. */
  async #read(signal: AbortSignal): Promise<OpenKey | null> {
    const key = this.#openKey;
    const shown = this.#shown;
    const found = await describeKey(key, signal);
    if (found === undefined) return null;
    if (found.etag === shown?.etag) return { ...found, kind: shown.kind, text: shown.text };
    try {
      const body = await ask(valuePath(key), { signal }, MAX_TEXT);
      // If the value has changed since `found`, the next poll sees another ETag and reads it again.
      const size = body.size < MAX_TEXT ? body.size : Math.max(body.size, found.size);
      return { ...found, ...shownValue(new Uint8Array(await body.arrayBuffer()), size) };
    } catch (error) {
      if (error instanceof Refusal && error.status === 404) return null;
      throw error;
    }
  }

  #draw(found: OpenKey | null | undefined): void {
    this.#shown = found ?? undefined;
    const missing = found === null ? 'Key not found. It may have expired or been deleted.' : '';
    setText(byId('key-status'), found ? factsText(factsOf(found, found.kind)) : missing);
    setText(byId('key-value'), found?.text ?? '');
    byId('key-value').hidden = !found;
    const actions = found ? [downloadKey(found.key), ...deleteKey(found)] : [];
    keepFocus(byId('key-actions'), byId('key-name'), () => this.#showActions(actions));
  }
}

function factsOf({ lock, remaining_ttl: leftS }: KeyJson, size: string): readonly string[] {
  const expiry = `expires in ${duration(1000 * leftS)}`;
  return lock ? ['Held lock', size, `${expiry} unless renewed`] : [size, expiry];
}
