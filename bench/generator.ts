export interface Load {
  readonly url: URL;
  readonly method: 'GET' | 'PUT';
  readonly connections: number;
  readonly seconds: number;
}

export interface LoadResult {
  readonly requests: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Requests that got no response, or a status other than 201 (PUT) or 200 (GET). */
  readonly unexpected: number;
}

/** Keeps one request in flight on each of `connections` connections. */
export interface Generator {
  readonly name: string;
  run(load: Load): Promise<LoadResult>;
}
