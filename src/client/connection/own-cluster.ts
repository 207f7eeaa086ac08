import { withoutBrackets } from '../../basics/address.js';
import { type ClientError, NotReachable, withCode } from '../errors.js';
import { later, orNothing, unlessAborted } from '../time.js';
import type { Link } from './link.js';
import { DROPPED_MS, LEAVE_MS } from './liveness.js';
import type { MemberChecks } from './member-checks.js';
import { OwnEnclave } from './own-enclave.js';
import { canShareWork } from './platform.js';
import { majorityOf, survey } from './survey.js';

/** The delay before asking the nodes that missed the first survey. A program that exits sooner never asks. */
const SURVEY_MS = 1000;

/** A node of another cluster is asked again after this time, because the clusters may have merged. */
const RECHECK_MS = 1000;

interface Client {
  readonly timeoutMs: number;
  /** Set if the client learns members. */
  readonly checks: MemberChecks | undefined;
  warn(message: string): void;
  /** Makes later calls try these nodes last. */
  avoid(...urls: readonly string[]): void;
}

/**
 * Keeps a client to one cluster. Otherwise a wrong URL could give a lock a second holder.
 *
 * Before its first call, a client with several URLs chooses the cluster and the enclave of most nodes that answer. If
 * most of them name no cluster id, the first node that is used with an id sets the cluster.
 *
 * A URL is ours once it has named the same cluster id as another URL of ours. It stays ours if its id changes, so the
 * client follows a merge or a complete restart. A node that names no id is always used.
 *
 * A node must also pass `OwnEnclave` and `MemberChecks`, and must not be too old. A learned address needs only the
 * member checks.
 */
export class OwnCluster {
  readonly enclave: OwnEnclave;
  readonly #links: readonly Link[];
  readonly #client: Client;
  readonly #ours = new Set<Link>();
  /** The ids that our URLs have named. Only a merge or a complete restart adds one. */
  readonly #ourIds = new Set<string>();
  /** The latest check of the peer list, for each node that reported a different cluster id. */
  readonly #looks = new Map<Link, { readonly atMs: number; readonly isOurs: Promise<boolean> }>();
  readonly #warned = new Set<Link>();
  #isChosen: boolean;
  /** The choice that concurrent calls share. */
  #choosing: Promise<ClientError | undefined> | undefined;
  #endChoice: (() => void) | undefined;
  #endSurvey: (() => void) | undefined;

  constructor(links: readonly Link[], client: Client) {
    this.enclave = new OwnEnclave(links, client.warn);
    this.#links = links;
    this.#client = client;
    this.#isChosen = links.length === 1;
  }

  get isChosen(): boolean {
    return this.#isChosen;
  }

