import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { Counter, Histogram, Log, Timer } from '../../ports/ports.js';
import { PAUSE_MS, showsPause, untilTickMs } from '../../ports/timers.js';
import { NOTICEABLE_MS } from './latency.js';

/** A calm process is checked along with its other tickers. After a late beat, the beats are `NOTICEABLE_MS` apart. */
const CALM_BEAT_MS = 1000;
const WINDOW_MS = 400;
/** The lag is the median of this many windows, so that one long pause doesn't count. */
const WINDOWS = 5;
/** A process stalls once its lag has been this high for `LASTING_MS`. It recovers after as long below half of it. */
const STALLING_MS = 100;
const LASTING_MS = 5000;
/** The shortest pause or clock jump that is logged. `wasPaused` stays true for this long after a pause. */
const LONG_MS = 5000;

const BUCKETS_S = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5] as const;
/** The most samples that one pause adds, so that a pause of days doesn't cause another. */
const MAX_SAMPLES = 3600;

export const STALLING_ADVICE = 'check its CPU limit, its load and whether it swaps';

/**
 * Measures how long a request waits because this process isn't running, or is busy with something else. It warns of a
 * long pause, of lasting stalls and of a jump of the system clock.
 */
export class LoopLag {
  /** Called after each window. */
  onMeasured: (() => void) | undefined;
  /** Fires after a long pause. */
  readonly pauses: EventQueue<void>;
  readonly #clock: ClusterPorts['clock'];
  readonly #log: Log;
  readonly #pauses: Counter;
  readonly #samples: Histogram;
  #timer: Timer | undefined;
  /** Monotonic times: when the next beat and the next sample are due, and when the last long pause ended. */
  #dueMs = Number.POSITIVE_INFINITY;
  #sampleMs = 0;
  #resumedMs = Number.NEGATIVE_INFINITY;
  /** When `hasJustStalled` ends. */
  #settledMs = Number.NEGATIVE_INFINITY;
  /** Wall-clock time minus monotonic time. */
  #aheadMs = 0;
  #windows: readonly number[] = Array(WINDOWS).fill(0);
  /** When the current window started, and the sum of its squared pauses. */
  #window = { startMs: 0, squares: 0 };
  #lateAtMs = Number.NEGATIVE_INFINITY;
  #isStalling = false;
  /** Since when the lag has contradicted `#isStalling`. */
  #changedMs: number | undefined;

  constructor({ clock, log, metrics }: Pick<ClusterPorts, 'clock' | 'log' | 'metrics'>) {
    this.#clock = clock;
    this.#log = log;
    this.pauses = new EventQueue(log, 'pauses');
    this.#pauses = metrics.counter(
      'repram_detector_pauses_total',
      `Times that this process noticed a stall of over ${PAUSE_MS} ms.`,
    );
    const help = 'Event loop lag, measured as timer delay in seconds.';
    this.#samples = metrics.histogram('repram_event_loop_lag_seconds', help, BUCKETS_S);
  }

  /** The mean wait of a request that arrives at a random time. */
  get ms(): number {
    return this.#windows.toSorted((a, b) => a - b)[WINDOWS >> 1] ?? 0;
  }

  get isStalling(): boolean {
    return this.#isStalling;
  }

  /** Whether a long pause may have delayed the incoming data. Sockets may be read before the overdue beat fires. */
  get wasPaused(): boolean {
    const nowMs = this.#clock.monotonicMs();
    return nowMs - this.#dueMs >= LONG_MS || nowMs - this.#resumedMs < LONG_MS;
  }

  /** Like `wasPaused`, but from a pause of a beat on. It stays true for as long as the pause took, up to `LONG_MS`. */
  get hasJustStalled(): boolean {
    const nowMs = this.#clock.monotonicMs();
    return nowMs - this.#dueMs >= CALM_BEAT_MS || nowMs < this.#settledMs;
  }

  start(): void {
    this.stop();
    const nowMs = this.#clock.monotonicMs();
    this.#window = { startMs: nowMs, squares: 0 };
    this.#aheadMs = this.#clock.wallMs() - nowMs;
    this.#schedule();
    this.#sampleMs = this.#dueMs;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#dueMs = Number.POSITIVE_INFINITY;
  }

  #schedule(): void {
    const nowMs = this.#clock.monotonicMs();
    const isCalm = nowMs - this.#lateAtMs > CALM_BEAT_MS;
    const ms = isCalm ? Math.ceil(untilTickMs(this.#clock, CALM_BEAT_MS)) : NOTICEABLE_MS;
    this.#dueMs = nowMs + ms;
    this.#timer = this.#clock.setTimer(ms, () => this.#beat());
  }

  #beat(): void {
    const nowMs = this.#clock.monotonicMs();
    const lateMs = Math.max(0, nowMs - this.#dueMs);
    this.#sample(nowMs, lateMs);
    this.#notePausesAndJumps(nowMs, lateMs);
    if (showsPause(lateMs)) this.#pauses.inc();
    if (lateMs >= NOTICEABLE_MS / 2) this.#lateAtMs = nowMs;
    this.#schedule();
    this.#window.squares += lateMs ** 2;
    const lengthMs = nowMs - this.#window.startMs;
    if (lengthMs < WINDOW_MS) return;
    // A request meets a pause in proportion to its length, and then waits for half of it.
    this.#windows = [...this.#windows.slice(1), this.#window.squares / (2 * lengthMs)];
    this.#window = { startMs: nowMs, squares: 0 };
    this.#judge(nowMs);
    this.onMeasured?.();
  }

  /** Records one sample for each second. With a single sample, a long pause would hardly move the quantiles. */
  #sample(nowMs: number, lateMs: number): void {
    // Timers can fire slightly early.
    const seconds = Math.floor((nowMs + NOTICEABLE_MS / 2 - this.#sampleMs) / 1000) + 1;
    for (let at = 0; at < Math.min(seconds, MAX_SAMPLES); at++)
      this.#samples.observe(Math.max(0, Math.min(lateMs, nowMs - this.#sampleMs - at * 1000)) / 1000);
    this.#sampleMs += seconds * 1000;
  }

  #notePausesAndJumps(nowMs: number, lateMs: number): void {
    if (lateMs >= CALM_BEAT_MS) this.#settledMs = Math.max(this.#settledMs, nowMs + Math.min(lateMs, LONG_MS));
    if (lateMs >= LONG_MS) {
      this.#resumedMs = nowMs;
      this.pauses.add();
      const seconds = Math.round(lateMs / 1000);
      this.#log.warn('this process was paused: it was suspended, swapped out or starved of CPU', { seconds });
    }
    const jumpMs = this.#clock.wallMs() - nowMs - this.#aheadMs;
    this.#aheadMs += jumpMs;
    if (Math.abs(jumpMs) < LONG_MS) return;
    const text = 'the system clock jumped (clock change or system sleep); data is safe, but check time synchronization';
    this.#log.warn(text, { aheadS: Math.round(jumpMs / 1000) });
  }

  #judge(nowMs: number): void {
    const hasChanged = this.#isStalling ? this.ms < STALLING_MS / 2 : this.ms >= STALLING_MS;
    this.#changedMs = hasChanged ? (this.#changedMs ?? nowMs) : undefined;
    if (nowMs - (this.#changedMs ?? nowMs) < LASTING_MS) return;
    this.#changedMs = undefined;
    this.#isStalling = !this.#isStalling;
    if (this.#isStalling)
      this.#log.warn(`this process keeps stalling; ${STALLING_ADVICE}`, { lagMs: Math.round(this.ms) });
    else this.#log.info('this process no longer stalls');
  }
}
