import { durationText } from '../../basics/duration.js';
import { everyTick, STALE_ANSWER_MS, TimeUp } from '../time.js';
import { canShareWork } from './platform.js';

/**
 * While only long polls are open, a quiet node is pinged after this time. Pings are rare if there is no other node, and
 * on Cloudflare Workers, which may send only a limited number of requests.
 */
const PING_MS = { often: 500, rarely: 5000 } as const;

/** These count from when a response became due: check the node, check the others, leave the node, fail its calls. */
export const CHECK_MS = 500;
const SEARCH_MS = 700;
export const LEAVE_MS = 1000;
export const FAIL_MS = 10_000;

/** The interval between later health checks, which go to all nodes. */
const RECHECK_MS = 2000;

/** A connection counts as dropped if a response is this late although the node responds on other connections. */
export const DROPPED_MS = 2000;

/** After this long without a response, the node or the connection may be gone. */
export const STALE_MS = 5000;

/** No machine is retired and restarted this soon after its last response. */
const IN_TOUCH_MS = 1000;

export const TICK_MS = 100;

/** A session starts its watch up to a tick late, and its ping needs time to return. */
const PING_AHEAD_MS = 2 * TICK_MS;

/** The reason that calls end on a silent node. */
export class Unresponsive extends TimeUp {
  /** False if no other node can take the call. */
  readonly hasOther: boolean;

  constructor(hasOther: boolean, message?: string) {
    super(message ?? `the node has been unresponsive for ${durationText(hasOther ? LEAVE_MS : FAIL_MS)}`);
    this.hasOther = hasOther;
  }
}

/** A request, a session or a stream that expects something from the node. */
export interface OpenCall {
  /** How long the node may hold it before a response is due. */
  readonly waitsMs?: number;
  /** Don't fail over, because the call has already failed on the other nodes. */
  readonly stays?: boolean;
  /**
   * The call is waiting for a socket. It fails with the calls ahead, because sending it would make its outcome unknown.
   */
  readonly isUnsent?: boolean;
  /** Replaces `DROPPED_MS`. */
  readonly droppedMs?: number;
  onSilence(reason: Unresponsive): void;
  /** Called at most once. A NAT or load balancer can drop a connection without telling either end. */
  readonly onDropped?: (() => void) | undefined;
  /** Sends a ping on the call's own connection. Called shortly before the node would get a health check. */
  readonly ping?: () => void;
}

/** How many of the idle connections a health check tests, because they may all have been dropped. */
export type Reach = 'one' | 'known' | 'all';

export interface Failover {
  /** Whether the client has another node to go to at the moment. */
  hasOthers(): boolean;
  /** Whether requests tell the node so. It then ends long polls and streams when it is cut off. */
  readonly canFailOver: boolean;
  /** Checks the other nodes. Resolves with a function that moves new calls to the first that responds. */
  findOther(reach: Reach, signal: AbortSignal): Promise<(() => void) | undefined>;
  /** Moves new calls to a node that reaches a majority. Resolves with false if there is none. */
  moveToMajority(): Promise<boolean>;
}

/**
 * Knows whether one node responds. A slow call alone proves nothing, since a write may be waiting for its quorum. So
 * any response counts for all open calls, and a quiet node gets a health check. Without open calls, nothing runs.
 */
export class Liveness {
  readonly #failover: Failover | undefined;
  readonly #checkHealth: (reach: Reach, signal: AbortSignal) => Promise<unknown>;
  readonly #monitor: Monitor = new Monitor(this);
  #heardMs = Number.NEGATIVE_INFINITY;
  #heardWallMs = Number.NEGATIVE_INFINITY;
  #responses = 0;
  #saidCutOff = false;
  #pauses = 0;
  /** The last `countPauses`, on both clocks. See `stopwatch`. */
  #ranMs = 0;
  #ranWallMs = 0;

  /** @param checkHealth rejects unless the node responds */
  constructor(checkHealth: (reach: Reach, signal: AbortSignal) => Promise<unknown>, failover: Failover | undefined) {
    this.#checkHealth = checkHealth;
    this.#failover = failover;
  }

  get failover(): Failover | undefined {
    return this.#failover?.hasOthers() ? this.#failover : undefined;
  }

  get pingMs(): number {
    return this.failover !== undefined && canShareWork() ? PING_MS.often : PING_MS.rarely;
  }

  get responses(): number {
    return this.#responses;
  }

