import { randomInt } from 'node:crypto';
import { resolve } from 'node:path';
import { parseFlags, parseWhole, UsageError } from '../lib/usage.js';
import { type Figure, REPORT_SCHEMA } from './figures.js';

export type Progress = (text: string) => void;

/** Does one run after the other, and says how each went. */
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

/** Something done to a running cluster, and what is measured about it. Leaves no process behind. */
export interface Drill {
  readonly name: DrillName;
  readonly title: string;
  /** Whether its nodes need network namespaces of their own, or only have them where that is possible. */
  readonly isolated: boolean | 'where-possible';
  /** @param print for what belongs to the result, besides its figures */
  run(options: Options, progress: Progress, print: Progress): Promise<readonly Figure[]>;
}

/** What a drill can be told about itself. Times are in milliseconds. */
interface Settings {
  readonly nodes: number;
  /** For a drill that is held with several clusters. `nodes` is the first. */
  readonly sizes: readonly number[];
  readonly runs: number;
  readonly cutMs: number;
  readonly lossPercent: number;
  readonly keys: number;
  readonly rate: number;
  readonly children: number;
  readonly minutes: number;
  readonly seconds: number;
  readonly seed: number;
}

export interface Options extends Settings {
  /** Further variables of every node, by name. */
  readonly environment: Readonly<Record<string, string>>;
  /** The one change that is made; left out, all. */
  readonly only?: string;
  /** The absolute path of an earlier release's program, for the upgrade rows. */
  readonly former?: string;
}

export interface CommandLine {
  readonly drill: DrillName | undefined;
  readonly options: Options;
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
  minutes: { type: 'string' },
  seconds: { type: 'string' },
  seed: { type: 'string' },
  only: { type: 'string' },
  former: { type: 'string' },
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
  'minutes',
  'seconds',
  'seed',
] as const;
type SettingFlag = (typeof SETTING_FLAGS)[number];
type Defaults = Readonly<Partial<Record<SettingFlag, string>>>;

/** The flags each drill takes, and what they are where they are not given. */
const DEFAULTS = {
  kill: { nodes: '3', runs: '30' },
  stop: { nodes: '3', runs: '30' },
  drop: { nodes: '3', runs: '30', loss: '0' },
  halves: { nodes: '6', runs: '1', cut: '5m', rate: '2' },
  crowd: { nodes: '60', runs: '5' },
  join: { nodes: '3', runs: '1', keys: '100000', rate: '500' },
  restart: { nodes: '3', runs: '10', keys: '1000' },
  changes: { nodes: '3,5', keys: '5000', rate: '100' },
  'reattach-term': { runs: '50', rate: '200' },
  'reattach-kill': { runs: '50', rate: '200' },
  'reattach-silent': { runs: '20', rate: '200' },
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
  soak: { minutes: '20' },
  tasks: { nodes: '5', keys: '10000' },
  claims: { nodes: '3', runs: '20' },
  history: { nodes: '3', seconds: '60', seed: 'random' },
} as const satisfies Readonly<Record<string, Defaults>>;
export type DrillName = keyof typeof DEFAULTS;

const MAX_NODES = 100;
const MAX_RUNS = 1000;
const MAX_KEYS = 10_000_000;
const MAX_RATE = 10_000;
const MAX_CHILDREN = 500;
const MAX_MINUTES = 24 * 60;
const MAX_SECONDS = 3600;
const MAX_SEED = 2 ** 32 - 1;
const MAX_LOSS = 90;
const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000 };

