// This folder frees the room that deletions take. Each member tells one leader which deletions it needs purged, and
// `PurgeLeader` makes all members forget them. `rule.ts` says why that is safe, even with two leaders.

import type { Entry } from '../../basics/entry.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { isDeletion, isLasting } from '../../basics/version.js';
import type { RunningVoter } from '../../gossip/peers/latency.js';
import type { Member } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Timer } from '../../ports/ports.js';
import type { ReplicaReply, ReplicaRequest } from '../../wire/requests.js';
import type { VoterList } from '../../wire/voter-list.js';
import { costOf } from '../pages.js';
import { MAX_PURGE_BYTES, PurgeLeader, type PurgeParts, partsOf } from './purge-leader.js';

const PERIOD_MS = 2000;
/** The heads of finished queues, expired versions and unstored deletions are purged this often, however much room there is. */
const ROUTINE_MS = 20_000;
/** The purge time must pass an expired version before the store forgets it. This leaves half of the time for that. */
const MAX_TURNOVER = 0.25;
/** Only for 0.10.0: a client may repeat an `add` for this long, and must then find the marker of its finished task. */
const TASKS_AGE_MS = 60_000;
/** Limits on the entries that one search looks at, in all and without yielding. */
const MAX_LOOKS = 1024 * 1024;
const LOOKS_AT_A_TIME = 4096;

/** Finds what this member needs purged, and tells the leader: the voter that also coordinates the queues. */
export class Purger {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #parts: PurgeParts;
  readonly #leader: PurgeLeader;
  #timer: Timer | undefined;
  #running: AbortController | undefined;
  /** The last routine period that this node has served. All count them by the cluster time, so they share a purge. */
  #period = 0;
  /** Set if a member needs the deletions of all values purged, even though this node has room. */
  #isAskedForValues = false;
  /** The last purge of values, and the store's `expiryTurnover` when this node noticed it. */
  #lastOfValues = { ms: 0, turnover: 0 };
  /** Why the leader's last purge failed. */
  #failure: string | undefined;

