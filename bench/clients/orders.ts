// What the benchmark and its client programs say to each other. `python-client.py` has the same formats.

/** Passed to a client program as a JSON argument. */
export interface ClientSetup {
  readonly system: 'repram' | 'nats' | 'redis';
  readonly ports: readonly number[];
  /** Set if the servers need TLS and a token. */
  readonly secure?: { readonly token: string; readonly caFile: string } | undefined;
}

/** One line of JSON on the program's standard input. It answers with a line that holds the calls per second. */
export interface ClientOrder {
  readonly call: 'put' | 'create' | 'get';
  readonly atOnce: number;
  /** The indexes for `keyOf`. Reads cycle through the existing keys instead. */
  readonly first: number;
  readonly count: number;
}
