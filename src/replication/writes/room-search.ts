import type { Member } from '../../gossip/peers/member.js';
import type { LossWarning } from '../../wire/loss-warnings.js';
import type { Witness } from '../../wire/voter-list.js';
import type { AckWaiter } from '../outgoing-write.js';

/** `unknown` means that no member has taken the write, but one that didn't answer may have stored it. */
export type OnRoom = (room: 'found' | 'full' | 'unknown') => void;

/** Waits until one of the members that were asked takes a write, or until each send has ended. */
export class RoomSearch implements AckWaiter {
  isWaiting = true;
  readonly #done: OnRoom;
  /** The number of sends without a result. */
  #open = 0;
  #haveAllAnswered = true;

  constructor(done: OnRoom) {
    this.#done = done;
  }

  queued(count: number): void {
    this.#open += count;
  }

  settled(_member: Member, isTaken: boolean, _lossWarning?: LossWarning, witness?: Witness): void {
    this.#open--;
    // Only an answer has a witness.
    this.#haveAllAnswered &&= witness !== undefined;
    if (!this.isWaiting || (!isTaken && this.#open > 0)) return;
    this.isWaiting = false;
    if (isTaken) this.#done('found');
    else this.#done(this.#haveAllAnswered ? 'full' : 'unknown');
  }
}
