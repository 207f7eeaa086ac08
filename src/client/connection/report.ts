/** What a node last said about itself, in answer to a health check or a deadline. */
export class Report {
  /** Whether the node and its cluster know request ids. */
  repeats: 'yes' | 'no' | 'unknown' = 'unknown';
  clusterId: string | undefined;
  /** `undefined` until the node was asked, and empty if it names none. */
  enclave: string | undefined;
  #atMs = Number.NEGATIVE_INFINITY;

  get ageMs(): number {
    return performance.now() - this.#atMs;
  }

  heard(repeats: boolean, clusterId: string | null): void {
    this.repeats = repeats ? 'yes' : 'no';
    this.clusterId = clusterId || undefined;
    this.#atMs = performance.now();
  }
}

/** Whether a response to a health check comes from a proxy that rejects the route. It may still pass other calls. */
export function hidesHealth(status: number, isFromNode: boolean): boolean {
  return !isFromNode && status >= 400 && status < 500 && status !== 429;
}