  /** @param isCutOff whether the response says that the node reaches no majority */
  heard(isCutOff = false): void {
    this.#saidCutOff = isCutOff;
    this.#heardMs = performance.now();
    this.#heardWallMs = Date.now();
    this.#responses++;
  }

  /**
   * Returns a number that rises whenever this process has slept or stalled, so that a response may have waited in its
   * socket. Timers call this while requests are open.
   */
  countPauses(): number {
    const nowMs = performance.now();
    const wallMs = Date.now();
    if (Math.max(nowMs - this.#ranMs, wallMs - this.#ranWallMs) >= STALE_ANSWER_MS) this.#pauses++;
    this.#ranMs = nowMs;
    this.#ranWallMs = wallMs;
    return this.#pauses;
  }

  get isCutOff(): boolean {
    return this.#saidCutOff && this.wasHeardWithin(LEAVE_MS);
  }

  get quietMs(): number {
    return performance.now() - this.#heardMs;
  }

  wasHeardWithin(ms: number): boolean {
    return this.quietMs <= ms;
  }

  /** Whether the process that responded last must still have the address. Only the wall clock counts sleep. */
  get isInTouch(): boolean {
    return this.wasHeardWithin(IN_TOUCH_MS) && Date.now() - this.#heardWallMs <= IN_TOUCH_MS;
  }

  /** Returns a function to call when the call ends. */
  watch(call: OpenCall): () => void {
    return (canShareWork() ? this.#monitor : new Monitor(this)).add(call);
  }

  /** Keeps watching after a call ended without a response. Otherwise calls with short deadlines would never move. */
  suspect(): void {
    this.#monitor.suspect();
  }

  /** Resolves with whether the node responds to a health check. */
  check(reach: Reach, signal: AbortSignal): Promise<boolean> {
    return this.#checkHealth(this.#responses > 0 ? reach : 'one', signal).then(
      () => true,
      () => false,
    );
  }

  close(): void {
    this.#monitor.close();
  }
}

interface Ages {
  openMs: number;
  /** How long the response has been due while the node responded to other requests. */
  lateMs: number;
}

/** The timer behind a `Liveness`. On platforms where calls can't share a timer, each call has its own. */
class Monitor {
  readonly #node: Liveness;
  /** Needs no limit, since each has a caller waiting for it. */
  readonly #calls = new Map<OpenCall, Ages>();
  /** The node's `responses` when a call ended unanswered. */
  #suspectedAt: number | undefined;
  #isClosed = false;
  #cancelTick: (() => void) | undefined;
  /** Ends the health checks in flight, which would keep the program alive. */
  #checks: AbortController | undefined;
  #responses = 0;
  /** How long a response has been due. It is negative until the next ping. */
  #silentMs = 0;
  #nextCheckMs = 0;
  /** Set once another node has responded during this silence. */
  #move: { readonly run: () => void; readonly atMs: number } | undefined;

  constructor(node: Liveness) {
    this.#node = node;
  }

  add(call: OpenCall): () => void {
    this.#calls.set(call, { openMs: 0, lateMs: 0 });
    this.#start();
    return () => this.#calls.delete(call) && this.#stopIfIdle();
  }

  suspect(): void {
    if (this.#isClosed) return;
    this.#suspectedAt = this.#node.responses;
    if (this.#cancelTick !== undefined) return;
    this.#start();
    // No open call can suffer from an early verdict, so the first tick checks the node.
    this.#silentMs = CHECK_MS - TICK_MS;
  }

  close(): void {
    this.#isClosed = true;
    this.#suspectedAt = undefined;
    this.#stopIfIdle();
  }

  get #isSuspected(): boolean {
    return this.#suspectedAt === this.#node.responses;
  }

  #start(): void {
    if (this.#cancelTick !== undefined) return;
    this.#reset();
    this.#cancelTick = everyTick(TICK_MS, (ms) => {
      this.#node.countPauses();
      this.#tick(ms);
      this.#stopIfIdle();
    });
  }

  #stopIfIdle(): void {
    if (this.#calls.size > 0 || this.#isSuspected) return;
    this.#cancelTick?.();
    this.#checks?.abort();
    this.#cancelTick = this.#checks = undefined;
  }

  #reset(): void {
    this.#responses = this.#node.responses;
    this.#silentMs = -this.#node.pingMs;
    this.#nextCheckMs = 0;
    this.#move = undefined;
  }

