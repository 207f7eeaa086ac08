import type { HostPort } from '../../basics/address.js';
import type { Entry } from '../../basics/entry.js';
import { isShareable, type Version } from '../../basics/version.js';
import type { Self } from '../../gossip/peers/self.js';
import { SEND_TIMEOUT_MS } from '../../gossip/peers/sender.js';
import { addressOf } from '../../gossip/peers/transitions.js';
import type { Clock, Histogram, Ports } from '../../ports/ports.js';
import type { KeyPage } from '../../ports/store.js';
import { Ticker } from '../../ports/timers.js';
import type { CurrentPage, OnUplinkWrite, Uplink, UplinkJob, UplinkRead, Weakness } from '../../ports/uplink.js';
import type { RepairStatus } from '../../replication/repair/anti-entropy.js';
import type { ChangeOutcome, ConditionalChange } from '../../wire/conditional-change.js';
import type { ClusterIdentity, PutMessage } from '../../wire/message.js';
import { decodeReplicaAnswer, encodeReplicaRequest } from '../../wire/replica-codec.js';
import type { QuestionOf, ReplicaAnswer, ReplicaQuestion } from '../../wire/requests.js';
import type { Candidate, Frame, OutcomeFrame, ViewFrame, WelcomeFrame } from '../frame.js';
import type { SeedList, TreePorts } from '../ports.js';
import { AckCounter } from './ack-counter.js';
import { Attachment, type AttachmentListener, type DetachCause, type TransientState } from './attachment.js';
import { Cache } from './cache.js';
import { identityOf } from './cluster-check.js';
import type { ChildParts, ClusterForChild } from './cluster-for-child.js';
import { DirectWrites } from './direct-writes.js';
import { Outbox, type OutboxOptions } from './outbox.js';
import { OutboxSender } from './outbox-sender.js';
import { isAskable, type LossCause, type Parent, type ParentInfo } from './parent.js';
import { SLOWEST_BYTES_PER_MS } from './parent-link.js';
import { ParentRepair, type ParentRepairOptions } from './parent-repair.js';
import type { ParentAnswer } from './parent-requests.js';
import { ParentRootList } from './parent-root-list.js';
import { replyIn } from './read-reply.js';

export interface TransientOptions extends OutboxOptions, ParentRepairOptions {
  readonly replication: number;
}

export interface TransientStatus {
  readonly state: TransientState;
  readonly parent?: {
    readonly id: string;
    readonly address: string;
    readonly httpPort: number;
    /** True for repram-node, false for an upstream node. */
    readonly ours: boolean;
  };
  /** True while the parent reports that it can't reach a majority of this node's enclave. */
  readonly isParentCutOff: boolean;
  /** Set while the parent is missing, quiet or cut off: the wall-clock time since which writes may have been missed. */
  readonly cutOffSinceMs?: number;
  /** See `Attachment.isOffline`. `sinceMs` equals `cutOffSinceMs`. */
  readonly offline?: { readonly sinceMs: number; readonly why: string };
  /** The most recent reason why a candidate rejected this node. Cleared on attachment. */
  readonly objection?: string;
  /** The number of addresses that this node could attach to. */
  readonly candidates: number;
  readonly reattachments: ReattachmentStatus;
  readonly outbox: { readonly writes: number; readonly bytes: number };
  readonly repair: RepairStatus;
}

export type TransientChange =
  | {
      readonly kind: 'attached';
      readonly parent: ParentInfo;
      readonly cause: DetachCause;
      readonly durationMs: number;
    }
  | { readonly kind: 'detached'; readonly parent: ParentInfo; readonly cause: DetachCause };

/** The deadline of a change whose client set none, in milliseconds. */
const CHANGE_MS = 1000;
const SWEEP_PERIOD_MS = 10_000;
/** How often `settled` checks the outbox, in milliseconds. */
const CHECK_PERIOD_MS = 20;

