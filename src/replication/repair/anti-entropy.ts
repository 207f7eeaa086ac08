import { ceilingMs } from '../../ports/backoff.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { countersBy, type Timer } from '../../ports/ports.js';
import { BRANCHES } from '../../wire/key-space.js';
import { AntiEntropySession, type AskReplica, type OneWay, type SessionOutcome } from './anti-entropy-session.js';
import type { AwaitedPartners, CatchUp } from './catch-up.js';
import type { LocalReplica } from './local-replica.js';

/** Normal interval between sessions. `HURRIED_PERIOD_MS` applies while writes may be missing. */
export const QUIET_PERIOD_MS = 10_000;
const HURRIED_PERIOD_MS = 1000;
/** How long sessions stay frequent after the last sign of a missed write, so that the write can reach every replica. */
export const HURRY_MS = 15_000;
/** Delay between back-to-back sessions with the same partner. `MAX_IN_A_ROW` limits their number. */
const AGAIN_MS = 50;
const MAX_IN_A_ROW = 8;
/**
 * Sessions return to the normal rate after this many useless ones in a row. A session is useless if it fails, or if it
 * finds differences but transfers nothing. Two nodes may never agree if writes keep arriving, one is full,
 * or one clock is far ahead.
 */
const MAX_FRUITLESS = 15;
/**
 * How long members wait before they initiate a sync with a newly started node. The node catches up by itself, and would
 * otherwise receive all the data from every member.
 */
export const LEFT_ALONE_MS = 60_000;

/** What a finished session says about the values that this node lacks. */
export type Comparison = Pick<AntiEntropySession, 'unheld' | 'partnerMayLack' | 'copiedUpToMs'>;

/** A replica that this node can sync with. */
export interface Partner {
  readonly id: string;
  /** Identifies the partner's current process. */
  readonly instance: string;
  readonly ask: AskReplica;
  /** See `SessionOptions.isUploading`. */
  readonly isUploading?: () => boolean;
  /** See `SessionOptions.isOnlyReplica`. */
  readonly isOnlyReplica?: () => boolean;
  /** See `SessionOptions.ignoresPurges`. */
  readonly ignoresPurges?: boolean | undefined;
  /** See `SessionOptions.isParent`. */
  readonly isParent?: boolean;
  /**
   * Set while this node may have missed very recent writes. The session then also transfers writes that may still be in
   * flight, and the next session starts after `periodMs`.
   */
  readonly rush?: { readonly periodMs: number; readonly only?: OneWay };
}

/**
 * How much data this node may be missing.
 *
 * - `catching-up`: it hasn't finished its initial sync with all required partners.
 * - `new`: it started recently and hasn't synced with any partner.
 * - `settled`: it is as up to date as any other node.
 */
export type RepairPhase = 'catching-up' | 'new' | 'settled';

/** The replicas that this node can sync with: the members of its enclave, or its parent if it is a transient. */
export interface Partners extends AwaitedPartners {
  /** Whether there are any partners, even if none is available right now. */
  readonly exist: boolean;
  /** Picks the next partner, preferring `again`. Returns `undefined` if none is available right now. */
  choose(phase: RepairPhase, again: string | undefined): Partner | undefined;
  /** Called after each session. */
  compared(partner: Partner, outcome: SessionOutcome, session: Comparison): void;
}

/**
 * - `alone`: there are no partners.
 * - `catching-up`: this node is new, and `branchesLeft` of the 256 key ranges remain to be compared.
 * - `equal`: this node had the same data as `memberId`, `ageMs` ago.
 * - `comparing`: all keys have been compared, but no session has found a partner equal yet.
 */
export type RepairStatus =
  | { readonly kind: 'alone' | 'comparing' }
  | { readonly kind: 'catching-up'; readonly branchesLeft: number }
  | { readonly kind: 'equal'; readonly memberId: string; readonly ageMs: number };

/**
 * Schedules anti-entropy sessions, one at a time. `Partners` picks the peer, and `AntiEntropySession` does the
 * comparison and transfer. Sessions run more often after a start or a sign of missed writes.
 */
