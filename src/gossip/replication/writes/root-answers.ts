import type { Member } from '../../peers/member.js';
import type { Clock } from '../../ports/ports.js';
import type { PutMessage } from '../../wire/message.js';
import type { Remark } from '../../wire/remarks.js';
import type { Witness } from '../../wire/voter-list.js';
import type { AckWaiter } from './outgoing-write.js';
import type { PendingWrite } from './pending-write.js';
import type { Spreader } from './spreader.js';

/** How often to ask the full roots again while another root forwards the write to them, and the delay in between. */
const MAX_REPEATS = 5;
const REPEAT_MS = 100;

/**
 * Sends a non-voting volunteer's write to the roots, and finds out whether they have room for it. No other node gets the
 * write before that, so a refusal leaves no copy behind.
 *
 * If only some roots have room, one of them forwards the write. The others then store it in their reserve, as they would
 * if the client had written to that root.
 */
export class RootAnswers implements AckWaiter {
  readonly #clock: Clock;
  readonly #spreader: Pick<Spreader, 'sendNow' | 'relayThrough'>;
  readonly #message: PutMessage;
  readonly #pending: PendingWrite;
  readonly #roots: readonly Member[];
  #open = 0;
  #full: Member[] = [];
  #holder: Member | undefined;
  #repeats = 0;

  constructor(
    clock: Clock,
    spreader: Pick<Spreader, 'sendNow' | 'relayThrough'>,
    message: PutMessage,
    pending: PendingWrite,
    roots: readonly Member[],
  ) {
    this.#clock = clock;
    this.#spreader = spreader;
    this.#message = message;
    this.#pending = pending;
    this.#roots = roots;
  }

  get isWaiting(): boolean {
    return this.#pending.isWaiting;
  }

  /** Whether all roots have refused the write for lack of room. A silent root may have stored it. */
  get isRefused(): boolean {
    return this.#full.length === this.#roots.length;
  }

  send(roots: readonly Member[] = this.#roots): void {
    [this.#open, this.#full] = [roots.length, []];
    this.#spreader.sendNow({ message: this.#message, waiter: this }, roots);
  }

  settled(member: Member, isTaken: boolean, remark?: Remark, witness?: Witness): void {
    if (isTaken) this.#holder ??= member;
    // Only an answer has a witness.
    if (!isTaken && witness !== undefined) this.#full.push(member);
    else this.#pending.settled(member, isTaken, remark, witness);
    if (--this.#open > 0 || this.#full.length === 0 || !this.isWaiting) return;
    if (this.#holder === undefined || this.#repeats === MAX_REPEATS) return this.#pending.settle(false);
    if (this.#repeats++ === 0) this.#spreader.relayThrough(this.#holder, this.#message);
    this.#clock.setTimer(REPEAT_MS, () => this.isWaiting && this.send(this.#full));
  }
}
