import { type HostPort, sameHostPort } from '../basics/address.js';
import { ceilingMs } from '../ports/backoff.js';
import { countersBy, type Log, type Ports, type Rng, type Timer } from '../ports/ports.js';
import { Ticker } from '../ports/timers.js';
import type { RootListCache } from './cache.js';
import type { ListState, OmegaFault, RootListHolder, VerifiedRootList } from './root-list.js';
import { aboutList, type SourcePoller } from './sources.js';

/**
 * Minimum delay after a successful refresh, in milliseconds. Without it, the delay would shrink to zero as a list nears
 * expiry.
 */
const MIN_PAUSE_MS = 5000;
/** Even if its list lasts for years, a node looks for a newer one this often. */
const MAX_PAUSE_MS: number = 24 * 24 * 60 * 60 * 1000;

const RETRY = { baseMs: 30_000, capMs: 10 * 60 * 1000 } as const;

/**
 * Returns the delay after a successful refresh, in milliseconds: 90% of the time until the list expires, with ±10%
 * jitter.
 */
function refreshPauseMs(rng: Rng, leftMs: number): number {
  const pauseMs = leftMs * 0.9 * (0.9 + 0.2 * rng.next());
  return Math.min(MAX_PAUSE_MS, Math.max(MIN_PAUSE_MS, pauseMs));
}

/**
 * Returns the backoff after `failures` consecutive failed refreshes, in milliseconds. It doubles from 30 s to 10 min.
 * Up to 10% is subtracted at random, so that nodes that failed together don't retry together.
 */
function retryPauseMs(rng: Rng, failures: number): number {
  return ceilingMs(failures - 1, RETRY) * (1 - 0.1 * rng.next());
}

/**
 * How often to check whether the list has expired, in milliseconds. A single timer for the expiry time would miss
 * wall-clock jumps.
 */
export const EXPIRY_CHECK_MS = 30_000;

/** How long `refreshNow` does nothing after a successful refresh, in milliseconds. */
export const FRESH_MS = 5000;

/** Passed to the verifier as the current time when loading the cache, so that expired lists are accepted too. */
const NO_TIME = Number.NEGATIVE_INFINITY;

/**
 * Keeps the root list up to date. It loads the cache at startup, polls the sources before the list expires or on
 * request, retries with backoff, and caches each new list. Only one refresh runs at a time; a request during a refresh
 * queues another.
 */
export class RootRefresher {
  readonly #ports: Ports;
  readonly #poller: SourcePoller;
  readonly #holder: RootListHolder;
  readonly #cache: RootListCache;
  readonly #expiryTicker: Ticker;
  readonly #refreshes;
  #isStopped = false;
  #loaded: Promise<void> | undefined;
  #running: Promise<void> | undefined;
  #next: Promise<void> | undefined;
  #timer: Timer | undefined;
  #failures = 0;
  #lastRefreshS = 0;
  /** `refreshNow` does nothing until this monotonic time. */
  #freshUntilMs = Number.NEGATIVE_INFINITY;
  #state: ListState = 'none';
  #cached: VerifiedRootList | undefined;

