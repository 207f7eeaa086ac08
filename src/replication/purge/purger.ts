// This folder frees the room that deletions take. `rule.ts` says why that is safe. Say A leads a purge:
//
// 1. A sends the deletions to the live members again. If a voter is dead, the others also exchange their values.
// 2. All of them note that they have checked the purge.
// 3. A raises the purge time. Once all have heard that, they forget the deletions.

import type { Entry } from '../../basics/entry.js';
import { holdsForMajority } from '../../basics/majority.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { isLasting } from '../../basics/version.js';
import { isGone, isLive, isOlder, isOurs, type Member } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { maySayAbsent } from '../../gossip/state/node-state.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { countersBy, type Timer } from '../../ports/ports.js';
import type { NodeExtension } from '../../wire/message.js';
import type { QuestionOf } from '../../wire/requests.js';
import { isIn, type VoterList } from '../../wire/voter-list.js';
import { batches, costOf, entryCost } from '../pages.js';
import type { Quorums } from '../quorums.js';
import type { ReplicaClient } from '../replica-client.js';
import type { PurgeAnswers } from './purge-answers.js';
import type { Purges } from './purges.js';

const PERIOD_MS = 2000;
/** A new process waits this long. If it keeps crashing during its own purges, the others must still get a turn. */
const FIRST_MS = 10_000;
/** Finished tasks and expired versions are purged this often, however much room there is. */
const ROUTINE_MS = 20_000;
/** The purge time must pass an expired version before the store forgets it. This leaves half of the time for that. */
const MAX_TURNOVER = 0.25;
/** A client may repeat an `add` for this long, and must then find that its task has existed. */
const TASKS_AGE_MS = 60_000;
/** The pause before the time rises. Entries that are on their way between members arrive in time, or are sent again. */
const GAP_MS = 1000;
/** Limits on the size of one purge, and on the entries that are searched for it, in all and without yielding. */
const MAX_BYTES = 4 * 1024 * 1024;
const MAX_LOOKS = 1024 * 1024;
const LOOKS_AT_A_TIME = 4096;
const MAX_NAMED = 3;

/** A purge fails if the list changes, or one of the members' processes. */
interface Purge {
  readonly ms: number;
  readonly list: VoterList;
  /** The members that take part, with their instances. */
  readonly members: ReadonlyMap<Member, string>;
  /** The instances of those members and of this node. */
  readonly instances: ReadonlySet<string>;
  /** A removed node may be waiting for room to hand its values over. It can do that only if it misses no purge. */
  readonly removed: Set<Member>;
}

interface PurgerParts {
  readonly client: ReplicaClient;
  readonly own: PurgeAnswers;
  readonly repair: {
    readonly purges: Purges;
    /** See `Repair.shareWith`. */
    shareWith(member: Member, instance: string, signal: AbortSignal): Promise<boolean>;
  };
  readonly quorums: Pick<Quorums, 'readsAskVoters'>;
}

/** Makes the members forget old deletions and markers. Any member may do so, at any time. */
export class Purger {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #parts: PurgerParts;
  readonly #minAgeMs: number;
  readonly #outcomes;
  #timer: Timer | undefined;
  /** The removed processes that have stopped answering. They aren't asked again. */
  readonly #lost = new WeakSet<NodeExtension>();
  #running: AbortController | undefined;
  #isBusy = false;
  /** Monotonic time at which this node last looked for finished tasks, and purged all that it found. */
  #searchedMs = 0;
  /** The live voters of this list all have the confirmed values up to this cluster time. */
  #shared: Pick<Purge, 'ms' | 'list' | 'members'> | undefined;
  /** The last purge of values, and the store's `expiryTurnover` when this node noticed it. */
  #lastOfValues = { ms: 0, turnover: 0 };
  /**
   * If the last purge failed: the instances that ran at its start, and weren't suspected at its end. `#run` clears it if
   * there is room.
   */
  #steady: ReadonlySet<string> | undefined;
  /** Why the last purge failed. */
  #failure: string | undefined;

