import { spawnSync } from 'node:child_process';
import { parseFlags, parseWhole, UsageError } from '../scripts/lib/usage.js';
import { commandOf, PLACEHOLDERS } from '../scripts/live-wire-compat/cluster/nodes.js';
import { attached } from './attached.js';
import { locks, warming } from './clients/locks.js';
import { CLIENT_TARGETS } from './clients/targets.js';
import { CONTENTION, QUEUES } from './contention/contention.js';
import { DELETES } from './deletes.js';
import { enclave } from './enclave.js';
import { encryption } from './encryption.js';
import { FAILOVER } from './failover/failover.js';
import { jobs } from './jobs/jobs.js';
import { MAX_NEW_KEYS, NEW_KEYS_PER_SECOND } from './keys.js';
import type { Measurement } from './measurement.js';
import { REPORT_SCHEMA } from './measurement.js';
import { eviction, get, idle, memory, put, startup } from './measurements.js';
import { commitOf } from './release/builds.js';
import { COMPARED } from './rivals/comparison.js';
import { sizes } from './rivals/sizes.js';
import { RAW_TARGETS, type TargetConditions, type TargetMeasurement } from './rivals/targets.js';
import { django } from './site/django.js';
import { site } from './site/site.js';
import { slow } from './slow/slow.js';
import { tls } from './tls.js';
import { CATCH_UP } from './transients/catch-up.js';
import { fleet } from './transients/fleet.js';
import { LINK } from './transients/link.js';
import { watchers } from './watchers.js';

const USUAL: readonly Measurement[] = [
  put,
  get,
  tls,
  watchers,
  encryption,
  memory,
  idle,
  startup,
  eviction,
  enclave,
  attached,
];

export const MEASUREMENTS: readonly Measurement[] = [...USUAL, ...DELETES];

/** Returns the named measurements, or the usual ones if `names` is empty. */
export function measurementsOf(names: readonly string[]): readonly Measurement[] {
  return names.length === 0 ? USUAL : MEASUREMENTS.filter(({ id }) => names.includes(id));
}

const TARGETS: readonly TargetMeasurement[] = [
  ...CLIENT_TARGETS,
  locks,
  jobs,
  site,
  django,
  ...CONTENTION,
  ...FAILOVER,
  slow,
  ...LINK,
  fleet,
  ...CATCH_UP,
  ...RAW_TARGETS,
];

/** Selects all measurements that have a target. */
const ALL_TARGETS = 'targets';
const ALL_CONTENTION = 'contention';
const ALL_FAILOVER = 'failover';

/** The measurements in which all systems run side by side. Those without a target run only if named. */
export const SIDE_BY_SIDE: readonly TargetMeasurement[] = [...TARGETS, sizes, warming];

/** With `--against`, they run only if named, because other implementations may not support conditional writes. */
export function targetsOf({ only, against }: BenchmarkOptions): readonly TargetMeasurement[] {
  const wantsAll = only.includes(ALL_TARGETS) || (only.length === 0 && against === undefined);
  const grouped = [
    ...(wantsAll ? TARGETS : []),
    ...(only.includes(ALL_CONTENTION) ? CONTENTION : []),
    ...(only.includes(ALL_FAILOVER) ? FAILOVER : []),
  ];
  return SIDE_BY_SIDE.filter((one) => only.includes(one.id) || grouped.includes(one));
}

const GENERATORS = ['auto', 'autocannon', 'wrk'] as const;
export type GeneratorName = (typeof GENERATORS)[number];

export interface BenchmarkOptions {
  readonly against?: string;
  readonly rivals: boolean;
  readonly only: readonly string[];
  readonly runs: number;
  readonly loadSeconds: number;
  readonly warmUpSeconds: number;
  readonly idleSeconds: number;
  readonly keys: number;
  readonly capMiB: number;
  readonly evictionTimeoutSeconds: number;
  /** The same flags, with the defaults of the measurements that have a target. */
  readonly targets: TargetConditions;
  readonly generator: GeneratorName;
  readonly json?: string;
  readonly chart?: string;
  readonly list: boolean;
  readonly help: boolean;
}

