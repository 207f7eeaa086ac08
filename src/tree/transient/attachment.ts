import type { RosterEntry } from '../../gossip/belonging/roster.js';
import type { Timer } from '../../gossip/ports/ports.js';
import type { Self } from '../../gossip/self.js';
import { fullJitterMs } from '../../gossip/timers.js';
import { type Candidate, candidateOf, type Frame, type GoodbyeFrame, type WelcomeFrame } from '../frame.js';
import type { SeedList, TreePorts } from '../ports.js';
import { Candidates, type Scope } from './candidates.js';
import { type LossCause, Parent, type ParentListener, type UpstreamLink } from './parent.js';
import { ParentSearch, type SearchListener } from './parent-search.js';

/** Pauses with full jitter: between searches that fail, and before a search if one parent after another is lost at once. */
export const BACKOFF = { baseMs: 250, capMs: 60_000 } as const;
/** A node without a parent dials at least this many candidates a second on average: see `longestPauseMs`. */
const DIALS_PER_SECOND = 4;
/** The longest pause is never below this, in milliseconds. */
export const LEAST_CAP_MS = 1000;
/** An attachment that ends sooner than this has failed, in milliseconds. */
export const BRIEF_MS = 1000;
/** After more such attachments in a row than this, the next search is delayed. */
export const MAX_BRIEF = 2;

/**
 * Why a parent was left. `start`: there was none yet. `goodbye`: it told this node to leave. `homeward`: it is of another
 * enclave, and one of the own enclave was found.
 */
export type Departure = LossCause | 'start' | 'goodbye' | 'homeward' | 'stopped';

/** Told synchronously. */
export interface AttachmentListener {
  /** `durationMs`: the time since the former parent was lost, or said goodbye. */
  attached(parent: Parent, welcome: WelcomeFrame, cause: Departure, durationMs: number): void;
  detached(parent: Parent, cause: Departure): void;
  /** A frame of the parent, or a write or an ACK of a former one. */
  heard(parent: Parent, frame: Frame): void;
}

/** As `/v1/status` reports it. `moving`: attached, while another parent is searched for. */
export type TransientState = 'detached' | 'dialling' | 'greeting' | 'attached' | 'moving' | 'stopped';

/** Keeps a transient attached: searches for a parent whenever there is none, or the present one is to be left. */
export class Attachment implements ParentListener, SearchListener {
  readonly #ports: TreePorts;
  readonly #self: Self;
  readonly #seeds: SeedList;
  readonly #listener: AttachmentListener;
  readonly #candidates: Candidates;
  readonly #search: ParentSearch;
  #parent: Parent | undefined;
  #attachedMs = Number.NEGATIVE_INFINITY;
  #hasSaidGoodbye = false;
  /** Former parents whose links have not ended. Each ends within a second. */
  readonly #former = new Set<Parent>();
  /** Why another parent is needed, and since when, in monotonic time; `undefined` while none is. */
  #departure: { readonly cause: Departure; readonly sinceMs: number } | undefined;
  /** The pause between two searches. */
  #pause: Timer | undefined;
  /** In a row: searches that failed, and attachments that were too brief. */
  #failedSearches = 0;
  #briefAttachments = 0;
  #isStopped = false;

  constructor(ports: TreePorts, self: Self, seeds: SeedList, listener: AttachmentListener) {
    this.#ports = ports;
    this.#self = self;
    this.#seeds = seeds;
    this.#listener = listener;
    this.#candidates = new Candidates(ports, self, seeds);
    this.#search = new ParentSearch(ports, self, this.#candidates, this);
  }

