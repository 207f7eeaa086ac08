import type { Belonging } from '../belonging/belonging.js';
import type { ClusterClock } from '../cluster-clock.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Counter, Log, Timer } from '../ports/ports.js';
import { AntiEntropySession, type Ask, type OneWay, type SessionOutcome } from './anti-entropy-session.js';
import { BRANCHES } from './key-space.js';
import type { LocalReplica } from './local-replica.js';

/** Time between two sessions while all is quiet, and while something may be missing, in milliseconds. */
export const QUIET_PERIOD_MS = 10_000;
const HURRIED_PERIOD_MS = 1000;
/**
 * How long after the last sign of a missed write sessions stay frequent, in milliseconds: time for what is missing
 * to go round.
 */
export const HURRY_MS = 15_000;
/** Pause between two sessions with the same partner, in milliseconds, and how often they follow each other. */
const AGAIN_MS = 50;
const MAX_IN_A_ROW = 8;
/**
 * After so many sessions in a row that failed, or found differences and moved none, they are no reason to hurry
 * any more. Writes may go on without end, and two nodes may never agree, because of their bounds of the TTL or a
 * clock far ahead.
 */
const MAX_FRUITLESS = 15;
/** How often a node that catches up looks whether it is done while it has no partner, in milliseconds. */
const LOOK_MS = 100;
/**
 * How long after its start a node is left to catch up by itself, in milliseconds. Otherwise all members would bring
 * it everything.
 */
export const LEFT_ALONE_MS = 60_000;
/**
 * How long nothing may come from the remaining partners before a node that has started goes on without them, in
 * milliseconds.
 */
export const GIVE_UP_MS = 30_000;

type Settling = Pick<Belonging, 'isSettled' | 'settled'>;

/** Another replica that this node can compare with. */
export interface Partner {
  readonly id: string;
  /** The process that the partner is now. */
  readonly instance: string;
  readonly ask: Ask;
  /**
   * Set while this node may have missed writes that are still on their way to others. Then even the newest
   * differences are moved, and the next session follows after `periodMs`.
   */
  readonly rush?: { readonly periodMs: number; readonly only?: OneWay };
}

/**
 * How much this node may lack.
 *
 * - `catching-up`: it has not compared with all partners that it has to since its start.
 * - `new`: it has started lately, and has compared with none.
 * - `settled`: no more than others.
 */
export type Phase = 'catching-up' | 'new' | 'settled';

/** The replicas that this node can compare with: the members of its enclave, or the parent that it is attached to. */
export interface Partners {
  /** Whether there are partners now, or later. */
  readonly exist: boolean;
  /** Ids of the partners that this node has to compare with before it has caught up. */
  awaited(): readonly string[];
  /** Whether one of them at least has to say what it holds: they can, and this node must not do without all of them. */
  readonly mustTell: boolean;
  /** The next partner: `again` if possible, else another one. `undefined`: none can be compared with now. */
  choose(phase: Phase, again: string | undefined): Partner | undefined;
  /** A session with the partner has ended, which has `unheld` values that this node has no room for. */
  compared(partner: Partner, outcome: SessionOutcome, unheld: number): void;
}

/**
 * - `alone`: there are no partners.
 * - `catching-up`: this node is new; `branchesLeft` of 256 ranges are not compared yet.
 * - `equal`: it was equal to `memberId`, `ageMs` ago.
 * - `comparing`: everything was compared, and it was not equal to any partner yet.
 */
export type RepairStatus =
  | { readonly kind: 'alone' | 'comparing' }
  | { readonly kind: 'catching-up'; readonly branchesLeft: number }
  | { readonly kind: 'equal'; readonly memberId: string; readonly ageMs: number };

/**
 * - `looking`: there may be other nodes, which the seeds know.
 * - `comparing`: so many members are not compared with yet. They are given up in `givesUpMs` milliseconds unless
 *   something comes; not at all where it is absent.
 * - `over`: this node holds what its enclave holds, as far as it can find out.
 */
export type CatchUpState =
  | { readonly kind: 'looking' | 'over' }
  | { readonly kind: 'comparing'; readonly members: number; readonly givesUpMs?: number };

/** Compares with one partner after the other, one at a time, and makes equal what differs. */
export class AntiEntropy {
  readonly #ports: Omit<GossipPorts, 'store' | 'transport'>;
  readonly #local: LocalReplica;
  readonly #partners: Partners;
  readonly #catchUp: CatchUp;
  readonly #outcomes: Readonly<Record<SessionOutcome, Counter>>;
  #stopping: AbortController | undefined;
  #timer: Timer | undefined;
  #dueMs = Number.POSITIVE_INFINITY;
  #session: AntiEntropySession | undefined;
  /** Ends with the session under way. */
  #running: Promise<void> = Promise.resolve();
  #startedMs = 0;
  #hurriedMs = Number.NEGATIVE_INFINITY;
  #hasCompared = false;
  /** Sessions in a row that moved something, and that failed. */
  #inARow = 0;
  #failures = 0;
  /** Whether the latest partner was drawn, and not asked for. */
  #wasDrawn = false;
  /** Sessions in a row that found differences and moved none, by id of the partner. Bounded by the partners. */
  readonly #fruitless = new Map<string, number>();
  #last: { readonly memberId: string; readonly atMs: number } | undefined;

