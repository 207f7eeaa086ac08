import { formatHostPort, formatSeed, type HostPort, hasUrl, sameHostPort } from '../../basics/address.js';
import { UNIQUE_IDS } from '../../gossip/peers/self.js';
import { counters, type Log, type Timer } from '../../ports/ports.js';
import { isTooOld, tooOldText } from '../../wire/protocol.js';
import {
  extensionOf,
  type Frame,
  type GoodbyeFrame,
  type HelloFrame,
  MORE_ROOM_ELSEWHERE,
  NO_MAJORITY,
  type WelcomeFrame,
} from '../frame.js';
import { CLOSE, type DialOutcome } from '../ports.js';
import { type Candidates, leadsTo, type Scope } from './candidates.js';
import { ClusterCheck } from './cluster-check.js';
import type { ChildParts } from './cluster-for-child.js';
import { ParentLink, type ParentTarget } from './parent-link.js';

/**
 * The reasons for rejection that an operator can act on. Some keys must match the goodbye reasons that parents send.
 */
const OBJECTIONS = {
  'id taken': { level: 'warn', means: `another node has the same id as this one; ${UNIQUE_IDS}` },
  'of another cluster': {
    level: 'warn',
    means: "a candidate parent belongs to another cluster; its --cluster differs from this node's",
  },
  'another identity': {
    level: 'warn',
    means: 'a candidate parent is not in the cluster that this node was last attached to',
  },
  // `TooOldNodes` logs the warning.
  'too old': { level: 'debug', means: 'a candidate parent is too old' },
  'at capacity': {
    level: 'info',
    means: 'a candidate parent has no room for this node; all its slots are taken (see --max-children)',
  },
  'no WebSocket': {
    level: 'info',
    means:
      'a candidate parent rejected the WebSocket connection; it may be too busy, not a REPRAM node, or attached itself. ' +
      'If a seed has attached instead of joining, restart it with --address set to the address at which other nodes reach it',
  },
  'no upgrade': {
    level: 'warn',
    means:
      'a candidate parent answered the WebSocket request as plain HTTP; the likely cause is a proxy that strips the Upgrade header, or else a server without WebSockets',
  },
  'not allowed': {
    level: 'warn',
    means:
      "a candidate parent doesn't serve this node's address; set a cluster secret on all nodes, or --allow-from on the members",
  },
  URL: { level: 'warn', means: 'cannot attach through a URL' },
  system: { level: 'warn', means: 'a candidate parent is unreachable' },
  proxy: { level: 'debug', means: 'a candidate parent is unreachable, both directly and through the proxy' },
  TLS: {
    level: 'warn',
    means:
      'TLS with a candidate parent failed; only one side uses TLS, or a certificate was rejected (check --tls-mode)',
  },
  'hello refused': {
    level: 'warn',
    means:
      'the handshake with a candidate parent failed; check that the cluster secrets match and the clocks are in sync',
  },
} as const;

const MAX_LOGGED = 32;

/**
 * Logs why candidates reject this node. The search retries forever, so each reason is logged only once until the node
 * attaches.
 */
