import { type ClientError, NotReachable } from '../errors.js';
import { later, unlessAborted } from '../time.js';
import type { Link } from './link.js';
import { OwnEnclave } from './own-enclave.js';
import { canShareWork } from './platform.js';

/** The delay before asking the other nodes for their cluster and enclave. A program that exits sooner never asks. */
const SURVEY_MS = 1000;

/** A node of another cluster is asked again after this time, because the clusters may have merged. */
const RECHECK_MS = 1000;

/**
 * Keeps a client to the cluster that it first reached. Otherwise a wrong URL could give a lock a second holder.
 *
 * A URL is ours once it has named the same cluster id as another URL of ours. It stays ours if its id changes, so the
 * client follows a merge or a complete restart. A node that names no id is always used.
 *
 * A node must also pass `OwnEnclave`, and must not be too old.
 */
export class OwnCluster {
  readonly enclave: OwnEnclave;
  readonly #links: readonly Link[];
  readonly #warn: (message: string) => void;
  readonly #ours = new Set<Link>();
  /** The ids that our URLs have named. Only a merge or a complete restart adds one. */
  readonly #ourIds = new Set<string>();
  /** The latest check of the peer list, for each node that reported a different cluster id. */
  readonly #looks = new Map<Link, { readonly atMs: number; readonly isOurs: Promise<boolean> }>();
  readonly #warned = new Set<Link>();
  #endSurvey: (() => void) | undefined;

  constructor(links: readonly Link[], warn: (message: string) => void) {
    this.enclave = new OwnEnclave(links, warn);
    this.#links = links;
    this.#warn = warn;
  }

  close(): void {
    this.#endSurvey?.();
    this.#endSurvey = () => {};
  }

  /** Whether the node may be used, as far as its last report tells. The first node that is used sets the cluster. */
  accepts(link: Link): boolean {
    return link.report.tooOld === undefined && this.enclave.accepts(link) && this.#isInCluster(link);
  }

  #isInCluster(link: Link): boolean {
    const [ours, { clusterId, isKnown }] = [this.#ours, link.report];
    for (const { report } of ours) if (report.clusterId !== undefined) this.#ourIds.add(report.clusterId);
    if (ours.has(link)) return true;
    if (clusterId === undefined) return ours.size === 0 || isKnown;
    if (ours.size === 0) this.#ourIds.add(clusterId);
    const isOurs = this.#ourIds.has(clusterId);
    if (isOurs) ours.add(link);
    return isOurs;
  }

  /** Whether a node that isn't accepted should get a health check before `refusalOf`. */
  needsReport({ report }: Link): boolean {
    return report.tooOld !== undefined || report.ageMs > RECHECK_MS || report.enclave === undefined;
  }

  /** Returns an error if the node is too old, or belongs to another cluster or enclave. */
  async refusalOf(link: Link, signal: AbortSignal | undefined): Promise<ClientError | undefined> {
    const refusal = link.report.tooOld ?? this.enclave.refusalOf(link);
    if (refusal !== undefined || this.#isInCluster(link)) return refusal;
    if (await unlessAborted(this.#hasPeerOfOurs(link), signal)) this.#ours.add(link);
    return this.knownRefusalOf(link);
  }

  /** Like `refusalOf`, but sends no request. */
  knownRefusalOf(link: Link): ClientError | undefined {
    const refusal = link.report.tooOld ?? this.enclave.refusalOf(link);
    if (refusal !== undefined || link.report.clusterId === undefined || this.#isInCluster(link)) return refusal;
    const urls = [...this.#ours].map(({ url }) => url).join(', ');
    const message = `${link.url} belongs to a different cluster than ${urls}, so this client doesn't use it`;
    if (!this.#warned.has(link)) this.#warn(`${message}; list only the nodes of one cluster`);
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
    this.enclave.use(link);
    if (this.#ours.size === 0) this.accepts(link);
    if (this.#endSurvey !== undefined || this.#links.length === 1 || !canShareWork()) return;
    const survey = new AbortController();
    const cancel = later(SURVEY_MS, () => {
      for (const other of this.#links) void this.#survey(other, link, survey.signal);
    });
    this.#endSurvey = () => {
      cancel();
      survey.abort();
    };
  }

  async #survey(link: Link, first: Link, signal: AbortSignal): Promise<void> {
    if (link.report.enclave === undefined) await link.http.askReport(signal).catch(() => undefined);
    this.accepts(first);
    if (this.#ours.size > 0) for (const other of this.#links) this.accepts(other);
    // Warn now, because another client with these URLs may have started in the other enclave.
    for (const other of this.#links) this.enclave.refusalOf(other);
  }
}

function addressOf(url: string): string {
  const { hostname, port, protocol } = new URL(url);
  return `${hostname.replace(/^\[|\]$/g, '')}:${port || (protocol === 'https:' ? 443 : 80)}`;
}
