import { formatHostPort } from '../address.js';
import { isCapable } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { Clock, Log, Ports } from '../ports/ports.js';
import { Ticker, within } from '../timers.js';

/** The number of dial-backs that must fail, with no message arriving meanwhile, before a node counts as undialable. */
export const FAILED_DIAL_BACKS = 3;
/** The minimum time between the first and the last of those failures. */
export const LEAST_DOUBT_MS = 2000;
/** The pause after a failed dial-back. */
export const DIAL_AGAIN_MS = 500;
/** How long writes and reads wait for the result at most: a seed that has gone silent delivers none. */
export const LONGEST_DOUBT_MS = 6000;

/** A silence counts if it lasts this long, and at least `SILENT_PERIODS` probe periods. */
export const LOOK_MS = 30_000;
const SILENT_PERIODS = 15;
/** One silence isn't enough for a warning: the process may have been paused. */
const SILENCES = 2;

export const UNREACHED_WARNING =
  'this node reaches others, and none of them reaches it: they hold it for dead. Correct --address, or open its port';

export interface ReachabilityOptions {
  /** Whether seeds are asked to dial this node back (`--inbound auto`). */
  readonly isChecked: boolean;
  /** The time between two probes. */
  readonly periodMs: number;
  /** Called at most once, when the check finds that nobody can dial this node. */
  readonly onUndialable: () => void;
}

/**
 * Finds out whether other nodes can dial this one. One successful dial-back or incoming message means yes. No is final
 * and costs the node its membership, so it takes several failures.
 *
 * Later it warns if no messages arrive although others answer this node. The others have evicted it by then, and dead
 * members get no news.
 */
export class Reachability {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #peers: Peers;
  readonly #onUndialable: () => void;
  readonly #ticker: Ticker;
  readonly #decided: Promise<void>;
  #decide: () => void = () => undefined;
  #isDialable: boolean | undefined;
  #failures = 0;
  #firstFailureMs = 0;
  #wasReached = false;
  #hasHeard = false;
  #silences = 0;

  constructor({ clock, log }: Ports, peers: Peers, { isChecked, periodMs, onUndialable }: ReachabilityOptions) {
    this.#clock = clock;
    this.#log = log;
    this.#peers = peers;
    this.#onUndialable = onUndialable;
    this.#isDialable = isChecked ? undefined : true;
    this.#ticker = new Ticker(clock, Math.max(LOOK_MS, SILENT_PERIODS * periodMs), () => this.#look());
    this.#decided = new Promise((resolve) => {
      this.#decide = resolve;
    });
  }

  start(): void {
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
  }

  /** Whether the check has no result yet. */
  get isOpen(): boolean {
    return this.#isDialable === undefined;
  }

  get isUndialable(): boolean {
    return this.#isDialable === false;
  }

  /** Whether there are members that would call this node, and none has ever got through. */
  get isUnreached(): boolean {
    return !this.#wasReached && this.#isAwaited;
  }

  /** Resolves at once if no dial-back has failed. Otherwise it waits for the result, for a limited time. */
  async settled(): Promise<void> {
    if (this.isOpen && this.#failures > 0) await within(this.#clock, this.#decided, LONGEST_DOUBT_MS);
  }

  /** A seed has dialled this node, or takes it for dialable. */
  dialled(): void {
    this.#conclude(true);
  }

  /** A message from another node has arrived. */
  heard(): void {
    this.#hasHeard = true;
    this.#wasReached = true;
    this.#conclude(true);
  }

  /** A seed could not dial this node. */
  failed(): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#failures++ === 0) this.#firstFailureMs = nowMs;
    if (this.#failures >= FAILED_DIAL_BACKS && nowMs - this.#firstFailureMs >= LEAST_DOUBT_MS) this.#conclude(false);
  }

  #conclude(isDialable: boolean): void {
    if (!this.isOpen) return;
    this.#isDialable = isDialable;
    this.#decide();
    if (!isDialable) this.#onUndialable();
  }

  /** Members of this implementation probe each other, so messages should keep arriving. */
  get #isAwaited(): boolean {
    return this.#peers.members.live().some(isCapable);
  }

  #look(): void {
    this.#silences = this.#hasHeard || !this.#isAwaited ? 0 : this.#silences + 1;
    this.#hasHeard = false;
    if (this.#silences < SILENCES) return;
    this.#silences = 0;
    this.#log.warn(UNREACHED_WARNING, { address: formatHostPort(this.#peers.self.address) });
  }
}