  /** @param minAgeMs how long open calls may still need a deletion */
  constructor(ports: ClusterPorts, peers: Peers, parts: PurgerParts, minAgeMs: number) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    this.#minAgeMs = minAgeMs;
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_purges_total',
      help: 'Attempts by this node to make all members forget old deletions, by outcome.',
      label: 'outcome',
      values: ['done', 'failed'],
    });
  }

  /** Names the nodes that keep this one from forgetting deletions, if it needs the room. */
  get obstacle(): string | undefined {
    if (this.#running === undefined || !this.#needsRoom) return undefined;
    if (this.#peers.members.isNonVoting) return 'this node has no vote, and waits until the roots need the room';
    return this.#peers.state.now.hasCaughtUp ? (this.#unfitNodes() ?? this.#failure) : undefined;
  }

  start(): void {
    this.#running ??= new AbortController();
    this.#schedule(FIRST_MS);
  }

  stop(): void {
    this.#running?.abort();
    this.#running = undefined;
    this.#timer?.cancel();
  }

  get #needsRoom(): boolean {
    const { forgettableBytes, maxForgettableBytes } = this.#ports.store;
    return Math.max(forgettableBytes.values, forgettableBytes.tasks) > maxForgettableBytes;
  }

  get #isDue(): boolean {
    const [{ clock, store }, { hasCaughtUp, isNonVoting }] = [this.#ports, this.#peers.state.now];
    const { askedMs, isYielding } = this.#parts.own;
    if (!hasCaughtUp || isNonVoting || isYielding) return false;
    const isTime = clock.monotonicMs() - Math.max(this.#searchedMs, askedMs) >= ROUTINE_MS;
    return (isTime && (store.forgettableBytes.tasks > 0 || this.#forgetsExpired)) || this.#needsRoom;
  }

  get #forgetsExpired(): boolean {
    return this.#ports.store.expiryTurnover - this.#lastOfValues.turnover >= MAX_TURNOVER;
  }

  #notePurgeOfValues(): void {
    const ms = this.#parts.repair.purges.stamp.valuesMs;
    if (ms !== this.#lastOfValues.ms) this.#lastOfValues = { ms, turnover: this.#ports.store.expiryTurnover };
  }

  #schedule(ms: number): void {
    this.#timer?.cancel();
    if (this.#running && !this.#isBusy) this.#timer = this.#ports.clock.setTimer(ms, () => void this.#run());
  }

  async #run(): Promise<void> {
    this.#notePurgeOfValues();
    if (!this.#needsRoom) [this.#failure, this.#steady] = [undefined, undefined];
    if (!this.#isDue || this.#unfitNodes()) return this.#schedule(PERIOD_MS);
    this.#isBusy = true;
    const pauseMs = await this.#lead();
    this.#isBusy = false;
    this.#schedule(pauseMs);
  }

  /** Purges what is due. Returns the pause before the next purge. */
  async #lead(): Promise<number> {
    const { clock, rng } = this.#ports;
    const ms = clock.clusterMs() - this.#minAgeMs;
    const entries = await this.#search(ms);
    // After a pause, the timer fires before the waiting requests are read. One of them may be another node's purge.
    if (this.#parts.own.isYielding) return PERIOD_MS;
    const isNeeded = entries.length > 0 || this.#forgetsExpired;
    const isDone = !isNeeded || (await this.#attempt(ms, entries));
    const isMore = costOf(entries) >= MAX_BYTES;
    if (isNeeded) this.#outcomes[isDone ? 'done' : 'failed'].inc();
    if (isDone) this.#failure = undefined;
    if (isDone && !isMore) this.#searchedMs = clock.monotonicMs();
    // Two purges that start at once stop each other.
    if (!isDone) return PERIOD_MS * (0.5 + rng.next());
    return isMore ? 0 : PERIOD_MS;
  }

  /** The deletions of values stay while there is room, because a purge can cost absent nodes their unconfirmed writes. */
  async #search(ms: number): Promise<readonly Entry[]> {
    const { clock, store } = this.#ports;
    const withValues = store.forgettableBytes.values > store.maxForgettableBytes;
    const isDue = ({ key, version, createdMs }: Entry): boolean =>
      version.ms <= ms &&
      (isReservedKey(key) ? clock.nowMs() - createdMs >= TASKS_AGE_MS : withValues && !isLasting(version));
    const entries: Entry[] = [];
    for (
      let [left, bytes] = [Math.min(store.size, MAX_LOOKS), 0];
      left > 0 && bytes < MAX_BYTES;
      left -= LOOKS_AT_A_TIME
    ) {
      const found = store.nextDeletions(Math.min(left, LOOKS_AT_A_TIME), clock.nowMs() - this.#minAgeMs).filter(isDue);
      entries.push(...found);
      bytes += costOf(found);
      await clock.sleep(0);
    }
    return entries;
  }

  async #attempt(ms: number, entries: readonly Entry[]): Promise<boolean> {
    const instances = new Set(this.#enclave().map(instanceOf));
    const isDone = await this.#purge(ms, entries);
    for (const member of this.#enclave()) if (member.state === 'suspect') instances.delete(instanceOf(member));
    this.#steady = isDone ? undefined : instances;
    return isDone;
  }

  async #purge(ms: number, entries: readonly Entry[]): Promise<boolean> {
    const [{ list }, { purges }] = [this.#peers.voterTable, this.#parts.repair];
    if (list === undefined) return false;
    const members = new Map(this.#party().map((each) => [each, instanceOf(each)]));
    const purge = {
      ms,
      list,
      members,
      instances: new Set([this.#peers.self.instance, ...members.values()]),
      removed: new Set(this.#enclave().filter((each) => each.state === 'removed' && !each.isNonVoting && isOurs(each))),
    };
    const parts = entries.length === 0 ? [[]] : [...batches(entries, ({ key }) => entryCost(key, 0))];
    for (const part of parts) if (!(await this.#askAll(purge, 'apply', part))) return false;
    if (!(await this.#check(purge))) return false;

    const hasValues = this.#forgetsExpired || entries.some(({ key }) => !isReservedKey(key));
    purges.hear({ ...purges.stamp, ms, ...(hasValues && { valuesMs: ms }) });
    if (!(await this.#askAll(purge, 'check'))) return false;
    for (const part of parts) if (!(await this.#askAll(purge, 'forget', part))) return false;
    return true;
  }

  /** Has all members note that they have checked the purge. Returns true if its time may rise now. */
  async #check(purge: Purge): Promise<boolean> {
    const hasAllVoters = purge.list.voters.every(({ instance }) => purge.instances.has(instance));
    if (!hasAllVoters && !(await this.#share(purge))) return false;
    if (!(await this.#askAll(purge, 'check'))) return false;
    // After `#share`, no confirmed value is still on its way.
    if (hasAllVoters) await this.#ports.clock.sleep(GAP_MS);
    // A member that has returned meanwhile would miss this purge, and lose the offline writes that it is handing over.
    return this.#party().every((member) => purge.members.has(member)) && this.#takes(purge, 'check');
  }

  /**
   * A dead voter will drop the copies that any live voter lacks. So the live voters must all have every confirmed value.
   * This node first collects the values, and then passes them on.
   */
  async #share({ ms, list, members }: Purge): Promise<boolean> {
    const [{ self, state }, { clock }, signal] = [this.#peers, this.#ports, this.#running?.signal];
    const voters = [...members].filter(([, instance]) => isIn(list.voters, { instance }));
    const shared = this.#shared;
    if (shared?.list === list && shared.ms >= ms && voters.every(([member]) => shared.members.has(member))) return true;
    const lacks = (id: string): false => {
      this.#failure = `a voter is dead, and ${id} may lack values`;
      return false;
    };
    // A write is on its way for at most half of the minimum age.
    const sharedMs = clock.clusterMs() - this.#minAgeMs / 2;
    if (signal === undefined || !maySayAbsent(state.now)) return lacks(self.id);
    for (const [member, instance] of [...voters, ...voters.slice(0, -1)])
      if (!(await this.#parts.repair.shareWith(member, instance, signal))) return lacks(member.id);
    this.#shared = { ms: sharedMs, list, members };
    return true;
  }

  #questionOf({ ms, list }: Purge, step: QuestionOf<'purge'>['step'], entries: readonly Entry[]): QuestionOf<'purge'> {
    return { op: 'purge', step, ms, list, entries, purges: this.#parts.repair.purges.stamp };
  }

  /** Takes the step on this node, if the purge may go on. */
  #takes(purge: Purge, step: QuestionOf<'purge'>['step'], entries: readonly Entry[] = []): boolean {
    const [{ self, voterTable }, { list, instances }] = [this.#peers, purge];
    if (this.#running === undefined || list !== voterTable.list || this.#unfitNodes() !== undefined) return false;
    if (!holdsForMajority(list.voters, ({ instance }) => instances.has(instance))) return false;
    return this.#parts.own.take({ ...this.#questionOf(purge, step, entries), from: self.id });
  }

  /** Returns true if this node and all live members have done the step. */
  async #askAll(purge: Purge, step: QuestionOf<'purge'>['step'], entries: readonly Entry[] = []): Promise<boolean> {
    if (!this.#takes(purge, step, entries)) return false;
    const question = this.#questionOf(purge, step, entries);
    const asked = [...purge.members].map(async ([member, instance]) => {
      const answer = await this.#parts.client.askForRepair<'purge'>(member, question, costOf(entries));
      if (answer?.isDone && answer.instance === instance) return true;
      this.#failure = `${member.id} ${answer ? 'is catching up' : 'is not answering'}`;
      return false;
    });
    await Promise.all([...purge.removed].map((member) => this.#askRemoved(purge, member, question)));
    return (await Promise.all(asked)).every(Boolean);
  }

  async #askRemoved({ removed }: Purge, member: Member, question: QuestionOf<'purge'>): Promise<void> {
    const { extension, state } = member;
    if (state !== 'removed' || extension === undefined || this.#lost.has(extension)) return;
    const answer = await this.#parts.client.askForRepair<'purge'>(member, question, costOf(question.entries));
    if (answer?.instance !== extension.instance) this.#lost.add(extension);
    else if (!answer.isDone) removed.delete(member);
  }

  /**
   * Returns the live members. After a failed purge, it returns only the steady members, and the purge treats the others
   * as dead. Otherwise a member that keeps crashing or freezing would stop every purge.
   */
  #party(): readonly Member[] {
    const steady = this.#mayMissMembers ? this.#steady : undefined;
    return this.#members().filter((member) => isLive(member) && (steady?.has(instanceOf(member)) ?? true));
  }

  #members(): readonly Member[] {
    return this.#enclave().filter((each) => !each.isNonVoting && !isGone(each) && (each.verified || isLive(each)));
  }

  #enclave(): readonly Member[] {
    const { members, self } = this.#peers;
    return [...members.all()].filter(({ enclave }) => enclave === self.enclave);
  }

  /** With smaller quorums, a dead member may have the only copy of a confirmed value. */
  get #mayMissMembers(): boolean {
    return this.#peers.voterTable.hasVoters && this.#parts.quorums.readsAskVoters;
  }

  #unfitNodes(): string | undefined {
    const [{ voterTable }, members, mayMiss] = [this.#peers, this.#members(), this.#mayMissMembers];
    const { voters = [] } = voterTable.list ?? {};
    const reasons = [
      ...members.filter(isOlder).map(({ id }) => `${id} is an upstream node`),
      ...members.filter((each) => !mayMiss && !isLive(each)).map(({ id }) => `${id} is dead`),
      ...voters.filter((voter) => !voterTable.nodeOf(voter, voters)).map(({ id }) => `voter ${id} is missing`),
    ];
    if (reasons.length > 0) return reasons.slice(0, MAX_NAMED).join(' and ');
    return voterTable.list && this.#parts.repair.purges.stamp.era ? undefined : 'there are no voters';
  }
}

function instanceOf({ extension }: Member): string {
  return extension?.instance ?? '';
}
