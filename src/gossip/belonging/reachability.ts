import { formatHostPort, sameHostPort } from '../basics/address.js';
import { isAvailableFor } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { Clock, Log, Ports } from '../ports/ports.js';
import { Ticker, within } from '../ports/timers.js';
import type { Message, PingMessage } from '../wire/message.js';

/** A node counts as unreachable after this many failed dial-backs, if no PING has arrived in the meantime. */
export const FAILED_DIAL_BACKS = 3;
/** Minimum time between the first and the last failed dial-back before the node counts as unreachable. */
export const LEAST_DOUBT_MS = 2000;
/**
 * How long other nodes may go on dialing the previous process's address after they first contact this one. Until then,
 * a PING that doesn't name the dialed address proves nothing.
 */
export const OLD_ADDRESS_MS = 2000;
/** Delay before retrying a failed dial-back. */
export const DIAL_AGAIN_MS = 500;
/**
 * Maximum time that reads and writes wait for the reachability check, which never finishes if the seed stops answering.
 */
export const LONGEST_DOUBT_MS = 6000;

/**
 * Minimum interval between checks for incoming messages. The interval also spans at least `SILENT_PERIODS` probe
 * periods.
 */
export const LOOK_MS = 30_000;
const SILENT_PERIODS = 15;
/**
 * A warning is logged after this many checks in a row find no incoming messages. One check isn't enough, because the
 * process may have been paused.
 */
const SILENCES = 2;

export const UNREACHED_WARNING =
  'other nodes cannot reach this node and consider it dead; check --address and make sure the port is open';

export interface ReachabilityOptions {
  /** Whether seeds are asked to dial this node back (`--inbound auto`). */
  readonly isChecked: boolean;
  /** The time between two probes. */
  readonly periodMs: number;
  /** Called at most once, if the check finds that no other node can dial this one. */
  readonly onUndialable: () => void;
}

/**
 * Determines whether other nodes can connect to this one. A seed tests this by connecting back to the joining node (a
 * dial-back). One successful dial-back or PING to this node's address is proof. A negative result is final and ends
 * the node's membership, so it requires several failures.
 *
 * After the check, this class warns if other nodes answer this node but never contact it. Such a node has been evicted,
 * and wouldn't find out otherwise, because dead members get no updates.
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
  /** Until this monotonic time, a PING without an address proves nothing. Only a new process has this doubt. */
  #doubtUntilMs: number;
  #hasHeard = false;
  #silences = 0;

  constructor({ clock, log }: Ports, peers: Peers, { isChecked, periodMs, onUndialable }: ReachabilityOptions) {
    this.#clock = clock;
    this.#log = log;
    this.#peers = peers;
    this.#doubtUntilMs = clock.monotonicMs() + LOOK_MS;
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

  /** Whether the check is still undecided. */
  get isOpen(): boolean {
    return this.#isDialable === undefined;
  }

  get isUndialable(): boolean {
    return this.#isDialable === false;
  }

  /** Whether there are members that should be contacting this node, but none ever has. */
  get isUnreached(): boolean {
    return !this.#wasReached && this.#isAwaited;
  }

  /** Resolves immediately if no dial-back has failed. Otherwise waits up to `LONGEST_DOUBT_MS` for the result. */
  async settled(): Promise<void> {
    if (this.isOpen && this.#failures > 0) await within(this.#clock, this.#decided, LONGEST_DOUBT_MS);
  }

  /** @param isTested true if a seed has connected back to this node, false if it assumes that this node is reachable */
  dialled(isTested: boolean): void {
    this.#wasReached ||= isTested;
    this.#conclude(true);
  }

  /**
   * Called for each message from another node. Only a PING to this node's address proves that the address works. Other
   * messages may be meant for a previous process, which listened on the same port but had another `--address`.
   */
  heard(message: Message): void {
    this.#hasHeard = true;
    if (!this.#wasReached && message.type === 'PING' && this.#isToOwnAddress(message)) this.dialled(true);
  }

  #isToOwnAddress({ dialed }: PingMessage): boolean {
    if (dialed !== undefined) return sameHostPort(dialed, this.#peers.self.address);
    const nowMs = this.#clock.monotonicMs();
    this.#doubtUntilMs = Math.min(this.#doubtUntilMs, nowMs + OLD_ADDRESS_MS);
    return nowMs >= this.#doubtUntilMs;
  }

  /** Called when a seed could not dial this node. */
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

  /** Whether this node should be receiving messages. Members that run repram-node probe each other regularly. */
  get #isAwaited(): boolean {
    return this.#peers.members.live().some((member) => isAvailableFor(member, 'membership'));
  }

  #look(): void {
    this.#silences = this.#hasHeard || !this.#isAwaited ? 0 : this.#silences + 1;
    this.#hasHeard = false;
    if (this.#silences < SILENCES) return;
    this.#silences = 0;
    this.#log.warn(UNREACHED_WARNING, { address: formatHostPort(this.#peers.self.address) });
  }
}
