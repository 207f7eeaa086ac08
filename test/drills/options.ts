import { randomInt } from 'node:crypto';
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseFlags, parseWhole, UsageError } from '../../scripts/lib/usage.js';
import { type Figure, REPORT_SCHEMA } from './figures.js';

export type Progress = (text: string) => void;

/** Calls `once` for each run in sequence, and reports each result as progress. */
export async function repeat<Run>(
  runs: number,
  progress: Progress,
  once: (index: number) => Promise<Run>,
  describe: (run: Run) => string,
): Promise<readonly Run[]> {
  const done: Run[] = [];
  for (let index = 0; index < runs; index += 1) {
    const run = await once(index);
    done.push(run);
    progress(`run ${index + 1} of ${runs}: ${describe(run)}`);
  }
  return done;
}

/** Disturbs a running cluster and measures the effect. Must not leave any process behind. */
export interface Drill {
  readonly name: DrillName;
  readonly title: string;
  /** Whether the nodes need their own network namespaces. With 'where-possible', the drill also runs without them. */
  readonly isolated: boolean | 'where-possible';
  /** @param print prints results other than the figures */
  run(options: DrillOptions, progress: Progress, print: Progress): Promise<readonly Figure[]>;
}

/** The numeric settings of a drill. */
interface DrillSettings {
  readonly nodes: number;
  /** Cluster sizes, for a drill that runs with several. `nodes` is the first of them. */
  readonly sizes: readonly number[];
  readonly runs: number;
  readonly cutMs: number;
  readonly lossPercent: number;
  readonly keys: number;
  readonly rate: number;
  readonly children: number;
  readonly memoryMiB: number;
  readonly minutes: number;
  readonly seconds: number;
  readonly seed: number;
}

export interface DrillOptions extends DrillSettings {
  /** Additional variables for every node. */
  readonly environment: Readonly<Record<string, string>>;
  /** The only change or scenario that the `changes` drill should run. Default: all. */
  readonly only?: string;
  /** The absolute path of the previous release's executable, for the upgrade drill and scenarios. */
  readonly former?: string;
  /** Makes the `upgrade` drill wait for old claims to expire after a full stop, instead of running `begin`. */
  readonly patient?: boolean;
  /** Makes the `upgrade` drill use an open network, in which `nodes` counts the roots. */
  readonly open?: boolean;
}

export interface CommandLine {
  readonly drill: DrillName | undefined;
  readonly options: DrillOptions;
  readonly json?: string;
  readonly help: boolean;
}

const FLAGS = {
  nodes: { type: 'string' },
  runs: { type: 'string' },
  cut: { type: 'string' },
  loss: { type: 'string' },
  keys: { type: 'string' },
  rate: { type: 'string' },
  children: { type: 'string' },
  memory: { type: 'string' },
  minutes: { type: 'string' },
  seconds: { type: 'string' },
  seed: { type: 'string' },
  only: { type: 'string' },
  former: { type: 'string' },
  patient: { type: 'boolean' },
  open: { type: 'boolean' },
  env: { type: 'string', multiple: true },
  json: { type: 'string' },
  help: { type: 'boolean', short: 'h' },
} as const;

const SETTING_FLAGS = [
  'nodes',
  'runs',
  'cut',
  'loss',
  'keys',
  'rate',
  'children',
  'memory',
  'minutes',
  'seconds',
  'seed',
] as const;
type SettingFlag = (typeof SETTING_FLAGS)[number];
type Defaults = Readonly<Partial<Record<SettingFlag, string>>>;