  #tick(ms: number): void {
    if (this.#responses !== this.#node.responses) this.#reset();
    const isDue = this.#ageCalls(ms);
    const mayHoldCalls = isDue || this.#node.failover?.canFailOver === false;
    if (mayHoldCalls && this.#node.isCutOff) void this.#leaveForMajority();
    if (isDue || this.#isSuspected) {
      this.#silentMs = Math.max(this.#silentMs, 0);
      this.#nextCheckMs = Math.max(this.#nextCheckMs, CHECK_MS);
    }
    this.#silentMs += ms;
    this.#leaveIfDue();
    if (this.#silentMs >= RECHECK_MS) this.#suspectedAt = undefined;
    if (this.#silentMs >= FAIL_MS) this.#endCalls(new Unresponsive(false));
    if (this.#silentMs >= this.#nextCheckMs && (this.#calls.size > 0 || this.#isSuspected)) void this.#check();
  }

  /** Returns whether a response is due. */
  #ageCalls(ms: number): boolean {
    const dropped: OpenCall[] = [];
    let isDue = false;
    for (const [call, ages] of this.#calls) {
      ages.openMs += ms;
      if (ages.openMs >= (call.waitsMs || CHECK_MS) - PING_AHEAD_MS) call.ping?.();
      if (ages.openMs <= (call.waitsMs ?? 0)) continue;
      isDue = true;
      if (this.#silentMs < CHECK_MS) ages.lateMs += ms;
      if (call.onDropped === undefined || ages.lateMs < (call.droppedMs ?? DROPPED_MS)) continue;
      ages.lateMs = Number.NEGATIVE_INFINITY;
      dropped.push(call);
    }
    if (dropped.length > 0) void this.#drop(dropped);
    return isDue;
  }

  /** Clears out the idle connections first, or a repeated request could get another dead one. */
  async #drop(calls: readonly OpenCall[]): Promise<void> {
    const responds = await this.#node.check('known', this.#checkSignal);
    for (const call of calls) {
      const ages = this.#calls.get(call);
      if (ages === undefined) continue;
      if (responds) call.onDropped?.();
      else ages.lateMs = 0;
    }
  }

  get #checkSignal(): AbortSignal {
    this.#checks ??= new AbortController();
    return this.#checks.signal;
  }

  async #check(): Promise<void> {
    const atMs = this.#nextCheckMs;
    const responses = this.#responses;
    this.#nextCheckMs = [CHECK_MS, SEARCH_MS, RECHECK_MS].find((ms) => ms > atMs) ?? atMs + RECHECK_MS;
    const reach = reachAt(atMs);
    const signal = this.#checkSignal;
    const sinceMs = this.#silentMs;
    if (atMs !== SEARCH_MS) void this.#node.check(reach, signal);
    const move = atMs >= SEARCH_MS && (await this.#node.failover?.findOther(reach, signal));
    if (!move || signal.aborted || responses !== this.#node.responses) return;
    // On a slow line, this node's answer may need twice as long as the other's, because it needs a new connection.
    this.#move ??= { run: move, atMs: Math.max(LEAVE_MS, 2 * this.#silentMs - sinceMs) };
    this.#leaveIfDue();
  }

  /** A node that is cut off passes its health checks, but holds every call that needs a quorum until it times out. */
  async #leaveForMajority(): Promise<void> {
    if ((await this.#node.failover?.moveToMajority()) && this.#node.isCutOff)
      this.#endCalls(new Unresponsive(true, 'the node is cut off from its cluster'));
  }

  #leaveIfDue(): void {
    if (this.#move === undefined || this.#silentMs < this.#move.atMs) return;
    this.#move.run();
    this.#move = undefined;
    this.#endCalls(new Unresponsive(true));
  }

  #endCalls(reason: Unresponsive): void {
    this.#suspectedAt = undefined;
    for (const [call, { openMs }] of [...this.#calls]) {
      const ends = reason.hasOther ? !call.stays : call.isUnsent || openMs >= FAIL_MS;
      if (ends && this.#calls.delete(call)) call.onSilence(reason);
    }
    this.#stopIfIdle();
  }
}

/** Other code shares the connections of `fetch`, so there may be more dead ones than we know of. */
function reachAt(silentMs: number): Reach {
  if (silentMs === 0) return 'one';
  return silentMs === RECHECK_MS ? 'all' : 'known';
}