  get state(): TransientState {
    if (this.#isStopped) return 'stopped';
    if (this.#parent !== undefined) return this.#departure === undefined ? 'attached' : 'moving';
    const { state } = this.#search;
    return state === 'idle' ? 'detached' : state;
  }

  /** Why a candidate refused this node last, since it was attached. */
  get objection(): string | undefined {
    return this.#search.objection;
  }

  get parent(): Parent | undefined {
    return this.#parent;
  }

  /** The members that the parent has named. */
  get members(): readonly Candidate[] {
    return this.#candidates.members;
  }

  /** How many addresses there are to attach to. */
  get candidates(): number {
    return this.#candidates.count;
  }

  /** @param remembered the members in the data directory */
  start(remembered: readonly RosterEntry[] = []): void {
    this.#candidates.setMembers(
      remembered.map(({ id, address: { host, port }, enclave }) => ({ id, address: host, httpPort: port, enclave })),
    );
    this.#depart('start');
    this.#startSearch();
  }

  /** Adds the new seeds to the search that is under way, or ends the pause before the next one. */
  seedsChanged(): void {
    if (this.#departure === undefined) return;
    this.#failedSearches = 0;
    if (this.#search.state === 'idle') this.#startSearch();
    else this.#search.extend(this.#scope, this.#parent?.info.address);
  }

  /** Leaves the parent for good. Resolves when the links to all parents have ended. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#pause?.cancel();
    this.#search.stop();
    const parent = this.#parent;
    this.#parent = undefined;
    if (parent !== undefined) {
      this.#listener.detached(parent, 'stopped');
      this.#close(parent);
    }
    await Promise.all([...this.#former].map(({ closed }) => closed));
  }

  /** The search has found a parent. The former one is left only now. */
  found(link: UpstreamLink, welcome: WelcomeFrame): void {
    const former = this.#parent;
    const nowMs = this.#ports.clock.monotonicMs();
    const { cause, sinceMs } = this.#departure ?? { cause: 'start', sinceMs: nowMs };
    const parent = new Parent(this.#ports, this.#self, link, welcome, this);
    this.#parent = parent;
    this.#attachedMs = nowMs;
    this.#departure = undefined;
    this.#hasSaidGoodbye = false;
    this.#failedSearches = 0;
    this.#candidates.attached();
    this.#candidates.setMembers(welcome.topology.map((info) => candidateOf(info)));
    if (former !== undefined) this.#listener.detached(former, cause);
    this.#listener.attached(parent, welcome, cause, nowMs - sinceMs);
    if (former !== undefined) this.#close(former);
    this.#moveHome();
  }

  /** The search has failed. The next one follows after a pause. */
  exhausted(): void {
    const { clock, rng, log } = this.#ports;
    if (this.#failedSearches === 0) log.info('no node to attach to yet; trying again');
    this.#seeds.refresh();
    const capMs = longestPauseMs(this.#candidates.count);
    const pauseMs = Math.round(fullJitterMs(rng, this.#failedSearches++, { ...BACKOFF, capMs }));
    this.#pause = clock.setTimer(pauseMs, () => this.#startSearch());
  }

  lost(parent: Parent, cause: LossCause): void {
    if (parent !== this.#parent) return;
    this.#depart(cause);
    this.#parent = undefined;
    this.#candidates.lost(parent.target);
    this.#listener.detached(parent, cause);
    if (this.#search.state === 'idle') this.#searchAnew();
    else this.#search.extend('any', undefined);
  }

  heard(parent: Parent, frame: Frame): void {
    if (frame.type === 'goodbye') {
      if (parent === this.#parent && !this.#hasSaidGoodbye) this.#leave(parent, frame);
      return;
    }
    if (frame.type === 'view' && parent.info.isOurs) this.#candidates.setMembers(frame.members);
    if (frame.type === 'topology_sync') this.#candidates.addMember(candidateOf(frame.message.nodeInfo));
    this.#listener.heard(parent, frame);
    if (frame.type === 'view' || frame.type === 'topology_sync') this.#moveHome();
  }

  /** The parent has said goodbye. It is kept until another is found. */
  #leave({ info }: Parent, { alternatives }: GoodbyeFrame): void {
    this.#hasSaidGoodbye = true;
    this.#depart('goodbye');
    const named = this.#candidates.setAlternatives(alternatives, 'any');
    if (this.#search.state === 'idle') this.#searchAnew();
    else this.#search.extend('any', info.address, named);
  }

  /** Leaves a parent of another enclave as soon as a node of the own one is known. */
  #moveHome(): void {
    const info = this.#parent?.info;
    if (info?.enclave === undefined || info.enclave === this.#self.enclave) return;
    if (this.#departure !== undefined || !this.#candidates.knowsHome(info.address)) return;
    this.#depart('homeward');
    this.#startSearch();
  }

  /** Searches at once, unless one parent after another was lost soon after it had accepted this node. */
  #searchAnew(): void {
    this.#failedSearches = 0;
    const excess = this.#briefAttachments - MAX_BRIEF;
    this.#startSearch(excess <= 0 ? 0 : Math.round(fullJitterMs(this.#ports.rng, excess - 1, BACKOFF)));
  }

  #startSearch(delayMs = 0): void {
    this.#pause?.cancel();
    if (!this.#isStopped) this.#search.start(this.#scope, this.#parent?.info.address, delayMs);
  }

  get #scope(): Scope {
    return this.#departure?.cause === 'homeward' ? 'home' : 'any';
  }

  /** Remembers the first cause until the next parent is found. `homeward` gives way to any other. */
  #depart(cause: Departure): void {
    const { clock } = this.#ports;
    if (this.#departure !== undefined && this.#departure.cause !== 'homeward') return;
    this.#departure = { cause, sinceMs: clock.monotonicMs() };
    if (cause === 'homeward') return;
    this.#briefAttachments = clock.monotonicMs() - this.#attachedMs < BRIEF_MS ? this.#briefAttachments + 1 : 0;
  }

  #close(parent: Parent): void {
    this.#former.add(parent);
    void parent.closed.then(() => this.#former.delete(parent));
    parent.leave();
  }
}

/**
 * The longest pause between two searches, in milliseconds. When all parents are gone, the first to return is found within
 * this time. It grows with the number of candidates, which a search has to dial, not with the length of the outage.
 */
export function longestPauseMs(candidates: number): number {
  return Math.min(BACKOFF.capMs, Math.max(LEAST_CAP_MS, (candidates * 1000) / DIALS_PER_SECOND));
}
