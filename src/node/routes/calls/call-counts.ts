import type { ServerResponse } from 'node:http';
import { DATA_PREFIX } from '../../../client/http-api.js';
import type { Counter, Metrics } from '../../../gossip/ports/ports.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import { JOB_CALLS, type JobRoute, jobAt } from './job-calls.js';
import { KEYS_PATH, MCP_PATH, QUEUES_PATH, READ_PATH, WATCH_PATH } from './paths.js';
import { CALL_BY_METHOD, VALUE_CALLS, type ValueCall } from './value-calls.js';

const METRIC = 'repram_calls_total';
const HELP = 'Client calls to this node, by call and outcome.';

/** Stands for the status of a request whose client left before the response. */
const NO_RESPONSE = 0;

const explicitOutcomes = new WeakMap<ServerResponse, Outcome>();

/** Counts a response under this outcome, whatever its status is. */
export function countAs(res: ServerResponse, outcome: Outcome): void {
  explicitOutcomes.set(res, outcome);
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

/** The calls that only exist over HTTP. */
const HTTP_CALLS = { keys: { kind: 'read' }, read: { kind: 'read' }, mcp: { kind: 'mcp' } } as const;

type CountedCall = ValueCall | JobRoute | (typeof HTTP_CALLS)[keyof typeof HTTP_CALLS];

const CALLS: readonly (readonly [name: string, call: CountedCall])[] = [VALUE_CALLS, JOB_CALLS, HTTP_CALLS].flatMap(
  (table) => Object.entries<CountedCall>(table),
);

const CALL_BY_PATH: ReadonlyMap<string, CountedCall> = new Map<string, CountedCall>([
  [KEYS_PATH, HTTP_CALLS.keys],
  [READ_PATH, HTTP_CALLS.read],
  [WATCH_PATH, VALUE_CALLS.watch],
]);

/**
 * Counts client calls by outcome. The router, the fast lane and sessions report each response here, so a new call needs
 * no code for it. Every series exists from the start, because Prometheus can't see the first rise of a new series.
 */
export class CallCounts {
  readonly #byCall = new Map<CountedCall | undefined, readonly Counter[]>();
  readonly #byCode: (readonly Counter[])[] = [];

  constructor(metrics: Metrics) {
    for (const [name, call] of CALLS) {
      const series = OUTCOME_NAMES.map((outcome) => metrics.counter(METRIC, HELP, { call: name, outcome }));
      this.#byCall.set(call, series);
      if ('code' in call) this.#byCode[call.code] = series;
      if ('codes' in call) for (const code of call.codes) this.#byCode[code] = series;
    }
  }

  count(call: CountedCall | undefined, status: number, outcome?: Outcome): void {
    add(this.#byCall.get(call), status, outcome);
  }

  countSessionCall(code: number, status: number, outcome?: Outcome): void {
    add(this.#byCode[code], status, outcome);
  }

  /** Ignores requests that aren't client calls. */
  countRequest(method: string, path: string, res: ServerResponse): void {
    const status = res.headersSent ? res.statusCode : NO_RESPONSE;
    const outcome = res.headersSent ? explicitOutcomes.get(res) : undefined;
    if (path.startsWith(DATA_PREFIX)) this.count(CALL_BY_METHOD.get(method), status, outcome);
    else if (path !== MCP_PATH) this.count(CALL_BY_PATH.get(path) ?? jobAt(path).call, status, outcome);
    else if (method === 'POST' && status >= 300) this.countMcpRejection(status);
  }

  /** A tool that runs is counted through the calls that it makes. */
  countMcpRejection(status: number): void {
    this.count(HTTP_CALLS.mcp, status);
  }
}

function add(series: readonly Counter[] | undefined, status: number, outcome?: Outcome): void {
  series?.[outcome === undefined ? (OUTCOME_AT[status] ?? 0) : OUTCOME_NAMES.indexOf(outcome)]?.inc();
}

type Group = 'reads' | 'writes' | 'counters' | 'queues';

function groupOf(call: CountedCall): Group {
  if (call.kind === 'job' && call !== JOB_CALLS.turn) return call.path.startsWith(QUEUES_PATH) ? 'queues' : 'counters';
  return call.kind === 'change' ? 'writes' : 'reads';
}

/** Sums up the calls for the status page. */
export function callTotals(metrics: PrometheusMetrics): Record<Group | 'failed' | 'full', number> {
  const totals = { reads: 0, writes: 0, counters: 0, queues: 0, failed: 0, full: 0 };
  for (const [name, call] of CALLS.filter(([, { kind }]) => kind !== 'mcp')) {
    for (const outcome of OUTCOME_NAMES) {
      const count = metrics.valueOf(METRIC, { call: name, outcome });
      totals[groupOf(call)] += count;
      if (OUTCOMES[outcome].some((status) => status >= 500)) totals.failed += count;
      if (outcome === 'full') totals.full += count;
    }
  }
  return totals;
}
