// What the benchmark and its client programs say to each other. `python-client.py` has the same formats.

/** Passed to a client program as a JSON argument. */
export interface ClientSetup {
  readonly system: 'repram' | 'nats' | 'redis' | 'etcd';
  readonly ports: readonly number[];
  /** The servers' process ids, in the order of `ports`. */
  readonly pids?: readonly number[] | undefined;
  /** For queues: the path of another build's JavaScript client. */
  readonly library?: string;
  /** Set if the servers need TLS and a token. */
  readonly secure?: { readonly token: string; readonly caFile: string } | undefined;
  /** For `failover`: the ports of the nodes that won't fail. */
  readonly survivors?: readonly number[];
  /** For `failover`. By default, the client chooses. */
  readonly transport?: 'sessions' | 'http' | undefined;
}

/** One line of JSON on the program's standard input. It answers with a line that holds the calls per second. */
export interface ClientOrder {
  /**
   * `createBrief` creates a key with a TTL of 30 s. `lock` takes and releases a lock with a new name. `getLocal` reads
   * the node's own copy. On the other systems, it is the same as `get`.
   */
  readonly call: 'put' | 'create' | 'createBrief' | 'lock' | 'get' | 'getLocal';
  readonly atOnce: number;
  /** The indexes for `keyOf`. Reads cycle through the existing keys instead. */
  readonly first: number;
  readonly count: number;
  /** Stops after this time, even if keys are left. JavaScript only. */
  readonly seconds?: number;
}

export const isRead = (call: ClientOrder['call']): boolean => call === 'get' || call === 'getLocal';

/** An order for `contention/client.ts`. */
export interface ContentionOrder {
  readonly load:
    | 'queue'
    | 'manyQueues'
    | 'workers'
    | 'turns'
    | 'quickTurns'
    | 'handover'
    | 'reads'
    | 'attachedReads'
    | 'bulk'
    | 'clear'
    | 'update'
    | 'watch'
    | 'counters'
    | 'flood'
    | 'stall'
    | 'freeze'
    | 'kill';
  /** Multiplies the length of the turn. */
  readonly scale: number;
}

/** An order for the programs in `failover`. `observe` is sent at the moment of the failure. */
export type FailoverOrder = { readonly phase: 'start' } | { readonly phase: 'observe'; readonly seconds: number };

/** An order for `jobs/client.ts`. */
export interface JobOrder {
  /** The first three return calls per second. The others are methods of `OwnLoads`. */
  readonly load:
    | 'increment'
    | 'add'
    | 'finishOne'
    | 'take'
    | 'idle'
    | 'wake'
    | 'putValues'
    | 'listValues'
    | 'readValues';
  /** Seconds for `increment`. Otherwise the number of tasks, workers or values. */
  readonly size: number;
  readonly callers?: number;
}