/** The flags that each drill accepts, with their defaults. */
const DEFAULTS = {
  kill: { nodes: '3', runs: '30' },
  stop: { nodes: '3', runs: '30' },
  drop: { nodes: '3', runs: '30', loss: '0' },
  halves: { nodes: '6', runs: '1', cut: '5m', rate: '2' },
  'slow-line': {},
  mtu: {},
  crowd: { nodes: '60', runs: '5' },
  join: { nodes: '3', runs: '1', keys: '100000', rate: '500' },
  restart: { nodes: '3', runs: '10', keys: '1000' },
  changes: { nodes: '3,5', keys: '5000', rate: '100' },
  'reattach-term': { runs: '50', rate: '200' },
  'reattach-kill': { runs: '50', rate: '200' },
  'reattach-silent': { runs: '20', rate: '200' },
  'reattach-cut-off': { runs: '20', rate: '200' },
  'reattach-all': { runs: '20', rate: '200' },
  'reattach-many': { runs: '5', children: '300' },
  'omega-start': { runs: '10' },
  'omega-tick': { runs: '5' },
  'omega-eviction': { runs: '10' },
  seeds: { nodes: '6', runs: '5' },
  'seeds-replaced': { nodes: '6', runs: '5' },
  heal: { runs: '1' },
  'heal-disturbed': { runs: '1' },
  'move-crashes': { runs: '1' },
  'move-load': { runs: '1', keys: '100000', rate: '500' },
  machines: {},
  soak: { minutes: '20' },
  tasks: { nodes: '5', keys: '10000' },
  queue: { keys: '1000000', rate: '1700' },
  flow: { keys: '1000000', rate: '10000', memory: '562' },
  full: { memory: '256' },
  claims: { nodes: '3', runs: '20' },
  history: { nodes: '3', seconds: '60', seed: 'random' },
  jobs: { nodes: '5', seconds: '60', seed: 'random' },
  upgrade: { nodes: '3', seed: 'random' },
} as const satisfies Readonly<Record<string, Defaults>>;
export type DrillName = keyof typeof DEFAULTS;

/** The drills that accept each of the flags without a default. */
const DRILLS_OF_FLAG = [
  ['only', ['changes']],
  ['former', ['changes', 'upgrade']],
  ['patient', ['upgrade']],
  ['open', ['upgrade']],
] as const;

const MAX_NODES = 100;
const MAX_RUNS = 1000;
const MAX_KEYS = 10_000_000;
const MAX_RATE = 10_000;
const MAX_CHILDREN = 500;
const MEMORY_MIB = { min: 256, max: 4096 };
const MAX_MINUTES = 24 * 60;
const MAX_SECONDS = 3600;
const MAX_SEED = 2 ** 32 - 1;
const MAX_LOSS = 90;
const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000 };

/** @throws UsageError that says what is wrong and what is allowed */
export function parseCommandLine(args: readonly string[]): CommandLine {
  const [first] = args;
  const drill = first === undefined || first.startsWith('-') ? undefined : drillOf(first);
  const values = parseFlags(drill === undefined ? args : args.slice(1), FLAGS);
  const { json, only, former, patient, open } = values;
  if (json === '') throw new UsageError('--json needs a file name');
  for (const [flag, drills] of DRILLS_OF_FLAG) {
    if (values[flag] !== undefined && !drills.some((name) => name === drill))
      throw new UsageError(`--${flag} only applies to the ${drills.join(' or ')} drill`);
  }
  return {
    drill,
    options: {
      ...parseSettings(drill, values),
      environment: parseEnvironment(values.env ?? []),
      ...(only !== undefined && { only }),
      ...(former !== undefined && { former: parseFormer(former) }),
      ...(patient !== undefined && { patient }),
      ...(open !== undefined && { open }),
    },
    ...(json !== undefined && { json }),
    help: values.help ?? false,
  };
}

