import { formatNumber, median } from '../../../scripts/lib/figures.js';
import type { Table } from './results.js';
import { formatBytes, formatMs, formatShare, mean, p99, type Results, sum, worst } from './results.js';
import { TARGETS_MET } from './targets.js';
import { headBytes } from './traffic.js';

/** Published figures for other failure detectors, in their default configurations. */

const SECOND_MS = 1000;

/** The probe interval in memberlist's `DefaultLANConfig`. Also used as the protocol period in SWIM's formula. */
const PERIOD_MS = SECOND_MS;

/**
 * Expected time until some member first notices a failure: e/(e-1) protocol periods, at any cluster size. Spreading the
 * news takes another O(log n) periods, and the suspicion timeout adds to that.
 *
 * Source: A. Das, I. Gupta, A. Motivala: SWIM: Scalable Weakly-consistent Infection-style Process Group Membership
 * Protocol, DSN 2002.
 */
const SWIM_FIRST_DETECTION_MS: number = (PERIOD_MS * Math.E) / (Math.E - 1);

/** `SuspicionMult` and `SuspicionMaxTimeoutMult` of memberlist's `DefaultLANConfig` (hashicorp/memberlist, config.go). */
const SUSPICION_MULT = 4;
const SUSPICION_MAX_MULT = 6;

/**
 * How long memberlist suspects a member before declaring it dead: `least` with enough confirmations, `most` with none
 * (hashicorp/memberlist, `suspicionTimeout` in util.go).
 */
function memberlistSuspicionMs(nodes: number): { readonly least: number; readonly most: number } {
  const least = SUSPICION_MULT * Math.max(1, Math.log10(Math.max(1, nodes))) * PERIOD_MS;
  return { least, most: SUSPICION_MAX_MULT * least };
}

/** Expected time from a member's failure to its first eviction in memberlist: detection plus suspicion. */
function memberlistEvictionMs(nodes: number): { readonly least: number; readonly most: number } {
  const { least, most } = memberlistSuspicionMs(nodes);
  return { least: SWIM_FIRST_DETECTION_MS + least, most: SWIM_FIRST_DETECTION_MS + most };
}

/**
 * Time until serf (memberlist with its LAN configuration) drops a killed member from the survivors' lists. Measured by
 * this project with 3 and 10 nodes on one 2-core machine.
 */
const SERF_MEASURED_MS: Readonly<Record<number, readonly [number, number]>> = {
  3: [5800, 8000],
  10: [5800, 8000],
};

/**
 * Bytes per second per node for memberlist at 1000 nodes. Source: L. Suresh et al.: Stable and Consistent Membership at
 * Scale with Rapid, USENIX ATC 2018.
 */
const MEMBERLIST_IDLE_BYTES = 600;

interface TableCase {
  readonly title: string;
  readonly name: string;
  readonly size: number;
}

const CASES: readonly TableCase[] = [
  { title: '50 % loss, 60 s', name: 'half-lost', size: 10 },
  { title: '30 % loss, 10 min', name: 'third-lost', size: 50 },
  { title: 'stalled, 1 min', name: 'stalled', size: 10 },
  { title: 'stalled, without local health', name: 'stalled-trusting', size: 10 },
  { title: 'stalled, 1 min', name: 'stalled', size: 100 },
  { title: 'stalled, without local health', name: 'stalled-trusting', size: 100 },
];

const KINDS = ['healthyAtHealthy', 'healthyAtFaulty', 'faultyAtHealthy', 'faultyAtFaulty'] as const;

/** One row per case rather than per size, because each case has a fixed cluster size. */
const EVICTION_CASES: Table = {
  title: 'False evictions',
  text: `Evictions of live nodes, counted once per evicting node and summed over all seeds. *Loss* applies to each request and each
response, so at 50 % three out of four probes fail. *Stalled*: one node in 25 (at least one) repeatedly stalls for 2–8 s, then runs
for 2–8 s. The *healthy by* columns are what the Lifeguard paper counts (A. Dadgar, J. Phillips, J. Currey: Lifeguard, DSN-W 2018):
their sum is its FP, and *healthy by healthy* is its FP−. *Without local health*, a node is evicted after three consecutive failed
probe rounds, whether unanswered or refused. It gets no suspicion period in which to refute, and timeouts are never extended.`,
  head: [
    'fault',
    'nodes',
    'seeds',
    'evictions',
    'worst run',
    'healthy by healthy',
    'healthy by stalled',
    'stalled by healthy',
    'stalled by stalled',
  ],
  rows: (results) => CASES.filter(({ name, size }) => results.seeds(name, size) > 0).map((one) => rowOf(results, one)),
};

