import { holdsForMajority } from '../../basics/majority.js';
import { isLive, type Member } from '../../gossip/peers/member.js';
import { isAlive } from '../../gossip/peers/voter-table.js';
import type { Operation } from '../../wire/message.js';
import type { RunnableStep, StepResult } from '../operation-runner.js';
import { ASK_MS } from '../removal.js';
import type { MigrationParts } from './parts.js';
import { CatchUpProgress, sizeText } from './progress.js';
import { isBeforeCutover, MIGRATION, type MigrationPhase, type MigrationRecord, PHASES, STEPS } from './record.js';

/** Polling interval. */
const LOOK_MS = 200;
/** Interval between progress updates to all members. */
const TELL_MS = 1000;
/** Timeout for checking whether the source is up. */
const CONFIRM_MS = 1000;
/** Time for operation updates to reach all members. */
const NEWS_MS = 5000;
/** How long the source may keep declining before the migration is aborted. */
const PATIENCE_MS = 10_000;

const OBJECTIONS = {
  declined: 'the source declined: it is in another migration or cannot write its record; see its log',
  gone: 'the source and most other nodes are down',
} as const;

const CANCELLED: StepResult = { state: 'failed', detail: 'cancelled' };

type Tell = Parameters<RunnableStep['run']>[0];
type Effects = Readonly<Record<MigrationPhase, (tell: Tell) => Promise<StepResult>>>;

/**
 * The target's side of a migration, which drives the process. Each phase is one operation step: it persists the record,
 * then applies the phase's effect. If a step fails or the migration is cancelled, the earlier phases are rolled back.
 */
export class MigrationTarget {
  readonly #parts: MigrationParts;
  readonly #effects: Effects;
  #record: MigrationRecord;
  #isCancelled = false;
  /** Set if other nodes aborted the migration while this node was down. */
  #isGivenUp = false;

