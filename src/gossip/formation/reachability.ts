import { sameHostPort } from '../../basics/address.js';
import { resolvable } from '../../basics/promises.js';
import type { Clock, Ports } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { Message, PingMessage } from '../../wire/message.js';
import { isAvailable } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';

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

/** A PING without an address proves nothing for at most this long after the start. */
export const YOUNG_MS = 30_000;

/**
 * Why a node can't be a member.
 *
 * - `inbound`: other nodes can't dial it.
 * - `outbound`: it reaches a seed, but can't dial the addresses that the members advertise.
 */
export type Obstacle = 'inbound' | 'outbound';

export interface ReachabilityOptions {
  /** Whether seeds are asked to dial this node back (`--inbound auto`). */
  readonly isChecked: boolean;
  /** Whether a host is on another machine. */
  readonly isElsewhere: (host: string) => boolean;
  /** Whether this node has met a seed or a former member, or needs neither any more. */
  readonly hasMetSeed: () => boolean;
  /** Called whenever this node turns out to be unfit to be a member. */
  readonly onUndialable: () => void;
}

/**
 * Records whether other nodes can connect to this one. A seed tests this by connecting back to the joining node (a
 * dial-back). One successful dial-back or PING to this node's address is proof. A negative result ends the node's
 * membership, so it requires several failures. `AddressWatch` takes over after this first check.
 */
export class Reachability {
  /** Called when a peer reaches this node, before that is recorded. */
  beforeReached: (() => void) | undefined;
  readonly isChecked: boolean;
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #options: ReachabilityOptions;
  readonly #decided = resolvable();
  #verdict: 'open' | 'dialable' | Obstacle;
  #failures = 0;
  #firstFailureMs = 0;
  /** Who has reached this node at its current address. */
  #reachedFrom: 'nowhere' | 'here' | 'elsewhere' = 'nowhere';
  #reachedMs = Number.NEGATIVE_INFINITY;
  /** Until this monotonic time, a PING without an address proves nothing. Only a new process has this doubt. */
  #doubtUntilMs: number;

  constructor({ clock }: Ports, peers: Peers, options: ReachabilityOptions) {
    this.#options = options;
    this.isChecked = options.isChecked;
    this.#clock = clock;
    this.#peers = peers;
    this.#doubtUntilMs = clock.monotonicMs() + YOUNG_MS;
    this.#verdict = this.isChecked ? 'open' : 'dialable';
  }

  /** Whether the first check is still undecided. */
  get isOpen(): boolean {
    return this.#verdict === 'open';
  }

  get obstacle(): Obstacle | undefined {
    return this.#verdict === 'open' || this.#verdict === 'dialable' ? undefined : this.#verdict;
  }

  get isUndialable(): boolean {
    return this.obstacle !== undefined;
  }

  get wasReached(): boolean {
    return this.#reachedFrom !== 'nowhere';
  }

  get wasReachedFromElsewhere(): boolean {
    return this.#reachedFrom === 'elsewhere';
  }

  /** The monotonic time at which a peer last reached this node at its advertised address. */
  get reachedMs(): number {
    return this.#reachedMs;
  }

  /** Whether this node should be receiving messages. Members that run repram-node probe each other regularly. */
  get isAwaited(): boolean {
    return this.#peers.members.live().some(isAvailable);
  }

  /** Whether there are members that should be contacting this node, but none ever has. */
  get isUnreached(): boolean {
    return !this.wasReached && this.isAwaited;
  }

  /** Resolves immediately if no dial-back has failed. Otherwise waits up to `LONGEST_DOUBT_MS` for the result. */
  async settled(): Promise<void> {
    if (this.isOpen && this.#failures > 0) await within(this.#clock, this.#decided.promise, LONGEST_DOUBT_MS);
  }

  /** @param isTested true if a seed has connected back to this node, false if it assumes that this node is reachable */
  dialled(isTested: boolean): void {
    if (isTested) this.reached(undefined);
    if (this.isOpen) this.#conclude('dialable');
  }

  /** Called when a peer has reached this node at its address. `from` is that peer's host, if it is known. */
  reached(from: string | undefined): void {
    this.beforeReached?.();
    this.#reachedMs = this.#clock.monotonicMs();
    if (this.#reachedFrom !== 'elsewhere')
      this.#reachedFrom = from !== undefined && this.#options.isElsewhere(from) ? 'elsewhere' : 'here';
    this.review();
  }

  /** Ends the first check if possible. A node that has joined this one doesn't prove that the seeds can dial it too. */
  review(): void {
    if (this.isOpen && this.wasReached && this.#options.hasMetSeed()) this.#conclude('dialable');
  }

  /**
   * Called for each message from another node. Only a PING to this node's address proves that the address works. Other
   * messages may be meant for a previous process, which listened on the same port but had another `--address`.
   */
  heard(message: Message): void {
    if (message.type !== 'PING' || !this.#isToOwnAddress(message)) return;
    this.reached(message.nodeInfo?.address);
    if (this.isOpen && this.#isFromSeedOrCluster(message)) this.#conclude('dialable');
  }

  /** A dial-back has no `nodeInfo`. If its sender isn't a member, it is a seed that this node has asked to join. */
  #isFromSeedOrCluster({ from, nodeInfo, dialed }: PingMessage): boolean {
    if (nodeInfo === undefined) return dialed !== undefined && this.#peers.members.get(from) === undefined;
    return nodeInfo.extension !== undefined && !nodeInfo.extension.seeking;
  }

  #isToOwnAddress({ dialed }: PingMessage): boolean {
    if (dialed !== undefined) return sameHostPort(dialed, this.#peers.self.address);
    if (this.wasReached) return true;
    const nowMs = this.#clock.monotonicMs();
    this.#doubtUntilMs = Math.min(this.#doubtUntilMs, nowMs + OLD_ADDRESS_MS);
    return nowMs >= this.#doubtUntilMs;
  }

  /** Called when a seed could not dial this node. */
  failed(): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#failures === 0) this.#firstFailureMs = nowMs;
    this.#failures++;
    const isCertain = this.#failures >= FAILED_DIAL_BACKS && nowMs - this.#firstFailureMs >= LEAST_DOUBT_MS;
    if (isCertain && this.isOpen) this.#conclude('inbound');
  }

  /** Called when this node has a new address, about which nothing is known yet. */
  moved(): void {
    this.#failures = 0;
    this.#reachedFrom = 'nowhere';
  }

  giveUp(obstacle: Obstacle): void {
    this.#conclude(obstacle);
  }

  /** Called when a node that has attached can be a member after all. */
  recover(): void {
    this.#conclude('dialable');
  }

  #conclude(verdict: 'dialable' | Obstacle): void {
    this.#verdict = verdict;
    this.#decided.resolve();
    if (this.isUndialable) this.#options.onUndialable();
  }
}