class Objections {
  /** Whether any candidate has rejected the handshake, or a URL is closed to nodes. Cleared on attachment. */
  isRefused = false;
  /** The most recent reason why a candidate rejected this node. Cleared on attachment. */
  latest: string | undefined;
  readonly #log: Log;
  /** The reasons that have already been logged. Bounded by `MAX_LOGGED`. */
  readonly #logged = new Set<string>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** @param reason arbitrary text if it comes from a goodbye. Unknown reasons are ignored. */
  add(reason: string, { address }: ParentTarget, detail?: string): void {
    if (!Object.hasOwn(OBJECTIONS, reason)) return;
    this.isRefused ||= reason === 'hello refused' || reason === 'not allowed';
    const { level, means } = OBJECTIONS[reason as keyof typeof OBJECTIONS];
    this.latest = detail === undefined ? means : `${means}: ${detail}`;
    const line = reason === 'proxy' ? means : this.latest;
    if (this.#logged.has(line) || this.#logged.size >= MAX_LOGGED) return;
    this.#logged.add(line);
    this.#log[level](line, { host: address.host, port: address.port });
  }

  addFailedDial(target: ParentTarget, outcome: Exclude<DialOutcome, { kind: 'open' }>): void {
    const { kind, isUpgradeLost, proxyFault, systemFault, urlFault } = outcome;
    this.isRefused ||= outcome.isClosedToNodes === true;
    if (outcome.isNotAllowed) this.add('not allowed', target);
    else if (proxyFault !== undefined) this.add('proxy', target, proxyFault);
    else if (systemFault !== undefined) this.add('system', target, systemFault);
    else if (urlFault !== undefined) this.add('URL', target, `${formatSeed(target.address)}: ${urlFault}`);
    else if (kind === 'rejected') this.add(isUpgradeLost ? 'no upgrade' : 'no WebSocket', target);
    else if (kind === 'tls') this.add('TLS', target);
  }

  clear(): void {
    this.#logged.clear();
    this.isRefused = false;
    this.latest = undefined;
  }
}

/** If a dial takes longer than this many milliseconds, the next candidate is dialled in parallel. */
export const NEXT_CANDIDATE_MS = 250;
export const DIAL_TIMEOUT_MS = 5000;
/**
 * How long to wait for the response to a hello, in milliseconds. This must exceed the 2 s that the candidate may need
 * to check whether this node's old socket is dead.
 */
export const WELCOME_TIMEOUT_MS = 3000;
/** Maximum number of dials per round. The limit is needed because every goodbye can add new candidates. */
export const MAX_DIALS = 256;
/** How often a round dials each URL. A load balancer may first pick members that are full, stopping or frozen. */
export const DIALS_PER_URL = 4;

/** One pass through the candidates. */
interface SearchRound {
  scope: Scope;
  /** The address of the current parent, which is never dialled. */
  parent: HostPort | undefined;
  readonly abort: AbortController;
  /**
   * The candidates still to dial, in order. Holds at most the known candidates, plus five alternatives from each
   * goodbye.
   */
  waiting: ParentTarget[];
  /** Addresses that were dialled. Bounded by `MAX_DIALS`. */
  readonly tried: Set<string>;
  /** How often each URL was dialled. It counts as `tried` after its last dial. Bounded by the number of seeds. */
  readonly urlDials: Map<string, number>;
  /** Addresses that have no majority, and get a second hello that doesn't ask for one. Bounded by `MAX_DIALS`. */
  readonly lastResorts: Set<string>;
  /** The last resorts that haven't been dialled again yet. They wait until `waiting` is empty. */
  readonly deferred: ParentTarget[];
  /** Links that opened during the handshake with another candidate. Bounded by `MAX_DIALS`. */
  readonly reserves: ParentLink[];
  dialling: number;
  /** True while the search is waiting to make its first dial. */
  isDelayed: boolean;
}

function countDial({ tried, urlDials, waiting }: SearchRound, target: ParentTarget): void {
  const name = formatSeed(target.address);
  const dials = (urlDials.get(name) ?? 0) + 1;
  if (hasUrl(target.address) && dials < DIALS_PER_URL) {
    urlDials.set(name, dials);
    waiting.push(target);
  } else {
    tried.add(name);
  }
}

/** Steers a search, and receives its result synchronously. */
export interface SearchListener {
  /** True if this node can keep its current parent, and is only looking for a better one. */
  readonly mayStay: boolean;
  /** If this node searches because its parent is cut off, how long ago the parent said so. */
  readonly cutOffMs: number | undefined;
  /** Whether a candidate isn't worth dialling. */
  skips(target: ParentTarget): boolean;
  /** Whether to accept a candidate that has no majority, if no other candidate accepts this node. */
  settlesFor(target: ParentTarget): boolean;
  /** Whether a candidate that has accepted this node is worth moving to. */
  wants(target: ParentTarget, welcome: WelcomeFrame): boolean;
  /** A candidate has accepted this node. */
  found(link: ParentLink, welcome: WelcomeFrame): void;
  /**
   * No candidate accepted this node.
   *
   * @param isPromising true if the search met a new cluster, which the next search may accept as a last resort
   */
  exhausted(isPromising: boolean): void;
}

/**
 * Searches for a parent. Dials the candidates with staggered starts, but sends a hello to only one at a time.
 * `Candidates` supplies the addresses, and `Attachment` decides when to search.
 *
 * The hello asks for a parent with a majority. A candidate without one refuses, and may be tried again last.
 */
export class ParentSearch {
  readonly objections: Objections;
  readonly #parts: ChildParts;
  readonly #candidates: Candidates;
  readonly #listener: SearchListener;
  readonly #clusters: ClusterCheck;
  readonly #counters;
  #round: SearchRound | undefined;
  #greeted: ParentLink | undefined;
  /**
   * True if a candidate has redirected this node since it was last attached. Only one redirect is allowed, because a
   * second could send this node back to the first candidate.
   */
  #isRedirected = false;
  #nextTimer: Timer | undefined;
  #welcomeTimer: Timer | undefined;

