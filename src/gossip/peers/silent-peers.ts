import { EventQueue } from '../ports/event-queue.js';
import type { Clock, Ports } from '../ports/ports.js';
import type { ReplicaOutcome, SendOutcome } from '../ports/transport.js';
import type { Member } from './member.js';

/** A shorter timeout says too little about the peer. */
const MIN_TIMEOUT_MS = 1000;
/** By this time the failure detector has taken over. In a large cluster, we may not ask the peer again for minutes. */
export const SILENCE_LASTS_MS = 10_000;

/**
 * Knows which members have stopped answering this node, long before the failure detector is sure.
 *
 * Say a firewall cuts A off from B and C. A's votes time out after a second, so B and C are silent. A then tells its
 * clients and children to use another node. That is only advice: silence evicts nobody, and changes no quorum.
 */
export class SilentPeers {
  /** Fires when a member goes silent, or answers again. */
  readonly changes: EventQueue<void>;
  readonly #clock: Clock;
  /** Monotonic times. The entries go with their members. */
  readonly #answeredMs = new WeakMap<Member, number>();
  readonly #timedOutMs = new WeakMap<Member, number>();
  #lastTimeoutMs: number | undefined;

  constructor({ clock, log }: Pick<Ports, 'clock' | 'log'>) {
    this.#clock = clock;
    this.changes = new EventQueue(log, 'silent peers');
  }

  /** A quick check for hot paths. If it is false, no member is silent. */
  get mayHaveAny(): boolean {
    return this.#isRecent(this.#lastTimeoutMs);
  }

  has(member: Member): boolean {
    return this.#isRecent(this.#timedOutMs.get(member));
  }

  /** Records the outcome of a request that was sent at the monotonic time `sentMs`. */
  record(member: Member, { kind }: SendOutcome | ReplicaOutcome, sentMs: number, timeoutMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    if (kind === 'ok' || kind === 'busy') {
      this.#answeredMs.set(member, nowMs);
      if (this.#timedOutMs.delete(member)) this.changes.add();
    }
    if (kind !== 'timeout' || timeoutMs < MIN_TIMEOUT_MS) return;
    // If the timeout fired late, this process was paused, and the answer may be waiting in the socket.
    const wasPaused = nowMs - sentMs > 1.25 * timeoutMs;
    if (wasPaused || (this.#answeredMs.get(member) ?? Number.NEGATIVE_INFINITY) > sentMs) return;
    const isNew = !this.has(member);
    this.#timedOutMs.set(member, nowMs);
    this.#lastTimeoutMs = nowMs;
    if (isNew) this.changes.add();
  }

  #isRecent(atMs: number | undefined): boolean {
    return atMs !== undefined && this.#clock.monotonicMs() - atMs < SILENCE_LASTS_MS;
  }
}
