import type { Refused } from '../errors.js';
import type { MemberList } from './member-list.js';

/** What a node last said about itself, in answer to a health check or a deadline. */
export class Report {
  /** Set if the node's latest HTTP response named a release that is too old. */
  tooOld: Refused | undefined;
  /** The node's last list, even if the client doesn't use it. */
  members: MemberList | undefined;
  /** `undefined` until the node was asked, and empty if it names none. */
  enclave: string | undefined;
  /** Collects each cluster id that the node names. */
  ids: Set<string> | undefined;
  #clusterId: string | undefined;
  #hadId = false;
  #atMs = Number.NEGATIVE_INFINITY;

  get clusterId(): string | undefined {
    return this.#clusterId;
  }

  set clusterId(id: string | undefined) {
    this.#clusterId = id;
    this.#hadId ||= id !== undefined;
  }

  /** Whether the node has ever named a cluster id. */
  get hadId(): boolean {
    return this.#hadId;
  }

  /** Whether the node has been asked. */
  get isKnown(): boolean {
    return Number.isFinite(this.#atMs);
  }

  get ageMs(): number {
    return performance.now() - this.#atMs;
  }

  heard(clusterId: string | null): void {
    this.clusterId = clusterId || undefined;
    if (clusterId) this.ids?.add(clusterId);
    this.#atMs = performance.now();
  }
}

/** Whether a response to a health check comes from a proxy that rejects the route. It may still pass other calls. */
export function hidesHealth(status: number, isFromNode: boolean): boolean {
  return !isFromNode && status >= 400 && status < 500 && status !== 429;
}
