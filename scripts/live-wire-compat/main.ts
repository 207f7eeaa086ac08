import { errorText } from '../../src/basics/error.js';
import { Gate } from '../lib/concurrently.js';
import { runTool, UsageError } from '../lib/usage.js';
import {
  type Check,
  type CheckGroup,
  ConsoleList,
  makeReport,
  runGroups,
  type TargetReport,
  writeReport,
} from './check.js';
import { Arena } from './cluster/arena.js';
import { crashesGroup, idlenessGroup } from './cluster/crashes.js';
import { enduranceGroup } from './cluster/endurance.js';
import { type Kind, kindOf, OWN_WORD } from './cluster/nodes.js';
import { parentsGroup } from './cluster/parents.js';
import {
  enclavesGroup,
  formationGroup,
  overwritesGroup,
  replicationGroup,
  secretsGroup,
} from './cluster/replication.js';
import { sopholethClusterGroup } from './cluster/sopholeth-cluster.js';
import { transientsGroup } from './cluster/transients.js';
import { treesGroup } from './cluster/trees.js';
import { ListBench, ListCommands, listedNode } from './lists/list-bench.js';
import { publishingGroup, signingGroup, verifyingGroup } from './lists/lists.js';
import { OpenNetwork } from './open/open-network.js';
import { volunteersGroup } from './open/volunteers.js';
import { type CompatOptions, HELP, parseOptions, Selection } from './options.js';
import { childrenGroup, childWritesGroup } from './single/children.js';
import { headersGroup, identityGroup, limitsGroup } from './single/control.js';
import { dialectsGroup } from './single/dialects.js';
import { hostileGroup } from './single/hostile.js';
import { childGuardsGroup } from './single/hostile-children.js';
import { latePongGroup, livenessGroup, oldPeersGroup, topologySyncGroup } from './single/membership.js';
import { peerChildrenGroup } from './single/peer-children.js';
import { childSignaturesGroup, signaturesGroup } from './single/signatures.js';
import { Subject, type SubjectOptions } from './single/subject.js';
import { keysGroup, ttlGroup, valuesGroup } from './single/values.js';
import { deliveriesGroup, joiningGroup, writesGroup } from './single/writes.js';
import { type Dialect, SOPHOLETH } from './wire/dialect.js';

/** Groups of checks that run against one freshly started node, and the settings for that node. */
interface SoloRun {
  readonly about: string;
  readonly groups: readonly CheckGroup<Subject>[];
  readonly secret?: string;
  readonly dialect?: Dialect;
  readonly environment?: Readonly<Record<string, string>>;
}

const SECRET = 'wire-compat sécret';

const CHILD_GROUPS = [childrenGroup, childWritesGroup, peerChildrenGroup];

/**
 * Order matters: with `--node`, all of these run against the same node. Checks that may leave bogus members behind
 * therefore come late.
 */
const SOLO_RUNS: readonly SoloRun[] = [
  { about: 'clients', groups: [identityGroup, headersGroup, valuesGroup, ttlGroup, keysGroup] },
  { about: 'peers', groups: [joiningGroup, writesGroup, deliveriesGroup] },
  { about: 'dialects', groups: [dialectsGroup] },
  { about: 'membership', groups: [latePongGroup, livenessGroup, topologySyncGroup, oldPeersGroup] },
  { about: 'children', groups: CHILD_GROUPS },
  { about: 'hostile children', groups: [childGuardsGroup] },
  { about: 'with a secret', groups: [signaturesGroup, childSignaturesGroup], secret: SECRET },
  { about: 'hostile input', groups: [hostileGroup] },
  { about: 'with a rate limit of 50/s', groups: [limitsGroup], environment: { REPRAM_RATE_LIMIT: '50' } },
];

const PEER_GROUPS = [dialectsGroup, joiningGroup, writesGroup, deliveriesGroup, livenessGroup, topologySyncGroup];

