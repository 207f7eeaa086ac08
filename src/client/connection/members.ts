import { DISCOVER_VARIABLE } from '../../contract/http-api.js';
import { hasCode } from '../errors.js';
import { later } from '../time.js';
import { DirectUrls, type Lookup } from './direct-urls.js';
import type { Link } from './link.js';
import { type MemberList, parseMemberList } from './member-list.js';

/** After a failed DNS lookup, the client asks for the list again after this time. */
const RETRY_MS = 10_000;

/** Starts the warning that the program's next start would fail. */
export const NO_MEMBER = "none of this client's URLs is a member of the cluster any more";

const HINT =
  `; the cluster has other members, but over http a client with a token uses them only if the option 'discover' ` +
  `or ${DISCOVER_VARIABLE} is true`;

export interface Discovery {
  readonly lookup: Lookup;
  /** False if the client has a token, and the program hasn't allowed sending it to learned addresses without TLS. */
  readonly trustsHttp: boolean;
}

interface Client {
  /** The links to the URLs that the program gave. */
  readonly given: readonly Link[];
  warn(message: string): void;
  /** Called when `spares` has changed. */
  changed(): void;
}

/**
 * What a client has learned about its enclave's members. It takes a list only from a URL that leads straight to the
 * answering node, because only then can it expect to reach the others. `MemberChecks` says which nodes it may use.
 */
export class Members {
  readonly #client: Client;
  readonly #direct: DirectUrls;
  readonly #trustsHttp: boolean;
  /** The member's address for each given link that is known to lead straight to one. */
  readonly #addresses = new Map<Link, string>();
  #list: MemberList | undefined;
  #spares: readonly string[] = [];
  /** Whether the client ignores members only because it doesn't trust http. */
  #isHeldBack = false;
  /** Reset when a given URL's node lists itself again, as after a restart. */
  #hasWarned = false;

  constructor({ lookup, trustsHttp }: Discovery, client: Client) {
    this.#client = client;
    this.#direct = new DirectUrls(lookup);
    this.#trustsHttp = trustsHttp;
  }

  get list(): MemberList | undefined {
    return this.#list;
  }

  /** The URLs of the members that no given URL is known to lead to. */
  get spares(): readonly string[] {
    return this.#spares;
  }

  /** Waits until the lists that have arrived are taken or ignored. */
  settle(): Promise<void> {
    return this.#direct.settle();
  }

  /** The URLs of the members other than the link's node. */
  othersThan(link: Link): readonly string[] {
    const own = this.#addressOf(link);
    return (this.#list?.addresses ?? []).filter((address) => address !== own).map((address) => this.#urlOf(address));
  }

  isListed(link: Link): boolean {
    return this.#list?.addresses.includes(this.#addressOf(link) ?? '') === true;
  }

  /** Whether the link led to a member that has left. */
  hasLeft(link: Link): boolean {
    return this.#list?.isComplete === true && this.#addressOf(link) !== undefined && !this.isListed(link);
  }

  isIndirect({ url, report: { members } }: Link): boolean {
    return members !== undefined && this.#direct.leadsTo(url, members.self) === false;
  }

  #addressOf(link: Link): string | undefined {
    return link.isLearned ? link.report.members?.self : this.#addresses.get(link);
  }

  /** One https URL is enough, so that a client never leaves TLS. */
  #urlOf(address: string): string {
    const hasTls = this.#client.given.some(({ url }) => url.startsWith('https:'));
    return new URL(`${hasTls ? 'https' : 'http'}://${address}`).origin;
  }

  heard(link: Link, text: string): void {
    const list = parseMemberList(text);
    if (list === undefined) return;
    link.report.members = list;
    link.report.clusterId = list.clusterId;
    void this.#consider(link);
  }

  /** Forgets the members, because a given URL now leads to the cluster that has replaced ours. */
  startOver(link: Link): void {
    this.#set(undefined);
    for (const { report } of this.#client.given)
      if (report.members?.clusterId !== link.report.clusterId) report.members = undefined;
    void this.#consider(link);
  }

  /** Keeps the members, because they have taken the new cluster id that this learned address names. */
  followId(link: Link): void {
    const { clusterId, members } = link.report;
    if (this.#list === undefined || clusterId === undefined) return;
    this.#set({ ...this.#list, clusterId });
    if (members?.clusterId === clusterId) void this.#consider(link);
  }

  /** Runs without a pause unless it needs DNS, so that the call that brought the list can use it. */
  async #consider(link: Link): Promise<void> {
    const { report } = link;
    const list = report.members;
    if (list === undefined) return;
    const result = this.#direct.leadsTo(link.url, list.self);
    const isDirect = typeof result === 'boolean' ? result : await result;
    if (report.members !== list) return;
    if (isDirect) this.#take(link, list);
    if (isDirect !== undefined) return;
    later(RETRY_MS, () => {
      if (report.members === list) report.members = undefined;
    });
  }

  #take(link: Link, list: MemberList): void {
    if (list.addresses.length === 0) return;
    if (!link.isLearned) this.#addresses.set(link, list.self);
    if (!this.#trustsHttp && !link.url.startsWith('https:')) {
      this.#isHeldBack = list.addresses.some((address) => !this.#isGiven(address));
      return;
    }
    if (!this.#isOfOurCluster(list)) return;
    if (!link.isLearned && list.addresses.includes(list.self)) this.#hasWarned = false;
    this.#set(list);
    void this.#matchGivenUrls(list);
  }

  /**
   * A merge or a complete restart changes the id, but keeps all other members. If one is missing, it may still run our
   * cluster, so `MemberChecks` has to ask it.
   */
  #isOfOurCluster({ clusterId, self, addresses }: MemberList): boolean {
    const ours = this.#list;
    if (ours === undefined || ours.clusterId === clusterId) return true;
    const others = ours.addresses.filter((address) => address !== self);
    return others.length > 0 && others.every((address) => addresses.includes(address));
  }

  #set(list: MemberList | undefined): void {
    this.#list = list;
    const addresses = list?.addresses.filter((address) => !this.#isGiven(address)) ?? [];
    this.#spares = addresses.map((address) => this.#urlOf(address));
    this.#client.changed();
  }

  #isGiven(address: string): boolean {
    const url = this.#urlOf(address);
    return this.#client.given.some((link) => link.url === url || this.#addresses.get(link) === address);
  }

  /** Finds each given URL's member, and warns if none has one. */
  async #matchGivenUrls(list: MemberList): Promise<void> {
    const { given, warn } = this.#client;
    const match = async (link: Link, address: string): Promise<void> => {
      if (await this.#direct.leadsTo(link.url, address)) this.#addresses.set(link, address);
    };
    const unknown = given.filter((link) => !this.isListed(link));
    await Promise.all(unknown.flatMap((link) => list.addresses.map((address) => match(link, address))));
    if (this.#list !== list) return;
    this.#set(list);
    if (this.#hasWarned || !list.isComplete || given.some((link) => this.isListed(link))) return;
    this.#hasWarned = true;
    warn(`${NO_MEMBER}; unless one comes back, the next start needs these members: ${this.#spares.join(',')}`);
  }

  /** Names the option in the error of a call that another member might have served. */
  explain(error: unknown): void {
    const isOutage = hasCode(error, 'not_reachable', 'unavailable', 'outcome_unknown', 'unconfirmed');
    if (this.#isHeldBack && isOutage && !(error as Error).message.includes(HINT)) (error as Error).message += HINT;
  }
}