export class AntiEntropy {
  readonly #ports: Omit<ClusterPorts, 'store' | 'transport'>;
  readonly #local: LocalReplica;
  readonly #partners: Partners;
  readonly #catchUp: CatchUp;
  readonly #outcomes;
  #stopping: AbortController | undefined;
  #timer: Timer | undefined;
  #dueMs = Number.POSITIVE_INFINITY;
  #session: AntiEntropySession | undefined;
  /** Resolves when the current session finishes. */
  #running: Promise<void> = Promise.resolve();
  #startedMs = 0;
  #hurriedMs = Number.NEGATIVE_INFINITY;
  /** Consecutive sessions that transferred something. `#failures` counts consecutive failed sessions. */
  #inARow = 0;
  #failures = 0;
  /** Whether the latest partner was picked at random rather than requested. */
  #wasDrawn = false;
  /**
   * Consecutive sessions that found differences but transferred nothing, by partner id. Bounded by the number of
   * partners.
   */
  readonly #fruitless = new Map<string, number>();
  #last: { readonly memberId: string; readonly atMs: number } | undefined;

  constructor(
    ports: Omit<ClusterPorts, 'store' | 'transport'>,
    local: LocalReplica,
    partners: Partners,
    catchUp: CatchUp,
  ) {
    this.#ports = ports;
    this.#local = local;
    this.#partners = partners;
    this.#catchUp = catchUp;
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_repair_sessions_total',
      help: 'Anti-entropy sessions with other replicas, by outcome.',
      label: 'outcome',
      values: ['equal', 'repaired', 'differs', 'failed'],
    });
  }

  /** Starts the schedule. The first session runs immediately if there is a partner. */
  start(): void {
    if (this.#stopping !== undefined) return;
    this.#stopping = new AbortController();
    this.#startedMs = this.#ports.clock.monotonicMs();
    this.#hurriedMs = this.#startedMs;
    this.#fruitless.clear();
    this.#begin(undefined);
  }

  /** Resolves when the current session, if any, has finished. */
  stop(): Promise<void> {
    this.#stopping?.abort();
    this.#stopping = undefined;
    this.#disarm();
    return this.#running;
  }

  get status(): RepairStatus {
    if (!this.#partners.exist) return { kind: 'alone' };
    if (this.phase !== 'settled') {
      if (this.branchesLeft === 0 && this.#catchUp.hasCompared) return { kind: 'comparing' };
      return { kind: 'catching-up', branchesLeft: this.branchesLeft || BRANCHES };
    }
    if (this.#last === undefined) return { kind: 'comparing' };
    const { memberId, atMs } = this.#last;
    return { kind: 'equal', memberId, ageMs: this.#ports.clock.monotonicMs() - atMs };
  }

  get phase(): RepairPhase {
    const { isOver, wait, hasCompared } = this.#catchUp;
    // Once a node has synced with all known partners, it follows the normal schedule, even if it is still looking for
    // its cluster.
    if (wait !== undefined || (!isOver && !hasCompared)) return 'catching-up';
    // A node that found no partner within `LEFT_ALONE_MS` has nothing to catch up with.
    return !hasCompared && this.ageMs < LEFT_ALONE_MS ? 'new' : 'settled';
  }

  /** Number of key ranges that the current session has yet to compare. */
  get branchesLeft(): number {
    return this.#session?.branchesLeft ?? 0;
  }

  /** Time since `start`. */
  get ageMs(): number {
    return this.#ports.clock.monotonicMs() - this.#startedMs;
  }

  /**
   * Runs sessions more often for a while, because writes may be missing somewhere. The next session is with `partner`.
   */
  hurry(partner?: string): void {
    this.#hurriedMs = this.#ports.clock.monotonicMs();
    this.compareWithin(this.#periodMs(), partner);
  }

  /**
   * Called when a partner missed a write. Runs sessions more often, unless recent sessions with this partner
   * transferred nothing. Every second session uses a random partner, so that one failing node can't starve the others.
   */
  missed(id: string): void {
    if (!this.#isFruitless(id)) this.hurry(this.#wasDrawn ? id : undefined);
  }

  /** Schedules a session if this node hasn't compared its data yet. A catch-up goes on at once, unless it fails. */
  compareIfUnsettled(withinMs: number): void {
    const { phase } = this;
    if (phase !== 'settled') this.compareWithin(phase === 'catching-up' && this.#failures === 0 ? 0 : withinMs);
  }

  /** Called when a partner is gone. */
  forget(id: string): void {
    this.#fruitless.delete(id);
  }

  /** Schedules a session within `ms`, preferably with the partner `again`. */
  compareWithin(ms: number, again?: string): void {
    const dueMs = this.#ports.clock.monotonicMs() + ms;
    if (this.#stopping === undefined || dueMs >= this.#dueMs) return;
    this.#disarm();
    this.#dueMs = dueMs;
    this.#timer = this.#ports.clock.setTimer(ms, () => {
      this.#disarm();
      this.#begin(again);
    });
  }

  #disarm(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#dueMs = Number.POSITIVE_INFINITY;
  }

  /** Starts a session unless one is running. A running session schedules the next when it finishes. */
  #begin(again: string | undefined): void {
    if (this.#session === undefined) this.#running = this.#compare(again);
  }

  async #compare(again: string | undefined): Promise<void> {
    const signal = this.#stopping?.signal;
    if (signal === undefined) return;
    const { phase } = this;
    this.#wasDrawn = again === undefined;
    const partner = this.#partners.choose(phase, again);
    if (partner === undefined) return this.compareWithin(this.#periodMs());
    const { ask, rush, isUploading, isOnlyReplica, isParent, ignoresPurges } = partner;
    const isBulk = phase !== 'settled' && this.#local.allowsBulk;
    const options = {
      signal,
      isBulk,
      isUploading,
      isOnlyReplica,
      isParent,
      ignoresPurges,
      ...(rush && { settlingMs: 0, only: rush.only }),
    };
    const session = new AntiEntropySession(this.#ports, this.#local, ask, options);
    this.#session = session;
    this.#catchUp.sessionStarted(session);
    const outcome = await session.run();
    this.#session = undefined;
    // Check again whether to run a session, because `start` may have been called since the abort.
    if (signal.aborted) return this.#compare(undefined);
    this.#partners.compared(partner, outcome, session);
    this.#catchUp.sessionEnded(session, outcome);
    this.#count(partner, outcome, session);
    this.#next(partner, outcome);
  }

  #count({ id, rush }: Partner, outcome: SessionOutcome, { moved: keys, failure: reason }: AntiEntropySession): void {
    const { clock, log } = this.#ports;
    this.#outcomes[outcome].inc();
    if (outcome === 'failed') log.info('repair: session failed; will retry', { peer: id, keys, reason });
    else log.debug(`repair: ${outcome}`, { peer: id, keys });
    // A one-way session doesn't detect differences in the other direction.
    if (outcome === 'equal' && rush?.only === undefined) this.#last = { memberId: id, atMs: clock.monotonicMs() };
    this.#inARow = outcome === 'repaired' ? this.#inARow + 1 : 0;
    this.#failures = outcome === 'failed' ? this.#failures + 1 : 0;
    if (outcome !== 'differs') this.#fruitless.delete(id);
    else this.#fruitless.set(id, (this.#fruitless.get(id) ?? 0) + 1);
  }

  #next({ id, rush }: Partner, outcome: SessionOutcome): void {
    const isFruitless = this.#isFruitless(id) || this.#failures >= MAX_FRUITLESS;
    if (outcome !== 'equal' && !isFruitless) this.#hurriedMs = this.#ports.clock.monotonicMs();
    // Repeat until both sides are equal. They may still differ in writes that were in flight during the session.
    if (outcome === 'repaired' && this.#inARow < MAX_IN_A_ROW) this.compareWithin(AGAIN_MS, id);
    else if (rush !== undefined && outcome !== 'failed') this.compareWithin(rush.periodMs);
    else this.compareWithin(outcome === 'failed' ? this.#retryMs() : this.#periodMs());
  }

  #isFruitless(id: string): boolean {
    return (this.#fruitless.get(id) ?? 0) >= MAX_FRUITLESS;
  }

  #periodMs(): number {
    const { clock, rng } = this.#ports;
    const isHurried = this.phase !== 'settled' || clock.monotonicMs() - this.#hurriedMs < HURRY_MS;
    return Math.round((isHurried ? HURRIED_PERIOD_MS : QUIET_PERIOD_MS) * (0.8 + 0.4 * rng.next()));
  }

  /** After a failure, a new node retries almost immediately, then backs off exponentially. */
  #retryMs(): number {
    const periodMs = this.#periodMs();
    return this.phase === 'settled' ? periodMs : ceilingMs(this.#failures, { baseMs: AGAIN_MS, capMs: periodMs });
  }
}
