import { counters, type Log, type Ports } from '../ports/ports.js';
import { encodeBase64, parseJsonText } from '../wire/fields.js';
import { type Files, faultText } from './ports.js';
import { canonicalText, type RootList } from './root-list.js';
import { MAX_DOCUMENT_BYTES } from './sources.js';

/** The name of the cache file in each cache directory. */
export const CACHE_FILE = 'root-list.json';

/**
 * Maximum size of the cache file, in bytes. Leaves room for the quotes and commas that JSON adds to the longest list.
 */
export const MAX_CACHE_FILE_BYTES: number = 2 * MAX_DOCUMENT_BYTES;

/**
 * Keeps the newest root list on disk, so that a node can find the network even if its sources are down at startup. The
 * files aren't trusted: a cached list is verified like any other.
 */
export class RootListCache {
  readonly #files: Files;
  readonly #log: Log;
  readonly #paths: readonly string[];
  readonly #counters;
  #hasWarned = false;

  /** @param paths the cache files, in the order to try them */
  constructor(ports: Pick<Ports, 'log' | 'metrics'>, files: Files, paths: readonly string[]) {
    this.#files = files;
    this.#log = ports.log;
    this.#paths = paths;
    this.#counters = counters(ports.metrics, {
      repram_omega_cache_write_failures_total: 'Root lists that could not be written to any cache directory.',
    });
  }

  /** Returns the signed line from each usable cache file. */
  async load(): Promise<readonly string[]> {
    const lines: string[] = [];
    for (const path of this.#paths) {
      const file = await this.#files.read(path, MAX_CACHE_FILE_BYTES);
      if (file.kind === 'failed') {
        if (file.reason !== 'ENOENT') this.#log.warn('cannot read the cached root list', { path, reason: file.reason });
        continue;
      }
      const line = lineOfCacheFile(file.text);
      if (line === undefined) this.#log.warn('ignoring the cached root list: the file is corrupt', { path });
      else lines.push(line);
    }
    return lines;
  }

  /** Writes the list to the first writable path. Returns false if there is none. */
  async save(list: RootList): Promise<boolean> {
    const text = cacheFileOf(list);
    const reasons: string[] = [];
    for (const path of this.#paths) {
      const written = await this.#files.writeAtomic(path, text);
      if (written.kind === 'written') return true;
      reasons.push(`${path}: ${faultText(written.reason)}`);
    }
    this.#counters.repram_omega_cache_write_failures_total.inc();
    if (!this.#hasWarned) {
      this.#hasWarned = true;
      this.#log.warn(
        'cannot write the root list cache; after a restart, the node will not find the network if the sources are down',
        {
          tried: reasons.join(', '),
        },
      );
    }
    return false;
  }
}

/** Serializes a list in the cache format of upstream nodes. */
export function cacheFileOf({ version, expiresS, nodes, signature }: RootList): string {
  return `${JSON.stringify({ version, expires: expiresS, nodes, signature: encodeBase64(signature) })}\n`;
}

/**
 * Returns the signed line from a cache file, or `undefined` if the file is malformed. Field contents aren't checked
 * here. The line is parsed and verified later, which also rejects a field that contains a separator.
 */
export function lineOfCacheFile(text: string): string | undefined {
  // The second argument bounds the number of JSON values. Each value takes at least a byte.
  const file = parseJsonText(text, MAX_CACHE_FILE_BYTES);
  if (file === undefined) return undefined;
  const { version, expires, nodes, signature } = file;
  if (typeof version !== 'string' || typeof expires !== 'number' || typeof signature !== 'string') return undefined;
  if (!Array.isArray(nodes) || !nodes.every((node) => typeof node === 'string')) return undefined;
  return `${canonicalText({ version, expiresS: expires, nodes })};sig=${signature}`;
}