/** repram-node must also pass these. */
const SOPHOLETH_RUNS: readonly SoloRun[] = [
  { about: 'Sopholeth peers', groups: PEER_GROUPS, dialect: SOPHOLETH },
  { about: 'Sopholeth children', groups: CHILD_GROUPS, dialect: SOPHOLETH },
  {
    about: 'Sopholeth peers with a secret',
    groups: [...PEER_GROUPS, signaturesGroup],
    dialect: SOPHOLETH,
    secret: SECRET,
  },
];

const SINGLE_GROUPS: readonly CheckGroup<Subject>[] = SOLO_RUNS.flatMap(({ groups }) => groups);

const LIST_GROUPS: readonly CheckGroup<ListBench>[] = [signingGroup, verifyingGroup, publishingGroup];

const OPEN_GROUPS: readonly CheckGroup<OpenNetwork>[] = [volunteersGroup];

/** Each inner list is a lane, and lanes run in parallel. Only the check groups in the first lane share nodes. */
const CLUSTER_LANES: readonly (readonly CheckGroup<Arena>[])[] = [
  [formationGroup, replicationGroup, overwritesGroup, enclavesGroup, idlenessGroup],
  [secretsGroup],
  [parentsGroup],
  [transientsGroup],
  [sopholethClusterGroup],
  [treesGroup],
  [crashesGroup],
];

/** Returns the selected checks as text, for `--list`. */
function listChecks(selection: Selection, { endurance }: CompatOptions): string {
  const single = section('Single node', selection.of(SINGLE_GROUPS));
  const lists = section('Signed root lists', selection.of(LIST_GROUPS));
  const open = section('Open network', selection.of(OPEN_GROUPS));
  const cluster = section('Cluster', selection.of([...CLUSTER_LANES.flat(), ...(endurance ? [enduranceGroup] : [])]));
  return [...single, ...lists, ...open, ...cluster].join('\n');
}

function section<Context>(title: string, groups: readonly CheckGroup<Context>[]): readonly string[] {
  if (groups.length === 0) return [];
  return [title, ...groups.flatMap((group) => [`  ${group.title}`, ...group.checks.map(line)])];
}

function line<Context>({ id, level, title, reference }: Check<Context>): string {
  return `    ${id} [${level}] ${title} (${reference})`;
}

/**
 * A short minimum TTL lets checks watch a value expire. A short write timeout makes writes without a quorum return
 * quickly.
 */
const SOLO_ENVIRONMENT = { REPRAM_MIN_TTL: '2', REPRAM_WRITE_TIMEOUT: '2' };

/** How many runs with fake peers may be active at once. */
const SOLO_WIDTH = 8;

type About = Omit<TargetReport, 'checks'>;

/**
 * Runs all targets of one invocation. Recorders stay up until the end, so that no node waits for a member that has
 * vanished.
 */
class Targets {
  readonly #options: CompatOptions;
  readonly #selection: Selection;
  readonly #console: ConsoleList;
  readonly #subjects: Subject[] = [];
  readonly #arenas: Arena[] = [];

  constructor(options: CompatOptions, selection: Selection, list: ConsoleList) {
    this.#options = options;
    this.#selection = selection;
    this.#console = list;
  }