  /**
   * Chooses the cluster, and throws if none has a majority. If no node answers soon, this returns without a choice. The
   * call then checks the nodes in turn, and `errorIfUnusable` chooses.
   */
  async choose(leftMs: number, signal: AbortSignal | undefined): Promise<void> {
    const wait = (limited: AbortSignal) => unlessAborted(this.#choice(undefined), limited);
    const tie = await orNothing(Math.min(leftMs / 2, DROPPED_MS), signal, wait);
    if (tie) throw tie;
  }

  #choice(known: Link | undefined): Promise<ClientError | undefined> {
    if (this.#choosing !== undefined && canShareWork()) return this.#choosing;
    const ended = new AbortController();
    this.#endChoice = () => ended.abort();
    this.#choosing = survey(this.#links, known, this.#client.timeoutMs, ended)
      .finally(() => {
        this.#choosing = undefined;
      })
      .then((answered) => (this.isChosen || answered.length === 0 ? undefined : this.#chooseAmong(answered)));
    return this.#choosing;
  }

  #chooseAmong(answered: readonly Link[]): ClientError | undefined {
    const isTie = (names: readonly string[], winner: string | undefined) => names.length > 0 && winner === undefined;
    const ids = answered.flatMap(({ report }) => report.clusterId ?? []);
    const id = majorityOf(ids);
    const inCluster = answered.filter(({ report }) => (report.clusterId ?? id) === id);
    const enclaves = inCluster.flatMap(({ report }) => report.enclave || []);
    const enclave = majorityOf(enclaves);
    if (isTie(ids, id) || isTie(enclaves, enclave)) return differentClusters(answered);
    this.#isChosen = true;
    this.enclave.choose(enclave);
    const named = inCluster.filter(({ report }) => report.clusterId !== undefined);
    if (2 * ids.length >= answered.length) for (const link of named) this.#adopt(link);
    this.#avoidAllBut(new Set(answered));
    return undefined;
  }

  /** Also avoids the nodes that have answered from elsewhere, and warns about them. */
  #avoidAllBut(answered: ReadonlySet<Link>): void {
    const avoided = this.#links.filter((link) => {
      const refusal = this.#ours.size === 0 ? this.enclave.errorIfOutside(link) : this.errorIfKnownUnusable(link);
      return refusal !== undefined || !answered.has(link);
    });
    this.#client.avoid(...avoided.map(({ url }) => url));
  }

  close(): void {
    this.#endChoice?.();
    this.#endSurvey?.();
    this.#endSurvey = () => {};
  }

  /** Whether the node may be used, as far as its last report tells. */
  accepts(link: Link): boolean {
    return (link.isLearned || this.#acceptsGiven(link)) && this.#client.checks?.accepts(link) !== false;
  }

  #acceptsGiven(link: Link): boolean {
    return this.isChosen && link.report.tooOld === undefined && this.enclave.accepts(link) && this.#isInCluster(link);
  }

  #isInCluster(link: Link): boolean {
    const ours = this.#ours;
    const { clusterId, isKnown } = link.report;
    if (ours.has(link)) return true;
    if (clusterId === undefined) return ours.size === 0 || isKnown;
    if (ours.size === 0 || this.#ourIds.has(clusterId)) this.#adopt(link);
    return ours.has(link);
  }

  #adopt(link: Link): void {
    this.#ours.add(link);
    link.report.ids = this.#ourIds;
    if (link.report.clusterId !== undefined) this.#ourIds.add(link.report.clusterId);
  }

  /** Whether a node that isn't accepted should get a health check before `errorIfUnusable`. */
  needsReport(link: Link): boolean {
    const { report } = link;
    if (this.#client.checks?.accepts(link) === false) return true;
    return report.tooOld !== undefined || report.ageMs > RECHECK_MS || report.enclave === undefined;
  }

  /** Returns an error if the node is too old, or belongs to another cluster or enclave. */
  async errorIfUnusable(link: Link, signal: AbortSignal | undefined): Promise<ClientError | undefined> {
    const refusal = link.isLearned ? link.report.tooOld : await this.#errorIfGivenUnusable(link, signal);
    return refusal ?? this.#client.checks?.errorIfNotOurs(link, signal);
  }

  async #errorIfGivenUnusable(link: Link, signal: AbortSignal | undefined): Promise<ClientError | undefined> {
    while (!this.isChosen && link.report.tooOld === undefined && link.report.enclave !== undefined) {
      const tie = await unlessAborted(this.#choice(link), signal);
      if (tie !== undefined) return tie;
    }
    const refusal = link.report.tooOld ?? this.enclave.errorIfOutside(link);
    if (refusal !== undefined || this.#isInCluster(link)) return refusal;
    if (await unlessAborted(this.#hasPeerOfOurs(link), signal)) this.#adopt(link);
    return this.errorIfKnownUnusable(link);
  }

  /** Like `errorIfUnusable`, but sends no request. */
  errorIfKnownUnusable(link: Link): ClientError | undefined {
    if (link.isLearned) return undefined;
    const refusal = link.report.tooOld ?? this.enclave.errorIfOutside(link);
    const canCompare = this.isChosen && link.report.clusterId !== undefined;
    if (refusal !== undefined || !canCompare || this.#isInCluster(link)) return refusal;
    const urls = [...this.#ours].map(({ url }) => url).join(', ');
    const message = `${link.url} belongs to a different cluster than ${urls}, so this client doesn't use it`;
    if (!this.#warned.has(link)) this.#client.warn(`${message}; list only the nodes of one cluster`);
    this.#warned.add(link);
    return new NotReachable(message);
  }

  /** Recognizes our cluster by its members, because our only known node may have died before a merge changed the id. */
  #hasPeerOfOurs(link: Link): Promise<boolean> {
    const last = this.#looks.get(link);
    if (last !== undefined && performance.now() - last.atMs <= RECHECK_MS && canShareWork()) return last.isOurs;
    const isOurs = link.http.peers().then(
      (peers) => [...this.#ours].some(({ url }) => peers.includes(addressOf(url))),
      () => false,
    );
    this.#looks.set(link, { atMs: performance.now(), isOurs });
    return isOurs;
  }

  /** Called after each answer. Learns the ids of the other nodes early, while they still match. */
  answered(link: Link): void {
    if (!this.isChosen || link.isLearned) return;
    this.enclave.use(link);
    if (this.#ours.size === 0) this.accepts(link);
    if (this.#endSurvey !== undefined || this.#links.length === 1 || !canShareWork()) return;
    const closed = new AbortController();
    const cancel = later(SURVEY_MS, () => {
      for (const other of this.#links)
        if (other.report.enclave === undefined) void this.#askLate(other, link, closed.signal);
      this.#compare(link, this.#links);
    });
    this.#endSurvey = () => {
      cancel();
      closed.abort();
    };
  }

  async #askLate(link: Link, first: Link, signal: AbortSignal): Promise<void> {
    // The short timeout keeps this from delaying the program's exit.
    if (await link.http.askReport(signal, LEAVE_MS).catch(() => false)) this.#compare(first, [link]);
  }

  #compare(first: Link, others: readonly Link[]): void {
    this.accepts(first);
    if (this.#ours.size > 0) for (const other of others) this.accepts(other);
    for (const other of others) this.enclave.errorIfOutside(other);
  }
}

function differentClusters(links: readonly Link[]): ClientError {
  const places = links.map(
    ({ url, report }) => `${url} (cluster ${report.clusterId ?? 'unknown'}, enclave '${report.enclave}')`,
  );
  const message = `the URLs lead to different clusters or enclaves, and none has most of them: ${places.join(', ')}`;
  return withCode(new NotReachable(`${message}; list only the nodes of one enclave`), 'different_clusters');
}

function addressOf(url: string): string {
  const { hostname, port, protocol } = new URL(url);
  return `${withoutBrackets(hostname)}:${port || (protocol === 'https:' ? 443 : 80)}`;
}
