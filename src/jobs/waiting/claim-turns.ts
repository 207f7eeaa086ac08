import type { Entry } from '../../basics/entry.js';
import { resolvable } from '../../basics/promises.js';
import type { Timer } from '../../ports/ports.js';
import type { StoreObserver } from '../../ports/store.js';
import type { ChangeOutcome } from '../../wire/conditional-change.js';
import type { JobParts } from '../cluster-for-jobs.js';
import type { Lines, Supply } from './lines.js';
import type { Waiting } from './outcomes.js';
import { CLAIM_LINE, type Places } from './places.js';
import { RemoteClaims } from './remote-claims.js';

/** How long a client has to use its turn, besides the vote. That is all that a vanished waiter costs. */
const TURN_MS = 500;

interface Turn {
  readonly end: () => void;
  timer: Timer;
  /** Whether a claim has reached this node during the turn. Its result then decides when the turn ends. */
  isTried: boolean;
}

/** Tells the clients that wait for a claim when to try, one at a time. It never writes a claim itself. */
export class ClaimTurns implements StoreObserver {
  readonly #parts: JobParts;
  readonly #places: Places;
  readonly #lines: Lines;
  readonly #remote: RemoteClaims;
  /** What ends each wait, by request id and key. Bounded by the number of waits, which the callers limit. */
  readonly #waits = new Map<string, () => void>();
  /** The current turn, by key. */
  readonly #turns = new Map<string, Turn>();
  #stopObserving: (() => void) | undefined;

  constructor(parts: JobParts, places: Places, lines: Lines) {
    this.#parts = parts;
    this.#remote = new RemoteClaims(parts.clock, parts.cluster.calls.lookups, (key) =>
      lines.get(lineOf(key))?.changed(),
    );
    this.#places = places;
    this.#lines = lines;
  }

  /** Whether a client of any node waits for the claim. */
  hasWaiters(key: string): boolean {
    return this.#lines.get(lineOf(key))?.hasWaiters === true;
  }

  /** Whether a new claim must join the line. One that holds the key already has only been sent twice. */
  mustWait(key: string, claim: Uint8Array): boolean {
    if (!this.hasWaiters(key)) return false;
    const held = this.#parts.store.get(key);
    return held === undefined || Buffer.compare(held.bytes, claim) !== 0;
  }

  /** The result is true if the caller has its turn. The wait replaces an earlier one with the same request id. */
  begin(key: string, requestId: string, waitedMs: number): Waiting<boolean> {
    const { clock, store } = this.#parts;
    const id = `${requestId} ${key}`;
    this.leave(key, requestId);
    const { promise: result, resolve } = resolvable<boolean>();
    let turn: Turn | undefined;
    const end = (): void => {
      if (this.#waits.get(id) !== end) return;
      if (turn !== undefined) this.#turns.delete(key);
      turn?.timer.cancel();
      this.#remote.forget(key);
      spot.leave();
      resolve(false);
      this.#waits.delete(id);
      if (this.#waits.size === 0) this.#stopObserving?.();
    };
    const call = (): boolean => {
      turn = { end, timer: this.#endLater(end), isTried: false };
      this.#turns.set(key, turn);
      resolve(true);
      return true;
    };
    const sinceMs = Math.max(0, Math.round(clock.clusterMs() - waitedMs));
    const spot = this.#lines.join(lineOf(key), () => this.#remote.supplyOf(key) ?? this.#supplyOf(key), {
      sinceMs,
      call,
    });
    if (this.#waits.size === 0) this.#stopObserving = store.observe(this);
    this.#waits.set(id, end);
    return { result, stopWaiting: () => turn === undefined && end() };
  }

  /**
   * Called for each conditional write. A waiter that loses keeps its place until it has had time to ask again. Say a distant
   * node offers a turn before the other nodes know its place. If the loss removed that place, this could repeat forever.
   */
  tried(key: string, outcome: Promise<ChangeOutcome>): void {
    const turn = this.#turns.get(key);
    if (turn === undefined) return;
    const isFirst = !turn.isTried;
    turn.isTried = true;
    void outcome.then(({ kind }) => {
      if (kind === 'written') return turn.end();
      if (!isFirst || this.#turns.get(key) !== turn) return;
      turn.timer.cancel();
      turn.timer = this.#endLater(turn.end);
    });
  }

  leave(key: string, requestId: string): void {
    this.#waits.get(`${requestId} ${key}`)?.();
  }

  /** Under load, a deletion waits for company before it goes to the other nodes. A waiter there needs it now. */
  released(deletion: Entry): void {
    if (this.#lines.get(lineOf(deletion.key))?.hasOtherNodes) this.#places.rush(deletion);
  }

  stored({ key }: Entry): void {
    this.removed(key, 'deleted');
  }

  removed(key: string, why: 'expired' | 'deleted'): void {
    const turn = this.#turns.get(key);
    if (why === 'deleted' && turn?.isTried === false) turn.end();
    this.#remote.forget(key);
    this.#lines.get(lineOf(key))?.changed();
  }

  #endLater(end: () => void): Timer {
    return this.#parts.clock.setTimer(TURN_MS + this.#parts.cluster.latency.patienceMs('self', 2), end);
  }

  #supplyOf(key: string): Supply {
    const claim = this.#parts.store.get(key);
    return { count: claim === undefined ? 1 : 0, nextMs: claim?.expiresAtMs };
  }
}

function lineOf(key: string): string {
  return CLAIM_LINE + key;
}
