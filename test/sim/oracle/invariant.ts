import type { Entry } from '../../../src/basics/entry.js';
import type { Version } from '../../../src/basics/version.js';
import type { PutOutcome } from '../../../src/ports/store.js';
import type { WriteOperation } from '../world/host.js';
import type { SimNode } from '../world/node.js';
import { momentText, versionText, type WorldObserver } from '../world/observer.js';

/** The name of each invariant, as reported in a violation's `invariant` field. */
export const INVARIANTS = {
  expiry: 'nothing expired is readable',
  lifetime: 'a value lives exactly as long as its TTL',
  quorum: '201 means that a quorum of distinct nodes holds the value',
  retention: 'a stored value is kept until it expires',
  enclaves: 'data stays in its enclave',
  authenticity: 'every value was written by a client under its key',
  versions: 'a version identifies the same write on every node',
  bounds: 'no limit is exceeded',
  singleFlight: 'one recovery cycle runs at a time',
  seeds: 'seeds that are live members are not asked again',
  replicas: 'all replicas are equal at rest',
  incarnations: 'a member’s known incarnation never decreases',
  selfListing: 'no node lists itself',
  goodbyes: 'a member that left is not listed again',
  revival: 'a dead member revives only after it sends and answers',
  removals: 'a removed member is not listed again',
  convergence: 'member tables converge',
  stability: 'converged member tables stay converged',
  idle: 'the message rate returns to idle',
  reconciled: 'waking the reconcilers at rest changes nothing',
  evidence: 'a node evicts a member only after its own probe failed',
  repetition: 'a message is applied and forwarded only once',
  syncs: 'a peer gets at most one sync reply per interval',
  probes: 'no node is probed forever',
  retries: 'retries to a busy peer back off',
  answers: 'every write is answered in time',
  attachment: 'a transient is attached to one parent at a time, and never to itself',
  reattachment: 'every transient finds a parent',
  carriedQuorum: '201 from a transient means that a quorum of substrates holds the value',
  downlink: 'a parent sends each write to a child once, and never echoes one back',
  carried: 'transients have all their enclave’s values at rest',
  rootLists: 'only signed, unexpired root lists are used',
  noRollback: 'a node never goes back to an older root list',
  history: 'client results match the order of versions',
  registers: 'conditional writes to a key have a single order',
  segments: "a queue's head moves only once a majority stores its segment",
  health: '"healthy" means that every kind of call works',
  advice: 'the advice of status restores the cluster',
  openWrites: 'writes get 201 while most roots run',
  oneHolder: 'no lock has two holders',
  rootsStay: 'no root of the newest list is removed',
  selfHealing: 'an open network becomes healthy without an operator',
  rootsAreReady: 'a running root stays ready, and a restarted root gets its vote back',
  rootsAreListed: 'roots list the running roots, and no dead root',
  rootsVote: 'only roots vote, and their era stays',
  rootsKeepTime: 'no volunteer moves the time of the roots',
  rootsKeepValues: 'values keep their TTL on the roots',
  rootsHold: '201 means that most roots hold the value',
  volunteersServe: 'honest volunteers serve every call beside a liar',
  service: 'ordinary nodes serve every call beside nodes that differ',
  absence: 'no node says that a confirmed value is absent',
  oneCluster: 'nodes that changed addresses are one cluster with one list',
  callsAfterMoves: 'nodes that changed addresses serve every call',
  valuesAfterMoves: 'nodes that changed addresses hold every confirmed value',
  explicitAddress: 'an explicit address never changes',
  steadyRoles: 'no node flaps between member and attached node',
  latency: "a slow node doesn't slow the others' calls",
  noErrors: 'slowness makes no call throw',
  fairCounter: 'a shared counter serves every region',
  fairLock: 'a lock serves every region in turn',
  copyRate: 'a copy fills the line',
  responsiveCopy: 'a copying node stays responsive',
  stallsAreNamed: 'status names a stalling node',
  noFalseAlarm: 'distance alone is no fault',
  safeNext: '"next" counts only voters that could vote now',
  steadyCoordinator: "the coordinator doesn't flap",
} as const;

export type InvariantName = (typeof INVARIANTS)[keyof typeof INVARIANTS];

const SEPARATOR = ' + ';

/** Names the failure of a run that has violated several invariants. */
export function allOf(...names: readonly string[]): string {
  return names.toSorted().join(SEPARATOR);
}

/** The reverse of `allOf`. */
export function namesIn(invariant: string): readonly string[] {
  return invariant.split(SEPARATOR);
}

/** An entry that was offered to a repram-node store, along with the ledger's previous copy of that key. */
export interface OfferedEntry {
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
  offered?(sighting: OfferedEntry): void;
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

/** The newest entry that a process was seen to store under a key. */
export interface Copy {
  readonly key: string;
  readonly value: string;
  readonly version: Version;
  readonly write: WriteOperation | undefined;
  /** Expiry time, measured by the process's own clock. */
  readonly expiresAtMs: number;
  /** World time at which the process stored the entry. */
  readonly storedMs: number;
}
