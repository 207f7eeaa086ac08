import { isLive } from '../../gossip/peers/member.js';
import type { MigrationAsk } from '../../wire/message.js';
import { handedOver } from '../healing/managers.js';
import type { MigrationParts } from './parts.js';
import type { MigrationNode, MigrationRecord } from './record.js';

/** How long the source redirects clients to the target before it leaves. */
export const GRACE_MS = 6000;
/** Delay between attempts to hand on the vote of a voter. */
const VOTE_AGAIN_MS = 1000;

/**
 * The source's side of a migration. At the target's request, it releases its manager slot and then leaves, persisting
 * each phase first. If the migration fails before the cutover, it takes the slot back.
 */
export class MigrationSource {
  readonly #parts: MigrationParts;
  #record: MigrationRecord;
  /** The last phase that was persisted and applied. */
  #written: MigrationRecord['phase'] | undefined;
  /** Whether the migration was aborted and this node has resumed its role. */
  isOver = false;
  #isWriting = false;
  /** The last write error, if any. */
  #fault: string | undefined;
  /** Whether the cutover has started, so the migration can't be rolled back. */
  isForward = false;

  constructor(parts: MigrationParts, record: MigrationRecord) {
    this.#parts = parts;
    this.#record = record;
  }

  get id(): string {
    return this.#record.id;
  }

  get target(): MigrationNode {
    return this.#record.payload.target;
  }

  /** Resumes the recorded phase after a restart. */
  resume(): void {
    this.#written = this.#record.phase;
    this.#apply();
  }

  /** Starts the requested phase and returns whether it is done. The target must poll until the record is written. */
  does(ask: Extract<MigrationAsk, 'give-seat' | 'cut-over'>): boolean {
    const phase = ask === 'give-seat' ? 'LeadershipTransfer' : 'Cutover';
    if (this.#written === phase || this.#written === 'Cutover') return true;
    if (!this.#isWriting) void this.#enter(phase);
    return false;
  }

  /** Rolls back after the migration failed before the cutover. */
  restore(): void {
    const { healer, log, memory } = this.#parts;
    const { heldSlot } = this.#record.payload;
    this.isOver = true;
    log.warn('migration aborted; this node stays in the cluster', { move: this.id });
    // Other nodes may still think that the target holds the slot.
    if (heldSlot !== undefined) healer?.takeOver(handedOver(heldSlot));
    void memory.forget();
  }

  /** Rolls back if the target stays down or the operation stops running. Checks every `abortAfterMs`. */
  #await(): void {
    const { abortAfterMs, clock, cluster } = this.#parts;
    clock.setTimer(abortAfterMs, () => {
      if (this.isOver || this.isForward) return;
      const target = cluster.members.get(this.target.id);
      const isUnderWay = cluster.operations.get(this.id)?.state === 'running';
      if (isUnderWay && target !== undefined && isLive(target)) this.#await();
      else this.restore();
    });
  }

  async #enter(phase: MigrationRecord['phase']): Promise<void> {
    const { clock, log, memory, reached, self } = this.#parts;
    this.#isWriting = true;
    const payload = { ...this.#record.payload, ...(self.heldSlot?.slot && { heldSlot: self.heldSlot }) };
    const record = { ...this.#record, phase, payload, updatedMs: clock.wallMs() };
    await reached(`source before checkpoint ${phase}`);
    const fault = await memory.write(record);
    // The target keeps retrying, so log each error only once.
    if (fault !== undefined && fault !== this.#fault) {
      log.error('cannot continue the migration that replaces this node', { move: this.id, reason: fault });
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
    const { cluster, healer, clock, log } = this.#parts;
    healer?.giveUp();
    if (this.#record.phase !== 'Cutover') return this.#await();
    if (this.isForward) return;
    this.isForward = true;
    cluster.state.apply({ kind: 'moved', successor: this.target.address });
    const by = this.target.id;
    log.warn('this node was replaced and is stopping; it can rejoin after a restart', { by });
    const grace = new AbortController();
    const handing = this.#handOnVote(grace.signal);
    clock.setTimer(GRACE_MS, () => {
      grace.abort();
      void handing.then(() => this.#stopOnceSpare());
    });
  }

  /** The migration finishes even if this node crashes now, so the others must soon have a majority without it. */
  async #handOnVote(signal: AbortSignal): Promise<void> {
    const { clock, cluster } = this.#parts;
    while (!signal.aborted && !cluster.state.now.isDraining) {
      // A node that is leaving would hold up the first list.
      if (cluster.listChanger.list !== undefined && (await cluster.listChanger.giveUpVote(signal, () => true))) return;
      await clock.sleep(VOTE_AGAIN_MS, signal);
    }
  }

  /**
   * Delays the shutdown while the other voters need this node's vote, because nobody restarts a replaced node. If they have
   * lost their majority, it may also have the only copy of the values, so the wait has no limit.
   */
  async #stopOnceSpare(): Promise<void> {
    const { cluster, clock, log, memory, stop } = this.#parts;
    const { signal } = new AbortController();
    for (let attempts = 0; !cluster.state.now.isDraining; attempts++) {
      if (await cluster.listChanger.giveUpVote(signal, () => cluster.state.now.majority === 'held')) break;
      if (attempts === 0)
        log.warn('this node was replaced, but keeps running until the other voters can do without it');
      await clock.sleep(VOTE_AGAIN_MS);
    }
    await memory.forget();
    stop(`replaced by ${this.target.id}`);
  }
}