  constructor(parts: ChildParts, candidates: Candidates, listener: SearchListener) {
    this.#parts = parts;
    this.#candidates = candidates;
    this.#listener = listener;
    this.objections = new Objections(parts.log);
    this.#clusters = new ClusterCheck(parts.self, candidates);
    this.#counters = counters(parts.metrics, {
      repram_tree_rounds_cut_total: 'Parent searches cut short because they reached the dial limit.',
    });
  }

  /** `greeting` means that a hello was sent and the candidate hasn't answered yet. */
  get state(): 'idle' | 'dialling' | 'greeting' {
    if (this.#round === undefined) return 'idle';
    return this.#greeted === undefined ? 'dialling' : 'greeting';
  }

  /**
   * Starts a search, cancelling any running one.
   *
   * @param parent the address of the current parent, which is skipped
   * @param delayMs how long to wait before the first dial
   */
  start(scope: Scope, parent: HostPort | undefined, delayMs: number): void {
    this.stop();
    this.#round = {
      scope,
      parent,
      abort: new AbortController(),
      waiting: [...this.#candidates.round(scope, parent)],
      tried: new Set(),
      urlDials: new Map(),
      lastResorts: new Set(),
      deferred: [],
      reserves: [],
      dialling: 0,
      isDelayed: delayMs > 0,
    };
    if (delayMs > 0) this.#nextTimer = this.#parts.clock.setTimer(delayMs, () => this.#dialNext());
    else this.#dialNext();
  }

  /** Adds newly known candidates to the running search. Those in `preferred` go to the front. */
  extend(scope: Scope, parent: HostPort | undefined, preferred: readonly ParentTarget[] = []): void {
    const round = this.#round;
    if (round === undefined) return;
    round.scope = scope;
    round.parent = parent;
    round.waiting = [...preferred, ...round.waiting, ...this.#candidates.round(scope, parent)];
    if (!round.isDelayed) this.#dialNext();
  }

  /** Cancels the search and closes its links. */
  stop(): void {
    this.#nextTimer?.cancel();
    this.#endGreeting()?.drop(CLOSE.normal, '');
    for (const link of this.#round?.reserves ?? []) link.drop(CLOSE.normal, '');
    this.#round?.abort.abort();
    this.#round = undefined;
  }

  /** Cancels the search and forgets earlier rejections, because this node no longer needs another parent. */
  reset(): void {
    this.stop();
    this.#isRedirected = false;
    this.objections.clear();
  }

  /**
   * Dials the next candidate, unless a handshake is in progress. The search fails when no candidates or pending
   * connections remain.
   */
  #dialNext(): void {
    const round = this.#round;
    if (round === undefined || this.#greeted !== undefined) return;
    round.isDelayed = false;
    this.#nextTimer?.cancel();
    const target = this.#nextTarget(round);
    if (target === undefined) {
      if (round.dialling > 0 || round.reserves.length > 0) return;
      this.stop();
      return this.#listener.exhausted(this.#clusters.roundFailed());
    }
    round.dialling++;
    this.#nextTimer = this.#parts.clock.setTimer(NEXT_CANDIDATE_MS, () => this.#dialNext());
    const dialled = this.#parts.dialer.dial(target.address, DIAL_TIMEOUT_MS, round.abort.signal);
    void dialled.then((outcome) => this.#dialled(round, target, outcome));
  }

  #nextTarget(round: SearchRound): ParentTarget | undefined {
    for (let target = round.waiting.shift(); target !== undefined; target = round.waiting.shift()) {
      const name = formatSeed(target.address);
      if (round.tried.has(name) || leadsTo(target.address, round.parent)) continue;
      if (this.#listener.skips(target)) continue;
      if (round.tried.size >= MAX_DIALS) {
        this.#counters.repram_tree_rounds_cut_total.inc();
        round.waiting = [];
        return undefined;
      }
      countDial(round, target);
      return target;
    }
    return round.deferred.shift();
  }

  #dialled(round: SearchRound, target: ParentTarget, outcome: DialOutcome): void {
    round.dialling--;
    if (round !== this.#round) {
      if (outcome.kind === 'open') outcome.link.terminate();
      return;
    }
    if (outcome.kind !== 'open') {
      this.objections.addFailedDial(target, outcome);
      return this.#dialNext();
    }
    const link = new ParentLink(this.#parts.clock, outcome.link, this.#parts.codecs[outcome.link.codec], target);
    if (this.#greeted === undefined) this.#greet(link);
    else this.#reserve(round, link);
  }

  #greet(link: ParentLink): void {
    this.#greeted = link;
    this.#welcomeTimer = this.#parts.clock.setTimer(WELCOME_TIMEOUT_MS, () => this.#failed(link));
    link.listen({
      frame: (frame) => this.#heard(link, frame),
      fault: (fault) => this.#failed(link, fault === 'unsigned'),
      closed: (code) => this.#failed(link, code === CLOSE.policy),
    });
    link.send(this.#hello(link.target));
  }

  /** Keeps a link in reserve while the handshake with another candidate is in progress. */
  #reserve({ reserves }: SearchRound, link: ParentLink): void {
    const drop = (): void => {
      const at = reserves.indexOf(link);
      if (at >= 0) reserves.splice(at, 1);
      link.drop(CLOSE.normal, '');
    };
    link.listen({ frame: drop, fault: drop, closed: drop });
    reserves.push(link);
  }

  #heard(link: ParentLink, frame: Frame): void {
    if (frame.type === 'welcome') this.#welcomed(link, frame);
    else if (frame.type === 'goodbye') this.#refused(link, frame);
  }

  #welcomed(link: ParentLink, welcome: WelcomeFrame): void {
    const { parentId, extension } = welcome;
    if (parentId === this.#parts.self.id || extension?.instance === this.#parts.self.instance)
      return this.#selfDialled(link);
    const where = formatHostPort(link.target.address);
    if (extension !== undefined && isTooOld(extension.protocol)) {
      this.#parts.cluster.members.tooOld.note(parentId, where);
      this.objections.add('too old', link.target, tooOldText(parentId));
      return this.#failed(link);
    }
    this.#parts.cluster.members.tooOld.forget(parentId, where);
    const { age } = this.#parts;
    if (extension !== undefined && !age.admitsFrom(parentId, extension.sentMs)) return this.#failed(link);
    if (!this.#clusters.accepts(link.target, welcome, !this.#listener.mayStay)) {
      this.objections.add('another identity', link.target);
      return this.#failed(link);
    }
    if (!this.#listener.wants(link.target, welcome)) return this.#failed(link);
    age.met(parentId, extension?.clockMs);
    this.#endGreeting();
    this.reset();
    this.#listener.found(link, welcome);
  }

  /**
   * Handles a rejection, such as from a candidate that is full, shutting down or balancing load. Its alternatives are
   * tried next.
   */
  #refused(link: ParentLink, { reason, alternatives }: GoodbyeFrame): void {
    const { target } = link;
    this.#endGreeting();
    link.drop(CLOSE.normal, '');
    this.objections.add(reason, target);
    const round = this.#round;
    if (round === undefined) return;
    const named = this.#candidates.setAlternatives(alternatives, round.scope);
    if (reason === MORE_ROOM_ELSEWHERE && !this.#isRedirected) {
      this.#isRedirected = true;
      // If no node has a majority, the suggested node has refused once already, and is now worth its second hello.
      for (const { address } of named) {
        if (round.lastResorts.has(formatSeed(address))) round.tried.delete(formatSeed(address));
      }
      // The candidate that redirected us still has room. Try it again last, in case the node it suggested is
      // unreachable.
      round.tried.delete(formatSeed(target.address));
      round.waiting.push(target);
    }
    if (reason === NO_MAJORITY && this.#listener.settlesFor(target)) this.#keepAsLastResort(round, target);
    round.waiting.unshift(...named);
    this.#proceed(named);
  }

  #keepAsLastResort(round: SearchRound, target: ParentTarget): void {
    const name = formatSeed(target.address);
    if (round.lastResorts.has(name)) return;
    round.lastResorts.add(name);
    round.deferred.push(target);
  }

  /** A URL's remaining dials may still find a member with a majority. */
  #isLastResort({ address }: ParentTarget): boolean {
    const round = this.#round;
    const name = formatSeed(address);
    return round?.lastResorts.has(name) === true && (!hasUrl(address) || round.tried.has(name));
  }

  #selfDialled(link: ParentLink): void {
    const { address } = link.target;
    this.#parts.log.info('skipping a candidate parent that is this node itself', {
      host: address.host,
      port: address.port,
    });
    this.#candidates.exclude(address);
    this.#failed(link);
  }

  #failed(link: ParentLink, isRefused = false): void {
    if (isRefused) this.objections.add('hello refused', link.target);
    this.#endGreeting();
    link.drop(CLOSE.normal, '');
    this.#proceed();
  }

  /**
   * Sends a hello on a reserve link, favouring candidates in `preferred`. Dials the next candidate if no link is in
   * reserve.
   */
  #proceed(preferred: readonly ParentTarget[] = []): void {
    const reserves = this.#round?.reserves ?? [];
    const isPreferred = ({ target }: ParentLink): boolean =>
      preferred.some(({ address }) => sameHostPort(address, target.address));
    const [reserve] = reserves.splice(Math.max(0, reserves.findIndex(isPreferred)), 1);
    if (reserve === undefined) this.#dialNext();
    else this.#greet(reserve);
  }

  #endGreeting(): ParentLink | undefined {
    const greeted = this.#greeted;
    this.#greeted = undefined;
    this.#welcomeTimer?.cancel();
    return greeted;
  }

  #hello(target: ParentTarget): HelloFrame {
    const { self, clock, replication } = this.#parts;
    const { id, enclave, cluster, address, access } = self;
    return {
      type: 'hello',
      nodeId: id,
      enclave,
      address: address.host,
      httpPort: address.port,
      inbound: false,
      extension: {
        ...extensionOf(self, clock),
        replication,
        ...(cluster !== undefined && { cluster }),
        // A node that dials only its seeds couldn't follow a redirect.
        ...((this.#isRedirected || this.#candidates.areSeedsOnly) && { isRedirected: true }),
        ...(!this.#isLastResort(target) && { majority: true }),
        ...(!this.#candidates.areSeedsOnly && { rebalances: true }),
        ...(access && { asksForTokens: access !== 'open' }),
        ...(this.#listener.cutOffMs !== undefined && { cutOffMs: this.#listener.cutOffMs }),
      },
    };
  }
}
