import type { ServerResponse } from 'node:http';
import type { Counter, Histogram } from '../../ports/ports.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import { awakeMs } from '../../runtime/real-time.js';
import { JOB_CALLS, type JobRoute } from './job-calls.js';
import { QUEUES_PATH } from './paths.js';
import { VALUE_CALLS, type ValueCall } from './value-calls.js';

const METRIC = 'repram_calls_total';
const HELP = 'Client calls to this node, by call and outcome.';

const DURATION = 'repram_call_duration_seconds';
const DURATION_HELP =
  'Time from reading a client call to answering it. Leaves out deliberate waits and rejected calls.';
const BUCKETS_S = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10] as const;

/** Stands for the start time of a call whose duration says nothing about the node's speed. */
export const UNTIMED = -1;

/** Stands for the status of a request whose client left before the response. */
const NO_RESPONSE = 0;

const explicitOutcomes = new WeakMap<ServerResponse, Outcome>();

/** Counts a response under this outcome, whatever its status is. */
export function countAs(res: ServerResponse, outcome: Outcome): void {
  explicitOutcomes.set(res, outcome);
}

const waited = new WeakSet<ServerResponse>();

/** Leaves a response out of the durations, because it waited at the client's request. */
export function countAsWait(res: ServerResponse): void {
  waited.add(res);
}

const OUTCOMES = {
  ok: [200, 201, 304],
  pending: [202],
  unmet: [404, 409, 412],
  redirected: [307],
  invalid: [400],
  denied: [401, 403],
  limited: [429],
  late: [408],
  abandoned: [NO_RESPONSE],
  cache_full: [],
  full: [507],
  unavailable: [501, 503],
  unknown: [504],
  error: [500],
} as const;

type Outcome = keyof typeof OUTCOMES;

const OUTCOME_NAMES = Object.keys(OUTCOMES) as readonly Outcome[];

/** Positions in `OUTCOME_NAMES`, by status. An unlisted status counts like the first of its class, such as 400. */
const OUTCOME_AT: Int8Array = Int8Array.from({ length: 600 }, (_, status) => {
  const find = (wanted: number): number =>
    Object.values<readonly number[]>(OUTCOMES).findIndex((statuses) => statuses.includes(wanted));
  return find(status) >= 0 ? find(status) : Math.max(0, find(status - (status % 100)));
});

/** These calls didn't run to their end. A flood of such quick answers would hide the slow calls. */
const UNTIMED_OUTCOMES: readonly Outcome[] = ['redirected', 'invalid', 'denied', 'limited', 'error'];
const IS_TIMED: readonly boolean[] = OUTCOME_NAMES.map((outcome) => !UNTIMED_OUTCOMES.includes(outcome));

/** A call that only exists over HTTP. Its route declares it. */
export interface HttpCall {
  /** The value of the label `call`. */
  readonly name: string;
  readonly kind: 'read' | 'change' | 'mcp';
  /** Set if the call is a list, and each item is also counted as a call of its own. */
  readonly each?: true;
}

export const MCP_CALL: HttpCall = { name: 'mcp', kind: 'mcp' };

export type CountedCall = ValueCall | JobRoute | HttpCall;

/** `watch` and `turn` exist to wait, and `mcp` counts only rejections. */
const NEVER_TIMED: readonly CountedCall[] = [VALUE_CALLS.watch, JOB_CALLS.turn, MCP_CALL];

interface CallSeries {
  readonly outcomes: readonly Counter[];
  readonly seconds: Histogram | undefined;
}

/**
 * Counts client calls by outcome, and times them. The router, the fast lane and sessions report each response here, so
 * a new call needs no code for it. Every series exists from the start, because Prometheus can't see the first rise of a
 * new series. `startedMs` comes from `awakeMs`, or is `UNTIMED`.
 */
export class CallCounts {
  readonly #metrics: PrometheusMetrics;
  readonly #calls: readonly (readonly [name: string, call: CountedCall])[];
  readonly #byCall = new Map<CountedCall | undefined, CallSeries>();
  readonly #byCode: CallSeries[] = [];

  constructor(metrics: PrometheusMetrics, httpCalls: readonly HttpCall[]) {
    this.#metrics = metrics;
    this.#calls = [
      ...Object.entries(VALUE_CALLS),
      ...Object.entries(JOB_CALLS),
      ...httpCalls.map((call) => [call.name, call] as const),
    ];
    for (const [name, call] of this.#calls) {
      const outcomes = OUTCOME_NAMES.map((outcome) => metrics.counter(METRIC, HELP, { call: name, outcome }));
      const seconds = NEVER_TIMED.includes(call)
        ? undefined
        : metrics.histogram(DURATION, DURATION_HELP, BUCKETS_S, { call: name });
      const series = { outcomes, seconds };
      this.#byCall.set(call, series);
      if ('code' in call) this.#byCode[call.code] = series;
      if ('codes' in call) for (const code of call.codes) this.#byCode[code] = series;
    }
  }

  count(call: CountedCall | undefined, status: number, startedMs: number, outcome?: Outcome): void {
    add(this.#byCall.get(call), status, startedMs, outcome);
  }

  countSessionCall(code: number, status: number, startedMs: number, outcome?: Outcome): void {
    add(this.#byCode[code], status, startedMs, outcome);
  }

  countRequest(call: CountedCall | undefined, method: string, res: ServerResponse, arrivedMs: number): void {
    const startedMs = waited.has(res) ? UNTIMED : arrivedMs;
    const status = res.headersSent ? res.statusCode : NO_RESPONSE;
    const outcome = res.headersSent ? explicitOutcomes.get(res) : undefined;
    if (call !== MCP_CALL) this.count(call, status, startedMs, outcome);
    else if (method === 'POST' && status >= 300) this.countMcpRejection(status);
  }

  /** A tool that runs is counted through the calls that it makes. */
  countMcpRejection(status: number): void {
    this.count(MCP_CALL, status, UNTIMED);
  }

  /** Sums up the calls for the status page. */
  totals(): Record<Group | 'failed' | 'full', number> {
    const totals = { reads: 0, writes: 0, counters: 0, queues: 0, failed: 0, full: 0 };
    for (const [name, call] of this.#calls) {
      // A tool's calls and a list's tasks and keys are counted under their own names.
      if (call.kind === 'mcp' || 'each' in call) continue;
      for (const outcome of OUTCOME_NAMES) {
        const count = this.#metrics.valueOf(METRIC, { call: name, outcome });
        totals[groupOf(call)] += count;
        if (OUTCOMES[outcome].some((status) => status >= 500)) totals.failed += count;
        if (outcome === 'full') totals.full += count;
      }
    }
    return totals;
  }
}

function add(series: CallSeries | undefined, status: number, startedMs: number, outcome?: Outcome): void {
  if (series === undefined) return;
  const at = outcome === undefined ? (OUTCOME_AT[status] ?? 0) : OUTCOME_NAMES.indexOf(outcome);
  series.outcomes[at]?.inc();
  if (startedMs !== UNTIMED && IS_TIMED[at]) series.seconds?.observe((awakeMs() - startedMs) / 1000);
}

type Group = 'reads' | 'writes' | 'counters' | 'queues';

function groupOf(call: CountedCall): Group {
  if (call.kind === 'job' && call !== JOB_CALLS.turn) return call.path.startsWith(QUEUES_PATH) ? 'queues' : 'counters';
  return call.kind === 'change' ? 'writes' : 'reads';
}
