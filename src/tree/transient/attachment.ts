import { resolvable } from '../../basics/promises.js';
import type { RosterEntry } from '../../gossip/formation/roster.js';
import { fullJitterMs } from '../../ports/backoff.js';
import type { Timer } from '../../ports/ports.js';
import {
  type Candidate,
  candidateOf,
  type Frame,
  type GoodbyeFrame,
  MORE_ROOM_ELSEWHERE,
  type ViewFrame,
  type WelcomeFrame,
} from '../frame.js';
import { Candidates, type Scope } from './candidates.js';
import type { ChildParts } from './cluster-for-child.js';
import { infoOf, isAskable, type LossCause, Parent, type ParentInfo, type ParentListener } from './parent.js';
import type { ParentLink, ParentTarget } from './parent-link.js';
import { ParentSearch, type SearchListener } from './parent-search.js';
import { ParentWatch } from './parent-watch.js';

/** Full-jitter backoff, used after a failed search and after repeatedly losing a parent right after attaching. */
export const BACKOFF = { baseMs: 250, capMs: 60_000 } as const;
/** A node without a parent dials at least this many candidates per second on average. See `longestPauseMs`. */
const DIALS_PER_SECOND = 4;
/** The maximum backoff depends on the number of candidates, but is never less than this many milliseconds. */
export const LEAST_CAP_MS = 1000;
/**
 * The maximum backoff while the parent is cut off is at least this many milliseconds. All its children search, possibly
 * for hours, and the nodes that refuse them are already in trouble.
 */
export const MINORITY_CAP_MS = 8000;
/** The children of a parent that is cut off spread their first search over this many milliseconds. */
export const SPREAD_MS = 500;
/** A candidate may refuse the first search only because it has yet to check its majority. */
const WARN_AFTER_MS = 2000;
/** An attachment that lasts less than this many milliseconds counts as failed. */
export const BRIEF_MS = 1000;
/** The next search is delayed after more than this many brief attachments in a row. */
export const MAX_BRIEF = 2;
/** A move was futile if the new parent goes quiet within this many milliseconds. A slow line gets longer. */
const QUIET_FROM_START_MS = 2000;
/** The count of futile moves is reset after this many milliseconds without a quiet parent. */
const STEADY_MS = 60_000;
/** How long new calls wait for the next parent, in milliseconds from the start of a search. */
export const HANDOVER_MS = 1000;
/** A first search may fail although the network works, so a node is offline only after this many milliseconds. */
const OFFLINE_MS = 2000;

/**
 * Why this node left its parent.
 *
 * - `start`: it had no parent yet.
 * - `goodbye`: the parent asked it to leave.
 * - `homeward`: the parent is in another enclave, and a node in this node's enclave was found.
 * - `minority`: the parent is cut off from the majority of this node's enclave.
 */
export type DetachCause = LossCause | 'start' | 'goodbye' | 'homeward' | 'minority' | 'stopped';

/**
 * - `quiet`: the parent doesn't respond, but its link is still open.
 * - `balance`: the parent has suggested a member with more room.
 */
type SearchCause = DetachCause | 'quiet' | 'balance';

function reportedAs(cause: SearchCause): DetachCause {
  if (cause === 'balance') return 'goodbye';
  return cause === 'quiet' ? 'silent' : cause;
}

/** With these causes, the node can keep its parent if it finds no better one. */
const OPTIONAL: ReadonlySet<SearchCause> = new Set(['homeward', 'minority', 'quiet', 'balance']);

/** Receives attachment events synchronously. */
export interface AttachmentListener {
  /** @param durationMs the time since the previous parent was lost or sent a goodbye */
  attached(parent: Parent, welcome: WelcomeFrame, cause: DetachCause, durationMs: number): void;
  detached(parent: Parent, cause: DetachCause): void;
  /** The parent has lost or regained its majority, or `isOffline` has changed. `isStranded` is reported within a tick. */
  cutOffChanged(): void;
  /** Called for frames from the current parent, and for writes and ACKs from a previous one. */
  heard(parent: Parent, frame: Frame): void;
}

/** The state reported by `/v1/status`. `moving` means attached but searching for another parent. */
export type TransientState = 'detached' | 'dialling' | 'greeting' | 'attached' | 'moving' | 'stopped';

/**
 * Keeps a transient attached. Starts a `ParentSearch` whenever the node has no parent or needs to leave its current
 * one, and backs off between failed searches. The old parent is kept until a new one accepts the node.
 */
