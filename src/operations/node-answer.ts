import type { HostPort } from '../basics/address.js';
import type { VotersReport } from '../consensus/list/voter-status.js';
import type { NodeInfo } from '../wire/message.js';
import type { Problems } from './node-facts.js';

/** A node's storage usage and limit. `maxBytes` is Infinity if there is no limit. */
export interface Storage {
  readonly values: number;
  readonly bytes: number;
  readonly maxBytes: number;
}

/** The status that a node reports about itself. */
export interface NodeAnswer extends Problems {
  readonly role: 'substrate' | 'transient';
  /** Ids of the nodes attached to the reporting node. */
  readonly children: readonly string[];
  /** `children` with their enclaves. Only set in the answers of other nodes. */
  readonly attached?: readonly { readonly id: string; readonly enclave?: string | undefined }[];
  /** Ids of the members that the reporting node knows. */
  readonly peers: readonly string[];
  /** Dead members that the node still counts towards the quorum. Absent for upstream nodes. */
  readonly dead?: readonly NodeInfo[];
  /** Software version. Absent for upstream nodes. */
  readonly version?: string;
  /** The node's storage usage and limit. Absent for upstream nodes. */
  readonly storage?: Storage;
  /** The node's event loop lag. Absent for upstream nodes. */
  readonly lagMs?: number | undefined;
  /** The node's report on the voters. Absent for upstream nodes. */
  readonly voters?: VotersReport;
}

/** Queries a node's status. Resolves to `undefined` on a timeout or an invalid response. Never rejects. */
export type AskNode = (address: HostPort, timeoutMs: number) => Promise<NodeAnswer | undefined>;