  constructor(
    ports: Omit<GossipPorts, 'store' | 'transport'>,
    local: LocalReplica,
    partners: Partners,
    belonging?: Settling,
  ) {
    this.#ports = ports;
    this.#local = local;
    this.#partners = partners;
    this.#catchUp = new CatchUp(ports, partners, belonging);
    const counter = (outcome: SessionOutcome): Counter =>
      ports.metrics.counter('repram_repair_sessions_total', 'Comparisons with another replica, by outcome.', {
        outcome,
      });
    this.#outcomes = {
      equal: counter('equal'),
      repaired: counter('repaired'),
      differs: counter('differs'),
      failed: counter('failed'),
    };
  }

  /** Compares from now on, at once if there is a partner. */
  start(): void {
    if (this.#stopping !== undefined) return;
    this.#stopping = new AbortController();
    this.#startedMs = this.#ports.clock.monotonicMs();
    this.#hurriedMs = this.#startedMs;
    this.#fruitless.clear();
    this.#catchUp.start();
    this.#begin(undefined);
  }

  /** Resolves when no session is under way any more. */
  stop(): Promise<void> {
    this.#stopping?.abort();
    this.#stopping = undefined;
    this.#catchUp.stop();
    this.#disarm();
    return this.#running;
  }

  /** How far this node has caught up since its start. Once it is over, it stays so. */
  get catchUp(): CatchUpState {
    return this.#catchUp.check(this.#session?.movedMs);
  }

  /** Resolves when this node holds what its enclave holds, as far as it can find out. */
  get caughtUp(): Promise<void> {
    return this.#catchUp.over;
  }

  get status(): RepairStatus {
    if (!this.#partners.exist) return { kind: 'alone' };
    if (this.phase !== 'settled') {
      if (this.branchesLeft === 0 && this.#hasCompared) return { kind: 'comparing' };
      return { kind: 'catching-up', branchesLeft: this.branchesLeft || BRANCHES };
    }
    if (this.#last === undefined) return { kind: 'comparing' };
    const { memberId, atMs } = this.#last;
    return { kind: 'equal', memberId, ageMs: this.#ports.clock.monotonicMs() - atMs };
  }

  get phase(): Phase {
    const { kind } = this.catchUp;
    // Who has nobody left to catch up with, and may not know where it belongs yet, compares like everybody else.
    if (kind === 'comparing' || (kind === 'looking' && !this.#hasCompared)) return 'catching-up';
    // A node without a partner for as long as others leave it alone has nothing to catch up with.
    return !this.#hasCompared && this.ageMs < LEFT_ALONE_MS ? 'new' : 'settled';
  }

  /** Ranges of keys that the session under way has not gone through. */
  get branchesLeft(): number {
    return this.#session?.branchesLeft ?? 0;
  }

  /** Time since the start, in milliseconds. */
  get ageMs(): number {
    return this.#ports.clock.monotonicMs() - this.#startedMs;
  }

  catchUpAgain(): void {
    if (this.#catchUp.reopen()) this.compareWithin(0);
  }

  /** Writes may be missing somewhere: for a while, sessions follow each other faster; the next one with `partner`. */
  hurry(partner?: string): void {
    this.#hurriedMs = this.#ports.clock.monotonicMs();
    this.compareWithin(this.#periodMs(), partner);
  }

  /**
   * A partner did not take a write. That is no reason to hurry where sessions with it are fruitless. Every other session is
   * with whoever is drawn, so that one that goes on missing writes leaves the others their turn.
   */
  missed(id: string): void {
    if (!this.#isFruitless(id)) this.hurry(this.#wasDrawn ? id : undefined);
  }

  /** The partner has gone. */
  forget(id: string): void {
    this.#fruitless.delete(id);
  }

  /** Compares after `ms`, or earlier if a session is due before; with the partner `again` if possible. */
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

  /** A session under way starts the next one at its end. */
  #begin(again: string | undefined): void {
    if (this.#session === undefined) this.#running = this.#compare(again);
  }

  async #compare(again: string | undefined): Promise<void> {
    const signal = this.#stopping?.signal;
    if (signal === undefined) return;
    const { phase } = this;
    this.#wasDrawn = again === undefined;
    const partner = this.#partners.choose(phase, again);
    if (partner === undefined) return this.compareWithin(phase === 'catching-up' ? LOOK_MS : this.#periodMs());
    const { ask, rush } = partner;
    const options = { signal, ...(rush && { settlingMs: 0, only: rush.only }) };
    const session = new AntiEntropySession(this.#ports, this.#local, ask, options);
    this.#session = session;
    const outcome = await session.run();
    this.#session = undefined;
    // It may have been started again meanwhile.
    if (signal.aborted) return this.#compare(undefined);
    this.#catchUp.compared(session, outcome);
    this.#partners.compared(partner, outcome, session.unheld);
    this.#count(partner, outcome, session);
    this.#next(partner, outcome);
  }

  #count({ id, rush }: Partner, outcome: SessionOutcome, { moved: keys, failure: reason }: AntiEntropySession): void {
    const { clock, log } = this.#ports;
    this.#outcomes[outcome].inc();
    if (outcome === 'failed') log.info('repair: failed, and goes on soon', { peer: id, keys, reason });
    else log.debug(`repair: ${outcome}`, { peer: id, keys });
    this.#hasCompared ||= outcome !== 'failed';
    // What moves one way only may differ the other way.
    if (outcome === 'equal' && rush?.only === undefined) this.#last = { memberId: id, atMs: clock.monotonicMs() };
    this.#inARow = outcome === 'repaired' ? this.#inARow + 1 : 0;
    this.#failures = outcome === 'failed' ? this.#failures + 1 : 0;
    if (outcome !== 'differs') this.#fruitless.delete(id);
    else this.#fruitless.set(id, (this.#fruitless.get(id) ?? 0) + 1);
  }

  #next({ id, rush }: Partner, outcome: SessionOutcome): void {
    const isFruitless = this.#isFruitless(id) || this.#failures >= MAX_FRUITLESS;
    if (outcome !== 'equal' && !isFruitless) this.#hurriedMs = this.#ports.clock.monotonicMs();
    // Until both are equal: what came meanwhile, or was on its way, differs yet.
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

  /** After a failure, a new node turns to other partners at once, and to the same ones ever later. */
  #retryMs(): number {
    const periodMs = this.#periodMs();
    return this.phase === 'settled' ? periodMs : Math.min(periodMs, AGAIN_MS * 2 ** Math.min(this.#failures, 10));
  }
}

/** Whether a node that has started holds what the others hold: it has compared with every awaited partner. */
class CatchUp {
  /** Resolves when it is over. */
  readonly over: Promise<void>;
  readonly #clock: ClusterClock;
  readonly #log: Log;
  readonly #partners: Partners;
  readonly #startedMs: number;
  #end: () => void = () => undefined;
  #isActive = true;
  readonly #belonging: Settling | undefined;
  #isOver = false;
  #progressedMs: number;
  /** Entries that were lacking, of partners that were gone through. */
  #keys = 0;
  #hasCompared = false;

  /** @param belonging a node that has not looked for the others does not know that it is alone */
  constructor(ports: Pick<GossipPorts, 'clock' | 'log'>, partners: Partners, belonging: Settling | undefined) {
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#partners = partners;
    this.#startedMs = ports.clock.monotonicMs();
    this.#progressedMs = this.#startedMs;
    this.#belonging = belonging;
    void belonging?.settled.then(() => {
      this.#progressedMs = this.#clock.monotonicMs();
    });
    this.over = new Promise((resolve) => {
      this.#end = resolve;
    });
  }

  start(): void {
    this.#isActive = true;
    this.#progressedMs = this.#clock.monotonicMs();
  }

  /** While this node takes no part, a lack of partners does not mean that it is alone. */
  stop(): void {
    this.#isActive = false;
  }

  /** Returns false if the catch-up is still under way. */
  reopen(): boolean {
    if (!this.#isOver) return false;
    this.#isOver = false;
    this.#progressedMs = this.#clock.monotonicMs();
    return true;
  }

  compared({ moved, movedMs }: AntiEntropySession, outcome: SessionOutcome): void {
    this.#keys += moved;
    this.#progressedMs = Math.max(this.#progressedMs, outcome === 'failed' ? movedMs : this.#clock.monotonicMs());
    this.#hasCompared ||= outcome !== 'failed';
  }

  /**
   * Judges how far it is, and ends it where nothing is left to wait for.
   *
   * @param movedMs when the session under way moved something last
   */
  check(movedMs = Number.NEGATIVE_INFINITY): CatchUpState {
    if (this.#isOver) return { kind: 'over' };
    const left = this.#partners.awaited();
    const members = left.length;
    if (members > 0 && !this.#hasCompared && this.#partners.mustTell) return { kind: 'comparing', members };
    const givesUpMs = Math.max(this.#progressedMs, movedMs) + GIVE_UP_MS - this.#clock.monotonicMs();
    if (members > 0 && givesUpMs > 0) return { kind: 'comparing', members, givesUpMs };
    if (this.#belonging?.isSettled === false || (left.length === 0 && !this.#isActive)) return { kind: 'looking' };
    this.#isOver = true;
    this.#end();
    this.#tell(left);
    return { kind: 'over' };
  }

  #tell(left: readonly string[]): void {
    const seconds = Math.round((this.#clock.monotonicMs() - this.#startedMs) / 1000);
    if (left.length > 0)
      this.#log.warn('members did not say what they hold: ready without it', { peers: left.join(), seconds });
    else if (this.#hasCompared) this.#log.info('repair: caught up', { keys: this.#keys, seconds });
  }
}
