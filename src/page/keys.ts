import { printable } from '../basics/text.js';
import type { ValueMetadata } from '../client/connection/stream.js';
import { DEFAULT_TTL_SECONDS, EXACT_PREFIX, originalTag, UNCONFIRMED_PARAMETER } from '../client/http-api.js';
import { type Action, actionButtons, perform } from './actions.js';
import { ask, askJson, keyPath, pathOf, Refusal } from './call.js';
import { byId, setText } from './dom.js';
import { bytes, duration, factsText } from './format.js';
import { type ListPage, LiveList, PAGE_ROWS } from './list.js';
import { Poll } from './poll.js';
import { type ShownValue, shownValue } from './value.js';

type KeyJson = Pick<ValueMetadata, 'key' | 'size' | 'remaining_ttl' | 'etag' | 'lock'>;

interface KeysJson {
  readonly keys: readonly KeyJson[];
  readonly next_cursor?: string;
}

type OpenKey = KeyJson & ShownValue;

/** Lists the keys, follows the open key's value, and writes and deletes keys. */
export class KeysView {
  readonly #key = byId<HTMLInputElement>('key');
  readonly #ttl = byId<HTMLInputElement>('ttl');
  readonly #prefix = byId<HTMLInputElement>('key-prefix');
  readonly #showActions = actionButtons(byId('key-actions'));
  readonly #poll = new Poll(
    byId('key-details'),
    (signal) => this.#read(signal),
    (found) => this.#draw(found),
  );
  /** The TTLs of writes that no quorum has confirmed. A delete names them, or the value could come back. */
  readonly #unconfirmed = new Map<string, string>();
  #openKey = '';
  #shown: OpenKey | undefined;

  constructor() {
    const list = new LiveList(byId('keys'), (cursor, signal) => this.#list(cursor, signal));
    const form = byId<HTMLFormElement>('key-form');
    const write = byId<HTMLButtonElement>('write');
    this.#prefix.addEventListener('input', () => list.restart());
    form.addEventListener('submit', async (event) => {
      event.preventDefault();
      // The field can't hold a line break, so it shows the open key escaped.
      const key = this.#key.value === printable(this.#openKey) ? this.#openKey : this.#key.value;
      this.#open(key);
      if (event.submitter !== write) return;
      write.disabled = true;
      await perform(this.#write(key));
      write.disabled = false;
    });
    this.#ttl.addEventListener('keydown', (event) => {
      if (event.key !== 'Enter') return;
      event.preventDefault();
      if (!event.repeat) write.click();
    });
  }

  #open(key: string): void {
    this.#key.value = printable(key);
    this.#openKey = key;
    setText(byId('key-name'), printable(key));
    byId('opened').hidden = false;
    this.#poll.restart();
    byId('opened').scrollIntoView({ block: 'nearest' });
  }

  async #list(cursor: string, signal: AbortSignal): Promise<ListPage> {
    const prefix = this.#prefix.value;
    const query = { prefix, cursor, current: 'true', details: 'true', limit: PAGE_ROWS };
    const { keys, next_cursor: next } = await askJson<KeysJson>(pathOf('v1/keys', query), { signal });
    const rows = keys.map((found) => ({
      name: found.key,
      facts: factsOf(found, bytes(found.size)),
      actions: this.#actionsOn(found),
      open: () => this.#open(found.key),
    }));
    return { rows, next, empty: prefix === '' ? 'There are no keys.' : 'No keys start with this prefix.' };
  }

  /** Returns `null` if the key doesn't exist. Downloads the value only if it has changed. */
  async #read(signal: AbortSignal): Promise<OpenKey | null> {
    const [key, shown] = [this.#openKey, this.#shown];
    const init = { method: 'POST', body: JSON.stringify({ keys: [key] }), signal };
    const [found] = (await askJson<KeysJson>('v1/read?current=true&max_value_size=0', init)).keys;
    if (found === undefined) return null;
    if (found.etag === shown?.etag) return { ...found, kind: shown.kind, text: shown.text };
    const response = await ask(keyPath(key, { current: 'true' }), { signal }, 404);
    if (!response.ok) return null;
    const etag = originalTag(response.headers.get('ETag') ?? '');
    return { ...found, etag, ...shownValue(new Uint8Array(await response.arrayBuffer())) };
  }

  #draw(found: OpenKey | null | undefined): void {
    this.#shown = found ?? undefined;
    const missing = found === null ? 'Key not found. It may have expired or been deleted.' : '';
    setText(byId('key-status'), found ? factsText(factsOf(found, found.kind)) : missing);
    setText(byId('key-value'), found?.text ?? '');
    byId('key-value').hidden = !found;
    this.#showActions(found ? this.#actionsOn(found) : []);
  }

  #write(key: string): Action {
    const [body, ttl] = [byId<HTMLTextAreaElement>('value').value, this.#ttl.value.trim()];
    const run = async (signal: AbortSignal) => {
      try {
        const { status } = await ask(keyPath(key, { ttl: ttl && EXACT_PREFIX + ttl }), { method: 'PUT', body, signal });
        if (status === 201) return 'Stored on a quorum (201).';
        throw new Error('No quorum has confirmed it yet (202).');
      } catch (error) {
        if (!(error instanceof Refusal)) this.#unconfirmed.set(key, ttl || String(DEFAULT_TTL_SECONDS));
        throw error;
      }
    };
    return { verb: 'Write', subject: `key "${key}"`, run };
  }

  #actionsOn({ key, lock }: KeyJson): readonly Action[] {
    const run = async (signal: AbortSignal) => {
      const path = keyPath(key, { [UNCONFIRMED_PARAMETER]: this.#unconfirmed.get(key) ?? '' });
      const { ok } = await ask(path, { method: 'DELETE', signal }, 404);
      return ok ? 'Deleted.' : 'It was already gone.';
    };
    return lock ? [] : [{ verb: 'Delete', subject: `key "${key}"`, warning: 'This cannot be undone.', run }];
  }
}

function factsOf({ lock, remaining_ttl: leftS }: KeyJson, size: string): readonly string[] {
  const expiry = `expires in ${duration(1000 * leftS)}`;
  return lock ? ['Held lock', size, `${expiry} unless renewed`] : [size, expiry];
}