/**
 * The child side of the tree. A transient accepts no inbound connections, so it reads and writes through a parent.
 * `Attachment` finds the parent, `Outbox` keeps writes until they reach a quorum, and `ParentRepair` keeps the local
 * store in sync with the parent. If the data doesn't fit, `Cache` takes over.
 */
export class Transient implements Uplink, AttachmentListener {
  weakness: Weakness | undefined;
  /** The members in the last welcome that run repram-node, and so can check addresses. Bounded by that frame. */
  checkers: readonly HostPort[] = [];
  readonly #parts: ChildParts;
  readonly #timeoutMs: number;
  readonly #attachment: Attachment;
  readonly #acks: AckCounter;
  readonly #direct: DirectWrites;
  readonly #outbox: Outbox;
  readonly #sender: OutboxSender;
  readonly #cache: Cache;
  readonly #repair: ParentRepair;
  readonly #rootList: ParentRootList;
  readonly #reattachments: Reattachments;
  readonly #sweeper: Ticker;
  /** Stays small: components subscribe only while the node is being set up. */
  readonly #listeners: ((change: TransientChange) => void)[] = [];
  #isUsed = false;
  /** The local time since which this node has had no parent with a majority. */
  #cutOffMs: number | undefined;
  #leftBehind: number | undefined;