function rowOf(results: Results, { title, name, size }: TableCase): readonly string[] {
  const all = results.values(name, 'all', size);
  return [
    title,
    formatNumber(size),
    formatNumber(results.seeds(name, size)),
    formatNumber(sum(all)),
    formatNumber(worst(all)),
    ...KINDS.map((kind) => formatNumber(sum(results.values(name, kind, size)))),
  ];
}

/** A column with one cell per cluster size. */
interface Column {
  readonly title: string;
  readonly cell: (results: Results, size: number) => string;
}

const NOT_MEASURED = '–';

type Values = readonly number[];

function bySize(title: string, text: string, columns: readonly Column[]): Table {
  const all = [SIZE, ...columns];
  return {
    title,
    text,
    head: all.map((one) => one.title),
    rows: (results) => results.sizes.map((size) => all.map(({ cell }) => cell(results, size))),
  };
}

function column(title: string, name: string, figure: string, cell: (values: Values) => string): Column {
  return {
    title,
    cell: (results, size) => {
      const values = results.values(name, figure, size);
      return values.length === 0 ? NOT_MEASURED : cell(values);
    },
  };
}

/** A column of published figures, independent of our measurements. */
function published(title: string, cell: (size: number) => string): Column {
  return { title, cell: (_, size) => cell(size) };
}

/** Formats the median, followed by the worst value in parentheses if it differs. */
function typical(format: (value: number) => string): (values: Values) => string {
  return (values) => {
    const middle = format(median(values));
    const extreme = format(worst(values));
    return middle === extreme ? middle : `${middle} (${extreme})`;
  };
}

const TIME = typical(formatMs);
const COUNT = typical(formatNumber);
const BYTES = typical(formatBytes);
const P99 = (values: Values): string => formatMs(p99(values));

const WITH_HEADS: Column = {
  title: 'bytes with HTTP headers',
  cell: (results, size) => {
    const bytes = median(results.values('idle', 'bytes', size));
    const requests = median(results.values('idle', 'requests', size));
    return Number.isNaN(bytes) ? NOT_MEASURED : formatBytes(bytes + headBytes(requests));
  },
};

const SIZE: Column = { title: 'nodes', cell: (_, size) => formatNumber(size) };

const TABLES: readonly Table[] = [
  TARGETS_MET,
  bySize(
    'Time to evict',
    `Time from a node's failure until the first and the last survivor evict it. *Killed*: the process exits and its machine
refuses connections. *Silent*: the machine loses power and nothing answers. *Stopped*: the process is paused, so connections are
accepted but never answered. At 300 nodes and above, 1 % of the nodes fail within the same second. At 100 nodes and above, topology
sync is turned off to save time; it plays no part in detection.`,
    ['killed', 'silent', 'stopped'].flatMap((name) => [
      column(`${name}: first`, name, 'firstMs', TIME),
      column(`${name}: last`, name, 'lastMs', TIME),
      column(`${name}: last, p99`, name, 'lastMs', P99),
    ]),
  ),
  bySize(
    'Time to evict, compared with published figures',
    `*SWIM*: expected time until a failure is first detected, which is e/(e−1) periods of 1 s. Spreading the news takes
another O(log n) periods, and the suspicion timeout adds to that (A. Das, I. Gupta, A. Motivala: SWIM, DSN 2002). *memberlist*: SWIM's
detection time plus the suspicion timeout of memberlist's LAN configuration, which is 4 · max(1, log₁₀ n) s with enough confirmations
and six times as long with none (hashicorp/memberlist, \`DefaultLANConfig\` and \`suspicionTimeout\`). Time to spread the news is not
included. *serf, measured*: a killed node, with the same configuration, on a 2-core machine. Our figures are medians and run up to
the eviction itself.`,
    [
      column('killed: first', 'killed', 'firstMs', (values) => formatMs(median(values))),
      column('killed: last', 'killed', 'lastMs', (values) => formatMs(median(values))),
      column('silent: first', 'silent', 'firstMs', (values) => formatMs(median(values))),
      column('silent: last', 'silent', 'lastMs', (values) => formatMs(median(values))),
      published('SWIM: first detection', () => formatMs(SWIM_FIRST_DETECTION_MS)),
      published('memberlist: first eviction, confirmed', (size) => formatMs(memberlistEvictionMs(size).least)),
      published('… unconfirmed', (size) => formatMs(memberlistEvictionMs(size).most)),
      published('serf, measured', (size) => {
        const range = SERF_MEASURED_MS[size];
        return range === undefined ? NOT_MEASURED : `${formatMs(range[0])} to ${formatMs(range[1])}`;
      }),
    ],
  ),
  EVICTION_CASES,
  bySize(
    'Time to converge',
    `*Start*: all nodes start at once with the first as their seed; time until every node lists every other. *Join*: one more
node starts with one seed; time until it lists all members, and until all members list it. *Extra messages*: messages in the minute
after the join, minus the messages in an idle minute.`,
    [
      column('start', 'start', 'allMs', TIME),
      column('start: messages per node', 'start', 'messagesPerNode', COUNT),
      column('join: lists all', 'join', 'knowsAllMs', TIME),
      column('join: listed by all', 'join', 'knownToAllMs', TIME),
      column('join: extra messages', 'join', 'messages', COUNT),
    ],
  ),
  bySize(
    'Idle traffic',
    `Per node per second. Averaged over the cluster, inbound and outbound traffic are equal. Individual nodes differ; *in* and
*out* show the worst node in parentheses. A request and its response count as two messages. *Bytes with HTTP headers*, *in* and *out*
include an estimated 134 header bytes per request and 330 per response, based on what a node actually sends. The published figure
for memberlist is ${formatBytes(MEMBERLIST_IDLE_BYTES)} at 1000 nodes, over UDP (L. Suresh et al.: Rapid, USENIX ATC 2018).`,
    [
      column('messages', 'idle', 'messages', COUNT),
      column('body bytes', 'idle', 'bytes', BYTES),
      WITH_HEADS,
      column('in', 'idle', 'in', BYTES),
      column('out', 'idle', 'out', BYTES),
    ],
  ),
  writeTable('A write', 'no message loss', 'write'),
  writeTable('A write with message loss', '20 % of requests and responses lost', 'write-lossy'),
];

