// Implements `npm test [-- vitest arguments]`, which works on a fresh clone. Installs, builds, and runs the quick
// tests, or the tests that the arguments select.
import { join } from 'node:path';
import { build, install, ROOT } from './lib/prepare.mjs';
import { runInPlace } from './lib/run-in-place.mjs';

/**
 * The projects to run by default. We can't list exclusions instead, because Vitest runs a project if any one filter
 * matches.
 */
const USUAL = ['quick'];
/** Projects that also run if an argument is a path, so that `npm test -- test/sim` finds its tests. */
const LONG = ['sim', 'cluster'];

install();
build();
const vitest = join(ROOT, 'node_modules', 'vitest', 'vitest.mjs');
const args = process.argv.slice(2);
const projects = args.some((arg) => /(^|[\\/])test([\\/]|$)/.test(arg)) ? [...USUAL, ...LONG] : USUAL;
if (!args.some((arg) => arg.startsWith('--project'))) args.push(...projects.map((name) => `--project=${name}`));
process.chdir(ROOT);
runInPlace(vitest, ['run', ...args]);
