import type { Entry } from '../../../src/basics/entry.js';
import type { PutOutcome } from '../../../src/ports/store.js';
import type { SimHost } from '../world/host.js';
import type { SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import type { World } from '../world/world.js';
import { BoundsHold, NobodyIsFlooded } from './bounds.js';
import { EvictionTakesEvidence } from './evictions.js';
import { ClientsSeeOneOrder } from './history.js';
import type { Invariant } from './invariant.js';
import { Cast, isOurs, Ledger } from './ledger.js';
import { HeadsWaitForSegments } from './logs.js';
import { GoodbyesAreBelieved, RemovedStayAway, TableKeepsItsRules } from './members.js';
import { Acquaintances, CarriedQuorumIsHeld, QuorumIsHeld, WritesAreAnswered } from './quorum.js';
import { KeysAreRegisters } from './registers.js';
import { ExpiredIsGone, firstDifference, StoredIsKept } from './replicas.js';
import { type AtRestOptions, type AtRestReport, Convergence, comeToRest, IdleWatch, type RestParts } from './rest.js';
import { RootListsAreTrusted, SeedsAreAskedInTurn } from './search.js';
import { AttachedToOne, Reattachment, SentDownOnce, TreeWatch } from './tree.js';
import { EnclavesKeepTheirData, OnceIsEnough, ValuesAreGenuine, VersionsAreNames } from './writes.js';

export type { AtRestOptions, AtRestReport } from './rest.js';

const SCAN_INTERVAL_MS = 1000;

type InvariantClass = new (...parts: never[]) => Invariant;

/** The invariants that assume nothing about clusters or quorums. */
const ALWAYS: readonly InvariantClass[] = [
  StoredIsKept,
  VersionsAreNames,
  ValuesAreGenuine,
  BoundsHold,
  AttachedToOne,
  HeadsWaitForSegments,
];

function only(kinds: readonly InvariantClass[], invariants: readonly Invariant[]): readonly Invariant[] {
  return invariants.filter((invariant) => kinds.some((kind) => invariant instanceof kind));
}

interface OracleOptions {
  /** Checks only the invariants that hold with any number of clusters and failures. `atRest` can't be used then. */
  readonly isUnrestricted?: boolean;
}

/**
 * Checks all invariants while a world runs. The oracle registers each invariant as an observer, notifies it of stored
 * entries, and has it scan all processes once a second. The first violation ends the run (see `World.violated`).
 */
export class Oracle implements WorldObserver {
  /** If a scenario cuts a node off, it must report that through `removals.cutOff`. */
  readonly removals: RemovedStayAway;
  /** Public so that a scenario can run this check itself if it never calls `atRest`. */
  readonly registers: KeysAreRegisters;
  /** Tracks which transient is attached to which parent. */
  readonly tree: TreeWatch;
  readonly #world: World;
  readonly #ledger: Ledger;
  readonly #cast: Cast;
  #invariants: readonly Invariant[];
  readonly #rest: RestParts;
  #nextScanMs: number;

  constructor(world: World, { isUnrestricted = false }: OracleOptions = {}) {
    this.#world = world;
    this.#nextScanMs = world.elapsedMs + SCAN_INTERVAL_MS;
    this.#ledger = new Ledger(world);
    const cast = new Cast(world);
    const tree = new TreeWatch(cast);
    this.#cast = cast;
    this.tree = tree;
    const acquaintances = new Acquaintances(world, cast);
    const convergence = new Convergence(world);
    const idle = new IdleWatch(world, cast);
    this.removals = new RemovedStayAway(world, cast);
    this.registers = new KeysAreRegisters(world);
    const history = new ClientsSeeOneOrder(world, cast);
    const all: readonly Invariant[] = [
      new ExpiredIsGone(world, this.#ledger),
      new QuorumIsHeld(world, cast, acquaintances),
      new StoredIsKept(world, this.#ledger),
      new EnclavesKeepTheirData(world, cast),
      new VersionsAreNames(world),
      new BoundsHold(world, cast, tree),
      new SeedsAreAskedInTurn(world, cast),
      new TableKeepsItsRules(world, cast),
      new GoodbyesAreBelieved(world, cast),
      this.removals,
      new EvictionTakesEvidence(world, cast),
      new OnceIsEnough(world, cast),
      new NobodyIsFlooded(world, cast),
      new WritesAreAnswered(world),
      new AttachedToOne(world, tree),
      new CarriedQuorumIsHeld(world, tree, acquaintances),
      new SentDownOnce(world, tree),
      history,
      new ValuesAreGenuine(world),
      new RootListsAreTrusted(world),
      this.registers,
      new HeadsWaitForSegments(world),
    ];
    this.#invariants = isUnrestricted ? only(ALWAYS, all) : all;
    const reattachment = new Reattachment(world, tree);
    this.#rest = { ledger: this.#ledger, convergence, reattachment, idle, history, invariants: this.#invariants };
    // `cast` and `tree` come first, because the other observers depend on them.
    const ofOneCluster = isUnrestricted ? [] : [convergence, idle, acquaintances];
    for (const observer of [cast, tree, this, ...ofOneCluster, ...this.#invariants]) {
      world.observe(observer);
    }
  }

  /** Goes on as with `isUnrestricted`, or with even fewer invariants. Drops the scenario's own observers. */
  unrestrict(kept: readonly InvariantClass[] = ALWAYS): void {
    this.#invariants = only(kept, this.#invariants);
    this.#world.resetObservers();
    for (const observer of [this.#cast, this.tree, this, ...this.#invariants]) this.#world.observe(observer);
  }

  started(host: SimHost): void {
    if (isOurs(host)) this.#ledger.start(host);
  }

  ended(host: SimHost): void {
    if (isOurs(host)) this.#ledger.end(host);
  }

  stored(node: SimNode, entry: Entry, outcome: PutOutcome): void {
    const sighting = this.#ledger.stored(node, entry, outcome);
    for (const invariant of this.#invariants) invariant.offered?.(sighting);
  }

  stepped(): void {
    if (this.#world.elapsedMs < this.#nextScanMs) return;
    this.#nextScanMs = this.#world.elapsedMs + SCAN_INTERVAL_MS;
    for (const invariant of this.#invariants) invariant.scan?.();
    this.#ledger.prune();
  }

  /** Describes the first difference between an enclave's replicas, or returns `undefined` if they are equal. */
  get difference(): string | undefined {
    return firstDifference(this.#world, this.#ledger)?.detail;
  }

  /**
   * Runs the world until it comes to rest, then checks the final state. Call this after all faults have stopped: the
   * network must be healthy, no process may be stalled or about to exit, and clients must have stopped writing.
   *
   * @throws InvariantViolated
   */
  async atRest(options: AtRestOptions = {}): Promise<AtRestReport> {
    return comeToRest(this.#world, this.#rest, options);
  }
}

/** Installs all invariants on a world. Call this before starting any process, because earlier events are not seen. */
export function watch(world: World, options?: OracleOptions): Oracle {
  return new Oracle(world, options);
}
