import { withoutBrackets } from '../../basics/address.js';
import { resolvable } from '../../basics/promises.js';
import { later } from '../time.js';

/** Returns the IP addresses of a host. */
export type Lookup = (host: string) => Promise<readonly string[]>;

/** A running lookup keeps the program alive, so it starts after this delay. A program that exits sooner never asks. */
const DELAY_MS = 200;

const MAX_RESULTS = 1024;

/** Finds out whether a URL leads straight to a node's address, and not to a proxy, a tunnel or a forwarded port. */
export class DirectUrls {
  readonly #lookup: Lookup;
  /** By URL and address. Bounded by `MAX_RESULTS`. */
  readonly #results = new Map<string, boolean>();
  /** The comparisons that wait for DNS. Each ends with its lookups. */
  readonly #running = new Map<string, { start(): void; readonly result: Promise<boolean | undefined> }>();

  constructor(lookup: Lookup) {
    this.#lookup = lookup;
  }

  /** Returns a promise only if it has to ask DNS. That resolves with `undefined` if a lookup fails. */
  leadsTo(url: string, address: string): boolean | Promise<boolean | undefined> {
    const from = new URL(url);
    const to = new URL(`${from.protocol}//${address}`);
    if (from.port !== to.port || from.pathname !== '/') return false;
    if (from.hostname === to.hostname) return true;
    const key = `${url} ${address}`;
    return this.#results.get(key) ?? this.#running.get(key)?.result ?? this.#compareLater(key, from, to);
  }

  /** Starts the delayed lookups now, and waits for all. */
  async settle(): Promise<void> {
    const running = [...this.#running.values()];
    for (const { start } of running) start();
    await Promise.all(running.map(({ result }) => result));
  }

  #compareLater(key: string, from: URL, to: URL): Promise<boolean | undefined> {
    const due = resolvable<undefined>();
    const start = (): void => due.resolve(undefined);
    const cancel = later(DELAY_MS, start);
    const compare = async (): Promise<boolean> => {
      cancel();
      const [ours, theirs] = await Promise.all([this.#ipsOf(from), this.#ipsOf(to)]);
      const isDirect = ours.some((ip) => theirs.includes(ip));
      if (this.#results.size >= MAX_RESULTS) this.#results.clear();
      this.#results.set(key, isDirect);
      return isDirect;
    };
    const result = due.promise
      .then(compare)
      .catch(() => undefined)
      .finally(() => this.#running.delete(key));
    this.#running.set(key, { start, result });
    return result;
  }

  #ipsOf({ hostname }: URL): Promise<readonly string[]> {
    return this.#lookup(withoutBrackets(hostname));
  }
}
