// Say A leads a purge:
//
// 1. A sends the deletions to the live members again. If a voter is dead, the others also exchange their values.
// 2. All of them note that they have checked the purge.
// 3. A raises the purge time. Once all have heard that, they forget the deletions.

import type { Entry } from '../../basics/entry.js';
import { holdsForMajority } from '../../basics/majority.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { isGone, isLive, isOurs, isUpstream, type Member } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { maySayAbsent } from '../../gossip/state/node-state.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { countersBy } from '../../ports/ports.js';
import type { NodeExtension } from '../../wire/message.js';
import type { QuestionOf } from '../../wire/requests.js';
import { haveSameVoters, isIn, type VoterList } from '../../wire/voter-list.js';
import { batches, costOf, entryCost } from '../pages.js';
import type { Quorums } from '../quorums.js';
import type { ReplicaClient } from '../replica-client.js';
import type { PurgeAnswers } from './purge-answers.js';
import type { Purges } from './purges.js';

export const MAX_PURGE_BYTES: number = 4 * 1024 * 1024;
/** The pause before the time rises. Entries that are on their way between members arrive in time, or are sent again. */
const GAP_MS = 1000;
/** A failure matters for this long. A member that needs room asks again much sooner. */
const FAILURE_MS = 10_000;
const MAX_NAMED = 3;

type Step = QuestionOf<'purge'>['step'];

/** A purge fails if the voters change, or one of the members' processes. */
interface Purge {
  readonly ms: number;
  readonly list: VoterList;
  /** The members that take part, with their instances. */
  readonly members: ReadonlyMap<Member, string>;
  /** The instances that ran at the start, and haven't failed it. */
  readonly steady: Set<string>;
  /** A removed node may be waiting for room to hand its values over. It can do that only if it misses no purge. */
  readonly removed: Set<Member>;
  readonly signal: AbortSignal;
}

export interface PurgeParts {
  readonly client: ReplicaClient;
  readonly own: PurgeAnswers;
  readonly repair: {
    readonly purges: Purges;
    /** See `Repair.shareWith`. */
    shareWith(member: Member, instance: string, signal: AbortSignal): Promise<boolean>;
  };
  readonly quorums: Pick<Quorums, 'readsAskVoters'>;
  /** How long open calls may still need a deletion. */
  readonly minAgeMs: number;
}

export function partsOf(entries: readonly Entry[]): readonly (readonly Entry[])[] {
  return [...batches(entries, ({ key }) => entryCost(key, 0))];
}

/** Makes all members forget the deletions and markers that any of them has asked for. */
export class PurgeLeader {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #parts: PurgeParts;
  readonly #outcomes;
  /** The entries for the next purge, by key. Bounded by `MAX_PURGE_BYTES`. */
  readonly #asked = new Map<string, Entry>();
  #wantsValues = false;
  #isBusy = false;
  /** The removed processes that have stopped answering. They aren't asked again. */
  readonly #lost = new WeakSet<NodeExtension>();
  /** The live voters of this list all have the confirmed values up to this cluster time. */
  #shared: Pick<Purge, 'ms' | 'list' | 'members'> | undefined;
  #failed: (Pick<Purge, 'steady'> & { readonly why: string; readonly atMs: number }) | undefined;

