// Shortens node ids. The ids in a cluster often differ in only a few characters, which can be anywhere in the id.
import { shortened } from './format.js';

/** Ids up to this length are written in full in sentences. */
const MAX_PLAIN = 20;

/** A word ends before punctuation, and between a name and a number, as in `worker01`. Hex digits rarely match that. */
const WORD_END = /(?<=[\p{L}\p{N}])(?=[^\p{L}\p{N}])|(?<=\p{L}{4})(?=\p{N})|(?<=\p{N})(?=\p{L}{4})/u;

/** Each word includes the punctuation before it. */
function wordsOf(id: string): readonly string[] {
  return id.split(WORD_END);
}

function withoutPunctuation(words: string): string {
  return words.replace(/^[^\p{L}\p{N}]+(?=[\p{L}\p{N}])/u, '');
}

/** An id in three parts. Only `own` differs from the other long ids. */
export type IdParts = readonly [before: string, own: string, after: string];

/** Names nodes without the start and end that all long ids share: `worker-5` for `repram-prod-worker-5.internal`. */
export class ShortNames {
  /** One entry per long id in the cluster, longest first. */
  readonly #parts = new Map<string, IdParts>();

  constructor(ids: readonly string[]) {
    const long = [...new Set(ids)].filter(({ length }) => length > MAX_PLAIN).sort((a, b) => b.length - a.length);
    const all = long.map(wordsOf);
    const [first, second] = all;
    if (first === undefined || second === undefined) return;
    const fewest = Math.min(...all.map(({ length }) => length));
    const isShared = (at: number) => all.every((words) => words.at(at) === first.at(at));
    let start = 0;
    let end = 0;
    while (start < fewest - 1 && isShared(start)) start++;
    while (start + end < fewest - 1 && isShared(-1 - end)) end++;
    // In a sentence, a bare number would be read as a count.
    if (start > 0 && all.some((words) => /^\W*\d+$/.test(words[start] ?? ''))) start--;
    for (const words of all) {
      const id = words.join('');
      const after = words.slice(words.length - end).join('');
      const own = withoutPunctuation(words.slice(start, words.length - end).join(''));
      if (!ids.includes(own)) this.#parts.set(id, [id.slice(0, -own.length - after.length), own, after]);
    }
  }

  partsOf(id: string): IdParts {
    return this.#parts.get(id) ?? ['', id, ''];
  }

  of(id: string): string {
    return this.partsOf(id)[1];
  }

  /** Shortens the ids in a sentence. */
  inText(text: string): string {
    return [...this.#parts].reduce((result, [id, [, own]]) => result.replaceAll(id, () => own), text);
  }
}

/**
 * Returns a function that fits one of `ids` into `length` characters. It drops the most common words first, as long as
 * the remaining words match no other id.
 */
export function labelsFor(ids: readonly string[]): (id: string, length: number) => string {
  /** The ids that have each word in each position. */
  const owners = new Map<string, Set<string>>();
  const ownersOf = (word: string, at: number) => owners.get(`${at} ${word}`) ?? new Set<string>();
  for (const id of ids) {
    for (const [at, word] of wordsOf(id).entries()) owners.set(`${at} ${word}`, ownersOf(word, at).add(id));
  }
  return (id, length) => {
    const words = wordsOf(id).map((text, at) => ({ text, at, ids: ownersOf(text, at) }));
    let label = id;
    for (const most of words.map((word) => word.ids.size).sort((a, b) => b - a)) {
      const kept = words.filter((word) => word.ids.size <= most);
      const matches = (other: string) => other !== id && kept.every((word) => word.ids.has(other));
      if ([...label].length <= length || ids.some(matches)) break;
      const parts = kept.map(({ text, at }, index) =>
        kept[index - 1]?.at === at - 1 ? text : `…${withoutPunctuation(text)}`,
      );
      label = parts.join('').slice(1);
    }
    return shortened(label, length);
  };
}
