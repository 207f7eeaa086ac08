import { writeFile } from 'node:fs/promises';
import { runTool } from '../../scripts/lib/usage.js';
import { drop, kill, stop } from './drills/data/absence.js';
import { claims } from './drills/data/claims.js';
import { flow } from './drills/data/flow.js';
import { full } from './drills/data/full.js';
import { halves } from './drills/data/halves.js';
import { history } from './drills/data/history.js';
import { jobs } from './drills/data/jobs.js';
import { mtu, slowLine } from './drills/data/lines.js';
import { queue } from './drills/data/queue.js';
import { crowd } from './drills/membership/crowd.js';
import { join } from './drills/membership/join.js';
import { OMEGA_ISOLATION_DRILLS } from './drills/membership/omega-isolation.js';
import { omegaStart } from './drills/membership/omega-start.js';
import { restart } from './drills/membership/restart.js';
import { SEED_DRILLS } from './drills/membership/seeds.js';
import { changes } from './drills/operations/changes.js';
import { heal, healDisturbed } from './drills/operations/heal.js';
import { machines } from './drills/operations/machines.js';
import { moveCrashes, moveLoad } from './drills/operations/moves.js';
import { tasks } from './drills/operations/tasks.js';
import { upgrade } from './drills/operations/upgrade.js';
import { soak } from './drills/soak.js';
import { REATTACH_DRILLS } from './drills/tree/reattach.js';
import { reattachMany } from './drills/tree/reattach-many.js';
import { circumstances, isPassed, renderTable } from './figures.js';
import { isInside, runInside, whyNoNamespaces } from './network.js';
import { type CommandLine, commandOf, type Drill, type DrillName, HELP, parseCommandLine } from './options.js';
import type { DrillResult } from './report.js';
import { renderJson } from './report.js';

const ALL: readonly Drill[] = [
  kill,
  stop,
  drop,
  halves,
  slowLine,
  mtu,
  crowd,
  join,
  restart,
  changes,
  ...REATTACH_DRILLS,
  reattachMany,
  omegaStart,
  ...OMEGA_ISOLATION_DRILLS,
  ...SEED_DRILLS,
  heal,
  healDisturbed,
  moveCrashes,
  moveLoad,
  machines,
  soak,
  tasks,
  queue,
  flow,
  full,
  claims,
  history,
  jobs,
  upgrade,
];

const DRILLS: ReadonlyMap<DrillName, Drill> = new Map(ALL.map((drill) => [drill.name, drill]));

const PARENT_CHECK_MS = 500;

/** Exits this process soon after its parent exits. Exiting also kills the nodes. */
function endWithParent(): void {
  const parent = process.ppid;
  const check = () => {
    if (process.ppid !== parent) process.exit(1);
  };
  setInterval(check, PARENT_CHECK_MS).unref();
}

const EXIT_MET = 0;
const EXIT_MISSED = 1;

async function hold(drill: Drill, { options, json }: CommandLine): Promise<number> {
  const startedAt = new Date();
  const command = commandOf(drill.name, options);
  const progress = (text: string) => process.stderr.write(`${drill.name}: ${text}\n`);
  const figures = await drill.run(options, progress, (text) => process.stdout.write(`${text}\n`));
  const outcome: DrillResult = { drill: drill.name, command, options, startedAt, figures };
  const machine = circumstances(startedAt);
  process.stdout.write(`${renderTable(`${drill.title} (${command}; ${machine})`, figures)}\n`);
  if (json !== undefined) await writeFile(json, renderJson(outcome));
  return isPassed(figures) ? EXIT_MET : EXIT_MISSED;
}

async function main(args: readonly string[]): Promise<number> {
  const commandLine = parseCommandLine(args);
  if (commandLine.help || commandLine.drill === undefined) {
    process.stdout.write(HELP);
    return EXIT_MET;
  }
  const drill = DRILLS.get(commandLine.drill);
  if (drill === undefined) throw new Error(`drill ${commandLine.drill} is not registered`);
  endWithParent();
  if (!drill.isolated || isInside()) return hold(drill, commandLine);
  const obstacle = whyNoNamespaces();
  if (obstacle === undefined) return runInside(args);
  if (drill.isolated === true || process.env['REQUIRE_ALL_CHECKS']) throw new Error(obstacle);
  process.stderr.write(`${drill.name}: running without network partitions (${obstacle})\n`);
  return hold(drill, commandLine);
}

await runTool(main);
process.exit();
