import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';

/**
 * Node.js loads the code itself. Vite's module runner would turn every use of an import into a getter call, which makes
 * simulations slower. In exchange, `vi.mock` doesn't work, and neither does syntax that Node.js lacks.
 */
const NATIVE_IMPORTS = {
  experimental: { viteModuleRunner: false, nodeLoader: false },
  execArgv: ['--import', new URL('test/support/register-typescript.mjs', import.meta.url).href],
};

/** CPU-bound tests use every core (by default Vitest leaves one idle) and share loaded modules between files. */
const COMPUTING = { maxWorkers: availableParallelism(), isolate: false, sequence: { groupOrder: 0 } };
/**
 * Tests that open sockets or start processes mostly wait, so several files run at once. They start after the CPU-bound
 * tests.
 */
const TIMED = { maxWorkers: 4, isolate: false, sequence: { groupOrder: 1 } };

/** Meant to catch hangs, not slow tests. On a busy machine everything can take ten times as long as usual. */
const HANGS_MS = 120_000;

/** Contract tests that take over 20 s each. They run with the cluster tests, to keep `npm test` under two minutes. */
const LONG_CONTRACT = ['rotation', 'stalled-clients', 'tree'].map((name) => `test/contract/${name}.test.ts`);

const filesIn = (folder: string): string => `test/${folder}/**/*.test.ts`;

/**
 * Defines a Vitest project. Each project starts its own workers and loads the code again. To save time, similar folders
 * share one project.
 */
const project = (name: string, options: Record<string, unknown>, folders: readonly string[] = [name]) => ({
  test: {
    name,
    include: folders.map(filesIn),
    testTimeout: HANGS_MS,
    hookTimeout: HANGS_MS,
    expect: { poll: { timeout: HANGS_MS / 2, interval: 50 } },
    ...options,
  },
});

export default defineConfig({
  test: {
    projects: [
      project('computing', COMPUTING, ['unit', 'property', 'compat']),
      project('contract', { ...TIMED, exclude: LONG_CONTRACT }),
      // The remaining projects aren't part of a plain `npm test`. These two take too long.
      project('sim', { ...COMPUTING, ...NATIVE_IMPORTS }),
      project('cluster', { ...TIMED, include: [filesIn('cluster'), ...LONG_CONTRACT] }),
      // Needs system programs. Its tests install packages and restart whole clusters, so they get more time.
      project('deploy', { ...TIMED, testTimeout: 3 * HANGS_MS, hookTimeout: 3 * HANGS_MS }),
      // Needs Wine.
      project('windows', TIMED),
    ],
  },
});