function writeTable(title: string, where: string, name: string): Table {
  return bySize(
    title,
    `256 bytes, ${where}, all nodes in one enclave. *Sends per replica* is how often the value was sent, divided by the number of nodes other than the writer.`,
    [
      column('time to reach all replicas', name, 'allMs', TIME),
      column('messages per write', name, 'messages', COUNT),
      column('sends per replica', name, 'copies', (values) => formatNumber(mean(values))),
      column('replicas reached', name, 'reached', (values) => formatShare(mean(values))),
      column('writes that reached all', name, 'everywhere', (values) => {
        return `${formatShare(mean(values))} of ${values.length}`;
      }),
    ],
  );
}

/** The measurements that run at every cluster size, in the column order of the Seeds table. */
const SEEDED = ['killed', 'silent', 'stopped', 'start', 'join', 'idle', 'write'] as const;

/** Renders all tables as one document. `args` are the tool's command-line arguments. */
export function renderMarkdown(results: Results, args: readonly string[]): string {
  const command = ['npm run sim:measure', ...(args.length === 0 ? [] : ['--', ...args])].join(' ');
  const parts = [
    '# Simulation results',
    `Generated by \`${command}\`. Do not edit.`,
    INTRODUCTION,
    ...TABLES.map((table) => renderTable(table, results)),
    renderSeeds(results),
  ];
  return `${parts.join('\n\n')}\n`;
}

const INTRODUCTION = `The real node code runs on simulated machines in virtual time, driven by seeds, so the output is identical on every
machine. Nodes use the default configuration. Unless noted otherwise, the network is a healthy LAN with 0.2–2 ms of one-way latency.
Computation takes no time, so the figures measure the protocol and not the hardware. Each figure is the median over its seeds, with
the worst value in parentheses.`;

function renderTable({ title, text, head, rows }: Table, results: Results): string {
  const lines = [head, head.map(() => '---:'), ...rows(results)];
  return `## ${title}\n\n${text}\n\n${lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}`;
}

function renderSeeds(results: Results): string {
  const rows = [
    ['nodes', ...SEEDED],
    ['---:', ...SEEDED.map(() => '---:')],
    ...results.sizes.map((size) => [formatNumber(size), ...SEEDED.map((name) => seedsText(results.seeds(name, size)))]),
  ];
  return `## Seeds\n\n${rows.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}`;
}

function seedsText(count: number): string {
  if (count === 0) return '–';
  return count === 1 ? '1' : `1–${count}`;
}
