import type { Entry, PutOutcome } from '../../../src/gossip/ports/store.js';
import type { WriteOperation } from '../world/host.js';
import type { SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import { momentText, versionText } from '../world/observer.js';
import type { Copy } from './ledger.js';

/** The name of each invariant, as reported in a violation's `invariant` field. */
export const INVARIANTS = {
  expiry: 'nothing expired is readable',
  lifetime: 'a value lives exactly as long as its write says',
  quorum: '201 means that a quorum of distinct nodes holds the value',
  retention: 'what was stored is kept until it expires',
  enclaves: 'data stays in its enclave',
  authenticity: 'a value is what a client wrote under its key',
  versions: 'a version names one write, and is the same everywhere',
  bounds: 'every bound holds',
  singleFlight: 'one recovery cycle runs at a time',
  seeds: 'seeds where a member lives are left alone',
  replicas: 'at rest all replicas are equal',
  incarnations: 'the incarnation known of a member never goes down',
  selfListing: 'no node lists itself',
  goodbyes: 'who has said goodbye is believed, and stays away',
  revival: 'the dead live again only when they speak and answer',
  removals: 'who was removed stays away',
  convergence: 'member tables converge',
  stability: 'member tables that have converged stay so',
  idle: 'the rate of messages returns to idle',
  evidence: 'eviction takes evidence of one’s own',
  repetition: 'a message is applied once, and passed on once',
  syncs: 'the same peer is answered once an interval',
  probes: 'nobody is probed without end',
  retries: 'a busy peer is given time',
  answers: 'every write is answered in time',
  attachment: 'a transient is attached to one parent at a time, and never to itself',
  reattachment: 'every transient finds a parent',
  carriedQuorum: '201 of a transient means that a quorum of substrates holds the value',
  downlink: 'a parent sends a child each write once, and none of its own',
  carried: 'at rest transients hold what their enclave holds',
  rootLists: 'only root lists that were signed, and have not expired, are used',
  noRollback: 'no root list is older than one seen before',
  history: 'what clients saw fits the order of versions',
  registers: 'conditional writes of a key have one order',
} as const;

export type InvariantName = (typeof INVARIANTS)[keyof typeof INVARIANTS];

/** An entry that was offered to a repram-node store, along with the ledger's previous copy of that key. */
export interface Sighting {
  readonly node: SimNode;
  readonly entry: Entry;
  readonly outcome: PutOutcome;
  /** The client write that produced the entry. Undefined if no client wrote these bytes. */
  readonly write: WriteOperation | undefined;
  readonly before: Copy | undefined;
  /** The node's new copy. Undefined unless the outcome is `stored`. */
  readonly copy: Copy | undefined;
}

/** A property that must always hold. It observes the world and reports failures through `World.violated`. */
export interface Invariant extends WorldObserver {
  /** Called for every entry offered to a repram-node store, after the ledger has recorded it. */
  offered?(sighting: Sighting): void;
  /** Called once per virtual second to inspect all processes. */
  scan?(): void;
  /**
   * Called when the world is at rest: faults have stopped, member tables have converged, and no writes are in flight.
   */
  rest?(): void;
}

export function writeText(write: WriteOperation): string {
  const version = write.version === undefined ? '' : ` (version ${versionText(write.version)})`;
  return `write ${write.id} of ${write.key} on ${write.host.id} at ${momentText(write.invokedMs)} s${version}`;
}