const DEFAULTS = { runs: 5, seconds: 5, 'warm-up': 3, 'idle-seconds': 20, keys: 100_000 } as const;
/** Shorter loads, so that five rounds take about 20 minutes. */
const RIVALS = { ...DEFAULTS, seconds: 4 } as const;
/** Many short turns, so that the systems are compared under the same noise. */
const TARGET_DEFAULTS = { ...DEFAULTS, runs: 7, seconds: 1, 'warm-up': 2, keys: 1_000_000 } as const;
const QUICK = { ...DEFAULTS, runs: 1, seconds: 2, 'warm-up': 2, 'idle-seconds': 5 } as const;

/** The storage cap of a node with 256 MiB of memory, which is the least that we support. */
const CAP_MIB = 103;

type Defaults = Readonly<Record<keyof typeof DEFAULTS, number>>;

const FLAGS = {
  against: { type: 'string' },
  revision: { type: 'string' },
  rivals: { type: 'boolean' },
  only: { type: 'string', multiple: true },
  runs: { type: 'string' },
  seconds: { type: 'string' },
  'warm-up': { type: 'string' },
  'idle-seconds': { type: 'string' },
  keys: { type: 'string' },
  cap: { type: 'string' },
  'eviction-timeout': { type: 'string' },
  generator: { type: 'string' },
  json: { type: 'string' },
  chart: { type: 'string' },
  quick: { type: 'boolean' },
  list: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
} as const;

/**
 * Returns the commits to compare if `--against` names a git revision, and `--only` doesn't replace the fixed set.
 *
 * @throws UsageError if other flags don't fit
 */
export function parseRevisions(
  args: readonly string[],
): { readonly measured: string | undefined; readonly baseline: string } | undefined {
  const { against, revision, ...others } = parseFlags(args, FLAGS);
  if (others.help || (others.only && revision === undefined)) return undefined;
  const [measured, baseline] = [revision, against].map((text) => (text === undefined ? text : commitOf(text)));
  if (revision !== undefined && (measured === undefined || baseline === undefined))
    throw new UsageError('--revision and --against must both name a git revision in this clone');
  const [extra] = Object.keys(others);
  if (baseline !== undefined && extra !== undefined)
    throw new UsageError(`--against REVISION runs a fixed set, and cannot be combined with --${extra}`);
  return baseline === undefined ? undefined : { measured, baseline };
}

/** @throws UsageError that names the flag and its allowed values */
export function parseOptions(args: readonly string[]): BenchmarkOptions {
  const given = parseFlags(args, FLAGS);
  const names = namesIn(given.only ?? []);
  const values = { ...given, rivals: given.rivals || names.some(isOnlyCompared) };
  const { json, chart } = values;
  const { against, baseline } = parseAgainst(values.against, names);
  if (json === '') throw new UsageError('--json needs a file name');
  for (const flag of ['against', 'generator'] as const) {
    if (values.rivals && values[flag] !== undefined) throw new UsageError(`--rivals cannot be combined with --${flag}`);
  }
  const fallback = defaultsOf(values);
  const sizesWith = (defaults: Defaults): TargetConditions => ({
    runs: whole('runs', values.runs, defaults.runs, 100),
    loadSeconds: whole('seconds', values.seconds, defaults.seconds, 600),
    warmUpSeconds: whole('warm-up', values['warm-up'], defaults['warm-up'], 600),
    keys: whole('keys', values.keys, defaults.keys, 10_000_000),
  });
  return {
    ...(against === undefined ? {} : { against }),
    ...(json === undefined ? {} : { json }),
    ...(chart ? { chart } : {}),
    rivals: values.rivals,
    only: checkNames(names, allowedNames(values)),
    ...sizesWith(fallback),
    targets: { ...sizesWith(values.quick ? QUICK : TARGET_DEFAULTS), baseline },
    idleSeconds: whole('idle-seconds', values['idle-seconds'], fallback['idle-seconds'], 3600),
    capMiB: whole('cap', values.cap, CAP_MIB, 2048),
    evictionTimeoutSeconds: whole('eviction-timeout', values['eviction-timeout'], 120, 3600),
    generator: parseGenerator(values.generator ?? 'auto'),
    list: values.list ?? false,
    help: values.help ?? false,
  };
}