  constructor(ports: ClusterPorts, peers: Peers, parts: PurgeParts) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_purges_total',
      help: 'Attempts by this node to make all members forget old deletions, by outcome.',
      label: 'outcome',
      values: ['done', 'failed'],
    });
  }

  /** Why the last purge failed. */
  get failure(): string | undefined {
    return this.#failed?.why;
  }

  /** @param wantsValues raises the purge time of values, even if there is nothing to forget */
  add(entries: readonly Entry[], wantsValues = false): void {
    this.#wantsValues ||= wantsValues;
    let bytes = costOf([...this.#asked.values()]);
    for (const entry of entries) {
      if (bytes >= MAX_PURGE_BYTES || this.#asked.has(entry.key)) continue;
      this.#asked.set(entry.key, entry);
      bytes += entryCost(entry.key, entry.bytes.byteLength);
    }
  }

  /** Returns what is left to purge, and forgets it. */
  resign(): { readonly entries: readonly Entry[]; readonly wantsValues: boolean } {
    const left = { entries: [...this.#asked.values()], wantsValues: this.#wantsValues };
    this.#asked.clear();
    this.#wantsValues = false;
    return left;
  }

  /** Returns true if a purge has succeeded. After a failure, its entries stay for the next call. Never rejects. */
  async lead(signal: AbortSignal): Promise<boolean> {
    const { clock } = this.#ports;
    const { list } = this.#peers.voterTable;
    if (this.#isBusy || list === undefined) return false;
    const { entries, wantsValues } = this.resign();
    if (clock.monotonicMs() - (this.#failed?.atMs ?? 0) > FAILURE_MS) this.#failed = undefined;
    if (entries.length === 0 && !wantsValues) return false;
    this.#isBusy = true;
    // A member with a shorter write timeout asks for younger deletions.
    const ms = entries.reduce(
      (last, { version }) => Math.max(last, version.ms),
      clock.clusterMs() - this.#parts.minAgeMs,
    );
    const purge = {
      ms,
      list,
      members: new Map(this.#party().map((each) => [each, instanceOf(each)])),
      steady: new Set(this.#enclave().map(instanceOf)),
      removed: new Set(this.#enclave().filter((each) => each.state === 'removed' && !each.isNonVoting && isOurs(each))),
      signal,
    };
    const why = await this.#purge(purge, entries, wantsValues);
    this.#isBusy = false;
    this.#outcomes[why === undefined ? 'done' : 'failed'].inc();
    this.#failed = why === undefined ? undefined : { why, steady: purge.steady, atMs: clock.monotonicMs() };
    if (why === undefined) for (const { key } of entries) this.#asked.delete(key);
    else this.add(entries, wantsValues);
    return why === undefined;
  }

  /** This method and its helpers return the reason for a failure. */
  async #purge(purge: Purge, entries: readonly Entry[], wantsValues: boolean): Promise<string | undefined> {
    const { ms } = purge;
    const { purges } = this.#parts.repair;
    const why = (await this.#askAll(purge, 'apply', entries)) ?? (await this.#check(purge));
    if (why !== undefined) return why;
    const hasValues = wantsValues || entries.some(({ key }) => !isReservedKey(key));
    purges.hear({ ...purges.stamp, ms, ...(hasValues && { valuesMs: ms }) });
    return (await this.#askAll(purge, 'check')) ?? this.#askAll(purge, 'forget', entries);
  }

  /** Has all members note that they have checked the purge, so that its time may rise. */
  async #check(purge: Purge): Promise<string | undefined> {
    const hasAllVoters = purge.list.voters.every(({ instance }) => this.#takesPart(purge, instance));
    // Sharing costs more than the pause, but is quicker. After a failure, the members may not stay for long.
    const shares = !hasAllVoters || this.#failed !== undefined;
    const unshared = shares ? await this.#share(purge) : undefined;
    const why = (hasAllVoters ? undefined : unshared) ?? (await this.#askAll(purge, 'check'));
    if (why !== undefined) return why;
    // After `#share`, no confirmed value is still on its way.
    if (!shares || unshared !== undefined) await this.#ports.clock.sleep(GAP_MS);
    // A member that has returned meanwhile would miss this purge, and lose the offline writes that it is handing over.
    const returned = this.#party().find((member) => !purge.members.has(member));
    return returned ? `${returned.id} has just returned` : this.#take(purge, this.#questionOf(purge, 'check', []));
  }

  /**
   * A dead voter will drop the copies that any live voter lacks. So the live voters must all have every confirmed value.
   * This node first collects the values, and then passes them on.
   */
  async #share({ ms, list, members, signal }: Purge): Promise<string | undefined> {
    const { self, state } = this.#peers;
    const shared = this.#shared;
    const voters = [...members].filter(([, instance]) => isIn(list.voters, { instance }));
    if (shared?.list === list && shared.ms >= ms && voters.every(([member]) => shared.members.has(member))) return;
    const lacks = (id: string): string => `a voter is dead, and ${id} may lack values`;
    // A write is on its way for at most half of the minimum age.
    const sharedMs = this.#ports.clock.clusterMs() - this.#parts.minAgeMs / 2;
    if (!maySayAbsent(state.now)) return lacks(self.id);
    for (const [member, instance] of [...voters, ...voters.slice(0, -1)])
      if (!(await this.#parts.repair.shareWith(member, instance, signal))) return lacks(member.id);
    this.#shared = { ms: sharedMs, list, members };
    return undefined;
  }

  #questionOf({ ms, list }: Purge, step: Step, entries: readonly Entry[]): QuestionOf<'purge'> {
    return { op: 'purge', step, ms, list, entries, purges: this.#parts.repair.purges.stamp };
  }

  #takesPart({ members }: Purge, instance: string): boolean {
    return instance === this.#peers.self.instance || [...members.values()].includes(instance);
  }

  /** Takes the step on this node, if the purge may go on. */
  #take(purge: Purge, question: QuestionOf<'purge'>): string | undefined {
    const { self, voterTable } = this.#peers;
    const { list, signal } = purge;
    if (signal.aborted || !haveSameVoters(list, voterTable.list)) return 'the voters keep changing';
    if (!holdsForMajority(list.voters, ({ instance }) => this.#takesPart(purge, instance)))
      return 'too few voters are running steadily';
    return this.unfitNodes() ?? (this.#parts.own.take({ ...question, from: self.id }) ? undefined : refusalBy(self));
  }

  /** Has this node and all members do the step. */
  async #askAll(purge: Purge, step: Step, entries: readonly Entry[] = []): Promise<string | undefined> {
    for (const part of entries.length === 0 ? [[]] : partsOf(entries)) {
      const question = this.#questionOf(purge, step, part);
      const refusal = this.#take(purge, question);
      if (refusal !== undefined) return refusal;
      const asked = [...purge.members].map(async ([member, instance]) => {
        const answer = await this.#parts.client.askForRepair<'purge'>(member, question, costOf(part));
        const hasAnswered = answer?.instance === instance;
        if (hasAnswered && answer.isDone) return undefined;
        // A member that refuses gets a second chance, because a purge without it leaves it behind.
        if (!hasAnswered || this.#failed) purge.steady.delete(instance);
        return hasAnswered ? refusalBy(member) : `${member.id} is not answering`;
      });
      await Promise.all([...purge.removed].map((member) => this.#askRemoved(purge, member, question)));
      const why = (await Promise.all(asked)).find(Boolean);
      if (why !== undefined) return why;
    }
    return undefined;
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
    const steady = this.#mayMissMembers ? this.#failed?.steady : undefined;
    return this.#members().filter((member) => isLive(member) && (steady?.has(instanceOf(member)) ?? true));
  }

  #members(): readonly Member[] {
    const mayReturn = (each: Member): boolean => !isGone(each) && (each.verified || isLive(each));
    return this.#enclave().filter((each) => !each.isNonVoting && mayReturn(each));
  }

  #enclave(): readonly Member[] {
    const { members, self } = this.#peers;
    return [...members.all()].filter(({ enclave }) => enclave === self.enclave);
  }

  /** With smaller quorums, a dead member may have the only copy of a confirmed value. */
  get #mayMissMembers(): boolean {
    return this.#peers.voterTable.hasVoters && this.#parts.quorums.readsAskVoters;
  }

  /** Names the nodes that rule out every purge. */
  unfitNodes(): string | undefined {
    const { voterTable } = this.#peers;
    const members = this.#members();
    const mayMiss = this.#mayMissMembers;
    const { voters = [] } = voterTable.list ?? {};
    const reasons = [
      ...members.filter(isUpstream).map(({ id }) => `${id} is an upstream node`),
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

function refusalBy({ id }: { readonly id: string }): string {
  return `${id} is catching up`;
}
