import { MAX_REPLICA_ITEMS } from '../../basics/limits.js';
import { isAvailable, isOurs, type Member } from '../../gossip/peers/member.js';
import { FULL_FAN_OUT } from '../../gossip/peers/quorum.js';
import { sample } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import { GIVE_UP_MS } from '../../replication/repair/catch-up.js';
import type { CopyOutcome } from '../../replication/repair/repair.js';
import type { QuestionOf, ReplicaReply } from '../../wire/requests.js';
import { type Cover, isIn, type Voter, type VoterList } from '../../wire/voter-list.js';
import { type BlockedKey, type Scope, VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { Blocks } from '../memory/blocks.js';
import type { VoterParts } from './voter-parts.js';

/** How long a node may take to meet all voters again after a partition. */
const TURNING_UP_MS = 10_000;

/** An answer that is older than this is discarded. */
const LATE_MS = 2 * VOTE_TIMEOUT_MS;

/** What a member said when it was asked for its past decisions. */
export interface VoteHistory {
  /** The process that answered. */
  readonly instance: string;
  /** The keys whose decisions the member couldn't pass on. `undefined` if it passed on nothing. */
  readonly blocks: Blocks | undefined;
  readonly scope?: Scope | undefined;
  readonly isIntact?: boolean | undefined;
  /** `undefined` if it doesn't have the values that were written under its list. */
  readonly cover: Cover | undefined;
  /** Number of decisions that were copied. */
  readonly records: number;
}

/** Returns one page of `blocks` for a learner, starting at `fromHash`. */
export function pageOfBlocks(blocks: Blocks, fromHash: number, nowMs: number): Omit<ReplicaReply<'learn'>, 'op'> {
  const blocked: BlockedKey[] = [];
  for (const [hash, untilMs] of blocks.keysAfter(nowMs, fromHash)) {
    if (blocked.push([hash, Math.ceil(untilMs - nowMs)]) === MAX_REPLICA_ITEMS) break;
  }
  return { blocked, waitMs: Math.max(0, Math.ceil(blocks.allMs - nowMs)) };
}

/** Copies past decisions and values from other members. The caller decides whom to ask. No method rejects. */
export class DecisionCopier {
  readonly #parts: VoterParts;
  /** How far this node has read in each process's records, keyed by instance. Pruned when the list changes. */
  readonly #positions = new Map<string, number>();
  /** The monotonic times of each process's latest run of failures, keyed by instance. Holds only recent runs. */
  readonly #failures = new Map<string, { readonly firstMs: number; readonly lastMs: number }>();

  constructor(parts: VoterParts) {
    this.#parts = parts;
    parts.peers.voterTable.changes.subscribe(() => this.#listChanged());
  }

  /**
   * Values are copied only after the catch-up, which would otherwise transfer them a second time. A stopping voter
   * never finishes its catch-up, but must still learn, or it couldn't vote for its replacement.
   */
  get mayCopyValues(): boolean {
    return this.#parts.peers.state.now.hasCaughtUp || this.isStopping;
  }

  /** Whether this node may lack values because it was full or unreachable. */
  get hasMissedWrites(): boolean {
    return this.#parts.peers.state.now.hasMissedWrites;
  }

  get isStopping(): boolean {
    return this.#parts.repair.isStopping;
  }

  /**
   * Records whether an attempt to learn from a member worked. After a failure, returns the monotonic time at which to
   * give up. Failures under earlier lists count too, so that an unreachable member delays this node only once.
   */
  attempted(member: Member, isDone: boolean): number | undefined {
    const instance = member.extension?.instance ?? '';
    if (isDone) return void this.#failures.delete(instance);
    this.#forgetOldFailures();
    const lastMs = this.#parts.clock.monotonicMs();
    const firstMs = this.#failures.get(instance)?.firstMs ?? lastMs;
    this.#failures.set(instance, { firstMs, lastMs });
    return firstMs + GIVE_UP_MS;
  }

  /**
   * Copies a member's decisions. The member adopts `list` first, so it adds none afterwards. Returns `undefined` if it
   * doesn't answer.
   *
   * @param isMerge true if the member voted under a rival list
   */
  async decisions(member: Member, list: VoterList, isMerge = false): Promise<VoteHistory | undefined> {
    const question = { op: 'learn', list, ...(isMerge && { isMerge }) } as const;
    // The blocks come first, because the member drops a block once it has learned the key's decision.
    const byKey = await this.#blocks(member, question);
    if (byKey === undefined) return undefined;
    const history = await this.#records(member, question);
    // The rival may have gone on deciding since the merge started.
    if (isMerge) this.markLoss();
    if (history === undefined || byKey === 'unknown') return history;
    return history.scope === byKey.scope ? { ...history, blocks: history.blocks?.and(byKey.blocks) } : undefined;
  }

  async #records(member: Member, question: QuestionOf<'learn'>): Promise<VoteHistory | undefined> {
    const { clock } = this.#parts;
    const instance = member.extension?.instance ?? '';
    for (let records = 0; ; ) {
      const position = this.#positions.get(instance);
      const answer = await this.#ask(member, { ...question, ...(position !== undefined && { position }) });
      if (answer === undefined) return undefined;
      const { page, waitMs = 0, scope, isIntact, cover } = answer;
      if (page === undefined) return { instance, blocks: undefined, cover: undefined, records };
      this.#parts.registers.learn(page.records, page.floor, page.lossMs);
      // Save the expiry times here too. The voters that saved them may all be replaced before the values expire.
      this.#parts.memory.covers(page.records);
      this.#positions.set(instance, page.next);
      records += page.records.length;
      if (!page.isLast) continue;
      const blocks = waitMs > 0 ? Blocks.of(clock.monotonicMs() + waitMs) : Blocks.NONE;
      return { instance, blocks, scope, isIntact, cover, records };
    }
  }

  /** Returns `unknown` if the member can't tell yet, and `undefined` if it doesn't answer. */
  async #blocks(
    member: Member,
    question: QuestionOf<'learn'>,
  ): Promise<{ readonly blocks: Blocks; readonly scope: Scope | undefined } | 'unknown' | undefined> {
    const keys = new Map<number, number>();
    let fromHash = 0;
    let allMs = Number.NEGATIVE_INFINITY;
    for (;;) {
      const answer = await this.#ask(member, { ...question, fromHash });
      if (answer?.blocked === undefined) return answer && 'unknown';
      const { blocked, waitMs = 0 } = answer;
      const nowMs = this.#parts.clock.monotonicMs();
      if (waitMs > 0) allMs = Math.max(allMs, nowMs + waitMs);
      for (const [hash, leftMs] of blocked) keys.set(hash, nowMs + leftMs);
      const [lastHash = -1] = blocked.at(-1) ?? [];
      if (blocked.length < MAX_REPLICA_ITEMS) return { blocks: Blocks.of(allMs, keys), scope: answer.scope };
      if (lastHash < fromHash) return undefined;
      fromHash = lastHash + 1;
    }
  }

  async #ask(member: Member, question: QuestionOf<'learn'>): Promise<ReplicaReply<'learn'> | undefined> {
    const instance = member.extension?.instance ?? '';
    const outcome = await this.#parts.client.ask<'learn'>(member, question, VOTE_TIMEOUT_MS);
    if (outcome.kind !== 'ok' || outcome.answer.instance !== instance) return undefined;
    // If this process was paused since the answer was sent, its values would expire that much too late.
    return this.#parts.clock.sinceMs(outcome.answer.clusterMs) > LATE_MS ? undefined : outcome.answer;
  }

  /** Records that this voter may lack receipts from before now. */
  markLoss(): void {
    this.#parts.registers.table.lossMs = this.#parts.clock.clusterMs();
  }

  /**
   * Records that the voters may have lost values, unless the `unreached` voters turn up. A node that returns from a
   * partition meets them one by one, and a needless era would let deleted values return.
   *
   * @returns false if those voters have turned up, or `signal` has aborted the wait
   */
  async markLostValues(unreached: readonly Voter[], signal: AbortSignal): Promise<boolean> {
    if (unreached.length > 0) {
      await this.#parts.clock.sleep(TURNING_UP_MS, signal);
      const running = new Set(this.#parts.peers.members.live().map(({ extension }) => extension?.instance));
      if (signal.aborted || unreached.every(({ instance }) => running.has(instance))) return false;
    }
    this.#parts.repair.purges.startEra();
    return true;
  }

  /** Copies the values that the process `instance` has and this node lacks. */
  values(member: Member, instance: string, signal: AbortSignal): Promise<CopyOutcome> {
    return this.#parts.repair.takeFrom(member, instance, signal);
  }

  /**
   * Copies values from whichever members answer, if no group of voters is sure to have them all. Returns `failed` if
   * a live member that may vote didn't answer.
   */
  async valuesFromAll(list: VoterList, signal: AbortSignal): Promise<CopyOutcome> {
    const { members } = this.#parts.peers;
    const peers = members.enclavePeers().filter(isAvailable);
    let isPartial = false;
    let hasFailed = members.votingPeers().some((member) => isOurs(member) && !peers.includes(member));
    const copy = async (member: Member): Promise<void> => {
      // Once the member knows the list, it acknowledges no more writes under an earlier one.
      const outcome = await this.#parts.client.ask(member, { op: 'voters', list, gone: [] }, VOTE_TIMEOUT_MS);
      const copied = outcome.kind === 'ok' ? await this.values(member, outcome.answer.instance, signal) : 'failed';
      isPartial ||= copied === 'partial';
      hasFailed ||= copied === 'failed' && !member.isNonVoting;
    };
    const voting = peers.filter(({ isNonVoting }) => !isNonVoting);
    await Promise.all(sample(this.#parts.rng, voting, FULL_FAN_OUT).map(copy));
    // The volunteers come last, because they may have cut their copies short. A slow one can't stop a root.
    const volunteers = peers.filter(({ isNonVoting }) => isNonVoting);
    const copies = sample(this.#parts.rng, volunteers, FULL_FAN_OUT).map(copy);
    if (copies.length > 0) await within(this.#parts.clock, Promise.all(copies), GIVE_UP_MS);
    if (isPartial) return 'partial';
    return hasFailed ? 'failed' : 'copied';
  }

  #forgetOldFailures(): void {
    const oldestMs = this.#parts.clock.monotonicMs() - GIVE_UP_MS;
    for (const [instance, { lastMs }] of this.#failures) if (lastMs < oldestMs) this.#failures.delete(instance);
  }

  #listChanged(): void {
    const { voters = [], former = [] } = this.#parts.peers.voterTable.list ?? {};
    for (const instance of this.#positions.keys()) {
      if (!isIn([...voters, ...former], { instance })) this.#positions.delete(instance);
    }
  }
}
