// Decides which cluster this node belongs to. `Formation` raises the events of the state machine in
// `state/formation-states.ts`, and runs its actions.
//
// | state                 | event             | raised by          | next state  | action   |
// | --------------------- | ----------------- | ------------------ | ----------- | -------- |
// | seeking               | recalled          | #recall, dialable  | returning   |          |
// | seeking, returning    | arrived           | #reviewStart       | member      | settle   |
// | seeking, returning    | started           | #startOwn          | provisional | settle   |
// | seeking, returning    | undialable        | undialable         | unattached  | attach   |
// | provisional           | confirmed         | #reviewMembers     | member      |          |
// | provisional           | switched          | #identityChanged   | member      | catch-up |
// | member                | majority-lost     | #reviewMembers     | minority    |          |
// | minority              | majority-regained | #reviewMembers     | member      |          |
// | minority              | switched          | #identityChanged   | minority    | catch-up |
// | in a cluster          | found-enclave     | #metInEnclave      | the same    | catch-up |
// | in a cluster          | undialable        | undialable         | transient   | attach   |
// | unattached            | attached          | attached           | transient   | settle   |
// | unattached, transient | dialable          | dialable           | seeking     | rejoin   |
//
// A node is in a cluster if it is `provisional`, `member` or `minority`. Those states and `transient` are settled. A
// `provisional` node has started a cluster that most of its seeds haven't joined yet. Any pair of state and event that
// isn't in the table keeps the state. `admitted`, `came-first`, `met-seeker` and `verified` only record a fact.
//
// Two rules make the decisions, from the facts that `Evidence` gathers. `start-rule.ts` says whether a starting node has
// found its cluster or may start a new one, and `merge-rule.ts` says whether to join a different cluster. Until the node
// has settled, `RequestHold` makes requests wait. `Places` says where to look for the cluster.

import type { HostPort, Seed } from '../../basics/address.js';
import { resolvable } from '../../basics/promises.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { Counter, Log } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { ClusterIdentity, JoinerLinks, NodeExtension, NodeInfo } from '../../wire/message.js';
import { isAvailable, isGone, isQuiet, type Member, type MemberEvent } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { quorumSize } from '../peers/quorum.js';
import { addressOf } from '../peers/transitions.js';
import {
  type Belonging,
  FIRST_BELONGING,
  type FormationAction,
  type FormationEvent,
  type FormationState,
  isSettled,
  isStarting,
  nextBelonging,
  wasProvisional,
} from '../state/formation-states.js';
import { AddressCheck } from './address-check.js';
import { type AloneReport, type Attachment, aloneLogger, whyAlone } from './alone.js';
import { Evidence } from './evidence.js';
import { type FormationStart, NO_SEEDS } from './formation-start.js';
import { ClusterMemory } from './memory.js';
import { joinsCaller, type MergeFacts } from './merge-rule.js';
import { Places } from './places.js';
import { Reachability } from './reachability.js';
import { RequestHold } from './request-hold.js';
import { Roster, type RosterEntry } from './roster.js';
import { SeedBook } from './seed-book.js';
import { type ClusterSighting, Sightings } from './sightings.js';
import { awaitsText, judgeStart, type StartVerdict, whoLacksSeeds } from './start-rule.js';

/** How often to check whether the node is alone. */
export const CHECK_MS = 5000;

/**
 * What the other parts of the node must do.
 *
 * - `attach`, `rejoin`: change the role. See `FormationAction`.
 * - `announce`: tell the members that this node's description has changed.
 * - `compare`: exchange values, because two clusters have merged.
 * - `prove`: confirm the connections again, because this node has left a provisional cluster for another one.
 */
export type FormationNotice = 'attach' | 'rejoin' | 'announce' | 'compare' | 'prove';