  /**
   * Checks the `--node` targets one by one, then the spawned targets in two stages. The second stage starts over a
   * hundred processes. Beside it, the fake peers of the first stage would answer probes late, and be evicted. The
   * endurance checks allow no eviction either, so they come last.
   */
  async run(): Promise<readonly TargetReport[]> {
    const given: TargetReport[] = [];
    for (const url of this.#options.nodes) given.push(await this.#runNode(url));
    const kinds = this.#kinds();
    const own = kinds.find((kind) => kind.own);

    const gate = new Gate(SOLO_WIDTH);
    const first = kinds.flatMap((kind) =>
      [...SOLO_RUNS, ...(kind.own && this.#options.dialect === undefined ? SOPHOLETH_RUNS : [])]
        .filter(({ groups }) => this.#selects(groups))
        .map((solo) => gate.pass(() => this.#runSolo(kind, solo))),
    );
    if (own !== undefined && this.#selects(OPEN_GROUPS)) first.push(gate.pass(() => this.#runOpen(own)));
    const withFakePeers = await Promise.all(first);

    const second: Promise<TargetReport>[] = [];
    // Only repram-node gets the root list checks. Other implementations use separate programs for root lists, and the
    // harness can't run those.
    if (own !== undefined && this.#selects(LIST_GROUPS)) second.push(this.#runLists(own));
    if (kinds.length > 0 && this.#selects(CLUSTER_LANES.flat())) second.push(this.#runCluster(kinds, CLUSTER_LANES));
    const reports = [...given, ...withFakePeers, ...(await Promise.all(second))];

    if (kinds.length > 0 && this.#options.endurance && this.#selects([enduranceGroup]))
      reports.push(await this.#runCluster(kinds, [[enduranceGroup]]));
    return reports;
  }

  /** Stops everything that is still running. Never throws. */
  async close(): Promise<void> {
    const closing = [...this.#subjects.map((subject) => subject.close()), ...this.#arenas.map((arena) => arena.stop())];
    await Promise.allSettled(closing);
  }

  /** Defaults to repram-node if neither `--node` nor `--spawn` is given. */
  #kinds(): readonly Kind[] {
    const { nodes, spawns } = this.#options;
    const templates = spawns.length === 0 && nodes.length === 0 ? [OWN_WORD] : spawns;
    return templates.map(kindOf);
  }

  #selects<Context>(groups: readonly CheckGroup<Context>[]): boolean {
    return this.#selection.of(groups).length > 0;
  }

  #runNode(url: URL): Promise<TargetReport> {
    const { secret, strict, dialect, recorderAddress } = this.#options;
    const about = { mode: 'single', name: url.origin, url: url.origin } as const;
    return this.#runSingle(about, SINGLE_GROUPS, async () => ({
      url,
      strict,
      dialect,
      ...(secret !== undefined && { secret }),
      ...(recorderAddress !== undefined && { recorderAddress }),
    }));
  }

  async #runSolo(
    kind: Kind,
    { about, groups, secret, environment, dialect = this.#options.dialect }: SoloRun,
  ): Promise<TargetReport> {
    const arena = this.#arena([kind]);
    const withSecret = secret === undefined ? {} : { secret };
    const cluster = arena.newCluster({
      prefix: `wc-${arena.run}-solo`,
      environment: { ...SOLO_ENVIRONMENT, ...environment },
      enclave: 'wire-compat',
      ...withSecret,
    });
    const name = `${kind.label}, alone: ${about}`;
    const report = await this.#runSingle({ mode: 'single', name, commands: [kind.template] }, groups, async () => {
      const node = await cluster.add(kind);
      return {
        url: node.base,
        dialect,
        strict: arena.isStrictFor(kind),
        restart: () => node.restart([]),
        ...withSecret,
      };
    });
    await arena.stop();
    return report;
  }

  async #runSingle(
    about: About,
    groups: readonly CheckGroup<Subject>[],
    find: () => Promise<SubjectOptions>,
  ): Promise<TargetReport> {
    const section = this.#console.section(about.name);
    try {
      const subject = await Subject.meet(await find());
      this.#subjects.push(subject);
      section.line(`  Dialect: ${subject.dialect.name}`);
      // Join first so that writes can reach a quorum. If joining fails, the join checks report it.
      await subject.peer('home').catch(() => undefined);
      const checks = await runGroups(this.#selection.of(groups), subject, section, () => subject.revive());
      return {
        ...about,
        nodeId: subject.nodeId,
        implementation: subject.implementation,
        dialect: subject.dialect.name,
        checks,
      };
    } catch (error) {
      section.failed(errorText(error));
      return { ...about, error: errorText(error), checks: [] };
    } finally {
      section.end();
    }
  }

  /** Runs the root list checks, using the implementation's `omega` commands and a dedicated node. */
  async #runLists(kind: Kind): Promise<TargetReport> {
    const name = `${kind.label}, signed root lists`;
    const section = this.#console.section(name);
    const arena = this.#arena([kind]);
    const cluster = arena.newCluster({ prefix: `wc-${arena.run}-listed` });
    const bench = await ListBench.open({
      tool: new ListCommands(kind),
      startNode: async (environment) => listedNode(await cluster.add(kind, { peers: [], environment })),
    });
    try {
      const checks = await runGroups(this.#selection.of(LIST_GROUPS), bench, section);
      return { mode: 'lists', name, commands: [kind.template], checks };
    } finally {
      section.end();
      await Promise.all([arena.stop(), bench.close()]);
    }
  }

  async #runOpen(kind: Kind): Promise<TargetReport> {
    const about = { mode: 'cluster', name: `${kind.label}, an open network`, commands: [kind.template] } as const;
    const section = this.#console.section(about.name);
    const network = await OpenNetwork.open();
    try {
      await network.start();
      const checks = await runGroups(this.#selection.of(OPEN_GROUPS), network, section);
      const hasFailed = checks.some((check) => check.status === 'failed');
      for (const node of hasFailed ? network.nodes : []) this.#console.log(node.id, node.lastLines(15));
      return { ...about, checks };
    } catch (error) {
      section.failed(errorText(error));
      return { ...about, error: errorText(error), checks: [] };
    } finally {
      section.end();
      await network.close();
    }
  }

  async #runCluster(kinds: readonly Kind[], allLanes: typeof CLUSTER_LANES): Promise<TargetReport> {
    const arena = this.#arena(kinds);
    const name = `Cluster of ${kinds.map((kind) => kind.label).join(' + ')}`;
    const lanes = allLanes.map((groups) => this.#selection.of(groups)).filter((groups) => groups.length > 0);
    try {
      const checks = await Promise.all(
        lanes.map(async (groups) => {
          const section = this.#console.section(name);
          const results = await runGroups(groups, arena, section);
          section.end();
          return results;
        }),
      );
      const hasFailed = checks.flat().some((check) => check.status === 'failed');
      for (const node of hasFailed ? await arena.mainNodes() : []) this.#console.log(node.name, node.lastLines(15));
      return { mode: 'cluster', name, commands: kinds.map((kind) => kind.template), checks: checks.flat() };
    } finally {
      await arena.stop();
    }
  }

  #arena(kinds: readonly Kind[]): Arena {
    const { strict, evictionTimeoutMs, topologyTimeoutMs, idleSeconds } = this.#options;
    const arena = new Arena({ kinds, strict, evictionTimeoutMs, topologyTimeoutMs, idleSeconds });
    this.#arenas.push(arena);
    return arena;
  }
}

const EXIT_OK = 0;
const EXIT_FAILED = 1;

async function runTargets(options: CompatOptions, selection: Selection): Promise<number> {
  const startedAt = new Date();
  const list = new ConsoleList(process.stdout);
  const targets = new Targets(options, selection, list);
  try {
    const report = makeReport(await targets.run(), options.strict, startedAt);
    list.ended(report);
    if (options.report !== undefined) await writeReport(options.report, report);
    return report.ok ? EXIT_OK : EXIT_FAILED;
  } finally {
    await targets.close();
  }
}

async function main(args: readonly string[]): Promise<number> {
  const options = parseOptions(args);
  const selection = new Selection(options.only);
  if (options.help) {
    process.stdout.write(HELP);
    return EXIT_OK;
  }
  const checks = listChecks(selection, options);
  if (checks === '')
    throw new UsageError(
      `--only ${options.only.join(' --only ')} matches no check; use --list --endurance to see all ids`,
    );
  if (options.list) {
    process.stdout.write(`${checks}\n`);
    return EXIT_OK;
  }
  return runTargets(options, selection);
}

await runTool(main);
process.exit();
