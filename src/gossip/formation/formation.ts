import { distinctHostPorts, type HostPort, parseHostPort, type Seed, seedIsAt } from '../../basics/address.js';
import { resolvable } from '../../basics/promises.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { OwnAddresses } from '../../ports/own-addresses.js';
import type { Counter } from '../../ports/ports.js';
import { Ticker, within } from '../../ports/timers.js';
import type { ClusterIdentity, JoinerLinks, NodeExtension, NodeInfo } from '../../wire/message.js';
import { isAvailable, isGone, isQuiet, type Member, type MemberEvent } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { quorumSize } from '../peers/quorum.js';
import { addressOf } from '../peers/transitions.js';
import {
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
import { type ClusterFile, ClusterMemory, type ClusterRecord } from './memory.js';
import { joinsCaller, type MergeFacts } from './merge-rule.js';
import { Reachability } from './reachability.js';
import { Roster, type RosterEntry } from './roster.js';
import { type ConfiguredSeeds, SeedBook } from './seed-book.js';
import { type ClusterSighting, Sightings } from './sightings.js';
import {
  areMostSeedsHere,
  awaitsText,
  judgeStart,
  type StartFacts,
  type StartVerdict,
  whoLacksSeeds,
} from './start-rule.js';

/**
 * How long a node that finds no cluster waits to be contacted. A running cluster retries its missing seeds every
 * second.
 */
export const LISTEN_MS = 2000;
/** How long a new node waits for slower seeds before it joins the only cluster that has answered. */
const ASK_MS = 500;
/**
 * Maximum time that a starting node holds requests back while it looks for its cluster. This applies to writes, quorum
 * reads and attach requests.
 */
const MAX_HOLD_MS = 1000;
/** How long to keep looking for a member that shut down gracefully. */
export const RETURN_MS: number = 60 * 1000;
/** How often to check whether the node is alone. */
export const CHECK_MS = 5000;
/** Maximum number of former members to contact in addition to the seeds. */
const MAX_FORMER = 16;

/** The settings that a starting node needs to find its cluster. */
export interface FormationStart {
  readonly seeds: ConfiguredSeeds;
  /** Whether the operator set `--start-alone`. */
  readonly startsAlone?: boolean | undefined;
  readonly network?: string;
  /** Whether the operator set `--node-id`. */
  readonly hasChosenId?: boolean;
  /** Set if no earlier cluster can know this node, so it needn't wait to be contacted. */
  readonly isFirstRun?: boolean;
  readonly file?: ClusterFile | undefined;
  /** Whether seeds are asked to dial this node back (`--inbound auto`). */
  readonly checksReachability?: boolean;
  /** Whether the operator has set `--address` with `--inbound auto`, and so expects this node to be a member. */
  readonly hasOwnAddress?: boolean;
  /** Set if the node chooses its own address. */
  readonly addresses?: OwnAddresses | undefined;
  readonly loopbackTrap?: StartFacts['loopbackTrap'];
}

const NO_SEEDS: ConfiguredSeeds = {
  current: () => [],
  bySource: () => [],
  options: '',
  areConfigured: false,
  areComplete: true,
  unnamed: undefined,
};

/**
 * Decides which cluster this node belongs to.
 *
 * It collects evidence from the seeds' answers (`SeedBook`), the members (`Roster`), the data directory
 * (`ClusterMemory`) and dial-backs (`Reachability`). Two rules evaluate that evidence: `judgeStart` decides whether a
 * starting node has found its cluster or may start a new one, and `joinsCluster` decides whether to join a different
 * cluster. Their results are the events of the state machine in `formation-states.ts`, whose actions this class runs.
 */
export class Formation {
  /**
   * Emits the changes of role, plus `announce` when this node's description changes, `compare` when two clusters have
   * merged and must exchange their values, and `prove` when this node leaves a provisional cluster for another one.
   */
  readonly actions: EventQueue<'attach' | 'rejoin' | 'announce' | 'compare' | 'prove'>;
  readonly book: SeedBook;
  readonly reachability: Reachability;
  readonly addressCheck: AddressCheck;
  readonly isFirstRun: boolean;
  /** Reports whether this node has a parent. The attachment tree sets this callback. */
  attachment: () => Attachment | undefined = () => undefined;
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #start: FormationStart;
  readonly #memory: ClusterMemory;
  readonly #roster: Roster;
  readonly #sightings: Sightings;
  readonly #quorum: number;
  readonly #startedMs: number;
  readonly #ticker: Ticker;
  readonly #merges: Counter;
  readonly #hadSeeds: boolean;
  readonly #metEnclave = resolvable();
  #now = FIRST_BELONGING;
  /**
   * Members removed while this node had no majority. They may still be running as a cluster. Bounded by `MAX_FORMER`.
   */
  #cutOff: readonly RosterEntry[] = [];
  /** An address at which to look for the cluster for a while, after this node has moved or has left its parent. */
  #lead: { readonly address: HostPort; readonly untilMs: number } | undefined;
  #settled = resolvable();
  /** Set while requests are held back. */
  #hold: Promise<void> | undefined;
  /** When this node was last contacted by a cluster that it may join. */
  #calledMs = Number.NEGATIVE_INFINITY;

  /** @param start if omitted, the node starts in the `member` state */
  constructor(ports: ClusterPorts, peers: Peers, options: { readonly replication: number }, start?: FormationStart) {
    const { clock, log, metrics } = ports;
    const { self, members, identity } = peers;
    this.#ports = ports;
    this.#peers = peers;
    this.#start = start ?? { seeds: NO_SEEDS };
    const { seeds, network = '', file, addresses } = this.#start;
    this.isFirstRun = start?.isFirstRun === true;
    this.#quorum = quorumSize(options.replication, options.replication);
    this.#startedMs = clock.monotonicMs();
    this.#memory = new ClusterMemory(log, self, file, { network, seeds: seeds.options });
    this.#roster = new Roster(peers);
    this.#sightings = new Sightings(ports, this.#roster);
    const logIfAlone = aloneLogger(log);
    this.#ticker = new Ticker(clock, CHECK_MS, () => logIfAlone(this.alone));
    this.#merges = metrics.counter('repram_cluster_merges_total', 'Times this node has joined another cluster.');
    this.actions = new EventQueue(log, 'formation');
    this.book = new SeedBook(clock, self, members, (id) => this.#cutOff.some((entry) => entry.id === id));
    this.reachability = new Reachability(ports, peers, {
      isChecked: start?.checksReachability === true,
      isElsewhere: (host) => addresses?.isElsewhere(host) === true,
      hasMetSeed: () => this.isSettled || this.places.some((place) => this.book.stateOf(place) === 'met'),
      onUndialable: () => this.undialable(),
    });
    this.addressCheck = new AddressCheck(ports, peers, this.reachability, addresses);
    if (start === undefined) this.#step('arrived');
    if (start === undefined) this.#settled.resolve();
    else this.#seek();
    this.#hadSeeds = this.hasSeeds;
    // All-new seeds take precedence over the saved cluster, because the operator may be moving this machine to another
    // cluster.
    if (this.#memory.hasKnownSeed || !seeds.areConfigured) this.#recall();
    this.#holdRequests();
    // If two nodes have swapped their addresses, the other one is now at this node's old address.
    this.addressCheck.moves.subscribe((previous) => this.#follow(previous));
    members.subscribe((event) => this.#memberChanged(event));
    peers.voterTable.changes.subscribe(() => this.#reviewMembers());
    identity.changes.subscribe((previous) => this.#identityChanged(previous));
  }

  start(): void {
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
  }

  get isSettled(): boolean {
    return isSettled(this.#state);
  }

  /** Resolves when this node has found or started its cluster. */
  get settled(): Promise<void> {
    return this.#settled.promise;
  }

  /** Whether a running cluster has admitted this node, or the node has started one. It then starts no other. */
  get hasMetCluster(): boolean {
    return this.#now.hasMetCluster;
  }

  /** Whether a cluster has admitted this node, but no member has answered at its own address yet. */
  get isOnTrial(): boolean {
    return isStarting(this.#now) ? this.#now.hasMetCluster : this.#now.history.hasJustSwitched;
  }

  /**
   * Whether this node must admit unknown nodes although it may still attach. A seed is there to be joined, and a starting
   * node that a seed has reached may need joiners to start its enclave.
   */
  get needsJoiners(): boolean {
    return this.#isOwnSeed || (!this.isSettled && !this.reachability.isOpen);
  }

  /** Whether there are seeds or remembered members to contact. */
  get hasSeeds(): boolean {
    const hasFormerMembers = !this.isSettled && (this.#memory.former?.members.length ?? 0) > 0;
    return this.#start.seeds.areConfigured || hasFormerMembers || this.#clues.length > 0;
  }

  /** The members saved in the data directory. Empty once this node has settled. */
  get remembered(): readonly RosterEntry[] {
    return this.isSettled ? [] : (this.#record?.members ?? []);
  }

  /**
   * The members that this node has met, or else those saved in the data directory. Empty if this node has only been in a
   * provisional cluster, because it then belongs where its seeds are.
   */
  get acquaintances(): readonly RosterEntry[] {
    const entries = wasProvisional(this.#now) ? [] : this.#roster.entries;
    return entries.length > 0 ? entries : this.remembered;
  }

  /**
   * Whether the voter list in the data directory still applies. It does if the directory has this node's cluster id,
   * cluster name and enclave. But an attached node saves its parent's cluster id and gets no new list, so its list must
   * name one of that cluster's members.
   */
  mayResume(voters: readonly { readonly id: string }[]): boolean {
    const { id: own, enclave, cluster } = this.#peers.self;
    const record = this.#record;
    if (record?.enclave !== enclave || record.name !== cluster) return false;
    return (
      record.role !== 'attached' || record.members.some(({ id }) => id !== own && voters.some((each) => each.id === id))
    );
  }

  /** The addresses at which this node looks for its cluster: the seeds and former members. */
  get places(): readonly Seed[] {
    const seeds = this.#start.seeds.current();
    const { roots } = this.#peers.members;
    // Send join requests to a lost member only if another cluster answered at its address. The failure detector already
    // probes the other lost members.
    const absent = this.#state === 'minority' ? this.#roster.absent : [];
    const lost = absent.filter(({ address }) => this.#sightings.isAt(address));
    const former = [...this.remembered, ...this.#cutOff, ...lost].slice(0, MAX_FORMER);
    const known = [...former, ...this.#recentlyLeft].map(({ address }) => address);
    const isWorthAsking = (at: HostPort): boolean => roots.trusts(at) && !seeds.some((seed) => seedIsAt(seed, at));
    return distinctHostPorts([...seeds, ...[...known, ...this.#clues].filter(isWorthAsking)]);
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

  /** Resolves when the data directory is up to date. */
  get saved(): Promise<void> {
    return this.#memory.saved;
  }

  /** The manager group that the previous process knew to have been complete. */
  get formerCompleteGroup(): string | undefined {
    return this.#record?.completeGroup;
  }

  /** Saves that this manager's group has been complete. A process that never calls this erases the fact. */
  saveCompleteGroup(name: string): void {
    this.#memory.completeGroup = name;
    this.#save();
  }

  get otherClusters(): readonly ClusterSighting[] {
    return this.#sightings.recent;
  }

  /** Whether this starting node is still holding back writes, quorum reads and attach requests. */
  get isHolding(): boolean {
    return this.#hold !== undefined;
  }

  /** Resolves when `isHolding` turns false. */
  get released(): Promise<void> {
    return this.#hold ?? Promise.resolve();
  }

  /** Whether this node's own copy may count as a quorum. */
  get mayBeAlone(): boolean {
    return !this.#mayLackOthers && !this.book.isTurnedAway;
  }

  /** Whether no cluster may start here yet. Copies on other starting nodes then make no quorum. */
  get lacksSeeds(): boolean {
    return isStarting(this.#now) && whoLacksSeeds(this.#startFacts).length > 0;
  }

  /**
   * Returns a promise if a write or quorum read must wait for this node to find its peers. Otherwise its quorum could
   * leave out nodes that are already running.
   *
   * @param patienceMs how long to wait for the first enclave member to answer, if any member is known
   */
  arrival(patienceMs: number): Promise<unknown> | undefined {
    if (this.#hold === undefined && !this.#isMeeting) return undefined;
    const met = (): Promise<void> => Promise.race([this.#metEnclave.promise, this.settled]);
    return this.released.then(() => (this.#isMeeting ? within(this.#ports.clock, met(), patienceMs) : undefined));
  }

  /** Re-evaluates the state. Called after each round of requests to the seeds. */
  look(): void {
    if (isStarting(this.#now)) this.#reviewStart();
    this.#reviewMembers();
    if (this.#state === 'member' || this.#state === 'minority') this.#roster.prune();
    const { tombstones } = this.#peers.members;
    const mayRun = ({ address }: RosterEntry): boolean => this.book.stateOf(address) !== 'vacant';
    this.#cutOff = this.#cutOff.filter((entry) => tombstones.get(entry.id) !== undefined && mayRun(entry));
    this.#save();
  }

  /** Starts a new cluster or enclave at the operator's request. Returns false if this node has settled or can't vote. */
  begin(): boolean {
    const { members } = this.#peers;
    if (!isStarting(this.#now) || members.isNonVoting) return false;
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
    this.#follow(parent);
    this.#handle('dialable');
    if (this.#peers.identity.id !== '') this.#handle('recalled');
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

  /** The input for the rules in `merge-rule.ts`. */
  get mergeFacts(): MergeFacts {
    const { self, members } = this.#peers;
    return {
      ...{ state: this.#state, self, members, seeds: this.#start.seeds, book: this.book },
      remembered: this.#record?.members,
      hasAsked: this.#ageMs >= ASK_MS,
      hasListened: this.#ageMs >= LISTEN_MS,
      hasChosenId: this.#start.hasChosenId === true,
      isSeparate: (id) => this.#sightings.isSeparate(id),
      holdsValues: () => this.#ports.store.inventory.root().some((byte) => byte !== 0),
    };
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
    if (answer === 'later') this.#calledMs = this.#ports.clock.monotonicMs();
    this.sawOther(theirs, addressOf(caller));
    return undefined;
  }

  /** Empty while this node has no cluster. */
  get clusterId(): string {
    return this.#peers.identity.id;
  }

  /** Records that this node met another cluster and did not join it. */
  sawOther({ id }: ClusterIdentity, address: HostPort): void {
    const ours = this.#peers.identity.id;
    if (id !== '' && ours !== '' && id !== ours) this.#sightings.saw(id, address, ours, this.#state === 'member');
  }

  #handle(event: FormationEvent): void {
    const from = this.#state;
    const action = this.#step(event);
    if (this.#state !== from) this.#ports.log.debug(`formation: ${this.#state}`, { event });
    if (action === 'settle') this.#settle();
    if (action === 'rejoin') this.#rejoin();
    if (action === 'attach' || action === 'rejoin') this.actions.add(action);
  }

  /** Also updates `NodeState`, which runs the action `catch-up`. */
  #step(event: FormationEvent): FormationAction | undefined {
    const { to, action } = nextBelonging(this.#now, event);
    if (to.name !== this.#state || action !== undefined) this.#peers.state.apply({ kind: 'formation', event });
    this.#now = to;
    return action;
  }

  get #state(): FormationState {
    return this.#now.name;
  }

  #follow(address: HostPort | undefined): void {
    this.#lead = address && { address, untilMs: this.#ports.clock.monotonicMs() + RETURN_MS };
  }

  /**
   * Addresses that neither the seeds nor the members may lead to. The voter list can name nodes that this node hasn't met
   * since it started. The lead counts only while this node is missing its cluster.
   */
  get #clues(): readonly HostPort[] {
    const { voterTable } = this.#peers;
    const listed = voterTable.list?.voters ?? [];
    const unmet = listed.filter((voter) => voterTable.nodeOf(voter, listed) === undefined);
    const isMissing = this.#state === 'minority' || (isStarting(this.#now) && this.#now.hasMetCluster);
    const lead =
      isMissing && this.#lead && this.#ports.clock.monotonicMs() < this.#lead.untilMs ? [this.#lead.address] : [];
    return [...unmet.flatMap(({ address }) => parseHostPort(address) ?? []), ...lead];
  }

  /** Adopts the identity saved in the data directory and starts looking for the saved members. */
  #recall(): void {
    const { former } = this.#memory;
    if (former === undefined) return;
    const { self, identity } = this.#peers;
    identity.take(former.identity);
    if (former.members.length > 0) self.returning = true;
    this.#handle('recalled');
  }

  /** The record in the data directory, if it describes this node's current cluster. */
  get #record(): ClusterRecord | undefined {
    const { former } = this.#memory;
    return former?.identity.id === this.#peers.identity.id ? former : undefined;
  }

  get #isOwnSeed(): boolean {
    return this.#start.seeds.current().some((seed) => this.book.stateOf(seed) === 'itself');
  }

  get #seedsLeadNowhere(): boolean {
    const states = this.#start.seeds.current().map((seed) => this.book.stateOf(seed));
    const haveAllAnswered = this.#start.seeds.areComplete && !states.includes(undefined);
    return !states.includes('other') && (haveAllAnswered || this.#ageMs >= LISTEN_MS);
  }

  /**
   * Decides whether startup can finish. Runs only after a full round of requests, so that every seed has had a chance
   * to reject this node.
   */
  #reviewStart(): void {
    this.#peers.self.isIdTaken = this.book.objectorToId !== undefined;
    if (this.#peers.identity.id === '' && this.#seedsLeadNowhere) this.#recall();
    const live = this.#deciders;
    const areAllStarting = live.every(({ verified, extension }) => verified && extension?.seeking);
    if (live.length > 0 && areAllStarting) this.#handle('came-first');
    const verdict = this.#judgeStart();
    if (verdict?.kind === 'arrived') this.#handle('arrived');
    if (verdict?.kind === 'start') this.#startOwn(verdict.what);
    if (verdict?.kind === 'wait') this.#reportWait(verdict.isForSeeds === true);
  }

  /** Tells the other starting nodes whom this node waits for, so that they start no cluster with it either. */
  #reportWait(awaitsSeeds: boolean): void {
    const { self, state } = this.#peers;
    state.apply({ kind: 'seeds', awaitsSeeds });
    const awaits = awaitsText(whoLacksSeeds(this.#startFacts));
    if (awaits === self.awaits) return;
    self.awaits = awaits;
    this.actions.add('announce');
  }

  #reviewMembers(): void {
    this.reachability.review();
    if (this.#state === 'provisional' && this.#isConfirmed) this.#handle('confirmed');
    this.#handle(this.#roster.hasMajority ? 'majority-regained' : 'majority-lost');
  }

  #judgeStart(): StartVerdict | undefined {
    return isStarting(this.#now) ? judgeStart(this.#startFacts) : undefined;
  }

  get #startFacts(): StartFacts {
    const { self, members, voterTable } = this.#peers;
    const record = this.#record;
    return {
      ...{ self, voterTable, seeds: this.#start.seeds, book: this.book, quorum: this.#quorum },
      members: { live: () => this.#deciders },
      remembered: record && { ...record, members: record.members.filter((entry) => members.roots.decides(entry)) },
      isNonVoting: members.isNonVoting,
      isRoot: members.roots.includesSelf,
      hasListened: this.isFirstRun || this.#ageMs >= LISTEN_MS,
      isCalled: this.#ports.clock.monotonicMs() - this.#calledMs < LISTEN_MS,
      cameFirst: isStarting(this.#now) && this.#now.cameFirst,
      hasMetCluster: this.#now.hasMetCluster,
      wasReached: this.reachability.wasReached,
      loopbackTrap: this.#start.loopbackTrap,
      startsAlone: this.#start.startsAlone === true,
    };
  }

  /** The live members that count when this node looks for its cluster. */
  get #deciders(): readonly Member[] {
    const { members } = this.#peers;
    return members.live().filter((member) => members.roots.decides(member));
  }

  #startOwn(what: string): void {
    this.#handle('started');
    const { identity, members } = this.#peers;
    this.#ports.log.info(`starting ${what}`, { peers: members.live().length, clusterId: identity.id });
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
    if (identity.id === '') identity.take({ id: this.#oldestInstance, epoch: 0 });
    this.actions.add('announce');
    this.#save();
  }

  #seek(): void {
    const { self } = this.#peers;
    self.seeking = true;
    self.awaits = this.#start.seeds.areConfigured && !this.#start.startsAlone ? awaitsText([self.id]) : undefined;
  }

  #rejoin(): void {
    this.#seek();
    this.reachability.recover();
    this.#holdRequests();
  }

  /**
   * The oldest node's random instance name becomes the cluster id, so nodes that start a cluster together usually pick
   * the same id.
   */
  get #oldestInstance(): string {
    const { self, members } = this.#peers;
    let oldest: Pick<NodeExtension, 'incarnation' | 'instance'> = self;
    for (const { extension } of members.live())
      if (extension && extension.incarnation < oldest.incarnation) oldest = extension;
    return oldest.instance;
  }

  /**
   * Whether other nodes, including most of the seeds, have joined the cluster that this node started. If the cluster
   * was restored from the data directory, any one member is enough.
   */
  get #isConfirmed(): boolean {
    const { seeds } = this.#start;
    const hasSeeds = !seeds.areConfigured || this.#record !== undefined || areMostSeedsHere({ seeds, book: this.book });
    return hasSeeds && this.#peers.members.live().some(({ verified }) => verified);
  }

  #memberChanged({ kind, member }: MemberEvent): void {
    if (kind === 'removed' && this.#state === 'minority') this.#cutOff = [member, ...this.#cutOff].slice(0, MAX_FORMER);
    this.#roster.update(member.id);
    if (kind === 'verified') this.#handle('verified');
    if (kind === 'evicted' || isGone(member)) this.book.memberGone(member.address);
    if (member.enclave === this.#peers.self.enclave && !member.isNonVoting) this.#metInEnclave(member);
    if (isQuiet(kind) && kind !== 'verified') return;
    this.#reviewMembers();
    this.#save();
  }

  #metInEnclave(member: Member): void {
    if (member.verified) this.#metEnclave.resolve();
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
    this.#ports.log.info('joined another cluster', { clusterId: id, previous });
    this.#merges.inc();
    this.#roster.dropAbsent();
    if (this.#state === 'provisional') this.actions.add('prove');
    this.#handle('switched');
    if (this.#peers.members.live().some(({ verified }) => verified)) this.#handle('verified');
    if (this.isSettled) this.actions.add('announce');
  }

  /** Saves the cluster record, except during shutdown, when all other members may be leaving too. */
  #save(): void {
    if (this.#isInCluster && !this.#peers.state.now.isDraining) this.#memory.save(() => this.#roster.entries);
  }

  #holdRequests(): void {
    if (this.#hadSeeds) this.#hold = this.#release();
  }

  async #release(): Promise<void> {
    await within(this.#ports.clock, this.settled, MAX_HOLD_MS);
    await this.reachability.settled();
    this.#hold = undefined;
  }

  /**
   * Members that recently shut down. This node keeps contacting them, because they may restart with wrong seeds or
   * none. A starting node has no cluster to lead them back to.
   */
  get #recentlyLeft(): readonly Member[] {
    if (!this.isSettled) return [];
    const sinceMs = this.#ports.clock.monotonicMs() - RETURN_MS;
    return [...this.#peers.members.all()].filter((member) => member.state === 'left' && member.sinceMs > sinceMs);
  }

  get #isInCluster(): boolean {
    return this.isSettled && this.#state !== 'transient';
  }

  get #mayLackOthers(): boolean {
    return this.#hadSeeds && !this.isSettled;
  }

  /** Whether this node knows of other nodes in its enclave, but none of them has answered yet. */
  get #isMeeting(): boolean {
    const { members } = this.#peers;
    return this.#mayLackOthers && members.otherReplicas === 0 && members.votingPeers().length > 0;
  }

  get #ageMs(): number {
    return this.#ports.clock.monotonicMs() - this.#startedMs;
  }
}
