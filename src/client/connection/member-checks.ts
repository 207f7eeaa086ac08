import { NotReachable } from '../errors.js';
import { unlessAborted } from '../time.js';
import type { Link } from './link.js';
import { DROPPED_MS } from './liveness.js';
import type { Members } from './members.js';

interface Client {
  linkTo(url: string): Link;
  /** Whether the URL is a given one, or the learned one that the client has moved to. */
  uses(url: string): boolean;
  warn(message: string): void;
}

/**
 * Keeps a client in the cluster whose members it has learned, because addresses get reused.
 *
 * A learned address must name our cluster id and enclave before it gets a call. A node in use that names another id
 * is kept only if its cluster has replaced ours. After any connection has failed, each node is checked again. A learned
 * address is also checked after a pause, because `fetch` replaces a closed connection without telling us.
 */
export class MemberChecks {
  readonly #members: Members;
  readonly #client: Client;
  /** The number of failed connections. */
  #doubts = 0;
  /** `#doubts` when each link last passed. A given link needs no first check. */
  readonly #passed = new WeakMap<Link, number>();
  /** The health checks that concurrent calls share. */
  readonly #asking = new WeakMap<Link, Promise<boolean>>();
  /** The given links that have named another id while our cluster was running. */
  readonly #strangers = new Set<Link>();

  constructor(members: Members, client: Client) {
    this.#members = members;
    this.#client = client;
  }

  /** Call it when a connection has failed or ended, since another process may have the address now. */
  doubt(): void {
    if (this.#members.list !== undefined) this.#doubts++;
  }

  /** False if the node needs a health check and `errorIfNotOurs` first. */
  accepts(link: Link): boolean {
    if (!this.isOurs(link)) return false;
    if (link.isLearned) return this.#passed.get(link) === this.#doubts && link.liveness.isInTouch;
    return (this.#passed.get(link) ?? 0) === this.#doubts || this.#members.othersThan(link).length === 0;
  }

  /** Whether the node's last report fits our cluster. A given node that has never named an id always does. */
  isOurs({ isLearned, report }: Link): boolean {
    const { list } = this.#members;
    if (list === undefined) return !isLearned;
    if (isLearned) return report.clusterId === list.clusterId && report.enclave === list.enclave;
    return report.clusterId === list.clusterId || !report.hadId;
  }

  /** Judges the node by its last report, which must be recent. */
  async errorIfNotOurs(link: Link, signal: AbortSignal | undefined): Promise<NotReachable | undefined> {
    if (!this.isOurs(link) && this.#client.uses(link.url)) await unlessAborted(this.#followIfReplaced(link), signal);
    if (!this.isOurs(link))
      return new NotReachable(`${link.url} is no longer in this client's cluster, so the client doesn't use it`);
    this.#passed.set(link, this.#doubts);
    this.#strangers.delete(link);
    return undefined;
  }

  /** Whether a learned address answers now, and is ours. */
  async passes(link: Link): Promise<boolean> {
    return (await this.#ask(link)) && (await this.errorIfNotOurs(link, undefined)) === undefined;
  }

  #ask(link: Link): Promise<boolean> {
    const asking =
      this.#asking.get(link) ??
      link.http
        .askReport(undefined, DROPPED_MS)
        .catch(() => false)
        .finally(() => this.#asking.delete(link));
    this.#asking.set(link, asking);
    return asking;
  }

  /**
   * Our cluster is gone if no member names its id. But the members may only be unreachable, so a retired machine also
   * needs one of them to name its new id.
   */
  async #followIfReplaced(link: Link): Promise<void> {
    const members = this.#members;
    const { list } = members;
    const others = members.othersThan(link).filter((url) => url !== link.url);
    const ids = await Promise.all(others.map((url) => this.#idOf(this.#client.linkTo(url))));
    const id = link.report.clusterId;
    if (members.list?.clusterId !== list?.clusterId) return;
    if (ids.includes(list?.clusterId)) {
      // A node without an id may only be starting.
      if (id !== undefined && !link.isLearned) this.#noteStranger(link);
      return;
    }
    const isShared = id !== undefined && ids.includes(id);
    if (link.isLearned) {
      if (isShared) members.followId(link);
      return;
    }
    const isMember = members.isListed(link) && !this.#strangers.has(link);
    if (isMember || isShared) members.startOver(link);
  }

  async #idOf(link: Link): Promise<string | undefined> {
    return (await this.#ask(link)) ? link.report.clusterId : undefined;
  }

  #noteStranger(link: Link): void {
    if (this.#strangers.has(link)) return;
    this.#strangers.add(link);
    this.#client.warn(`${link.url} now belongs to a different cluster, so this client doesn't use it`);
  }
}