  constructor(ports: TreePorts, self: Self, options: TransientOptions, cluster: ClusterForChild, seeds: SeedList) {
    const parts = { ...ports, self, cluster, seeds, replication: options.replication };
    this.#parts = parts;
    this.#timeoutMs = options.writeTimeoutMs || SEND_TIMEOUT_MS;
    this.#outbox = new Outbox(ports, options, cluster.applier.purges.unconfirmed);
    this.#acks = new AckCounter(parts, this.#outbox);
    this.#direct = new DirectWrites(parts, this.#outbox);
    this.#sender = new OutboxSender(ports.clock, self, this.#outbox, this.#direct, () => this.#attachment.isOffline);
    this.#cache = new Cache(parts, this.#outbox);
    this.#repair = new ParentRepair(parts, options, this.#cache);
    this.#rootList = new ParentRootList(parts);
    this.#reattachments = new Reattachments(ports);
    this.#sweeper = new Ticker(ports.clock, SWEEP_PERIOD_MS, () => {
      this.#outbox.sweep();
      this.#sender.resend();
      this.#sender.send();
    });
    this.#attachment = new Attachment(parts, this);
    cluster.state.reconcilers.add(() => this.#report());
    cluster.applier.purges.unconfirmed.onSettled = () => {
      this.#outbox.reopen();
      this.#sender.send();
    };
    ports.metrics.gauge('repram_tree_attached', 'Whether this node is attached to a parent: 0 or 1.', () =>
      this.#attachment.parent === undefined ? 0 : 1,
    );
    ports.metrics.gauge(
      'repram_tree_parent_cut_off',
      "Whether this node's parent is cut off from the majority: 0 or 1.",
      () => Number(this.#attachment.isParentCutOff),
    );
  }

  /** True while this node is a transient. */
  get isUsed(): boolean {
    return this.#isUsed;
  }

  /** See `Objections.isRefused`. */
  get isRefused(): boolean {
    return this.#attachment.objections.isRefused;
  }

  get hasCapacity(): boolean {
    return this.#outbox.hasCapacity;
  }

  get status(): TransientStatus {
    const { isOffline } = this.#attachment;
    const objection = this.#attachment.objections.latest;
    const sinceMs = this.#cutOffSinceMs;
    const info = this.#attachment.parent?.info;
    const parent = info && { id: info.id, address: info.address.host, httpPort: info.address.port, ours: info.isOurs };
    return {
      state: this.#attachment.state,
      ...(parent && { parent }),
      isParentCutOff: this.#attachment.isParentCutOff,
      ...(sinceMs !== undefined && { cutOffSinceMs: sinceMs }),
      ...(sinceMs !== undefined && isOffline && { offline: { sinceMs, why: objection ?? 'no member responds' } }),
      ...(objection !== undefined && { objection }),
      candidates: this.#attachment.known.count,
      reattachments: this.#reattachments.status,
      outbox: { writes: this.#outbox.size, bytes: this.#outbox.bytes },
      repair: this.#repair.status,
    };
  }

  get #cutOffSinceMs(): number | undefined {
    const { clock } = this.#parts;
    const localMs = this.#cutOffMs ?? (this.#attachment.isStranded ? this.#attachment.parent?.heardMs : undefined);
    if (localMs === undefined || !this.#isUsed) return undefined;
    return Math.round(clock.wallMs() - (clock.nowMs() - localMs));
  }

  /** The members that the parent has reported. */
  get members(): readonly Candidate[] {
    return this.#attachment.known.members;
  }

  /** The members that the latest parent has reported as dead. */
  get dead(): readonly Candidate[] {
    return this.#attachment.dead;
  }

  /** `listener` is called synchronously after each change. */
  subscribe(listener: (change: TransientChange) => void): void {
    this.#listeners.push(listener);
  }

  /**
   * Says that a client is waiting for news, so a parent that goes quiet must be replaced quickly. Call the returned
   * function once, when the wait ends. Has no effect while this node is a member.
   */
  watchParent(): () => void {
    return this.#attachment.watchParent();
  }

  /** Starts searching for a parent. */
  start(): void {
    if (this.#isUsed) return;
    this.#isUsed = true;
    this.#cutOffMs = this.#parts.clock.nowMs();
    this.#sweeper.start();
    this.#cache.start();
    this.#repair.start();
    this.#attachment.start(this.#parts.cluster.formation.acquaintances);
  }

  seedsChanged(): void {
    this.#attachment.seedsChanged();
  }

  /** Resolves when every write has been acknowledged by another node, or after `withinMs`. */
  async settled(withinMs: number): Promise<void> {
    const { clock } = this.#parts;
    const deadlineMs = clock.monotonicMs() + withinMs;
    while (this.#outbox.unacknowledged > 0 && clock.monotonicMs() < deadlineMs) await clock.sleep(CHECK_PERIOD_MS);
  }

  /** The number of writes that no other node had acknowledged when this one stopped. */
  get leftBehind(): number {
    return this.#leftBehind ?? this.#outbox.unacknowledged;
  }

  /**
   * Sends the remaining writes and leaves the parent. Waiting clients get `pending`. Resolves when the link has closed,
   * and never rejects.
   */
  async stop(): Promise<void> {
    this.#sweeper.stop();
    this.#outbox.sweep();
    this.#outbox.end();
    this.#leftBehind ??= this.#outbox.unacknowledged;
    this.#sender.flush();
    await this.#attachment.stop();
    this.#direct.stop();
    await this.#repair.stop();
  }

  /** Like `stop`, for a node that becomes a member. `start` may follow. */
  pause(): void {
    this.#isUsed = false;
    this.#parts.cluster.ttl.parentSeconds = undefined;
    this.#sweeper.stop();
    this.#sender.flush();
    this.#direct.stop();
    this.#outbox.clear();
    void this.#attachment.stop();
    void this.#repair.stop();
    this.#cache.stop();
  }

  /** Offline, a write needs room, because its client couldn't read it otherwise. */
  get passesWritesOn(): boolean {
    return this.#cache.mayEvict && !this.#attachment.isOffline;
  }

  get parentShare(): number | undefined {
    const { bytes, maxBytes = Number.POSITIVE_INFINITY } = this.#repair.parentStorage;
    return bytes !== undefined && maxBytes > this.#parts.store.maxBytes ? bytes / maxBytes : undefined;
  }

  get parentProtocol(): number {
    return this.#attachment.parent?.info.protocol ?? 0;
  }

  get mayRefuse(): boolean {
    const info = this.#attachment.parent?.info;
    return info !== undefined && (info.isOurs || info.isSopholeth);
  }

  write(message: PutMessage, entry: Entry, done: OnUplinkWrite, isDraft: boolean): void {
    const stopWatching = this.watchParent();
    const answer: OnUplinkWrite = (outcome, lossWarning, wasSent) => {
      stopWatching();
      done(outcome, lossWarning, wasSent);
    };
    this.#outbox.add(message, entry.expiresAtMs, answer, isDraft);
    // Without members in this node's enclave, or without a connection, no answer will come.
    if ((this.#repair.replicas ?? this.#acks.replicas) === 0 || this.#attachment.isOffline)
      this.#outbox.ended(message.messageId, 'pending');
    this.#sender.added();
  }

  async read(key: string): Promise<UplinkRead> {
    const { store, clock } = this.#parts;
    // The store may replace or evict this copy before the parent confirms it.
    const own = store.get(key);
    const held = own && !isShareable(own.version) ? own.version : undefined;
    const answer = await this.#askToRead(held ? { op: 'read', key, held } : { op: 'read', key });
    if (answer?.status === 'overloaded') return { kind: 'overloaded' };
    const reply = answer?.status === 'ok' ? replyIn(answer, key, own, clock) : undefined;
    if (reply === undefined) return UNREACHED;
    const { entry, version = entry?.version, purges } = reply;
    this.#parts.cluster.applier.purges.hear(purges);
    if (entry === undefined || clock.nowMs() >= entry.expiresAtMs) return { kind: 'absent', version };
    return entry.key === key ? { kind: 'found', entry } : UNREACHED;
  }

  async keys(query: Omit<QuestionOf<'keys'>, 'op'>): Promise<KeyPage | undefined> {
    const page = await this.#askForKeys(query);
    return page && { keys: page.keys, ...(page.cursor !== undefined && { nextCursor: page.cursor }) };
  }

  async list(query: Omit<QuestionOf<'keys'>, 'op'>): Promise<CurrentPage | undefined> {
    const page = await this.#askForKeys({ ...query, isCurrent: true });
    const items = page?.keys.map((key, at) => ({ key, version: page.versions?.[at] }));
    return items && { kind: 'listed', items, nextCursor: page?.cursor };
  }

  async #askForKeys(query: Omit<QuestionOf<'keys'>, 'op'>): Promise<ReplicaAnswer<'keys'> | undefined> {
    const answer = await this.#askToRead({ op: 'keys', ...query });
    return answer?.status === 'ok' ? decodeReplicaAnswer(answer.body, 'keys', this.#parts.clock) : undefined;
  }

  async lineage(key: string): Promise<readonly Version[] | undefined> {
    const answer = await this.#askToRead({ op: 'read', key, lineage: true });
    return answer?.status === 'ok' ? decodeReplicaAnswer(answer.body, 'read', this.#parts.clock)?.lineage : undefined;
  }

  /** Returns `undefined` if there is no parent that can answer requests. Asks once more if the parent is lost. */
  async #askToRead(question: QuestionOf<'read' | 'keys'>, mayRepeat = true): Promise<ParentAnswer | undefined> {
    if (this.#attachment.handover) await this.#attachment.handover;
    const parent = this.#attachment.parent;
    if (parent === undefined || this.#attachment.isOffline || !this.#isAskable(parent.info)) return undefined;
    const isBatched = parent.takesBatches && question.op === 'read' && !question.lineage;
    const answer = isBatched
      ? await this.#watched(parent.requests.read(question.key, question.held, this.#timeoutMs))
      : await this.#ask(parent, question, this.#timeoutMs);
    const isInterrupted = answer.status !== 'ok' && parent !== this.#attachment.parent;
    return isInterrupted && mayRepeat ? this.#askToRead(question, false) : answer;
  }

  #ask(parent: Parent, question: ReplicaQuestion, timeoutMs: number): Promise<ParentAnswer> {
    const { id: from, enclave } = this.#parts.self;
    const request = encodeReplicaRequest({ ...question, from, enclave, ...this.#parts.clock.sent() });
    return this.#watched(parent.requests.ask('read', request, timeoutMs));
  }

  #watched(answer: Promise<ParentAnswer>): Promise<ParentAnswer> {
    void answer.then(this.watchParent());
    return answer;
  }

  /**
   * If the parent is lost during the request, the change may still have been applied. A change without a deadline gets
   * one here, so that a parent that thaws can't apply it after the client has moved on.
   */
  async change(change: ConditionalChange): Promise<ChangeOutcome> {
    if (this.#attachment.handover) await this.#attachment.handover;
    if (change.untilMs !== undefined) return this.#forward(change);
    const outcome = await this.#forwardWithin(change, CHANGE_MS);
    // The parent responds, so the line or the vote is just slow.
    return outcome.kind === 'late' ? this.#forwardWithin(change, 2 * this.#timeoutMs) : outcome;
  }

  /**
   * Allows `windowMs` plus the upload time, and reports an unknown outcome only after that deadline. The upload time
   * ends with the request's timeout, because nobody would get a later response.
   */
  async #forwardWithin(change: ConditionalChange, windowMs: number): Promise<ChangeOutcome> {
    const { clock } = this.#parts;
    const uploadMs = Math.ceil((change.value?.bytes.byteLength ?? 0) / SLOWEST_BYTES_PER_MS);
    const untilMs = clock.clusterMs() + Math.max(windowMs, Math.min(windowMs + uploadMs, 2 * this.#timeoutMs));
    const outcome = await this.#forward({ ...change, untilMs });
    // A timer can fire a millisecond early.
    if (outcome.kind === 'unknown') await clock.sleep(Math.max(0, untilMs + 2 - clock.clusterMs()));
    return outcome;
  }

  async #forward(change: ConditionalChange): Promise<ChangeOutcome> {
    if (this.#attachment.isOffline) return { kind: 'undecided', why: 'this node has no parent that responds' };
    const parent = this.#attachment.parent;
    if (parent === undefined || !this.#isAskable(parent.info)) {
      return { kind: 'undecided', why: 'this node has no parent that supports conditional writes' };
    }
    const answer = await this.#ask(parent, { op: 'change', ...change }, 2 * this.#timeoutMs);
    if (answer.status === 'overloaded') return { kind: 'overloaded' };
    if (answer.status === 'refused')
      return { kind: 'undecided', why: "this node's parent refused to forward the conditional write" };
    return this.#decode(answer.body, 'change')?.outcome ?? { kind: 'unknown' };
  }

  async job(question: QuestionOf<'job'>): Promise<UplinkJob> {
    if (this.#attachment.handover) await this.#attachment.handover;
    const parent = this.#attachment.parent;
    if (parent === undefined || this.#attachment.isOffline) return 'detached';
    if (!this.#isAskable(parent.info)) return 'unsupported';
    const { status, body } = await this.#ask(parent, question, 2 * this.#timeoutMs);
    if (status === 'overloaded') return status;
    return status === 'refused' ? 'unsupported' : (this.#decode(body, 'job') ?? 'unknown');
  }

  /** Also follows the parent's clock. A node that is behind would set deadlines that have already passed. */
  #decode<Op extends 'change' | 'job'>(body: Uint8Array, op: Op): ReplicaAnswer<Op> | undefined {
    const answer = decodeReplicaAnswer(body, op, this.#parts.clock);
    this.#parts.clock.follow({ ms: answer?.clusterMs ?? 0, logical: 0 });
    return answer;
  }

  attached(parent: Parent, welcome: WelcomeFrame, cause: DetachCause, durationMs: number): void {
    const { info } = parent;
    if (welcome.extension?.isTimeBinding) this.#setClockBack(welcome.extension.sentMs);
    // An upstream parent sends no binding time but may forward our writes to the roots, so we must not restamp them
    // later.
    else this.#parts.clock.metRoots();
    this.#acks.attached(info, welcome);
    this.#direct.attached(info, welcome.topology);
    this.checkers = welcome.topology.filter(({ extension }) => extension !== undefined).map(addressOf);
    this.#takeTerms(info, welcome);
    this.#reattachments.add(cause, durationMs);
    this.#parts.log.info('attached to a parent', {
      parent: info.id,
      host: info.address.host,
      port: info.address.port,
      cause,
      ms: Math.round(durationMs),
    });
    this.#remember(identityOf(welcome));
    this.#cache.setSource(this.#isAskable(info));
    if (this.#isAskable(info)) this.#parts.cluster.applier.purges.hear(welcome.extension?.purges);
    this.#sender.setParent(parent);
    this.#rootList.attached(parent, welcome);
    this.#repair.setParent(this.#isAskable(info) ? parent : undefined);
    this.#report();
    this.#emit({ kind: 'attached', parent: info, cause, durationMs });
  }

  #takeTerms(parent: ParentInfo, { extension }: WelcomeFrame): void {
    // A parent in another enclave doesn't store this node's values.
    const terms = this.#isAskable(parent) ? extension : undefined;
    this.#parts.cluster.ttl.parentSeconds = terms?.maxTtlSeconds || undefined;
    if (terms === undefined) this.weakness = parent.isOurs ? 'enclave' : 'upstream';
    else this.weakness = terms.weakness;
  }

  #followTerms({ maxTtlSeconds, weakness }: ViewFrame): void {
    this.#parts.cluster.ttl.parentSeconds = maxTtlSeconds;
    this.weakness = weakness;
  }

  detached(parent: Parent, cause: DetachCause): void {
    const { info } = parent;
    this.#cutOffMs ??= parent.heardMs;
    this.#sender.setParent(undefined);
    this.#repair.setParent(undefined);
    this.#acks.detached(info);
    this.#rootList.detached();
    this.#repair.replicas = undefined;
    this.#parts.log.info('detached from the parent', { parent: info.id, cause });
    this.#report();
    this.#emit({ kind: 'detached', parent: info, cause });
  }

  heard(parent: Parent, frame: Frame): void {
    // If this node's cluster clock is behind, the parent rejects its writes and sends the current time in a pong.
    if (frame.type === 'pong' && parent.info.isOurs)
      this.#parts.clock.follow({ ms: frame.message.timestampS * 1000, logical: 0 });
    const isFormer = parent !== this.#attachment.parent;
    switch (frame.type) {
      case 'put':
        this.#parts.cluster.inbox.receive(this.#direct.asArrival(frame.message));
        break;
      case 'puts':
        for (const put of frame.message.puts) this.#parts.cluster.inbox.receive(put);
        break;
      case 'outcome':
        if (!isFormer) this.#ended(frame);
        break;
      case 'ack':
        this.#acks.acked(frame.message, isFormer);
        break;
      case 'view':
        if (isFormer) break;
        if (parent.info.isOurs) this.#repair.replicas = frame.replicas;
        if (this.#isAskable(parent.info)) this.#followTerms(frame);
        this.#remember();
        this.#rootList.retry();
        break;
      case 'roots':
        this.#rootList.receive(parent, frame);
        break;
      case 'topology_sync':
        this.#acks.named(frame.message.nodeInfo);
        break;
    }
  }

  #ended({ messageIds, outcome, lossWarning }: OutcomeFrame): void {
    for (const id of messageIds) {
      if (outcome === 'held' || outcome === 'pending') this.#outbox.copied(id);
      if (outcome !== 'held') this.#outbox.ended(id, outcome, lossWarning);
    }
  }

  cutOffChanged(): void {
    if (this.#attachment.isOffline) this.#outbox.answerAll();
    else this.#sender.send();
    this.#report();
  }

  #report(): void {
    const { state } = this.#parts.cluster;
    const { parent, isParentCutOff, isOffline, isStranded } = this.#attachment;
    const majority = parent === undefined || isParentCutOff || isOffline ? 'lost' : 'held';
    this.#cutOffMs = majority === 'held' ? undefined : (this.#cutOffMs ?? parent?.heardMs);
    const report = { kind: 'parent', majority, isCutOff: majority === 'lost' || isStranded } as const;
    if (isOffline) return state.apply({ ...report, parent: 'offline' });
    if (parent === undefined || this.#isAskable(parent.info)) {
      return state.apply({ ...report, parent: this.#repair.isBehind ? 'ahead' : undefined });
    }
    state.apply({ ...report, parent: 'unaskable' });
    state.apply({ kind: 'caught-up' });
  }

  #setClockBack(ms: number): void {
    const restamp = this.#parts.clock.setBack(ms, this.#parts.self);
    if (restamp === undefined) return;
    this.#parts.store.restamp(restamp);
    this.#outbox.restamp(restamp);
  }

  #remember(identity?: ClusterIdentity): void {
    this.#parts.cluster.formation.attached(identity, () =>
      this.members.map(({ id, address, httpPort, enclave }) => ({
        id,
        address: { host: address, port: httpPort },
        enclave,
      })),
    );
  }

  #isAskable(parent: ParentInfo): boolean {
    return isAskable(parent, this.#parts.self);
  }

  #emit(change: TransientChange): void {
    for (const listener of this.#listeners) listener(change);
  }
}

/** The result of a read that reached no other node. */
const UNREACHED: UplinkRead = { kind: 'unreached', answered: 0, needed: 1 };

/** Why a transient had to search for another parent. See `DetachCause`. */
export type ReattachmentCause = LossCause | 'goodbye' | 'homeward' | 'minority';

const CAUSES: readonly ReattachmentCause[] = ['closed', 'silent', 'unreadable', 'goodbye', 'homeward', 'minority'];

function byCause<T>(make: (cause: ReattachmentCause) => T): Record<ReattachmentCause, T> {
  return Object.fromEntries(CAUSES.map((cause) => [cause, make(cause)])) as Record<ReattachmentCause, T>;
}

const BUCKETS_S: readonly number[] = [0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300];

export interface ReattachmentStatus {
  readonly counts: Readonly<Record<ReattachmentCause, number>>;
  readonly last?: {
    readonly cause: ReattachmentCause;
    readonly durationMs: number;
    /** Wall-clock milliseconds. */
    readonly atMs: number;
  };
}

/** Records how often this node changed parents, why, and how long it took. */
class Reattachments {
  readonly #clock: Clock;
  readonly #seconds: Readonly<Record<ReattachmentCause, Histogram>>;
  readonly #counts = byCause(() => 0);
  #last: ReattachmentStatus['last'];

  constructor(ports: Pick<Ports, 'clock' | 'metrics'>) {
    const help = 'Time from losing a parent to attaching to the next one.';
    this.#clock = ports.clock;
    this.#seconds = byCause((cause) =>
      ports.metrics.histogram('repram_tree_reattach_seconds', help, BUCKETS_S, { cause }),
    );
  }

  get status(): ReattachmentStatus {
    return { counts: { ...this.#counts }, ...(this.#last && { last: this.#last }) };
  }

  /** Records a change of parent. The first attachment at startup isn't counted. */
  add(cause: string, durationMs: number): void {
    const counted = CAUSES.find((each) => each === cause);
    if (counted === undefined) return;
    this.#counts[counted]++;
    this.#seconds[counted].observe(durationMs / 1000);
    this.#last = { cause: counted, durationMs, atMs: this.#clock.nowMs() };
  }
}
