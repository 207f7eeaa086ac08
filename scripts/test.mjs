// Implements `npm test [-- vitest arguments]`, which works on a fresh clone. Installs, builds, and runs all tests
// except those in deploy/ and windows/.
import { join } from 'node:path';
import { build, install, ROOT } from './lib/prepare.mjs';
import { runInPlace } from './lib/run-in-place.mjs';

/**
 * The projects to run by default. We can't list exclusions instead, because Vitest runs a project if any one filter
 * matches.
 */
const USUAL = ['computing', 'contract', 'cluster'];

install();
build();
const vitest = join(ROOT, 'node_modules', 'vitest', 'vitest.mjs');
const args = process.argv.slice(2);
if (!args.some((arg) => arg.startsWith('--project'))) args.push(...USUAL.map((name) => `--project=${name}`));
process.chdir(ROOT);
runInPlace(vitest, ['run', ...args]);