  constructor(ports: Ports, poller: SourcePoller, cache: RootListCache) {
    this.#ports = ports;
    this.#poller = poller;
    this.#holder = poller.holder;
    this.#cache = cache;
    this.#expiryTicker = new Ticker(ports.clock, EXPIRY_CHECK_MS, () => this.#checkExpiry());
    this.#refreshes = countersBy(ports.metrics, {
      name: 'repram_omega_refreshes_total',
      help: 'Root list refreshes, by outcome.',
      label: 'outcome',
      values: ['ok', 'failed'],
    });
    ports.metrics.gauge(
      'repram_omega_last_refresh_unix_seconds',
      'Time when a source last returned a valid root list, or 0 if never.',
      () => this.#lastRefreshS,
    );
    ports.metrics.gauge(
      'repram_omega_list_expires_unix_seconds',
      'Expiry time of the newest root list, or 0 if there is none.',
      () => poller.holder.newest?.expiresS ?? 0,
    );
    poller.holder.subscribe((list) => this.#onNewList(list));
  }

  /** When a source last returned a valid list, in Unix seconds, or 0 if never. */
  get lastRefreshS(): number {
    return this.#lastRefreshS;
  }

  /** Whether a restart would lose the list, because the sources fail and the cache has no valid list. */
  get isOnlyInMemory(): boolean {
    return this.#failures > 0 && (this.#cached?.expiresS ?? 0) * 1000 <= this.#ports.clock.nowMs();
  }

  /** Whether the latest refresh found no usable list. */
  get hasFailed(): boolean {
    return this.#failures > 0;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Resolves when there is a usable list, from the cache or a source, or when the first refresh has failed. */
  async start(): Promise<void> {
    this.#expiryTicker.start();
    const first = this.refresh();
    await this.#loaded;
    if (this.#holder.current() === undefined) await first;
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiryTicker.stop();
    this.#timer?.cancel();
    this.#poller.stop();
  }

  /** Resolves once a refresh that started at or after this call has finished. Never rejects. */
  refresh(): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    if (this.#running === undefined) return this.#begin();
    this.#next ??= this.#running.then(() => {
      this.#next = undefined;
      if (this.#isStopped) return;
      return this.#running ?? this.#begin();
    });
    return this.#next;
  }

  /**
   * Queries the sources again even if a refresh is running. A query sent during a network outage may hang for seconds
   * after the outage ends, whereas a new one is answered immediately.
   */
  refreshNow(): void {
    if (this.#isStopped || this.#ports.clock.monotonicMs() < this.#freshUntilMs) return;
    if (this.#running === undefined) void this.#begin();
    else void this.#loaded?.then(() => this.#poller.pollAgain());
  }

  #begin(): Promise<void> {
    this.#timer?.cancel();
    this.#loaded ??= this.#load();
    this.#running = this.#pollSources().then(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #load(): Promise<void> {
    const { verifier, holder } = this.#poller;
    const { log } = this.#ports;
    for (const line of await this.#cache.load()) {
      const verdict = verifier.verify(line, NO_TIME);
      if (!verdict.ok) {
        log.warn('ignoring the cached root list: verification failed', { code: verdict.code });
        continue;
      }
      this.#cached = verdict.list;
      holder.offer(verdict.list);
    }
    this.#cached = holder.newest;
    const list = holder.newest;
    if (list === undefined) return;
    const isUsable = holder.current() !== undefined;
    const message = isUsable ? 'loaded the root list from the cache' : 'ignoring the cached root list: it has expired';
    log[isUsable ? 'info' : 'warn'](message, aboutList(list));
  }

  async #pollSources(): Promise<void> {
    await this.#loaded;
    const isGood = !this.#isStopped && (await this.#poller.poll());
    if (this.#isStopped) return;
    if (isGood) {
      this.#failures = 0;
      this.#lastRefreshS = Math.floor(this.#ports.clock.nowMs() / 1000);
      this.#freshUntilMs = this.#ports.clock.monotonicMs() + FRESH_MS;
      this.#refreshes.ok.inc();
    } else {
      this.#failures++;
      this.#refreshes.failed.inc();
    }
    this.#saveToCache();
    this.#checkExpiry();
    this.#schedule();
  }

  #schedule(): void {
    const { clock, rng } = this.#ports;
    const expiresMs = (this.#holder.newest?.expiresS ?? 0) * 1000;
    const pauseMs =
      this.#failures === 0 ? refreshPauseMs(rng, expiresMs - clock.nowMs()) : retryPauseMs(rng, this.#failures);
    this.#timer = clock.setTimer(pauseMs, () => void this.refresh());
  }

  #onNewList(list: VerifiedRootList): void {
    this.#state = this.#holder.state();
    if (list !== this.#cached) this.#saveToCache();
  }

  /**
   * Writes the newest list to the cache unless it is already there. A failed write is retried after the next refresh.
   */
  #saveToCache(): void {
    const list = this.#holder.newest;
    if (list === undefined || list === this.#cached) return;
    void this.#cache.save(list).then((isSaved) => {
      if (isSaved) this.#cached = list;
    });
  }

  /** Logs a change in the list's state, and starts a refresh if the list has expired. */
  #checkExpiry(): void {
    const former = this.#state;
    const state = this.#holder.state();
    this.#state = state;
    if (state === former) return;
    const { log } = this.#ports;
    if (state === 'valid') log.info('the root list is valid again because the clock was set back');
    if (state === 'grace') {
      log.warn('the root list has expired and will be used for 5 more minutes; sign and publish a new one now');
    }
    if (state === 'expired') {
      log.error(
        'the root list has expired; this node keeps serving with its known members but cannot find new ones. Sign and ' +
          'publish a new list; the node keeps checking for one',
      );
    }
    if (state !== 'valid') void this.refresh();
  }
}

/**
 * Tracks whether this node is a root, meaning that its address is on the current list. The list is checked on every
 * call, so the role ends when the list expires.
 */
export class RootStatus {
  readonly #log: Log;
  readonly #self: { readonly address: HostPort };
  readonly #holder: RootListHolder;
  #wasRoot = false;

  constructor(ports: Pick<Ports, 'log' | 'metrics'>, self: { readonly address: HostPort }, holder: RootListHolder) {
    this.#log = ports.log;
    this.#self = self;
    this.#holder = holder;
    ports.metrics.gauge('repram_omega_is_root', '1 if this node is on the current root list, otherwise 0.', () =>
      Number(this.isRoot()),
    );
    holder.subscribe(() => this.#tellChange());
  }

  isRoot(): boolean {
    return this.#holder.current()?.roots.some((root) => sameHostPort(root, this.#self.address)) ?? false;
  }

  #tellChange(): void {
    const isRoot = this.isRoot();
    if (isRoot === this.#wasRoot) return;
    this.#wasRoot = isRoot;
    this.#log.info(
      isRoot ? 'this node is now a root; other nodes can join through it' : 'this node is no longer a root',
    );
  }
}

/** A node's root list status, with the field names of the HTTP API. */
export interface OmegaStatus {
  readonly state: ListState;
  /** Whether this node is a root. */
  readonly root: boolean;
  /** The trusted public keys, in base64. */
  readonly trusted_keys: readonly string[];
  /** The newest list, expired or not. */
  readonly list?: {
    readonly version: string;
    readonly expires_unix_seconds: number;
    readonly nodes: readonly string[];
    readonly key: string;
  };
  /** 0 if no refresh has succeeded yet. */
  readonly last_refresh_unix_seconds: number;
  readonly last_failure?: { readonly source: string; readonly code: OmegaFault };
}