  constructor(parts: MigrationParts, record: MigrationRecord) {
    this.#parts = parts;
    this.#record = record;
    this.#effects = {
      AddLearner: () => this.#addLearner(),
      CatchUp: (tell) => this.#catchUp(tell),
      PromoteLearner: () => this.#promote(),
      LeadershipTransfer: () => this.#takeOver(),
      Cutover: (tell) => this.#cutOver(tell),
      Complete: () => Promise.resolve({ state: 'done', detail: 'the new node has replaced the source' }),
    };
  }

  get record(): MigrationRecord {
    return this.#record;
  }

  /** The remaining steps, starting at the record's phase. */
  get steps(): readonly RunnableStep[] {
    return PHASES.slice(PHASES.indexOf(this.#record.phase)).map((phase) => ({
      name: STEPS[phase],
      isVital: true,
      run: (tell) => this.#enter(phase, tell),
    }));
  }

  /** Requests cancellation. Returns false if it is too late. */
  cancel(): boolean {
    if (!isBeforeCutover(this.#record.phase)) return false;
    this.#isCancelled = true;
    return true;
  }

  /**
   * Called when other nodes have marked the migration as failed. The migration continues anyway if the source has
   * started to leave.
   */
  wasGivenUp(): void {
    this.#isGivenUp = true;
    this.cancel();
  }

  /** Writes the record before applying the effect, so that a restarted node knows what may already have happened. */
  async #enter(phase: MigrationPhase, tell: Tell): Promise<StepResult> {
    const { clock, memory, reached } = this.#parts;
    await reached(`before checkpoint ${phase}`);
    const record = { ...this.#record, phase, updatedMs: clock.wallMs() };
    const result = await this.#checked(record, await memory.write(record), tell);
    await reached(`after effect ${phase}`);
    if (result.state === 'failed') await this.#undo();
    return result;
  }

  async #checked(record: MigrationRecord, fault: string | undefined, tell: Tell): Promise<StepResult> {
    if (fault !== undefined) {
      if (record.phase !== 'Complete') return { state: 'failed', detail: fault };
      // The migration is complete, so delete the old record unless it stores a manager slot that this node took over.
      if (record.payload.heldSlot === undefined) await this.#parts.memory.forget();
    }
    // Check for cancellation before every phase, even the cutover, because the operator has already received a
    // confirmation.
    if (this.#isCancelled) return CANCELLED;
    this.#record = record;
    await this.#parts.reached(`after checkpoint ${record.phase}`);
    return this.#effects[record.phase](tell);
  }

  /** Rolls back the target's part. The source rolls back its own part when it sees the operation fail. */
  async #undo(): Promise<void> {
    const { cluster, healer, log, memory } = this.#parts;
    const { phase } = this.#record;
    // The cutover can only fail before the source has started it, so the slot goes back then too.
    if (PHASES.indexOf(phase) >= PHASES.indexOf('LeadershipTransfer')) healer?.giveUp();
    cluster.roster.become({ learner: undefined });
    log.warn('migration aborted', { move: this.#record.id, phase });
    await memory.forget();
  }

  /**
   * A target that is already caught up keeps counting towards quorums. Demoting it would only reduce the number of
   * copies.
   */
  async #addLearner(): Promise<StepResult> {
    const { cluster } = this.#parts;
    if (!this.#isResumed && cluster.state.now.hasCaughtUp) {
      return { state: 'skipped', detail: "the new node already has the enclave's data" };
    }
    cluster.roster.become({ learner: true });
    return { state: 'done', detail: 'the new node receives all writes but does not count towards quorums' };
  }

  /**
   * Waits until this node is in sync with another replica. Only anti-entropy sessions that start after this call count.
   */
  async #catchUp(tell: Tell): Promise<StepResult> {
    const { askNode, clock, cluster, store } = this.#parts;
    const sinceMs = clock.monotonicMs();
    const former = store.held;
    const wanted = (await askNode(this.#record.payload.source.address, ASK_MS))?.storage;
    const progress = new CatchUpProgress(clock, former, wanted);
    let toldMs = clock.monotonicMs();
    for (;;) {
      const { status } = cluster.repair;
      if (this.#isCancelled) return CANCELLED;
      const isEqual = status.kind === 'equal' && clock.monotonicMs() - status.ageMs > sinceMs;
      // After a restart, wait for operation updates: the migration may have been cancelled while this node was down.
      const hasNews = !this.#isResumed || clock.monotonicMs() - sinceMs >= NEWS_MS;
      const hasAllData = cluster.state.now.hasCaughtUp && (isEqual || status.kind === 'alone');
      if (hasNews && hasAllData) {
        const held = `${store.held.values} keys, ${sizeText(store.held.bytes)}`;
        return { state: 'done', detail: isEqual ? `${held}, in sync with ${status.memberId}` : held };
      }
      if (clock.monotonicMs() - toldMs >= TELL_MS) {
        toldMs = clock.monotonicMs();
        tell(progress.textOf(store.held));
      }
      cluster.repair.hurry();
      await clock.sleep(LOOK_MS);
    }
  }

  async #promote(): Promise<StepResult> {
    this.#parts.cluster.roster.become({ learner: undefined });
    return { state: 'done', detail: 'the new node counts towards quorums' };
  }

  /** Takes over the source's manager slot, if any. This also commits the source to this migration. */
  async #takeOver(): Promise<StepResult> {
    const { healer } = this.#parts;
    const held = this.#source?.extension?.heldSlot;
    const heldSlot = held?.slot ? held : this.#record.payload.heldSlot;
    this.#record = { ...this.#record, payload: { ...this.#record.payload, ...(heldSlot && { heldSlot }) } };
    const fault = await this.#parts.memory.write(this.#record);
    if (fault !== undefined) return { state: 'failed', detail: fault };
    const objection = await this.#decided();
    if (objection !== undefined) return { state: 'failed', detail: objection };
    if (heldSlot === undefined) return { state: 'skipped', detail: 'the source is not a manager' };
    healer?.takeOver(heldSlot);
    return { state: 'done', detail: `the new node is L${heldSlot.slot} of ${heldSlot.group}` };
  }

  /** Waits for the go-ahead to continue the migration. Returns the reason if the migration must be aborted. */
  async #decided(): Promise<string | undefined> {
    const { abortAfterMs, clock } = this.#parts;
    const patienceMs = { declined: PATIENCE_MS, gone: abortAfterMs };
    const beganMs = clock.monotonicMs();
    for (;;) {
      const answer = await this.#askSource('give-seat');
      if (answer === 'done') return undefined;
      if (this.#isCancelled) return CANCELLED.detail;
      if (answer === 'gone') {
        // Updates about competing migrations may still be in flight, especially after a restart.
        await clock.sleep(NEWS_MS);
        if (this.#isSecond()) return 'another node is replacing the same source';
        if (this.#hasMajority()) return undefined;
      }
      if (clock.monotonicMs() - beganMs > patienceMs[answer]) return OBJECTIONS[answer];
      await clock.sleep(LOOK_MS);
    }
  }

  /** Waits until the source has left or is down. Fails if the source keeps declining. */
  async #cutOver(tell: Tell): Promise<StepResult> {
    const { abortAfterMs, clock, cluster } = this.#parts;
    // After a restart, this node must first rejoin and catch up.
    await cluster.state.until(({ hasCaughtUp }) => hasCaughtUp);
    const beganMs = clock.monotonicMs();
    let told = '';
    for (;;) {
      const answer = await this.#askSource('cut-over');
      const member = this.#source;
      if (member?.saidGoodbye) return { state: 'done', detail: 'the source handed off its data and left' };
      if (answer === 'gone') return { state: 'skipped', detail: 'the source is down; the other nodes have its data' };
      const waitedMs = clock.monotonicMs() - beganMs;
      const isLate = this.#isGivenUp || waitedMs > abortAfterMs;
      if (answer === 'declined' && isLate) return { state: 'failed', detail: 'the source declined to leave' };
      const news = answer === 'declined' && waitedMs > PATIENCE_MS ? 'the source is still declining; see its log' : '';
      if (news !== told) tell(news);
      told = news;
      await clock.sleep(5 * LOOK_MS);
    }
  }

  get #isResumed(): boolean {
    return this.#record.attempt > 1;
  }

  get #source(): Member | undefined {
    return this.#parts.cluster.members.get(this.#record.payload.source.id);
  }

  async #askSource(ask: 'give-seat' | 'cut-over'): Promise<'done' | 'declined' | 'gone'> {
    const { cluster } = this.#parts;
    const { id, payload } = this.#record;
    const source = this.#source;
    if (source === undefined || !isLive(source)) return 'gone';
    const { kind } = await cluster.notices.askMigration(source, ask, id, payload.source.id);
    if (kind === 'ok') return 'done';
    if (kind === 'rejected') return 'declined';
    const { presence } = await cluster.presence.find(source, CONFIRM_MS);
    return presence === 'unavailable' ? 'gone' : 'declined';
  }

  /**
   * Whether a majority of the enclave is alive. If not, the source may be running on the other side of a partition, and
   * another node may have replaced it there.
   */
  #hasMajority(): boolean {
    const { cluster, self } = this.#parts;
    return holdsForMajority(cluster.voterTable.nodesIn(self.enclave), isAlive);
  }

  /**
   * Whether another migration of the same source takes priority over this one. The source is down, so it can't decide.
   * A migration that has reached the cutover wins. Otherwise, the lower id wins.
   */
  #isSecond(): boolean {
    const { cluster } = this.#parts;
    const { id, payload } = this.#record;
    const rivals = cluster.operations
      .all()
      .filter((other) => other.kind === MIGRATION && other.target === payload.source.id && other.id !== id);
    const isAhead = ({ state, steps }: Operation) =>
      state === 'done' || steps.some(({ name }) => name === STEPS.Cutover);
    return rivals.some((rival) => rival.state !== 'failed' && (isAhead(rival) || rival.id < id));
  }
}
