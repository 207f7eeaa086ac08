import { isIp, withoutBrackets } from '../../basics/address.js';
import { resolvable } from '../../basics/promises.js';
import { later, within } from '../time.js';

export interface Dns {
  /** Returns the IP addresses of a host. Nothing can cancel this, and even `process.exit` waits for it. */
  lookUp(host: string): Promise<readonly string[]>;
  /** Resolves when the DNS server has answered a query for the host, whatever it says. Rejects if `signal` aborts. */
  ping(host: string, signal: AbortSignal): Promise<void>;
}

/** Lookups start after this delay, so that a short program never asks. */
const DELAY_MS = 200;

/** A name counts as slow if the DNS server hasn't answered within this time. */
const PING_MS = 500;

const MAX_RESULTS = 1024;

/**
 * Finds out whether a URL leads straight to a node's address, and not to a proxy, a tunnel or a forwarded port.
 *
 * A slow lookup would delay the program's exit by many seconds. So if a member's name is slow, we look it up only when
 * a call needs the members.
 */
export class DirectUrls {
  readonly #dns: Dns;
  readonly #closed = new AbortController();
  /** By URL and address. Bounded by `MAX_RESULTS`. */
  readonly #results = new Map<string, boolean>();
  /** The comparisons that wait for DNS. Bounded by `MAX_RESULTS`. */
  readonly #running = new Map<string, { start(): void; readonly result: Promise<boolean | undefined> }>();

  constructor(dns: Dns) {
    this.#dns = dns;
  }

  /** From now on, only `settle` starts lookups. */
  close(): void {
    this.#closed.abort();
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
    if (this.#running.size >= MAX_RESULTS) return Promise.resolve(undefined);
    const due = resolvable<undefined>();
    const start = (): void => due.resolve(undefined);
    const cancel = later(DELAY_MS, () => void this.#ping(to).then(start, () => undefined));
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

  /** Rejects if the name is slow, or if the client is closed. */
  #ping({ hostname }: URL): Promise<void> {
    const host = withoutBrackets(hostname);
    return within(PING_MS, this.#closed.signal, async (signal) => {
      if (!isIp(host) && host !== 'localhost') await this.#dns.ping(host, signal);
    });
  }

  #ipsOf({ hostname }: URL): Promise<readonly string[]> {
    return this.#dns.lookUp(withoutBrackets(hostname));
  }
}
