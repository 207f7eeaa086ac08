import { later, startTimeout, within } from '../time.js';
import { firstToPass } from './majority.js';

/** A check starts this late, so that a program with nothing left to do exits first. A request would keep it alive. */
const DELAY_MS = 50;

/** How long a suspect has to respond before the other nodes are asked too. */
const HEAD_START_MS = 500;

/** Timeout for a whole check. It allows time to set up new connections. */
const CHECK_MS = 2000;

interface SuspectsOwner {
  urls(): readonly string[];
  hasHeard(url: string, sinceMs: number): boolean;
  /** Sends a health check. */
  responds(url: string, signal: AbortSignal): Promise<boolean>;
  /** Called if `url` stayed silent while `other` responded. */
  onHung(url: string, other: string): void;
}

/**
 * Checks nodes that left a call unanswered. A call with a short deadline ends before `Pulse` can tell that its node
 * hangs, so this check runs after the call and helps the later ones. It never repeats the call.
 */
export class Suspects {
  readonly #owner: SuspectsOwner;
  /** Nodes with a check that is due or running. At most one entry per configured node. */
  readonly #checking = new Set<string>();
  #closed: AbortController | undefined;

  constructor(owner: SuspectsOwner) {
    this.#owner = owner;
  }

  /** Created on demand, because on Cloudflare Workers it would belong to the request that created the client. */
  get #closer(): AbortController {
    this.#closed ??= new AbortController();
    return this.#closed;
  }

  /** @param sinceMs when the unanswered call started */
  add(url: string, sinceMs: number): void {
    if (this.#checking.has(url)) return;
    this.#checking.add(url);
    later(DELAY_MS, () => void this.#check(url, sinceMs).finally(() => this.#checking.delete(url)));
  }

  close(): void {
    this.#closer.abort();
  }

  async #check(url: string, sinceMs: number): Promise<void> {
    const { signal } = this.#closer;
    if (signal.aborted || this.#owner.hasHeard(url, sinceMs)) return;
    const first = await within(CHECK_MS, signal, (limited, giveUp) =>
      this.#firstToRespond(url, limited).finally(() => giveUp(new Error('the check is over'))),
    );
    if (first !== undefined && first !== url && !this.#owner.hasHeard(url, sinceMs)) this.#owner.onHung(url, first);
  }

  async #firstToRespond(url: string, signal: AbortSignal): Promise<string | undefined> {
    const own = this.#owner.responds(url, signal).catch(() => false);
    const isPrompt = await new Promise<boolean>((resolve) => {
      void own.then(resolve).then(startTimeout(HEAD_START_MS, () => resolve(false)));
    });
    if (isPrompt || signal.aborted) return url;
    return firstToPass(this.#owner.urls(), (node) => (node === url ? own : this.#owner.responds(node, signal)));
  }
}
