import { CLUSTER_ID_HEADER, CLUSTER_TIME_HEADER, DEADLINE_HEADER, ENCLAVE_HEADER } from '../../contract/http-api.js';
import { type ClusterClock, LATEST_MS } from '../../ports/cluster-clock.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';

/** The span of cluster time in which one attempt of a call may take effect. See "Repeated calls" in src/consensus/README.md. */
export interface Deadline {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** `DEADLINE_HEADER` as it appears in parsed headers. */
export const DEADLINE_FIELD: string = DEADLINE_HEADER.toLowerCase();

export const DEADLINE_FORM: string = `FROM-UNTIL, two times in milliseconds on the clock of ${CLUSTER_TIME_HEADER}`;
export const LATE_TEXT = 'The call missed its deadline: send it again with a new one';

/** The manual of 0.10.0 tells programs to append `-id` if the request has an id. */
const SPAN = /^(\d{1,15})-(\d{1,15})(?:-id)?$/;

export function parseDeadline(text: string | readonly string[] | undefined): Parsed<Deadline | undefined> {
  if (text === undefined) return accept(undefined);
  const [, from, until] = SPAN.exec(String(text)) ?? [];
  if (from === undefined) return refuse(`Invalid deadline ${quoted(String(text))}: expected ${DEADLINE_FORM}`);
  return accept({ fromMs: Math.min(Number(from), LATEST_MS), untilMs: Number(until) });
}

export function isMissed(deadline: Deadline | undefined, clock: ClusterClock): boolean {
  if (deadline === undefined) return false;
  const nowMs = clock.clusterMs();
  return nowMs < deadline.fromMs || nowMs > deadline.untilMs;
}

interface Origin {
  readonly clock: ClusterClock;
  readonly self: { readonly enclave: string };
  readonly cluster: { readonly formation: { readonly clusterId: string } };
}

/** Returns the cluster's id, or an empty string if it is missing or unsafe in a header. A peer may have chosen it. */
export function clusterIdOf({ cluster }: Pick<Origin, 'cluster'>): string {
  const id = cluster.formation.clusterId;
  return /^[\w-]+$/.test(id) ? id : '';
}

/** Returns what a client must know to repeat a call: the cluster's time and id, the enclave, and that ids work. */
export function timeHeaders(core: Origin): readonly string[] {
  const headers = [CLUSTER_TIME_HEADER, String(core.clock.clusterMs())];
  const id = clusterIdOf(core);
  if (id !== '') headers.push(CLUSTER_ID_HEADER, id);
  headers.push(ENCLAVE_HEADER, encodeURIComponent(core.self.enclave));
  return headers;
}
