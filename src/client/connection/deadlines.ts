import { pause, type Stopwatch, stopwatch } from '../time.js';

/** The default length of an attempt's deadline. It is below `LEAVE_MS`, so a failover rarely waits for it. */
const WINDOW_MS = 900;
/** The maximum window after a slow success. It leaves the stores time for a retry within their 7 s. */
const BUSY_WINDOW_MS = 3500;
/** Attempts that start within this time share a deadline, so a session rarely has to send one. */
const STEP_MS = 50;
/** How far our estimate of the cluster time may be ahead before a node refuses the attempt. */
const TOLERANCE_MS = 1000;
/** If an unanswered attempt's deadline is further ahead than this, our clock was wrong, so we don't wait for it. */
const MAX_AHEAD_MS = 10_000;
/** A body of this size needs no extra time. */
const SMALL_BYTES = 16 * 1024;
/** The assumed speed of large uploads. A long deadline delays a failover, but a short one repeats the upload. */
const BYTES_PER_MS = { withFailover: 250, alone: 25 } as const;

/** The span of cluster time in which one attempt may take effect. */
export interface Deadline {
  readonly fromMs: number;
  readonly untilMs: number;
  /** The value of `DEADLINE_HEADER`. */
  readonly text: string;
  /** When the span starts, when the attempt was sent, and when the span ends, on the `performance.now()` clock. */
  readonly startMs: number;
  readonly sentMs: number;
  readonly endMs: number;
}

/**
 * Gives each attempt of a change its deadline. After an unanswered attempt, later spans start after its span, so it
 * can't overtake them. A wrong estimate of the time only costs a refusal. See "Repeated calls" in src/consensus/README.md.
 */
export class Deadlines {
  readonly #bytesPerMs: number;
  /** The cluster time minus `performance.now()`. The wall clock stands in until a node has reported its time. */
  #offsetMs: number | undefined;
  /** The cluster time minus `Date.now()`, when a node last reported its time. */
  #wallOffsetMs = 0;
  /** The cluster time just after the last unanswered attempt. */
  #floorMs = 0;
  /**
   * The earliest time that a node has reported. A span with a request id never starts before it, because a new cluster
   * can't settle a repeat whose first attempt may be older than the cluster. Other spans ignore it, because a node
   * whose time lags would refuse them.
   */
  #earliestMs: number | undefined;
  #windowMs = WINDOW_MS;
  /** When an attempt last needed the whole window. */
  #neededMs = 0;
  #last = { fromMs: 0, untilMs: 0, text: '0-0' };

  constructor(canFailOver: boolean) {
    this.#bytesPerMs = canFailOver ? BYTES_PER_MS.withFailover : BYTES_PER_MS.alone;
  }

  heard(clusterMs: number): void {
    this.#offsetMs = clusterMs - performance.now();
    this.#wallOffsetMs = clusterMs - Date.now();
    this.#earliestMs = Math.min(this.#earliestMs ?? clusterMs, clusterMs);
  }

  /** True until a node has reported its time. */
  get isGuessing(): boolean {
    return this.#earliestMs === undefined;
  }

  /** Like `stopwatch`, but also counts a pause that only the nodes have noticed, as in a suspended virtual machine. */
  stopwatch(): Stopwatch {
    const local = stopwatch();
    if (this.isGuessing) return local;
    // The estimate has fallen behind if this machine has slept since it last heard the time.
    const startMs = Math.max(this.#estimate(performance.now()), Date.now() + this.#wallOffsetMs);
    return () => Math.max(local(), this.#estimate(performance.now()) - startMs);
  }

  /** @param limitMs the attempt's timeout. If it is negative, the span has already ended. */
  next(bytes: number, limitMs: number, hasRequestId = false): Deadline {
    const localMs = performance.now();
    const nowMs = this.#estimate(localMs);
    const stepMs = stepOf(nowMs);
    const uploadMs = Math.max(0, bytes - SMALL_BYTES) / this.#bytesPerMs;
    const earliestMs = hasRequestId ? (this.#earliestMs ?? 0) : 0;
    const fromMs = Math.max(this.#floorMs, earliestMs, stepMs - TOLERANCE_MS);
    const untilMs = Math.floor(Math.min(stepMs + this.#windowMs + uploadMs, nowMs + limitMs));
    if (this.#last.fromMs !== fromMs || this.#last.untilMs !== untilMs)
      this.#last = { fromMs, untilMs, text: `${fromMs}-${untilMs}` };
    const startMs = localMs + fromMs - nowMs;
    const endMs = localMs + untilMs - nowMs;
    return { fromMs, untilMs, text: this.#last.text, startMs, sentMs: localMs, endMs };
  }

  /** Waits until an unanswered attempt can no longer take effect. */
  async waitOut({ untilMs, endMs }: Deadline, signal: AbortSignal | undefined): Promise<void> {
    await pause(endMs - performance.now(), signal);
    this.#floorMs = Math.max(this.#floorMs, untilMs + 1);
  }

  /** A call that only just made it gives the next attempts more time, because a refusal would repeat their work. */
  met(tookMs: number): void {
    this.#allow(Math.min(Math.max(this.#windowMs, BUSY_WINDOW_MS), windowFor(tookMs)));
  }

  /**
   * Replaces `met` for a node in this process, which the client never leaves. A slow success gives the next attempts
   * time for several rounds of votes, because a refusal would only repeat their work.
   */
  metInProcess(tookMs: number): void {
    this.#windowMs = windowFor(Math.min(4 * tookMs, BUSY_WINDOW_MS / 2));
  }

  /** Gives the next attempts enough time for a slow line or a busy node. Returns the pause before the next. */
  missed(tookMs: number): number {
    this.#allow(windowFor(tookMs));
    const nowMs = this.#estimate(performance.now());
    return Math.max(0, this.#floorMs - nowMs);
  }

  /** Quick and slow calls come mixed, so the window shrinks only if no call has needed it for twice its length. */
  #allow(windowMs: number): void {
    const nowMs = performance.now();
    if (windowMs < this.#windowMs && nowMs - this.#neededMs < 2 * this.#windowMs) return;
    this.#windowMs = windowMs;
    this.#neededMs = nowMs;
  }

  #estimate(localMs: number): number {
    this.#offsetMs ??= stepOf(Math.max(0, Date.now())) - localMs;
    const nowMs = Math.round(localMs + this.#offsetMs);
    if (this.#floorMs > nowMs + MAX_AHEAD_MS) this.#floorMs = 0;
    return nowMs;
  }
}

function stepOf(ms: number): number {
  return ms - (ms % STEP_MS);
}

function windowFor(tookMs: number): number {
  return Math.max(WINDOW_MS, Math.ceil((2 * tookMs) / STEP_MS) * STEP_MS);
}