/** Returns the command-line arguments that reproduce this run. */
export function commandOf(drill: DrillName, options: DrillOptions): string {
  const given: Readonly<Record<SettingFlag, string>> = {
    nodes: options.sizes.join(','),
    runs: String(options.runs),
    cut: formatDuration(options.cutMs),
    loss: String(options.lossPercent),
    keys: String(options.keys),
    rate: String(options.rate),
    children: String(options.children),
    memory: String(options.memoryMiB),
    minutes: String(options.minutes),
    seconds: String(options.seconds),
    seed: String(options.seed),
  };
  const defaults: Defaults = DEFAULTS[drill];
  const flags = SETTING_FLAGS.filter((flag) => defaults[flag] !== undefined);
  const only = options.only === undefined ? [] : [`--only ${options.only}`];
  const former = options.former === undefined ? [] : [`--former ${options.former}`];
  const patient = options.patient ? ['--patient'] : [];
  const open = options.open ? ['--open'] : [];
  return [drill, ...only, ...former, ...patient, ...open, ...flags.map((flag) => `--${flag} ${given[flag]}`)].join(' ');
}

function drillOf(text: string): DrillName {
  if (Object.hasOwn(DEFAULTS, text)) return text as DrillName;
  throw new UsageError(`unknown drill ${JSON.stringify(text)}: expected one of ${Object.keys(DEFAULTS).join(', ')}`);
}

function parseFormer(path: string): string {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() === true) return resolve(path);
  throw new UsageError(`--former ${JSON.stringify(path)}: not a file; expected the dist/node/cli/main.js of a release`);
}

function parseSettings(
  drill: DrillName | undefined,
  values: Readonly<Partial<Record<SettingFlag, string>>>,
): DrillSettings {
  const defaults: Defaults = drill === undefined ? {} : DEFAULTS[drill];
  for (const flag of SETTING_FLAGS) {
    if (values[flag] !== undefined && defaults[flag] === undefined) {
      throw new UsageError(
        `--${flag} does not apply ${drill === undefined ? 'without a drill' : `to the ${drill} drill`}`,
      );
    }
  }
  const whole = (flag: SettingFlag, range: { readonly min?: number; readonly max: number }): number =>
    parseWhole(flag, values[flag] ?? defaults[flag] ?? String(range.min ?? 1), range);
  const sizes = parseSizes(drill, values.nodes ?? defaults.nodes ?? '3');
  const [nodes = 0] = sizes;
  const isSeedRandom = (values.seed ?? defaults.seed) === 'random';
  return {
    nodes,
    sizes,
    runs: whole('runs', { max: MAX_RUNS }),
    cutMs: parseDuration('cut', values.cut ?? defaults.cut ?? '0s'),
    lossPercent: whole('loss', { min: 0, max: MAX_LOSS }),
    keys: whole('keys', { max: MAX_KEYS }),
    rate: whole('rate', { max: MAX_RATE }),
    children: whole('children', { max: MAX_CHILDREN }),
    memoryMiB: whole('memory', MEMORY_MIB),
    minutes: whole('minutes', { max: MAX_MINUTES }),
    seconds: whole('seconds', { max: MAX_SECONDS }),
    seed: isSeedRandom ? randomInt(MAX_SEED) : whole('seed', { min: 0, max: MAX_SEED }),
  };
}

function parseSizes(drill: DrillName | undefined, list: string): readonly number[] {
  const sizes = list.split(',').map((text) => parseWhole('nodes', text, { min: 3, max: MAX_NODES }));
  const [nodes = 0] = sizes;
  if (sizes.length > 1 && drill !== 'changes') throw new UsageError('--nodes: expected a single number');
  if (drill === 'halves' && nodes % 2 !== 0) throw new UsageError('--nodes: halves needs an even number');
  if ((drill === 'history' || drill === 'jobs') && ![3, 5, 7].includes(nodes))
    throw new UsageError(`--nodes: ${drill} needs 3, 5 or 7`);
  if (drill === 'upgrade' && ![3, 5].includes(nodes)) throw new UsageError('--nodes: upgrade needs 3 or 5');
  return sizes;
}

function parseDuration(flag: string, text: string): number {
  const [, number = '', unit = ''] = /^(\d{1,6})(ms|s|m)$/.exec(text) ?? [];
  if (number === '')
    throw new UsageError(`--${flag} ${JSON.stringify(text)}: expected a duration such as 5m, 30s or 500ms`);
  return Number(number) * (UNIT_MS[unit] ?? 1);
}