  constructor(ports: ClusterPorts, peers: Peers, parts: PurgeParts) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    this.#leader = new PurgeLeader(ports, peers, parts);
  }

  /** Says what keeps this node from forgetting deletions, if it needs the room. */
  get obstacle(): string | undefined {
    if (this.#running === undefined || !this.#needsRoom) return undefined;
    if (this.#peers.members.isNonVoting) return 'this node has no vote, and waits until the roots need the room';
    return this.#peers.state.now.hasCaughtUp ? (this.#leader.unfitNodes() ?? this.#failure) : undefined;
  }

  start(): void {
    if (this.#running !== undefined) return;
    this.#running = new AbortController();
    this.#schedule(this.#untilNextMs, this.#running.signal);
  }

  stop(): void {
    this.#running?.abort();
    this.#running = undefined;
    this.#timer?.cancel();
  }

  receive(request: ReplicaRequest<'purge'>): ReplicaReply<'purge'> {
    if (!this.#parts.own.take(request)) return { op: 'purge' };
    if (request.step !== 'ask') return { op: 'purge', isDone: true };
    this.#isAskedForValues ||= request.entries.length === 0;
    this.#leader.add(request.entries);
    if (this.#running) void this.#leader.lead(this.#running.signal);
    return { op: 'purge', isDone: true, why: this.#leader.failure };
  }

  get #needsRoom(): boolean {
    const { forgettableBytes, maxForgettableBytes } = this.#ports.store;
    return Math.max(forgettableBytes.values, forgettableBytes.tasks) > maxForgettableBytes;
  }

  get #forgetsExpired(): boolean {
    const { valuesMs: ms } = this.#parts.repair.purges.stamp;
    const turnover = this.#ports.store.expiryTurnover;
    if (ms !== this.#lastOfValues.ms) this.#lastOfValues = { ms, turnover };
    return turnover - this.#lastOfValues.turnover >= MAX_TURNOVER;
  }

  /** Counted from this node's start, the period could meet the next node's downtime in every turn of a rolling restart. */
  get #untilNextMs(): number {
    return PERIOD_MS - (this.#ports.clock.clusterMs() % PERIOD_MS);
  }

  #schedule(ms: number, signal: AbortSignal): void {
    const run = async (): Promise<void> => this.#schedule((await this.#run(signal)) ? 0 : this.#untilNextMs, signal);
    if (!signal.aborted) this.#timer = this.#ports.clock.setTimer(ms, () => void run());
  }

  /** Returns true if more may be purged at once. */
  async #run(signal: AbortSignal): Promise<boolean> {
    const { latency, state } = this.#peers;
    const voters = latency.votersInOrder;
    if (!state.now.hasCaughtUp || state.now.isNonVoting || this.#leader.unfitNodes()) return false;
    const leader = voters[0]?.member;
    const { isDue, wantsValues } = this.#needs(voters);
    const entries = isDue ? await this.#search(wantsValues) : [];
    const isMore = costOf(entries) >= MAX_PURGE_BYTES;
    if (isMore) this.#period = 0;
    this.#leader.add(entries, wantsValues);
    if (leader !== undefined) {
      const left = this.#leader.resign();
      await this.#ask(leader, [...partsOf(left.entries), ...(left.wantsValues && !wantsValues ? [[]] : [])]);
      return false;
    }
    const isDone = await this.#leader.lead(signal);
    this.#failure = this.#leader.failure;
    return isDone && isMore;
  }

  #needs(voters: readonly RunningVoter[]): { readonly isDue: boolean; readonly wantsValues: boolean } {
    const { clock, store } = this.#ports;
    const { own, minAgeMs } = this.#parts;
    const period = Math.floor(clock.clusterMs() / ROUTINE_MS);
    const forgetsExpired = this.#forgetsExpired;
    const isRoutine = period !== this.#period;
    // A full voter has some deletions only as votes, so the others must name them.
    const needsAll = isRoutine && (forgetsExpired || own.hasUnstoredDeletions(minAgeMs));
    if (needsAll) for (const { member } of voters) if (member) void this.#ask(member, [[]]);
    const wantsValues = needsAll || this.#isAskedForValues;
    this.#period = period;
    this.#isAskedForValues = false;
    const wantsTasks = isRoutine && store.forgettableBytes.tasks > 0;
    return { isDue: wantsValues || wantsTasks || this.#needsRoom, wantsValues };
  }

  /** The deletions of values stay while there is room, because a purge can cost absent nodes their unconfirmed writes. */
  async #search(wantsValues: boolean): Promise<readonly Entry[]> {
    const { clock, store } = this.#ports;
    const { minAgeMs, own } = this.#parts;
    const withValues = wantsValues || store.forgettableBytes.values > store.maxForgettableBytes;
    const isDue = ({ key, version, createdMs }: Entry): boolean =>
      clock.sinceMs(version.ms) >= minAgeMs &&
      (isReservedKey(key)
        ? isDeletion(version) || clock.nowMs() - createdMs >= TASKS_AGE_MS
        : withValues && !isLasting(version) && !own.isFenced(key));
    const entries: Entry[] = [];
    let bytes = 0;
    for (let left = Math.min(store.size, MAX_LOOKS); left > 0 && bytes < MAX_PURGE_BYTES; left -= LOOKS_AT_A_TIME) {
      const found = store.nextDeletions(Math.min(left, LOOKS_AT_A_TIME), clock.nowMs() - minAgeMs).filter(isDue);
      entries.push(...found);
      bytes += costOf(found);
      await clock.sleep(0);
    }
    return entries;
  }

  async #ask(voter: Member, parts: readonly (readonly Entry[])[]): Promise<void> {
    for (const entries of parts) {
      const question = {
        op: 'purge',
        step: 'ask',
        ms: 0,
        list: this.#peers.voterTable.list as VoterList,
        entries,
      } as const;
      const answer = await this.#parts.client.askForRepair<'purge'>(voter, question, costOf(entries));
      if (entries.length > 0) this.#failure = answer ? answer.why : `${voter.id} is not answering`;
      if (!answer?.isDone) return;
    }
  }
}
