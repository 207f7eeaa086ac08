// Checks the models of the voting protocol with Spin.
import { copyFileSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { parseFlags, runTool } from '../../scripts/lib/usage.js';
import { needSpin, run } from '../deploy/support/programs.js';
import { LARGE, QUICK, type Search } from './bounds.js';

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
  const result = isSafe ? `${states.toLocaleString('en')} states` : `replay it with "./pan -r" in ${folder}`;
  process.stdout.write(`${isSafe ? 'safe  ' : 'BROKEN'}  ${search.title}: ${result}\n`);
  const isMissed = (defect: string): boolean => {
    const missed = explore(search, folder, defect).isSafe;
    process.stdout.write(`${missed ? 'MISSED' : 'caught'}    ${defect}\n`);
    return missed;
  };
  return isSafe && (search.defects ?? []).filter(isMissed).length === 0;
}

function main(args: readonly string[]): number {
  const { large, help } = parseFlags(args, { large: { type: 'boolean' }, help: { type: 'boolean', short: 'h' } });
  if (help) {
    process.stdout.write(HELP);
    return 0;
  }
  needSpin();
  const folder = join('build', 'model', large ? 'large' : 'quick');
  return (large ? LARGE : QUICK).map((search, at) => check(search, join(folder, `${at}`))).includes(false) ? 1 : 0;
}

await runTool((args) => Promise.resolve(main(args)));