function formatDuration(ms: number): string {
  const unit = ['m', 's', 'ms'].find((name) => ms % (UNIT_MS[name] ?? 1) === 0) ?? 'ms';
  return `${ms / (UNIT_MS[unit] ?? 1)}${unit}`;
}

function parseEnvironment(pairs: readonly string[]): Readonly<Record<string, string>> {
  return Object.fromEntries(
    pairs.map((pair) => {
      const [, name, value] = /^(REPRAM_[A-Z_]+)=(.*)$/s.exec(pair) ?? [];
      if (name === undefined) throw new UsageError(`--env ${JSON.stringify(pair)}: expected REPRAM_NAME=value`);
      return [name, value ?? ''];
    }),
  );
}

export const HELP = `Inject faults into real node processes, and measure how the cluster recovers.

Usage: npm run drill -- DRILL [options]

Drills, with their options and defaults
  kill [--nodes ${DEFAULTS.kill.nodes}] [--runs ${DEFAULTS.kill.runs}]
      Kill a node with SIGKILL and restart it.
      Targets: evicted by all nodes within 4 s at p99; no healthy member evicted.
  stop [--nodes ${DEFAULTS.stop.nodes}] [--runs ${DEFAULTS.stop.runs}]
      Pause a node with SIGSTOP and resume it.
      Targets: evicted within 10 s at p99; no healthy member evicted.
  drop [--nodes ${DEFAULTS.drop.nodes}] [--runs ${DEFAULTS.drop.runs}] [--loss ${DEFAULTS.drop.loss}]
      Drop all packets to and from one node. --loss also drops that percentage of all packets between nodes.
      Targets: evicted within 10 s at p99, or 90 s with --loss; no healthy member evicted.
  halves [--nodes ${DEFAULTS.halves.nodes}] [--runs ${DEFAULTS.halves.runs}] [--cut ${DEFAULTS.halves.cut}] [--rate ${DEFAULTS.halves.rate}]
      Split the cluster in half for the time given by --cut, and write --rate rounds per second. Each round writes
      one key on each side and one on both sides, and overwrites an existing key.
      Targets: one cluster within 15 s of healing; all keys converge 10 s later; the newer write wins each conflict.
  slow-line
      Send a 2 MB value over a line of 256 kbit/s with 300 ms of delay each way: as catch-up, as a write sent down
      and as an upload, for an attached node and for a member. Needs python3 and /dev/net/tun.
      Targets: at most 1.3 times its size in traffic; not ready before it has arrived; no stall reported.
  mtu
      Drop packets above 1300 bytes on the path to an attached node and to a member, then fix the path. Needs python3.
      Targets: the metric and "next" report it within 60 s; repaired and cleared within 60 s of the fix.
  crowd [--nodes ${DEFAULTS.crowd.nodes}] [--runs ${DEFAULTS.crowd.runs}]
      Start all nodes at once, then kill a third of them.
      Targets: all nodes list each other within 30 s; no false evictions; killed nodes evicted within 5 s.
  join [--nodes ${DEFAULTS.join.nodes}] [--runs ${DEFAULTS.join.runs}] [--keys ${DEFAULTS.join.keys}] [--rate ${DEFAULTS.join.rate}]
      Add a node to a cluster that stores 1 KiB values and receives --rate writes per second.
      Targets: the new node has every key within 20 s; write p99 at most doubles.
  restart [--nodes ${DEFAULTS.restart.nodes}] [--runs ${DEFAULTS.restart.runs}] [--keys ${DEFAULTS.restart.keys}]
      Kill a node that has data, and restart it immediately.
      Targets: the other nodes notice within 4 s; its data is restored within 10 s.
  changes [--nodes ${DEFAULTS.changes.nodes}] [--keys ${DEFAULTS.changes.keys}] [--rate ${DEFAULTS.changes.rate}] [--only NAME] [--former PATH]
      Roll out correct and wrong configuration changes node by node, under --rate writes per second. The next node
      is stopped once the previous one's /readyz returns 200. Other rows check that nodes stay in their own
      cluster, for example when an address is reused or two halves remove each other. --only runs a single row.
      --former adds an upgrade and a downgrade; PATH is the dist/node/cli/main.js of the previous release.
      Targets: no value is lost; a correct change reaches all nodes; a wrong change stops at the first node,
      which reports why.
      A node that isn't ready within a minute is rolled back. A wrong change that isolates no node is "harmless".
      "failed" counts the writes that ready nodes didn't answer with 201; more than a second's worth fails the row.
      "stopped at" is round.node. The one-name rows need the address 127.0.0.2, and halves-removed needs namespaces.
  reattach-term, reattach-kill [--runs ${DEFAULTS['reattach-kill'].runs}] [--rate ${DEFAULTS['reattach-kill'].rate}]
  reattach-silent, reattach-cut-off, reattach-all [--runs ${DEFAULTS['reattach-all'].runs}] [--rate ${DEFAULTS['reattach-all'].rate}]
      A transient loses its parent, one of three substrates. The transient receives --rate writes per second, and
      the substrates together receive as many.
      Targets: no acknowledged write is lost; caught up within 2 s of reattaching; and reattached within:
        term     250 ms at p99, after SIGTERM
        kill     300 ms at p99, after SIGKILL
        silent   2 s, after all packets between the transient and its parent are dropped
        cut-off  15 s, after all packets between the parent and the other substrates are dropped
        all      2 s of the first substrate's restart, after all substrates are killed
  reattach-many [--runs ${DEFAULTS['reattach-many'].runs}] [--children ${DEFAULTS['reattach-many'].children}]
      Attach many transients to three substrates, then kill one substrate with SIGKILL.
      Targets: all reattach within 3 s; no survivor exceeds its share by more than 20%; no transient moves twice;
      at most 60 KiB of memory per child.
  omega-start [--runs ${DEFAULTS['omega-start'].runs}]
      Start a node in a public network with only a key and a domain: with working DNS, with a cache while DNS
      refuses or times out, with an expired cache, and with corrupted records. Also start a transient whose root
      list is delayed.
      Targets: a replicated write within 2 s; attached within 1 s; exit code 69 with an expired cache.
  omega-tick [--runs ${DEFAULTS['omega-tick'].runs}], omega-eviction [--runs ${DEFAULTS['omega-eviction'].runs}]
      Isolate one of five roots, replace the others on new ports, and publish a new root list. Reconnect the node
      30 to 60 s after its last eviction (tick), or within 30 s (eviction).
      Targets: it rejoins within 5 s of the next tick (tick), or within 1 s (eviction); exactly one recovery
      cycle; no duplicate joins.
  seeds, seeds-replaced [--nodes ${DEFAULTS.seeds.nodes}] [--runs ${DEFAULTS.seeds.runs}]
      Kill both seeds, wait until they are evicted, and restart them with the same ids (seeds) or new ones.
      Target: all nodes list each other within 5 s.
  heal [--runs ${DEFAULTS.heal.runs}]
      In groups of three and five, kill from one manager up to all but one, and let the survivors replace them.
      --env REPRAM_HEAL_AFTER=2s speeds this up.
      Targets: healed within 5 min; each replacement is started only once.
  heal-disturbed [--runs ${DEFAULTS['heal-disturbed'].runs}]
      Kill three of five managers. While they are being replaced, another manager is killed, or the provisioner
      fails, hangs, returns late or starts duplicates.
      Targets: healed within 3 min; exactly five managers 10 s later.
  move-crashes [--runs ${DEFAULTS['move-crashes'].runs}]
      At each point of a migration, kill and restart the source, the target or the node that received the request.
      Targets: finished or undone within 30 s of the restart; no problems left; no acknowledged write is lost.
  move-load [--runs ${DEFAULTS['move-load'].runs}] [--keys ${DEFAULTS['move-load'].keys}] [--rate ${DEFAULTS['move-load'].rate}]
      Migrate one of three nodes that store 1 KiB values and receive --rate writes per second.
      Targets: no write returns 202; every read is correct.
  machines
      Follow docs/operate/replace-a-machine.md with TLS, a secret and tokens: move a single node, grow, replace a lost
      and a running machine, shrink, grow again, turn on healing and replace a running manager. Then lose two of three machines.
      A JavaScript and a Python program know only the first machine, and write, count and hold a lock throughout.
      Scripts stand in for ssh, sudo, systemctl and the provisioner. Needs python3, curl and openssl.
      Targets: every command succeeds; no call fails and no lock is lost while a majority runs; exactly two machines
      are started; both programs work again within 3 min of the loss.
  soak [--minutes ${DEFAULTS.soak.minutes}]
      Run three nodes at 70% of their peak write rate. Halfway through, kill and restart one node; then do the
      same to another, which stays down longer.
      Targets: every write that returned 201 is readable on every node from 10 s later until it is overwritten or
      expires; all writes before the first kill return 201; no node uses over 15% more memory in the last quarter
      than in the second.
  tasks [--nodes ${DEFAULTS.tasks.nodes}] [--keys ${DEFAULTS.tasks.keys}]
      Ten workers process --keys tasks, claiming each with a conditional write. Every two seconds a node is killed
      and restarted, or paused and resumed. One node is cut off repeatedly, and workers are killed too.
      Targets: no task is marked as done twice, left undone, or held by two workers at once; fencing numbers
      increase; quorum reads see every mark; a task finishes at least every 10 s; no node crashes. The work itself
      may be repeated after a claim expires.
  queue [--keys ${DEFAULTS.queue.keys}] [--rate ${DEFAULTS.queue.rate}]
      Three nodes with data directories and 512 MiB each run a queue of --keys tasks, at up to --rate per second.
      A producer puts each task, and a worker wins it with a conditional delete. Halfway through, all nodes restart
      one by one. Another client takes and releases a lock throughout. Needs prlimit (package util-linux).
      Tasks have a TTL of 5 minutes, because a deleted task counts towards the storage cap until its TTL ends. With
      an hour, a million wouldn't fit. For the same reason, a --rate far above the default fills the nodes.
      Targets: no task is lost, left or won twice; no 507; a lock is granted at least every 5 s; no node crashes;
      resident memory stays under the limit; each task counts 256 bytes plus its key until its TTL ends, and at
      most 1 KiB more until 15 s after its delete.
  flow [--keys ${DEFAULTS.flow.keys}] [--rate ${DEFAULTS.flow.rate}] [--memory ${DEFAULTS.flow.memory}]
      Run --keys tasks through a queue that stays short, with addMany and work, at up to --rate per second. Halfway
      through, kill the coordinator, which stays down. The three nodes are set up as in "full", so the default --memory
      gives a storage cap of 256 MiB. Prints storage and resident memory every 10 s. Needs Linux.
      Targets: every task runs; no call fails; no 507; no node crashes; memory stays under the limit; storage falls
      below 1 MiB within 2 min of the last task. If the tasks take 3 min or more, peak memory grows by at most 15% in
      the last quarter.
  full [--memory ${DEFAULTS.full.memory}]
      Fill three nodes with values of 16 bytes and a TTL of a day, and keep them full for 30 s. Then run "status", "du"
      and "rm --prefix". Clients use locks, counters and a queue throughout. Each node has a data directory, and sees
      a cgroup limit of --memory MiB, which is checked but not enforced. 256 gives a storage cap of 103 MiB, and 562
      gives 256 MiB. For a short run, add --env REPRAM_MAX_STORAGE_MB=8. Needs Linux.
      Targets: no write fails later than 2 min after "status"; half as many values fit again 1 min after "rm"; no
      call on an existing lock, counter or task fails; no deleted value is left; memory stays under the limit.
  claims [--nodes ${DEFAULTS.claims.nodes}] [--runs ${DEFAULTS.claims.runs}]
      Release a claim, then kill its next holder.
      Targets: a waiting client gets the claim within 20 ms of a release at p50, and within 1 s of the end of a
      dead holder's claim lifetime.
  history [--nodes ${DEFAULTS.history.nodes}] [--seconds ${DEFAULTS.history.seconds}] [--seed ${DEFAULTS.history.seed}]
      Clients send conditional writes, plain writes and quorum reads to 3, 5 or 7 nodes with data directories.
      Some send single HTTP requests. Others use the JavaScript or Python client, with the URLs of all nodes.
      Single nodes are killed, restarted, paused or cut off, and groups of nodes restart during partitions. With
      --seconds 180 or more, the run starts with one node away for 105 s. With 300 or more, restarted nodes then
      stay cut off for 75 s. --seed N repeats the faults and the clients' choices, but not their timing.
      Without Python 3.9 or later, all clients use JavaScript. No fault takes a majority, so nothing may be lost.
      Targets: the history checker finds no wrong answer; once /v1/cluster/next says yes, conditional writes
      survive the loss of another node.
  jobs [--nodes ${DEFAULTS.jobs.nodes}] [--seconds ${DEFAULTS.jobs.seconds}] [--seed ${DEFAULTS.jobs.seed}]
      JavaScript clients use counters and a queue on 3, 5 or 7 nodes with data directories. The coordinator is killed,
      cut off and paused, and all nodes restart one by one. Random faults fill the rest of --seconds. Workers are killed
      and paused throughout.
      Targets: every confirmed task is done or set aside; no task has two leases at once; a counter ends between
      its confirmed calls and those plus its unknown calls; no number is returned twice; no limit is passed;
      neither tasks nor counters stall for 20 s.
  upgrade --former PATH [--nodes ${DEFAULTS.upgrade.nodes}] [--seed ${DEFAULTS.upgrade.seed}] [--patient] [--open]
      Upgrade 3 or 5 members with data directories one by one, and downgrade them again, with stops and kills. One
      attached node changes with them, and another stays on the previous release. Then do both with a stop of all
      members. Clients of both releases use locks, values, counters and queues. PATH is the dist/node/cli/main.js of
      the previous release. After a full stop, the drill runs "begin"; with --patient it waits the minute until old
      locks have expired. --open makes the members the roots of an open network, adds two volunteers and locks of
      over a minute, and skips the full stops. The roots change first in both directions.
      Targets: no confirmed value, lock, count, task or lease is lost, except in a full stop; no lock is granted
      twice; every node grants locks within 10 s of each step; the cluster keeps its id; the history checker finds
      no wrong answer.

Options
  --env REPRAM_X=value    Set a variable on every node; can be repeated. Otherwise nodes use their defaults, except
                          for the rate limit and the log level
  --json FILE             Also write every sample as JSON (schema ${REPORT_SCHEMA})
  -h, --help              Show this help

drop, halves, reattach-silent, reattach-cut-off, slow-line, mtu, omega-tick, omega-eviction and machines put each node
in its own network namespace. So do tasks, history, jobs and one row of changes, if possible.
This needs Linux, unshare and nsenter (package util-linux), ip (iproute2),
nft (nftables), and either root or permission to create user namespaces. The namespaces disappear when the drill exits,
for any reason. Nothing is left on the machine, and its own network is not touched.

Examples
  npm run drill -- kill --nodes 10
  npm run drill -- drop --runs 3 --loss 30
  npm run drill -- halves --cut 30s --json halves.json
  npm run drill -- history --seed 7 --seconds 300

Exit codes: 0 all targets met · 1 a target was missed, or the drill could not run · 2 usage error
`;