export class Attachment implements ParentListener, SearchListener {
  readonly #parts: ChildParts;
  readonly #listener: AttachmentListener;
  readonly #candidates: Candidates;
  readonly #search: ParentSearch;
  readonly #watch: ParentWatch;
  #parent: Parent | undefined;
  #attachedMs = Number.NEGATIVE_INFINITY;
  #hasSaidGoodbye = false;
  /** The only candidate in a `balance` search. */
  #suggested: ParentTarget | undefined;
  #isParentCutOff = false;
  #dead: readonly Candidate[] = [];
  /** True if this node has warned that its current parent is cut off. */
  #hasWarned = false;
  /** Previous parents whose links are still closing, which takes at most a second. */
  readonly #former = new Set<Parent>();
  /** Why a new parent is needed, and since when (in monotonic time). `undefined` if none is needed. */
  #departure: { readonly cause: SearchCause; readonly sinceMs: number } | undefined;
  /** The backoff timer between searches. */
  #pause: Timer | undefined;
  /** The number of consecutive failed searches, and of consecutive brief attachments. */
  #failedSearches = 0;
  #briefAttachments = 0;
  /** The number of consecutive parents that were quiet from the start. */
  #futileMoves = 0;
  #lastQuietMs = Number.NEGATIVE_INFINITY;
  #handover: { readonly over: Promise<void>; readonly end: () => void } | undefined;
  #isOffline = false;
  #offlineTimer: Timer | undefined;
  #isStopped = false;

