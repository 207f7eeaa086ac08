import { listing } from '../client/calls/keys.js';
import type { Client } from '../client/client.js';
import { onAbort } from '../client/time.js';
import type { CallOptions, KeysOptions } from '../client/types.js';
import { startsWithAny } from '../config/scope.js';
import type { Contact } from './contact.js';
import type { KeyChange, Reader, ToolContext } from './tool.js';

/**
 * Reads the copy of a node that is offline. If the node may lack values, it refuses listings, because a program would
 * take the list for complete. An agent can read a warning, so it gets the stored keys. Each call needs its own instance.
 */
export class OwnCopy implements Reader {
  /** Whether the last listing had only the stored keys. */
  isIncomplete = false;
  readonly #contact: Contact;
  readonly #notes: Client;
  readonly #allowed: readonly string[];

  constructor(contact: Contact, { notes, scope }: ToolContext) {
    this.#contact = contact;
    this.#notes = notes;
    this.#allowed = scope?.keys ?? [''];
  }

  readonly getEntry: Reader['getEntry'] = (key, options) => this.#notes.getEntry(key, own(options));
  readonly getInfo: Reader['getInfo'] = (key, options) => this.#notes.getInfo(key, own(options));
  readonly readEach: Reader['readEach'] = (keys, options) => this.#notes.readEach(keys, own(options));
  readonly wait: Reader['wait'] = (key, options) => this.#notes.wait(key, own(options));
  readonly keys: Reader['keys'] = (prefix = '', options = {}) => listing(() => this.#keys(prefix, options));

  async *#keys(prefix: string, options: KeysOptions): AsyncGenerator<string, void, undefined> {
    this.isIncomplete = this.#replacesNode(prefix);
    yield* this.isIncomplete ? this.#stored(prefix, options.after) : this.#notes.keys(prefix, own(options));
  }

  /** Reports the stored keys, and then each key that the node stores. */
  async *watch(prefix: string, { signal }: CallOptions): AsyncGenerator<KeyChange> {
    // It holds only stored keys, so the store bounds it.
    const unreported = new Set(this.#stored(prefix, undefined));
    let wake = (): void => {};
    const stored = (key: string): void => {
      if (!key.startsWith(prefix) || !startsWithAny(key, this.#allowed)) return;
      unreported.add(key);
      wake();
    };
    const stops = [this.#contact.observeKeys(stored, (key) => unreported.delete(key)), onAbort(signal, () => wake())];
    try {
      while (!signal?.aborted) {
        const [key] = unreported;
        if (key === undefined) await new Promise<void>((resolve) => (wake = resolve));
        else if (unreported.delete(key)) yield { kind: 'written', key };
      }
    } finally {
      for (const stop of stops) stop();
    }
  }

  /** A prefix outside the token's scope goes to the node, which rejects it. */
  #replacesNode(prefix: string): boolean {
    const isInScope = this.#allowed.some((allowed) => allowed.startsWith(prefix) || prefix.startsWith(allowed));
    return isInScope && this.#contact.cannotList;
  }

  *#stored(prefix: string, after: string | undefined): Generator<string> {
    for (const key of this.#contact.storedKeys(prefix, after)) if (startsWithAny(key, this.#allowed)) yield key;
  }
}

function own<Options>(options: Options): Options & { readonly quorum: false } {
  return { ...options, quorum: false };
}