interface Modes {
  readonly quick?: boolean | undefined;
  readonly rivals?: boolean | undefined;
}

function defaultsOf({ quick, rivals }: Modes): Defaults {
  if (quick) return QUICK;
  return rivals ? RIVALS : DEFAULTS;
}

/** The names that `--only` accepts. */
function allowedNames({ rivals }: Modes): readonly string[] {
  return rivals
    ? COMPARED
    : [ALL_TARGETS, ALL_CONTENTION, ALL_FAILOVER, ...[...SIDE_BY_SIDE, ...MEASUREMENTS].map(({ id }) => id)];
}

/** `--against` names either a git revision or a command. */
function parseAgainst(text: string | undefined, names: readonly string[]): { against?: string; baseline?: string } {
  if (text === undefined) return {};
  const baseline = commitOf(text);
  if (baseline === undefined) {
    checkCommand(text);
    return { against: text };
  }
  if (names.every((name) => QUEUES.includes(name))) return { baseline };
  throw new UsageError(`with --against REVISION, --only accepts ${QUEUES.join(' and ')}`);
}

function checkCommand(template: string): void {
  const command = commandOf(template);
  const named = `--against ${JSON.stringify(template)}`;
  if (command instanceof UsageError) throw new UsageError(`${named}: ${command.message}`);
  if (spawnSync('sh', ['-c', 'command -v "$0"', command[0] ?? '']).status !== 0)
    throw new UsageError(`${named}: expected a git revision in this clone, or a program`);
}

function namesIn(lists: readonly string[]): readonly string[] {
  return lists.flatMap((list) => list.split(',')).map((name) => name.trim());
}

function isOnlyCompared(name: string): boolean {
  return COMPARED.includes(name) && !MEASUREMENTS.some(({ id }) => id === name);
}

function checkNames(names: readonly string[], allowed: readonly string[]): readonly string[] {
  const wrong = names.find((name) => !allowed.includes(name));
  if (wrong === undefined) return names;
  throw new UsageError(`--only ${JSON.stringify(wrong)}: expected one of ${allowed.join(', ')}`);
}

function parseGenerator(text: string): GeneratorName {
  const name = GENERATORS.find((known) => known === text);
  if (name === undefined) {
    throw new UsageError(`--generator ${JSON.stringify(text)}: expected one of ${GENERATORS.join(', ')}`);
  }
  return name;
}

function whole(flag: string, text: string | undefined, fallback: number, max: number): number {
  return text === undefined ? fallback : parseWhole(flag, text, { max });
}

