import { isLive } from '../../gossip/membership/member.js';
import type { MoveAsk } from '../../gossip/wire/message.js';
import { handedOver } from '../healing/managers.js';
import type { MoveParts } from './moves.js';
import type { MoveNode, MoveRecord } from './record.js';

/** How long the source sends clients to the target before it leaves, in milliseconds. */
export const GRACE_MS = 6000;

/** A move, as the node takes part in it whose place is taken. */
export class SourceMove {
  readonly #parts: MoveParts;
  #record: MoveRecord;
  /** Whether the record says so on disk. */
  #written: MoveRecord['phase'] | undefined;
  /** Whether this node has its place again. */
  isOver = false;
  #isWriting = false;
  /** What keeps the record from being written. */
  #fault: string | undefined;
  #isLeaving = false;

  constructor(parts: MoveParts, record: MoveRecord) {
    this.#parts = parts;
    this.#record = record;
  }

  get id(): string {
    return this.#record.id;
  }

  /** Whether the place is taken: it does not come back. */
  get isForward(): boolean {
    return this.#isLeaving;
  }

  get target(): MoveNode {
    return this.#record.payload.target;
  }

  /** Goes on after a restart with what the record says. */
  resume(): void {
    this.#written = this.#record.phase;
    this.#apply();
  }

  /** Whether it is done. The record comes first: until it is written, the target has to ask again. */
  does(ask: Extract<MoveAsk, 'give-seat' | 'cut-over'>): boolean {
    const phase = ask === 'give-seat' ? 'LeadershipTransfer' : 'Cutover';
    if (this.#written === phase || this.#written === 'Cutover') return true;
    if (!this.#isWriting) void this.#enter(phase);
    return false;
  }

  /** The move has failed before its place was taken: it takes back what it has given. */
  restore(): void {
    const { healer, log, memory } = this.#parts;
    const { seat } = this.#record.payload;
    this.isOver = true;
    log.warn('the move of this node was given up: it keeps its place', { move: this.id });
    // The target may still be thought to hold it.
    if (seat !== undefined) healer?.takeOver(handedOver(seat));
    void memory.forget();
  }

  /** Where the target does not come back, or nobody knows of the move any more, it is over. */
  #await(): void {
    const { abortAfterMs, clock, gossip } = this.#parts;
    clock.setTimer(abortAfterMs, () => {
      if (this.isOver || this.#isLeaving) return;
      const target = gossip.members.get(this.target.id);
      const isUnderWay = gossip.tasks.get(this.id)?.state === 'running';
      if (isUnderWay && target !== undefined && isLive(target)) this.#await();
      else this.restore();
    });
  }

  async #enter(phase: MoveRecord['phase']): Promise<void> {
    const { clock, log, memory, reached, self } = this.#parts;
    this.#isWriting = true;
    const payload = { ...this.#record.payload, ...(self.seat?.place && { seat: self.seat }) };
    const record = { ...this.#record, phase, payload, updatedMs: clock.wallMs() };
    await reached(`source before checkpoint ${phase}`);
    const fault = await memory.write(record);
    // The target asks again and again.
    if (fault !== undefined && fault !== this.#fault) {
      log.error('a move of this node does not go on', { move: this.id, reason: fault });
    }
    this.#fault = fault;
    if (fault === undefined) {
      await reached(`source after checkpoint ${phase}`);
      this.#record = record;
      this.#apply();
      await reached(`source after effect ${phase}`);
      this.#written = phase;
    }
    this.#isWriting = false;
  }

  #apply(): void {
    const { gossip, healer, clock, log, stop } = this.#parts;
    healer?.giveUp();
    if (this.#record.phase !== 'Cutover') return this.#await();
    if (this.#isLeaving) return;
    this.#isLeaving = true;
    gossip.serving.moved(this.target.address);
    const by = this.target.id;
    log.warn('another node has taken the place of this one, which ends: it may join anew when it is started again', {
      by,
    });
    gossip.become({ learner: true });
    clock.setTimer(GRACE_MS, () => void this.#parts.memory.forget().then(() => stop(`${by} has taken its place`)));
  }
}
