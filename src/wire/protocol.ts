import type { FieldReader, JsonObject } from './fields.js';
import type { NodeExtension } from './message.js';

/** This release's protocol version. Raise it at most once per release, when peers must know about a feature. */
export const PROTOCOL = 19;

/** The version of the previous release, 0.9.0. */
export const PREVIOUS_PROTOCOL = 18;

/** Whether a node with this version must be kept out. Older nodes have version 0, and are welcome. */
export function isTooOld(protocol: number): boolean {
  return protocol > 0 && protocol < PREVIOUS_PROTOCOL;
}

export function tooOldText(nodeId: string): string {
  return `${nodeId} runs release 0.8.0 or earlier; upgrade it to 0.9.0 first`;
}

/** The first version that supports each feature. Every version supports the features of the versions below it. */
const SINCE = {
  /** Incarnations, membership updates, indirect probes, goodbyes, removals and operations. */
  membership: 1,
  /** Topology sync by digest, answered in one response. */
  digests: 1,
  /** Anti-entropy, quorum reads and the other requests between replicas. */
  replicaRequests: 1,
  /** Accepts batches of writes (PUTS) and relays them. */
  batches: 2,
  /** Sends and reads loss warnings in ACKs. Lower versions reject a CBOR ACK that has one. */
  lossWarnings: 3,
  /** Counts writes and quorum reads by the voter list, and names its list in ACKs and answers. */
  lists: 4,
  /** Can block individual keys until their old claims expire, instead of all keys, and tells new voters which keys. */
  blockedKeys: 5,
  /** Says how much of the past its history covers, and accepts a history of only the sender's own votes. */
  scopes: 6,
  /** Helps to lower the list's TTL limit. */
  lowerLimits: 6,
  /** Names its list when it acknowledges a write from another enclave. */
  listSizes: 6,
  /** Decides in one round, with the steps `offer` and `commit`. */
  offers: 6,
  /** Coordinates counters and queues for other nodes. */
  jobs: 6,
  /** Protects a decided value only for as long as it may have a holder. */
  holds: 7,
  /** Keeps the results, errors and time limits of tasks, and can cancel tasks. */
  outcomes: 8,
  /** Takes many calls on counters and queues in one request. */
  jobBatches: 8,
  /** Publishes its attached nodes' places in waiting lines. */
  lines: 8,
  /** Leaves the voting to the roots, if its enclave has enough of them. */
  rootVoters: 9,
  /** Makes no change after the deadline of a call, and knows the outcome `late`. */
  deadlines: 9,
  /** Proposes safely if voters have forgotten the register of a live value. */
  idleData: 10,
  /** On an open network, proves its address with a pass, and gives no authority to volunteers. */
  authority: 15,
  /** Dials several addresses for a peer without admitting it, and names its process in the answer to a dial-back. */
  addressChecks: 15,
  /** Says in its replies whether it may lack values, and lists its keys for a node that does. */
  missedWrites: 15,
  /** Changes data while keys are blocked for claims, and keeps a separate limit for leases in the list. */
  blockedData: 15,
  /** Knows request ids, and carries a key's receipts from each decision to the next. */
  receipts: 15,
  /** Exchanges batches of writes and of ACKs with its parent or its children. */
  linkBatches: 15,
  /** Tells its children the outcome of each write, or reads that from its parent, instead of single ACKs. */
  writeOutcomes: 16,
  /** Helps to lower the list's TTL limit to less than twice the longest hold. */
  fineLimits: 16,
  /** Skips slow voters when it picks the coordinator. */
  slowVoters: 16,
  /** Grants no lock under an unproven list, and says which list it knew before. */
  proofs: 17,
  /** Writes to a majority of the voters if `--replication` is 3 or more. */
  fullQuorums: 17,
  /** Helps to forget deletions, and sends its purge stamp with replica requests. Release 0.8.0 purges in another way. */
  purges: 18,
  /** Adds a task with a generated id without a vote, and votes on such a task if its `add` is repeated. */
  drafts: 18,
} as const;

export type Feature = keyof typeof SINCE;

export const FEATURES = Object.keys(SINCE) as readonly Feature[];

export function hasFeature(protocol: number, feature: Feature): boolean {
  return protocol >= SINCE[feature];
}

/** Returns the version in a node's description. Older nodes send no extension, and have version 0. */
export function protocolOf(extension: NodeExtension | undefined): number {
  return extension === undefined ? 0 : (extension.protocol ?? 1);
}

/**
 * Reads the version from `x`. Early builds of 0.1 don't send `protocol`, and drop it from the descriptions that they
 * forward, so their flags give a lower bound. An unknown, higher version is kept, so that it is forwarded unchanged.
 */
export function readProtocol(x: FieldReader): Pick<NodeExtension, 'protocol'> {
  const [spreads, warns] = [x.flag('spreads'), x.flag('remarks')];
  const implied = spreads ? (warns ? SINCE.lossWarnings : SINCE.batches) : 1;
  const protocol = Math.max(implied, x.optionalCount('protocol', Number.MAX_SAFE_INTEGER));
  return protocol > 1 ? { protocol } : {};
}

/** Writes the version, and the flags that early builds of 0.1 read instead. */
export function protocolJson({ protocol }: NodeExtension): JsonObject {
  if (protocol === undefined) return {};
  return {
    ...(hasFeature(protocol, 'batches') && { spreads: true }),
    ...(hasFeature(protocol, 'lossWarnings') && { remarks: true }),
    protocol,
  };
}
