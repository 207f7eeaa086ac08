// Checks the models of voting with Spin, and the models of purges, fences and logs.
import { copyFileSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { parseFlags, runTool } from '../../scripts/lib/usage.js';
import { needSpin, run } from '../deploy/support/programs.js';
import {
  LARGE,
  LARGE_FENCES,
  LARGE_LOGS,
  LARGE_PURGES,
  QUICK,
  QUICK_FENCES,
  QUICK_LOGS,
  QUICK_PURGES,
  type Search,
} from './bounds.js';
import { exploreFences, type FenceSearch } from './fences.js';
import { exploreLogs, type LogSearch } from './logs.js';
import { explorePurges, type PurgeSearch } from './purges.js';

const HELP = `npm run model [-- options]

Explores every interleaving of small clusters. Exits with 1 if a rule can be broken, or if a deliberate defect is missed.
Needs spin and a C compiler.

  --large           Use the larger bounds instead of those of CI
  -h, --help        Show this help
`;

/** @throws Error if the search was cut short */
function explore({ model, bounds }: Search, folder: string, defect?: string): { isSafe: boolean; states: number } {
  const defines = Object.entries({ ...bounds, ...(defect && { [defect.replaceAll('-', '_')]: 1 }) });
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  copyFileSync(join('test', 'model', `${model}.pml`), join(folder, 'model.pml'));
  run('spin', [...defines.map(([name, value]) => `-D${name}=${value}`), '-a', 'model.pml'], folder);
  // Most defects are found in less time than the optimizer would take.
  run('cc', [defect ? '-O0' : '-O1', '-w', '-DSAFETY', '-DNOREDUCE', '-DNOBOUNDCHECK', '-o', 'pan', 'pan.c'], folder);
  const output = run('./pan', ['-n', '-w22'], folder);
  const isSafe = !/^pan:1: assertion violated/m.test(output);
  if (isSafe && (!/errors: 0\b/.test(output) || /not completed|too small|out of memory/.test(output)))
    throw new Error(output);
  return { isSafe, states: Number(/(\S+) states, stored/.exec(output)?.[1]) };
}

function check(search: Search, folder: string): boolean {
  const { isSafe, states } = explore(search, folder);
  const fault = isSafe ? undefined : `replay it with "./pan -r" in ${folder}`;
  return report(search, { fault, states }, (defect) => explore(search, folder, defect).isSafe);
}

function checkPurges(search: PurgeSearch): boolean {
  return report(search, explorePurges(search), (defect) => explorePurges(search, defect).fault === undefined);
}

function checkFences(search: FenceSearch): boolean {
  return report(search, exploreFences(search), (defect) => exploreFences(search, defect).fault === undefined);
}

function checkLogs(search: LogSearch): boolean {
  return report(search, exploreLogs(search), (defect) => exploreLogs(search, defect).fault === undefined);
}

/** Prints a search's result, and then looks for its defects. Returns true if all is well. */
function report<Defect extends string>(
  { title, defects = [] }: { readonly title: string; readonly defects?: readonly Defect[] },
  { fault, states }: { readonly fault: string | undefined; readonly states: number },
  misses: (defect: Defect) => boolean,
): boolean {
  process.stdout.write(
    `${fault ? 'BROKEN' : 'safe  '}  ${title}: ${fault ?? `${states.toLocaleString('en')} states`}\n`,
  );
  const isMissed = (defect: Defect): boolean => {
    const missed = misses(defect);
    process.stdout.write(`${missed ? 'MISSED' : 'caught'}    ${defect}\n`);
    return missed;
  };
  return fault === undefined && defects.filter(isMissed).length === 0;
}

function main(args: readonly string[]): number {
  const { large, help } = parseFlags(args, { large: { type: 'boolean' }, help: { type: 'boolean', short: 'h' } });
  if (help) {
    process.stdout.write(HELP);
    return 0;
  }
  needSpin();
  const folder = join('build', 'model', large ? 'large' : 'quick');
  const results = [
    ...(large ? LARGE_PURGES : QUICK_PURGES).map(checkPurges),
    ...(large ? LARGE_FENCES : QUICK_FENCES).map(checkFences),
    ...(large ? LARGE_LOGS : QUICK_LOGS).map(checkLogs),
    ...(large ? LARGE : QUICK).map((search, at) => check(search, join(folder, `${at}`))),
  ];
  return results.includes(false) ? 1 : 0;
}

await runTool((args) => Promise.resolve(main(args)));