export const HELP = `Benchmark real node processes, and compare them with other implementations.

Usage: npm run bench -- [options]

First come the targets: ${TARGETS.map(({ id }) => id).join(', ')}. They run beside NATS and Redis, if nats-server and redis-server are
installed. python needs redis-py (set PYTHON to pick the interpreter), and token, scope and https need wrk. The other measurements follow. A ratio is the median of the ratios within each round.
sizes and warming run only if named, and have the same defaults as the targets.
${DELETES.map(({ id }) => id).join(', ')} also run only if named, and print MISS if any run misses a target. They are slow, so pass --runs 1.
--only ${ALL_CONTENTION} selects ${CONTENTION.map(({ id }) => id).join(', ')}.
These also use BullMQ and etcd. reads, queue3, clear and watch use all three servers in each run, and bulk uses the next one.
handover and flood take half of --runs. stall, freeze, kill and return take a third.
--only ${ALL_FAILOVER} selects ${FAILOVER.map(({ id }) => id).join(', ')}. They take a third of --runs, and print MISS if any run misses a target.

  --against REVISION      Build this git revision, and compare starts, idle nodes, reads, writes, locks, counters and queues.
                          Needs Linux, and exits with 1 if a cost has grown by more than the noise.
                          With --only ${QUEUES.join(',')}, it instead adds that revision and its client to their tables
  --revision REVISION     Without --only, compare this revision instead of the working tree
  --against 'COMMAND'     Also measure this node, alternating with repram-node, and print ratios. The command runs without
                          a shell. It gets the wire v1 environment variables, or can use these placeholders:
                          ${PLACEHOLDERS.slice(0, 3).map(braced).join(' ')} ${PLACEHOLDERS.slice(3).map(braced).join(' ')}
  --rivals                Instead of the usual measurements, compare replicated writes and reads with Redis and NATS (if
                          redis-server and nats-server are installed), and reads with bare node:http. Takes about
                          20 minutes; shorten it with --runs, --seconds, or --only with some of:
                          ${COMPARED.join(' ')}
  --only NAME,...         Run only these measurements (see --list), or all ${ALL_TARGETS}. Names specific to --rivals, such as
                          create, imply it
  --list                  List the measurements and exit
  --quick                 One short run: --runs ${QUICK.runs} --seconds ${QUICK.seconds} --warm-up ${QUICK['warm-up']} --idle-seconds ${QUICK['idle-seconds']}
  --runs N                Runs per measurement; the median is printed (default ${DEFAULTS.runs}, or ${TARGET_DEFAULTS.runs} for the targets)
  --seconds N             Duration of each load (default ${DEFAULTS.seconds}, ${RIVALS.seconds} with --rivals, or ${TARGET_DEFAULTS.seconds} for the targets). A load of new
                          keys instead writes N × ${NEW_KEYS_PER_SECOND} keys, so that all stores grow equally. Loads shrink if
                          one cluster would get more than ${MAX_NEW_KEYS} keys
  --warm-up N             Seconds of uncounted load before measuring (default ${DEFAULTS['warm-up']}, or ${TARGET_DEFAULTS['warm-up']} for the targets)
  --idle-seconds N        How long to watch idle nodes (default ${DEFAULTS['idle-seconds']})
  --keys N                Number of keys for the memory figures (default ${DEFAULTS.keys}, or ${TARGET_DEFAULTS.keys} for small and jobs without
                          --quick). The long queue of jobs gets a tenth as many tasks, and return a fifth as many counters
  --cap N                 Storage cap in MiB for ${DELETES.map(({ id }) => id).join(', ')} (default ${CAP_MIB})
  --eviction-timeout N    Seconds to wait for an eviction (default 120)
  --generator NAME        Load generator: wrk, autocannon or auto. auto prefers wrk, which leaves more CPU for the nodes.
                          The targets and --rivals always use plain sockets
  --json FILE             Also write every sample as JSON (schema ${REPORT_SCHEMA})
  --chart FILE            Also draw the pauses of freeze and kill as SVG
  -h, --help              Show this help

Examples
  npm run bench -- --only ${ALL_TARGETS}
  npm run bench -- --only ${ALL_CONTENTION} --runs 5 --json contention.json
  npm run bench -- --quick
  npm run bench -- --only put,get --runs 9 --json put-get.json
  npm run bench -- --only reads,link-reads,queue3,bulk,clear,update,watch,library --runs 3 --warm-up 1
  npm run bench -- --only queue3 --against HEAD~1
  npm run bench -- --against ./repram
  npm run bench -- --against 'node old/dist/index.js' --only idle,eviction
  npm run bench -- --against 'node old/dist/node/cli/main.js' --only sizes
  npm run bench -- --rivals --runs 1 --only http,get
  npm run bench -- --only create

bench/README.md explains the method, and docs/reference/performance.md has the results.
Exit codes: 0 success · 1 a node could not be started or measured, or a cost has grown · 2 usage error
`;

function braced(name: string): string {
  return `{${name}}`;
}