  constructor(parts: ChildParts, listener: AttachmentListener) {
    this.#parts = parts;
    this.#listener = listener;
    this.#candidates = new Candidates(parts, parts.self, parts.seeds);
    this.#search = new ParentSearch(parts, this.#candidates, this);
    this.#watch = new ParentWatch(parts.clock, (isQuiet) => {
      if (isQuiet) this.#wentQuiet();
      else this.#respondsAgain();
      if (this.isStranded) this.#listener.cutOffChanged();
    });
  }

  get state(): TransientState {
    if (this.#isStopped) return 'stopped';
    if (this.#parent !== undefined) return this.#departure === undefined ? 'attached' : 'moving';
    const { state } = this.#search;
    return state === 'idle' ? 'detached' : state;
  }

  get objections(): Readonly<Pick<ParentSearch['objections'], 'latest' | 'isRefused'>> {
    return this.#search.objections;
  }

  get parent(): Parent | undefined {
    return this.#parent;
  }

  /** True if there is a parent, and it reports that it can't reach a majority of this node's enclave. */
  get isParentCutOff(): boolean {
    return this.#parent !== undefined && this.#isParentCutOff;
  }

  /** True if the parent is quiet, and no other node has accepted this one within `HANDOVER_MS`. */
  get isStranded(): boolean {
    return this.#watch.isQuiet && this.#handover === undefined;
  }

  /** True if the parent has been missing or quiet for `OFFLINE_MS`, and a whole search has found no other. */
  get isOffline(): boolean {
    return this.#isOffline;
  }

  /** Set while a lost or quiet parent is likely to be replaced in a moment. Resolves within `HANDOVER_MS`. */
  get handover(): Promise<void> | undefined {
    return this.#handover?.over;
  }

  /** See `ParentWatch.hold`. */
  watchParent(): () => void {
    return this.#watch.hold();
  }

  /** A quiet parent may be listed under a second address. */
  skips({ id }: ParentTarget): boolean {
    if (this.#departure?.cause === 'balance') return id !== this.#suggested?.id;
    return this.#departure?.cause === 'quiet' && id === this.#parent?.info.id;
  }

  get mayStay(): boolean {
    return this.#departure !== undefined && OPTIONAL.has(this.#departure.cause);
  }

  get #mustLeave(): boolean {
    return this.#departure !== undefined && !this.mayStay;
  }

  get cutOffMs(): number | undefined {
    if (this.#departure?.cause !== 'minority') return undefined;
    return Math.floor(this.#parts.clock.monotonicMs() - this.#departure.sinceMs);
  }

  /** A move to a node without a majority gains nothing, unless it leads back to this node's enclave. */
  settlesFor({ enclave }: ParentTarget): boolean {
    return !this.mayStay || (this.#isAbroad && enclave === this.#parts.self.enclave);
  }

  /**
   * Upstream nodes accept a child even if they have no majority. When leaving a parent that is cut off,
   * such a node is only worth trying if it is on the other side of the partition.
   */
  wants(target: ParentTarget, welcome: WelcomeFrame): boolean {
    const { parentId, extension } = welcome;
    if (this.#departure?.cause === 'balance') return this.#mayRebalance(extension?.room);
    if (this.#departure?.cause === 'quiet') return this.#beatsQuietParent(infoOf(target, welcome));
    if (this.#departure?.cause !== 'minority') return true;
    return extension?.majority === true || this.#candidates.isUnreached(parentId) || this.settlesFor(target);
  }

  get known(): Pick<Candidates, 'members' | 'count'> {
    return this.#candidates;
  }

  get dead(): readonly Candidate[] {
    return this.#dead;
  }

  /** @param remembered the members recorded in the data directory */
  start(remembered: readonly RosterEntry[] = []): void {
    this.#isStopped = false;
    this.#departure = undefined;
    this.#candidates.setMembers(
      remembered.map(({ id, address: { host, port }, enclave }) => ({ id, address: host, httpPort: port, enclave })),
    );
    this.#depart('start');
    this.#startSearch();
  }

  /** Adds the new seeds to the running search, or starts the next search immediately. */
  seedsChanged(): void {
    if (this.#departure === undefined) return;
    // The last search may have failed only because the root list hadn't arrived yet.
    if (!this.#isOffline) this.#endOffline();
    this.#failedSearches = 0;
    if (this.#search.state === 'idle') this.#startSearch();
    else this.#search.extend(this.#scope, this.#parent?.info.address);
  }

  /** Leaves the parent, and stops searching. Resolves when the links to all parents have closed. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#endOffline();
    this.#pause?.cancel();
    this.#search.stop();
    this.#watch.follow(undefined);
    this.#handover?.end();
    const parent = this.#parent;
    this.#parent = undefined;
    if (parent !== undefined) {
      this.#listener.detached(parent, 'stopped');
      this.#close(parent);
    }
    await Promise.all([...this.#former].map(({ closed }) => closed));
  }

  /** Switches to the parent that the search found. The previous parent is kept until this point. */
  found(link: ParentLink, welcome: WelcomeFrame): void {
    const former = this.#parent;
    const nowMs = this.#parts.clock.monotonicMs();
    const { cause: reason, sinceMs } = this.#departure ?? { cause: 'start', sinceMs: nowMs };
    const cause = reportedAs(reason);
    // The duration of the search shows how slow the line is.
    const wasFutile = reason === 'quiet' && sinceMs - this.#attachedMs < QUIET_FROM_START_MS + 2 * (nowMs - sinceMs);
    this.#futileMoves = wasFutile ? this.#futileMoves + 1 : 0;
    const parent = new Parent(this.#parts, this.#parts.self, link, welcome, this);
    this.#parent = parent;
    if (this.#watch.isQuiet) former?.abandon();
    this.#watch.follow(link);
    this.#handover?.end();
    this.#endOffline();
    this.#attachedMs = nowMs;
    this.#departure = undefined;
    this.#hasSaidGoodbye = false;
    this.#isParentCutOff = false;
    this.#dead = [];
    this.#hasWarned = false;
    this.#failedSearches = 0;
    this.#candidates.attached();
    this.#candidates.setMembers(welcome.topology.map((info) => candidateOf(info)));
    if (former !== undefined) this.#listener.detached(former, cause);
    this.#listener.attached(parent, welcome, cause, nowMs - sinceMs);
    if (former !== undefined) this.#close(former);
    this.#moveHome();
  }

  /** Schedules the next search after a failed one. */
  exhausted(isPromising: boolean): void {
    if (this.#departure?.cause === 'balance') return this.#stay();
    const { clock, rng, log } = this.#parts;
    const isStuck = this.#departure?.cause === 'minority';
    this.#handover?.end();
    if (this.#parent === undefined || this.#departure?.cause === 'quiet') this.#goOffline();
    if (isStuck) this.#warnOnce();
    else if (this.#failedSearches === 0 && !this.#watch.isQuiet) log.info('no node to attach to yet; retrying');
    this.#parts.seeds.refresh();
    if (isPromising) this.#failedSearches = 0;
    const capMs = Math.max(longestPauseMs(this.#candidates.count), isStuck ? MINORITY_CAP_MS : 0);
    const pauseMs = Math.round(fullJitterMs(rng, this.#failedSearches, { ...BACKOFF, capMs }));
    this.#failedSearches++;
    this.#pause = clock.setTimer(pauseMs, () => this.#startSearch());
  }

  lost(parent: Parent, cause: LossCause): void {
    if (parent !== this.#parent) return;
    const isSearching = this.#isSearchingForAny;
    this.#depart(cause);
    this.#parent = undefined;
    this.#watch.follow(undefined);
    this.#startHandover();
    this.#candidates.lost(parent.target);
    this.#listener.detached(parent, cause);
    if (isSearching) this.#search.extend('any', undefined);
    else this.#searchAnew();
  }

  heard(parent: Parent, frame: Frame): void {
    if (frame.type === 'goodbye') {
      if (parent === this.#parent && !this.#hasSaidGoodbye) this.#leave(parent, frame);
      return;
    }
    if (frame.type === 'view' && parent.info.isOurs) {
      this.#candidates.setMembers(frame.members);
      // This node may have been a member under the same id.
      this.#dead = frame.dead?.filter(({ id }) => id !== this.#parts.self.id) ?? [];
    }
    if (frame.type === 'topology_sync') this.#candidates.addMember(candidateOf(frame.message.nodeInfo));
    this.#listener.heard(parent, frame);
    if (frame.type === 'view' && parent.info.isOurs) this.#followMajority(frame);
    if (frame.type === 'view' || frame.type === 'topology_sync') this.#moveHome();
  }

  /** Searches for a parent with a majority for as long as the current parent has none. */
  #followMajority({ cutOffFrom }: ViewFrame): void {
    const isCutOff = cutOffFrom !== undefined;
    this.#candidates.setUnreached(cutOffFrom ?? []);
    if (isCutOff === this.#isParentCutOff) return;
    this.#isParentCutOff = isCutOff;
    this.#listener.cutOffChanged();
    if (this.#mustLeave) return;
    if (isCutOff) this.#leaveMinority();
    else this.#stay();
  }

  #leaveMinority(): void {
    this.#depart('minority');
    this.#failedSearches = 0;
    this.#startSearch(Math.round(this.#parts.rng.next() * SPREAD_MS));
  }

  /** If one parent after another is quiet from the start, this node's own line is at fault, and moving won't help. */
  #wentQuiet(): void {
    if (this.#mustLeave) return;
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs - this.#lastQuietMs >= STEADY_MS) this.#futileMoves = 0;
    this.#lastQuietMs = nowMs;
    if (this.#futileMoves > MAX_BRIEF) return;
    this.#depart('quiet');
    this.#failedSearches = 0;
    this.#startHandover();
    this.#startSearch();
  }

  /** Goes back to what this node was doing before its parent went quiet. */
  #respondsAgain(): void {
    this.#endOffline();
    this.#listener.cutOffChanged();
    if (this.#departure?.cause !== 'quiet') return;
    this.#handover?.end();
    if (this.#isParentCutOff) return this.#leaveMinority();
    this.#stay();
    this.#moveHome();
  }

  /** A short stall must not leave this node with a parent that supports fewer calls. */
  #beatsQuietParent(next: ParentInfo): boolean {
    const current = this.#parent?.info;
    // A parent that welcomes this node again has closed the old link.
    if (current === undefined || next.id === current.id) return true;
    return this.#watch.isQuiet && (isAskable(next, this.#parts.self) || !isAskable(current, this.#parts.self));
  }

  #goOffline(): void {
    const { clock } = this.#parts;
    const leftMs = (this.#departure?.sinceMs ?? 0) + OFFLINE_MS - clock.monotonicMs();
    this.#offlineTimer ??= clock.setTimer(Math.max(0, Math.ceil(leftMs)), () => {
      this.#isOffline = true;
      this.#listener.cutOffChanged();
    });
  }

  #endOffline(): void {
    this.#offlineTimer?.cancel();
    this.#offlineTimer = undefined;
    this.#isOffline = false;
  }

  #startHandover(): void {
    if (this.#handover !== undefined) return;
    const { promise: over, resolve } = resolvable();
    const end = (): void => {
      timer.cancel();
      this.#handover = undefined;
      if (this.isStranded) this.#listener.cutOffChanged();
      resolve();
    };
    const timer = this.#parts.clock.setTimer(HANDOVER_MS, end);
    this.#handover = { over, end };
  }

  /** Ends the search because the parent responds again or has regained its majority, or its suggestion has failed. */
  #stay(): void {
    if (this.#hasWarned) this.#parts.log.info('the parent reaches a majority again', { parent: this.#parent?.info.id });
    this.#hasWarned = false;
    this.#departure = undefined;
    this.#failedSearches = 0;
    this.#pause?.cancel();
    this.#search.reset();
    this.#candidates.attached();
  }

  #warnOnce(): void {
    if (this.#hasWarned || (this.cutOffMs ?? 0) < WARN_AFTER_MS) return;
    this.#hasWarned = true;
    this.#parts.log.warn(
      'the parent is cut off from the majority, and no node with a majority accepts this node; staying and retrying, so values may be out of date',
      { parent: this.#parent?.info.id },
    );
  }

  /** Handles a goodbye from the parent. The link stays in use until another parent is found. */
  #leave({ info }: Parent, { reason, alternatives }: GoodbyeFrame): void {
    if (reason === MORE_ROOM_ELSEWHERE) return this.#trySuggestion(alternatives);
    const isSearching = this.#isSearchingForAny;
    this.#hasSaidGoodbye = true;
    this.#depart('goodbye');
    const named = this.#candidates.setAlternatives(alternatives, 'any');
    if (isSearching) this.#search.extend('any', info.address, named);
    else this.#searchAnew();
  }

  /** The suggestion may rest on old news. It holds if only this node and one other have taken a slot since. */
  #mayRebalance(room: number | undefined): boolean {
    return room !== undefined && room + 2 >= (this.#suggested?.room ?? 0) && this.#parent?.isIdle === true;
  }

  #trySuggestion(alternatives: readonly Candidate[]): void {
    if (this.#departure !== undefined) return;
    this.#suggested = this.#candidates.setAlternatives(alternatives, 'home')[0];
    if (this.#suggested === undefined) return;
    this.#depart('balance');
    this.#startSearch();
  }

  /** A search for a majority has passed over nodes that will do once the parent is gone, so it can't be continued. */
  get #isSearchingForAny(): boolean {
    const cause = this.#departure?.cause;
    const isPicky = cause === 'minority' || cause === 'quiet' || cause === 'balance';
    return this.#search.state !== 'idle' && !isPicky;
  }

  /** Leaves a parent in another enclave as soon as a node in this node's enclave is known. */
  #moveHome(): void {
    if (this.#parent === undefined || !this.#isAbroad) return;
    if (this.#departure !== undefined || !this.#candidates.knowsHome(this.#parent.info.address)) return;
    this.#depart('homeward');
    this.#startSearch();
  }

  get #isAbroad(): boolean {
    const enclave = this.#parent?.info.enclave;
    return enclave !== undefined && enclave !== this.#parts.self.enclave;
  }

  /** Searches immediately, or after a backoff if several parents in a row were lost soon after attaching. */
  #searchAnew(): void {
    this.#failedSearches = 0;
    const excess = this.#briefAttachments - MAX_BRIEF;
    this.#startSearch(excess <= 0 ? 0 : Math.round(fullJitterMs(this.#parts.rng, excess - 1, BACKOFF)));
  }

  #startSearch(delayMs = 0): void {
    this.#pause?.cancel();
    if (!this.#isStopped) this.#search.start(this.#scope, this.#parent?.info.address, delayMs);
  }

  get #scope(): Scope {
    return this.#departure?.cause === 'homeward' ? 'home' : 'any';
  }

  /**
   * Records why a new parent is needed. The first cause is kept until a parent is found. The exceptions are the
   * optional causes, which any other cause overrides.
   */
  #depart(cause: SearchCause): void {
    const { clock } = this.#parts;
    if (this.#mustLeave) return;
    this.#departure = { cause, sinceMs: clock.monotonicMs() };
    if (OPTIONAL.has(cause)) return;
    this.#briefAttachments = clock.monotonicMs() - this.#attachedMs < BRIEF_MS ? this.#briefAttachments + 1 : 0;
  }

  #close(parent: Parent): void {
    this.#former.add(parent);
    void parent.closed.then(() => this.#former.delete(parent));
    parent.leave();
  }
}

/**
 * Returns the maximum backoff between searches, in milliseconds. If all parents are down, the first one to come back is
 * found within this time. The backoff grows with the number of candidates that each search has to dial, not with the
 * length of the outage.
 */
export function longestPauseMs(candidates: number): number {
  return Math.min(BACKOFF.capMs, Math.max(LEAST_CAP_MS, (candidates * 1000) / DIALS_PER_SECOND));
}
