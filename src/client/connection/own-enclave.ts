import { NotReachable } from '../errors.js';
import type { Link } from './link.js';

/**
 * Keeps a client to one enclave, because each enclave has its own values and locks. The client changes its enclave
 * only if all its URLs have left it. A node that names no enclave is always used.
 */
export class OwnEnclave {
  readonly #links: readonly Link[];
  readonly #warn: (message: string) => void;
  readonly #warned = new Set<Link>();
  #name: string | undefined;
  /** The node that was used last. It may name its enclave only later. */
  #used: Link | undefined;

  constructor(links: readonly Link[], warn: (message: string) => void) {
    this.#links = links;
    this.#warn = warn;
  }

  /** Without a name, the first node that is used sets the enclave. */
  choose(name: string | undefined): void {
    this.#name = name;
  }

  use(link: Link): void {
    this.#used = link;
    this.#update();
  }

  /** False if the node is in another enclave, or has to be asked first. */
  accepts(link: Link): boolean {
    this.#update();
    return this.#name === undefined || (link.report.enclave !== undefined && !this.#isOutside(link));
  }

  /** Returns an error if the node has named another enclave, and warns the first time. */
  errorIfOutside(link: Link): NotReachable | undefined {
    if (this.accepts(link) || !this.#isOutside(link)) return undefined;
    const message = `${link.url} is in the enclave '${link.report.enclave}', not '${this.#name}', so this client doesn't use it`;
    this.#warnOnce(link, message);
    return new NotReachable(message);
  }

  #isOutside({ report: { enclave } }: Link): boolean {
    return Boolean(enclave) && enclave !== this.#name;
  }

  #update(): void {
    const used = this.#used;
    if (used === undefined || !this.#isOutside(used)) return;
    const { enclave } = used.report;
    if (this.#name !== undefined) {
      if (!this.#links.every((link) => this.#isOutside(link))) return;
      const change = `${used.url} now leads to the enclave '${enclave}' instead of '${this.#name}'`;
      this.#warnOnce(used, `${change}, so this client sees other values and locks`);
    }
    this.#name = enclave;
  }

  #warnOnce(link: Link, message: string): void {
    if (this.#warned.has(link)) return;
    this.#warned.add(link);
    this.#warn(`${message}; all URLs must lead to one enclave`);
  }
}