/** @throws UsageError naming what is wrong and what is allowed */
export function parseCommandLine(args: readonly string[]): CommandLine {
  const [first] = args;
  const drill = first === undefined || first.startsWith('-') ? undefined : drillOf(first);
  const values = parseFlags(drill === undefined ? args : args.slice(1), FLAGS);
  const { json, only, former } = values;
  if (json === '') throw new UsageError('--json must name a file');
  for (const flag of ['only', 'former'] as const) {
    if (values[flag] !== undefined && drill !== 'changes')
      throw new UsageError(`--${flag} means nothing to ${drill ?? 'no drill'}`);
  }
  return {
    drill,
    options: {
      ...parseSettings(drill, values),
      environment: parseEnvironment(values.env ?? []),
      ...(only !== undefined && { only }),
      ...(former !== undefined && { former: resolve(former) }),
    },
    ...(json !== undefined && { json }),
    help: values.help ?? false,
  };
}

/** The words that select this drill and its settings again. */
export function commandOf(drill: DrillName, options: Options): string {
  const given: Readonly<Record<SettingFlag, string>> = {
    nodes: options.sizes.join(','),
    runs: String(options.runs),
    cut: formatDuration(options.cutMs),
    loss: String(options.lossPercent),
    keys: String(options.keys),
    rate: String(options.rate),
    children: String(options.children),
    minutes: String(options.minutes),
    seconds: String(options.seconds),
    seed: String(options.seed),
  };
  const defaults: Defaults = DEFAULTS[drill];
  const flags = SETTING_FLAGS.filter((flag) => defaults[flag] !== undefined);
  const only = options.only === undefined ? [] : [`--only ${options.only}`];
  const former = options.former === undefined ? [] : [`--former ${options.former}`];
  return [drill, ...only, ...former, ...flags.map((flag) => `--${flag} ${given[flag]}`)].join(' ');
}

function drillOf(text: string): DrillName {
  if (Object.hasOwn(DEFAULTS, text)) return text as DrillName;
  throw new UsageError(`${JSON.stringify(text)}: allowed are ${Object.keys(DEFAULTS).join(', ')}`);
}

function parseSettings(drill: DrillName | undefined, values: Readonly<Partial<Record<SettingFlag, string>>>): Settings {
  const defaults: Defaults = drill === undefined ? {} : DEFAULTS[drill];
  for (const flag of SETTING_FLAGS) {
    if (values[flag] !== undefined && defaults[flag] === undefined) {
      throw new UsageError(`--${flag} means nothing to ${drill ?? 'no drill'}`);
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
    minutes: whole('minutes', { max: MAX_MINUTES }),
    seconds: whole('seconds', { max: MAX_SECONDS }),
    seed: isSeedRandom ? randomInt(MAX_SEED) : whole('seed', { min: 0, max: MAX_SEED }),
  };
}

function parseSizes(drill: DrillName | undefined, list: string): readonly number[] {
  const sizes = list.split(',').map((text) => parseWhole('nodes', text, { min: 3, max: MAX_NODES }));
  const [nodes = 0] = sizes;
  if (sizes.length > 1 && drill !== 'changes') throw new UsageError('--nodes: one number');
  if (drill === 'halves' && nodes % 2 !== 0) throw new UsageError('--nodes: halves needs an even number');
  if (drill === 'history' && nodes !== 3 && nodes !== 5) throw new UsageError('--nodes: history needs 3 or 5');
  return sizes;
}

function parseDuration(flag: string, text: string): number {
  const [, number = '', unit = ''] = /^(\d{1,6})(ms|s|m)$/.exec(text) ?? [];
  if (number === '')
    throw new UsageError(`--${flag} ${JSON.stringify(text)}: allowed is a time such as 5m, 30s, 500ms`);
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
      if (name === undefined) throw new UsageError(`--env ${JSON.stringify(pair)}: allowed is REPRAM_NAME=value`);
      return [name, value ?? ''];
    }),
  );
}