export class Formation {
  readonly actions: EventQueue<FormationNotice>;
  readonly book: SeedBook;
  readonly reachability: Reachability;
  readonly addressCheck: AddressCheck;
  readonly isFirstRun: boolean;
  /** Reports whether this node has a parent. The attachment tree sets this callback. */
  attachment: () => Attachment | undefined = () => undefined;
  readonly #log: Log;
  readonly #peers: Peers;
  readonly #start: FormationStart;
  readonly #memory: ClusterMemory;
  readonly #roster: Roster;
  readonly #sightings: Sightings;
  readonly #evidence: Evidence;
  readonly #places: Places;
  readonly #hold: RequestHold;
  readonly #aloneTicker: Ticker;
  readonly #merges: Counter;
  #belonging = FIRST_BELONGING;
  #settled = resolvable();

  /** @param given if omitted, the node starts in the `member` state */
  constructor(ports: ClusterPorts, peers: Peers, options: { readonly replication: number }, given?: FormationStart) {
    const { clock, log, metrics } = ports;
    const { self, members, identity } = peers;
    const start = given ?? { seeds: NO_SEEDS };
    const { seeds, network = '', file, addresses } = start;
    const belonging = (): Belonging => this.#belonging;
    const quorum = quorumSize(options.replication, options.replication);
    const memory = new ClusterMemory(log, self, file, { network, seeds: seeds.options });
    const roster = new Roster(peers);
    const sightings = new Sightings(ports, roster);
    const book = new SeedBook(clock, self, members, (id) => this.#places.isCutOff(id));
    const reachability = new Reachability(ports, peers, {
      isChecked: start.checksReachability === true,
      isElsewhere: (host) => addresses?.isElsewhere(host) === true,
      hasMetSeed: () => this.isSettled || this.places.some((place) => book.stateOf(place) === 'met'),
      onUndialable: () => this.undialable(),
    });
    const logIfAlone = aloneLogger(log);

    this.#log = log;
    this.#peers = peers;
    this.#start = start;
    this.#memory = memory;
    this.#roster = roster;
    this.#sightings = sightings;
    this.#evidence = new Evidence(ports, peers, { belonging, start, quorum, book, memory, reachability, sightings });
    this.#places = new Places(clock, peers, { belonging, seeds, book, memory, roster, sightings });
    this.#aloneTicker = new Ticker(clock, CHECK_MS, () => logIfAlone(this.alone));
    this.#merges = metrics.counter('repram_cluster_merges_total', 'Times this node has joined another cluster.');
    this.actions = new EventQueue(log, 'formation');
    this.book = book;
    this.reachability = reachability;
    this.addressCheck = new AddressCheck(ports, peers, reachability, addresses);
    this.isFirstRun = start.isFirstRun === true;

    if (given === undefined) {
      this.#step('arrived');
      this.#settled.resolve();
    } else {
      this.#seek();
    }
    this.#hold = new RequestHold(clock, { formation: this, members, reachability, hadSeeds: this.hasSeeds });
    // All-new seeds take precedence over the saved cluster, because the operator may be moving this machine to another
    // cluster.
    if (memory.hasKnownSeed || !seeds.areConfigured) this.#recall();
    this.#hold.start();

    // If two nodes have swapped their addresses, the other one is now at this node's old address.
    this.addressCheck.moves.subscribe((previous) => this.#places.follow(previous));
    members.subscribe((event) => this.#memberChanged(event));
    peers.voterTable.changes.subscribe(() => this.#reviewMembers());
    identity.changes.subscribe((previous) => this.#identityChanged(previous));
  }

  start(): void {
    this.#aloneTicker.start();
  }

  stop(): void {
    this.#aloneTicker.stop();
  }

  // Questions about the state

  get isSettled(): boolean {
    return isSettled(this.#state);
  }

  /** Resolves when this node has found or started its cluster. */
  get settled(): Promise<void> {
    return this.#settled.promise;
  }

  /** Empty while this node has no cluster. */
  get clusterId(): string {
    return this.#peers.identity.id;
  }

  /** Whether a running cluster has admitted this node, or the node has started one. It then starts no other. */
  get hasMetCluster(): boolean {
    return this.#belonging.hasMetCluster;
  }

  /** Whether a cluster has admitted this node, but no member has answered at its own address yet. */
  get isOnTrial(): boolean {
    const belonging = this.#belonging;
    return isStarting(belonging) ? belonging.hasMetCluster : belonging.history.hasJustSwitched;
  }

  /**
   * Whether this node must admit unknown nodes although it may still attach. A seed is there to be joined, and a starting
   * node that a seed has reached may need joiners to start its enclave.
   */
  get needsJoiners(): boolean {
    return this.#evidence.isOwnSeed || (!this.isSettled && !this.reachability.isOpen);
  }

  /** Explains why this node is still looking for its cluster, and what the operator can do about it. */
  get doubt(): string | undefined {
    const verdict = this.#judgeStart();
    return verdict?.kind === 'wait' ? verdict.reason : undefined;
  }

  /** The command that `doubt` advises. */
  get doubtCommand(): string | undefined {
    const verdict = this.#judgeStart();
    return verdict?.kind === 'wait' ? verdict.command : undefined;
  }

  get alone(): AloneReport | undefined {
    const { self, members } = this.#peers;
    return whyAlone({ self, members, seeds: this.#start.seeds, book: this.book, attachment: this.attachment() });
  }

  get otherClusters(): readonly ClusterSighting[] {
    return this.#sightings.recent;
  }

  get mergeFacts(): MergeFacts {
    return this.#evidence.mergeFacts;
  }

  // Where to look for the cluster. See `Places`.

  get places(): readonly Seed[] {
    return this.#places.all;
  }

  get hasSeeds(): boolean {
    return this.#places.hasSeeds;
  }

  get remembered(): readonly RosterEntry[] {
    return this.#places.remembered;
  }

  /**
   * The members that this node has met, or else those saved in the data directory. Empty if this node has only been in a
   * provisional cluster, because it then belongs where its seeds are.
   */
  get acquaintances(): readonly RosterEntry[] {
    const entries = wasProvisional(this.#belonging) ? [] : this.#roster.entries;
    return entries.length > 0 ? entries : this.remembered;
  }

  // What a starting node does with requests. See `RequestHold`.

  /** Whether this starting node is still holding back writes, quorum reads and attach requests. */
  get isHolding(): boolean {
    return this.#hold.state === 'holding';
  }

  /** Resolves when `isHolding` turns false. */
  get released(): Promise<void> {
    return this.#hold.released;
  }

  /** Returns a promise if a write or quorum read must wait for this node to find its peers. */
  arrival(patienceMs: number): Promise<unknown> | undefined {
    return this.#hold.arrival(patienceMs);
  }

  /** Whether this node's own copy may count as a quorum. */
  get mayBeAlone(): boolean {
    return !this.#hold.mayLackOthers && !this.book.isTurnedAway;
  }

  /** Whether no cluster may start here yet. Copies on other starting nodes then make no quorum. */
  get lacksSeeds(): boolean {
    return isStarting(this.#belonging) && whoLacksSeeds(this.#evidence.startFacts).length > 0;
  }

  // The data directory. See `ClusterMemory`.

  /** Resolves when the data directory is up to date. */
  get saved(): Promise<void> {
    return this.#memory.saved;
  }

  /** Whether the voter list in the data directory still applies. */
  mayResume(voters: readonly { readonly id: string }[]): boolean {
    return this.#memory.mayResume(voters);
  }

  /** The manager group that the previous process knew to have been complete. */
  get formerCompleteGroup(): string | undefined {
    return this.#memory.record?.completeGroup;
  }

  /** Saves that this manager's group has been complete. A process that never calls this erases the fact. */
  saveCompleteGroup(name: string): void {
    this.#memory.completeGroup = name;
    this.#save();
  }

  /** Saves the cluster record, except during shutdown, when all other members may be leaving too. */
  #save(): void {
    const isInCluster = this.isSettled && this.#state !== 'transient';
    if (isInCluster && !this.#peers.state.now.isDraining) this.#memory.save(() => this.#roster.entries);
  }

  // Events that other parts report

  /** Re-evaluates the state. Called after each round of requests to the seeds. */
  look(): void {
    if (isStarting(this.#belonging)) this.#reviewStart();
    this.#reviewMembers();
    if (this.#state === 'member' || this.#state === 'minority') this.#roster.prune();
    this.#places.prune();
    this.#save();
  }

  /** Starts a new cluster or enclave at the operator's request. Returns false if this node has settled or can't vote. */
  begin(): boolean {
    const { members } = this.#peers;
    if (!isStarting(this.#belonging) || members.isNonVoting) return false;
    const hasSettledPeer = members.live().some((member) => member.verified && !member.extension?.seeking);
    this.#startOwn(hasSettledPeer ? 'an enclave' : 'a cluster');
    return true;
  }

  metCluster(): void {
    this.#handle('admitted');
  }

  undialable(): void {
    this.#handle('undialable');
  }

  /** Called when a node that has attached can be a member. It then looks for its cluster, as it did at its start. */
  dialable(parent: HostPort | undefined): void {
    if (this.isSettled) this.#settled = resolvable();
    this.#places.follow(parent);
    this.#handle('dialable');
    if (this.#hasIdentity) this.#handle('recalled');
  }

  /**
   * Called when this node attaches to a parent. It adopts the parent's cluster identity and saves the members that the
   * parent listed.
   */
  attached(identity: ClusterIdentity | undefined, members: () => readonly RosterEntry[]): void {
    if (identity !== undefined && identity.id !== '') {
      this.#peers.self.identity = identity;
      this.metCluster();
    }
    this.#handle('attached');
    this.#memory.save(members, 'attached');
  }

  /**
   * Handles a request from a node with another cluster identity.
   *
   * @returns a function to call once the caller is admitted, or `undefined` if this node won't join the caller's
   * cluster
   */
  called(caller: NodeInfo, links: JoinerLinks): (() => void) | undefined {
    const theirs = caller.extension?.identity;
    if (theirs === undefined || theirs.id === '') return undefined;
    if (!this.#peers.members.roots.decides({ address: addressOf(caller), enclave: caller.enclave })) return undefined;
    const answer = joinsCaller(this.mergeFacts, links);
    if (answer === 'yes') return this.#peers.identity.open(theirs);
    if (answer === 'later') this.#evidence.called();
    this.sawOther(theirs, addressOf(caller));
    return undefined;
  }

  /** Records that this node met another cluster and did not join it. */
  sawOther({ id }: ClusterIdentity, address: HostPort): void {
    const ours = this.#peers.identity.id;
    if (id !== '' && ours !== '' && id !== ours) this.#sightings.saw(id, address, ours, this.#state === 'member');
  }

  // Events that this class raises

  /** Adopts the identity saved in the data directory and starts looking for the saved members. */
  #recall(): void {
    const { former } = this.#memory;
    if (former === undefined) return;
    const { self, identity } = this.#peers;
    identity.take(former.identity);
    if (former.members.length > 0) self.returning = true;
    this.#handle('recalled');
  }

  /**
   * Decides whether startup can finish. Runs only after a full round of requests, so that every seed has had a chance
   * to reject this node.
   */
  #reviewStart(): void {
    this.#peers.self.isIdTaken = this.book.objectorToId !== undefined;
    if (!this.#hasIdentity && this.#evidence.seedsLeadNowhere) this.#recall();
    if (this.#evidence.areAllStarting) this.#handle('came-first');
    const verdict = this.#judgeStart();
    if (verdict?.kind === 'arrived') this.#handle('arrived');
    if (verdict?.kind === 'start') this.#startOwn(verdict.what);
    if (verdict?.kind === 'wait') this.#reportWait(verdict.isForSeeds === true);
  }

  #judgeStart(): StartVerdict | undefined {
    return isStarting(this.#belonging) ? judgeStart(this.#evidence.startFacts) : undefined;
  }

  #startOwn(what: string): void {
    this.#handle('started');
    const { identity, members } = this.#peers;
    this.#log.info(`starting ${what}`, { peers: members.live().length, clusterId: identity.id });
  }

  /** Tells the other starting nodes whom this node waits for, so that they start no cluster with it either. */
  #reportWait(awaitsSeeds: boolean): void {
    const { self, state } = this.#peers;
    state.apply({ kind: 'seeds', awaitsSeeds });
    const awaits = awaitsText(whoLacksSeeds(this.#evidence.startFacts));
    if (awaits === self.awaits) return;
    self.awaits = awaits;
    this.actions.add('announce');
  }

  #reviewMembers(): void {
    this.reachability.review();
    if (this.#state === 'provisional' && this.#evidence.isConfirmed) this.#handle('confirmed');
    this.#handle(this.#roster.hasMajority ? 'majority-regained' : 'majority-lost');
  }

  #memberChanged({ kind, member }: MemberEvent): void {
    if (kind === 'removed') this.#places.memberRemoved(member);
    this.#roster.update(member.id);
    if (kind === 'verified') this.#handle('verified');
    if (kind === 'evicted' || isGone(member)) this.book.memberGone(member.address);
    if (member.enclave === this.#peers.self.enclave && !member.isNonVoting) this.#metInEnclave(member);
    if (isQuiet(kind) && kind !== 'verified') return;
    this.#reviewMembers();
    this.#save();
  }

  #metInEnclave(member: Member): void {
    if (member.verified) this.#hold.replicaAnswered();
    if (member.extension?.seeking) this.#handle('met-seeker');
    else if (isAvailable(member)) this.#handle('found-enclave');
  }

  #identityChanged({ id: previous, epoch: previousEpoch }: ClusterIdentity): void {
    const { id, epoch } = this.#peers.self.identity;
    this.#sightings.forget(id);
    if (previous === '') return;
    if (epoch > previousEpoch) this.actions.add('compare');
    this.#save();
    if (previous === id) return;
    this.#log.info('joined another cluster', { clusterId: id, previous });
    this.#merges.inc();
    this.#roster.dropAbsent();
    if (this.#state === 'provisional') this.actions.add('prove');
    this.#handle('switched');
    if (this.#evidence.hasVerifiedMember) this.#handle('verified');
    if (this.isSettled) this.actions.add('announce');
  }

  // The state machine and its actions

  get #state(): FormationState {
    return this.#belonging.name;
  }

  get #hasIdentity(): boolean {
    return this.#peers.identity.id !== '';
  }

  #handle(event: FormationEvent): void {
    const from = this.#state;
    const action = this.#step(event);
    if (this.#state !== from) this.#log.debug(`formation: ${this.#state}`, { event });
    if (action === 'settle') this.#settle();
    if (action === 'attach') this.actions.add('attach');
    if (action === 'rejoin') this.#rejoin();
  }

  /** Also updates `NodeState`, which runs the action `catch-up`. */
  #step(event: FormationEvent): FormationAction | undefined {
    const { to, action } = nextBelonging(this.#belonging, event);
    if (to.name !== this.#state || action !== undefined) this.#peers.state.apply({ kind: 'formation', event });
    this.#belonging = to;
    return action;
  }

  #settle(): void {
    const { self, identity } = this.#peers;
    self.seeking = undefined;
    self.returning = undefined;
    self.awaits = undefined;
    self.isIdTaken = false;
    this.reachability.review();
    this.#settled.resolve();
    if (this.#state === 'transient') return;
    if (!this.#hasIdentity) identity.take({ id: oldestInstance(this.#peers), epoch: 0 });
    this.actions.add('announce');
    this.#save();
  }

  #rejoin(): void {
    this.#seek();
    this.reachability.recover();
    this.#hold.start();
    this.actions.add('rejoin');
  }

  /** Marks this node as looking for its cluster, in the description that it sends to its peers. */
  #seek(): void {
    const { self } = this.#peers;
    const { seeds, startsAlone } = this.#start;
    self.seeking = true;
    self.awaits = seeds.areConfigured && !startsAlone ? awaitsText([self.id]) : undefined;
  }
}

/**
 * The oldest node's random instance name becomes the cluster id, so nodes that start a cluster together usually pick the
 * same id.
 */
function oldestInstance({ self, members }: Peers): string {
  let oldest: Pick<NodeExtension, 'incarnation' | 'instance'> = self;
  for (const { extension } of members.live())
    if (extension && extension.incarnation < oldest.incarnation) oldest = extension;
  return oldest.instance;
}
