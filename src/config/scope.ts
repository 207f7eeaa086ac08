import { quoted } from '../runtime/text.js';

/** What a call names. Claims and counters are keys. */
export type Names = 'key' | 'queue' | 'key-prefix' | 'queue-prefix';

export interface Prefixes {
  readonly keys: readonly string[];
  readonly queues: readonly string[];
}

/** The keys and queues that a token reaches. Every path checks a call's decoded name with `whyOutside`. */
export class Scope implements Prefixes {
  static readonly ALL: Scope = new Scope({ keys: [''], queues: [''] });
  /** Both lists are in the order of listings, and no prefix starts with another. */
  readonly keys: readonly string[];
  readonly queues: readonly string[];
  readonly #refusal: string;

  constructor({ keys, queues }: Prefixes) {
    this.keys = disjoint(keys);
    this.queues = disjoint(queues);
    this.#refusal = `Outside the token's scope: it may use ${describeScope(this)}`;
  }

  /** `undefined` if the token reaches everything. */
  get limits(): Prefixes | undefined {
    return this === Scope.ALL ? undefined : { keys: this.keys, queues: this.queues };
  }

  /** A prefix is allowed if any name under it is. The call must then keep to `within`. */
  allows(names: Names, name: string): boolean {
    if (names === 'key') return startsWithAny(name, this.keys);
    return names === 'queue' ? startsWithAny(name, this.queues) : this.within(names, name).length > 0;
  }

  /** Returns the text of the 403, or `undefined` if the call may use the name. */
  whyOutside(call: { readonly names: Names }, name: string): string | undefined {
    return this.allows(call.names, name) ? undefined : this.#refusal;
  }

  /** Returns the prefixes of the allowed names that start with `prefix`. */
  within(names: 'key-prefix' | 'queue-prefix', prefix: string): readonly string[] {
    const allowed = names === 'key-prefix' ? this.keys : this.queues;
    return startsWithAny(prefix, allowed) ? [prefix] : allowed.filter((each) => each.startsWith(prefix));
  }

  /** Like `whyOutside`, for every key under these prefixes. */
  whyKeysOutside(prefixes: readonly string[]): string | undefined {
    return this.covers({ keys: prefixes, queues: [] }) ? undefined : this.#refusal;
  }

  covers({ keys, queues }: Prefixes): boolean {
    return keys.every((key) => this.allows('key', key)) && queues.every((queue) => this.allows('queue', queue));
  }
}

export function startsWithAny(name: string, prefixes: readonly string[]): boolean {
  for (const prefix of prefixes) if (name.startsWith(prefix)) return true;
  return false;
}

/** Completes the words "may use". */
export function describeScope({ keys, queues }: Prefixes): string {
  const part = (what: string, prefixes: readonly string[]): string => {
    const texts = prefixes.map((prefix) => quoted(prefix, prefix.length));
    return `${what} that start with ${texts.join(' or ')}`;
  };
  if (keys.length === 0) return `only ${part('queues', queues)}, and no keys`;
  return `only ${part('keys', keys)}, and ${queues.length === 0 ? 'no queues' : `only ${part('queues', queues)}`}`;
}

function disjoint(prefixes: readonly string[]): readonly string[] {
  const kept: string[] = [];
  for (const prefix of prefixes.toSorted((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b))))
    if (!startsWithAny(prefix, kept.slice(-1))) kept.push(prefix);
  return kept;
}