export const HELP = `Disturbs real node processes, and measures what the cluster makes of it.

Usage: npm run drill -- DRILL [options]

Drills
  kill      One of --nodes ${DEFAULTS.kill.nodes} is killed (SIGKILL) and started again, --runs ${DEFAULTS.kill.runs} times.
            Target: gone from every list within 4 s at p99; no healthy member evicted.
  stop      One of --nodes ${DEFAULTS.stop.nodes} is stopped (SIGSTOP) and continued, --runs ${DEFAULTS.stop.runs} times.
            Target: 10 s; no healthy member evicted.
  drop      Every packet of one of --nodes ${DEFAULTS.drop.nodes} is dropped, --runs ${DEFAULTS.drop.runs} times. Target: 10 s.
            --loss P: meanwhile, P % of all packets between nodes are lost too. Target: 90 s.
  halves    --nodes ${DEFAULTS.halves.nodes} are cut into two halves for --cut ${DEFAULTS.halves.cut}, both written to --rate ${DEFAULTS.halves.rate} rounds a second (a key
            on each side, one on both, one that was there before), --runs ${DEFAULTS.halves.runs} times. Targets: one cluster 15 s after
            the path is back, every key equal on all nodes 10 s later, the newer write kept of each conflict.
  crowd     --nodes ${DEFAULTS.crowd.nodes} are started in one moment, and a third of them killed later, --runs ${DEFAULTS.crowd.runs} times. Targets: all list all
            within 30 s, none is marked dead by mistake, and the killed are gone from every list within 5 s.
  join      --nodes ${DEFAULTS.join.nodes} hold --keys ${DEFAULTS.join.keys} of 1 KiB and are written to, --rate ${DEFAULTS.join.rate} a second, while one more
            joins, --runs ${DEFAULTS.join.runs} times. Targets: every key on it within 20 s, p99 of the writes less than doubled.
  restart   One of --nodes ${DEFAULTS.restart.nodes} that hold --keys ${DEFAULTS.restart.keys} is killed and started at once, --runs ${DEFAULTS.restart.runs} times.
            Targets: the others have noticed within 4 s, its data is back within 10 s.
  changes   Each of a table of changes, right and wrong ones, goes from node to node of --nodes ${DEFAULTS.changes.nodes} that hold --keys ${DEFAULTS.changes.keys} and
            take --rate ${DEFAULTS.changes.rate} writes a second; --only NAME makes one of them. The next node is stopped once /readyz of the
            last one says 200. Targets: no value is lost, a right change reaches all nodes, a wrong one stops at the
            first, which says why. Further rows check that nodes stay in their own cluster, for example when an address
            is reused or two halves remove each other. --former PATH adds an upgrade and a downgrade: PATH is
            dist/node/cli/main.js of an earlier release.
  reattach-term, reattach-kill, reattach-silent, reattach-all
            A transient on one of three substrates, --rate ${DEFAULTS['reattach-kill'].rate} writes a second on it and as many on them, loses its parent:
            SIGTERM, SIGKILL (--runs ${DEFAULTS['reattach-kill'].runs}), every packet between the two dropped, all substrates killed (--runs ${DEFAULTS['reattach-all'].runs}).
            Targets: attached again within 250 ms, 300 ms at p99, 12 s, 2 s after the first is back; no
            acknowledged write is lost, and all written meanwhile is there 2 s later.
  reattach-many
            --children ${DEFAULTS['reattach-many'].children} transients on three substrates lose one of them (SIGKILL), --runs ${DEFAULTS['reattach-many'].runs} times.
            Targets: all attached again within 3 s, no survivor above its share + 20 %, nobody moved twice; 60 KiB
            of memory a child.
  omega-start
            A node of a public network starts with a key and a domain, --runs ${DEFAULTS['omega-start'].runs} times: with DNS, with a cache and DNS
            that refuses or is silent, with an expired cache, with records of which a bit was turned; and a transient
            whose list comes late. Targets: a replicated write after 2 s, attached after 1 s, refused by exit code 69.
  omega-tick, omega-eviction
            One of five roots loses everybody; the others are replaced on new ports, and a new list is published. Its path
            returns 30 to 60 s after the last eviction (--runs ${DEFAULTS['omega-tick'].runs}), or within 30 s (--runs ${DEFAULTS['omega-eviction'].runs}). Targets: in the new
            cluster 5 s after the next tick, or 1 s after the return; one recovery cycle from the loss on, and nobody joins twice.
  seeds, seeds-replaced
            Both seeds of --nodes ${DEFAULTS.seeds.nodes} are killed, given up, and started again, under the same ids or new ones, --runs ${DEFAULTS.seeds.runs} times.
            Target: all complete in 5 s.
  heal      Of groups of three and of five managers, every number is killed: those left start the others, --runs ${DEFAULTS.heal.runs} times.
            Targets: complete within 5 min, each started once. --env REPRAM_HEAL_AFTER=2s makes it faster.
  heal-disturbed
            Three of five managers are killed. Meanwhile others are killed too, or what starts them fails, hangs, answers
            late or starts two, --runs ${DEFAULTS['heal-disturbed'].runs} times. Targets: complete within 3 min, and five of them 10 s later.
  move-crashes
            A node takes the place of another. One of the two, or the node that was asked for it, is killed at each point of that
            and started again, --runs ${DEFAULTS['move-crashes'].runs} times. Targets: finished or undone within 30 s of the start, nothing left over, no
            acknowledged write lost.
  move-load A node takes the place of one of three that hold --keys ${DEFAULTS['move-load'].keys} of 1 KiB and are written to, --rate ${DEFAULTS['move-load'].rate} a second,
            --runs ${DEFAULTS['move-load'].runs} times. Targets: no write is answered 202, every read is right.
  soak      Three nodes take 70 % of the writes that they can, for --minutes ${DEFAULTS.soak.minutes}. Halfway one is killed and started again,
            then another, which stays away for longer. Targets: every write answered 201 can be read on every node 10 s
            later, until it is overwritten or expires; before a node is killed, all are answered 201; the memory of no
            node is more than 15 % larger in the last quarter than in the second.
  tasks     Ten workers do --keys ${DEFAULTS.tasks.keys} tasks, each under a claim, by conditional writes to --nodes ${DEFAULTS.tasks.nodes}. Every two seconds
            one of these is killed and started again, or stopped and continued; one is cut off again and again, and
            workers are killed. Targets: no task is done twice, none is left, and none has two holders.
  claims    A claim is released, and the next holder is killed, --runs ${DEFAULTS.claims.runs} times, with --nodes ${DEFAULTS.claims.nodes}. Targets: whoever waits
            has it 20 ms after a release at p50, and 1 s after the lifetime of what a dead holder left.
  history   Clients send conditional writes, plain writes and quorum reads to --nodes ${DEFAULTS.history.nodes} (or 5) for --seconds ${DEFAULTS.history.seconds}. One
            node at a time is killed, restarted, paused or cut off. From --seconds 180 on, the run starts with one node
            away for 105 s. --seed N repeats the faults and the clients' choices, but not their timing; the default is
            random. Targets: the history checker finds no wrong answer, and once /v1/cluster/next says yes,
            conditional writes survive the loss of another node.

Options
  --env REPRAM_X=value    A variable for every node; may be repeated. Without: the defaults of the product, but for
                          the rate limit and the log level.
  --json FILE             Also write every sample as JSON (schema ${REPORT_SCHEMA}).
  -h, --help              This text.

drop, halves, reattach-silent, omega-tick and omega-eviction give each node a network namespace, as do tasks, history
and one row of changes if that is possible. They need Linux, unshare and nsenter (package util-linux), ip (iproute2)
and nft (nftables), and to be root or allowed user namespaces. They run in namespaces of their own, which are gone with
them however they end: nothing is left on the machine, and nothing of its network is touched.

Examples
  npm run drill -- kill --nodes 10
  npm run drill -- drop --runs 3 --loss 30
  npm run drill -- halves --cut 30s --json halves.json
  npm run drill -- history --seed 7 --seconds 300

Exit code: 0 every target met · 1 one missed, or the drill could not be held · 2 usage.
`;
