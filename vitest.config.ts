import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { HEAP_FLAGS } from './test/sim/cli/heap.js';
import { PROPERTY_EFFORT } from './test/support/effort.js';
import { noSkips } from './test/support/no-skips.js';

/**
 * Node.js loads the code itself. Vite's module runner takes longer to transform it, and turns every use of an import
 * into a getter call. In exchange, `vi.mock` doesn't work.
 */
const NATIVE_IMPORTS = { viteModuleRunner: false, nodeLoader: false };

/** `cli/text-width.ts` requires an ES module. The build converts it, but tests run the source. */
const FLAGS = [...HEAP_FLAGS, ...(process.features.require_module ? [] : ['--experimental-require-module'])];

/** These flags save CPU time in a long series of short tests. */
const QUICK_FLAGS = [
  // A test ends before the compiler's inlining pays off.
  '--no-turbo-inlining',
  // The workers keep every core busy, so the collector's own threads would only add overhead.
  '--single-threaded-gc',
  // A later file will need the same code and as much memory again.
  '--no-flush-bytecode',
  '--initial-old-space-size=512',
];

/**
 * Each worker spends over ten seconds on loading and compiling the node's code, so all quick tests share their workers.
 * One extra worker keeps the cores busy while a test waits for a socket.
 */
const QUICK = {
  maxWorkers: availableParallelism() + 1,
  isolate: false,
  execArgv: [...FLAGS, ...QUICK_FLAGS],
  sequence: { groupOrder: 0 },
};

/** CPU-bound tests use every core (by default Vitest leaves one idle) and share loaded modules between files. */
const COMPUTING = { maxWorkers: availableParallelism(), isolate: false, sequence: { groupOrder: 1 } };
/**
 * Tests that open sockets or start processes mostly wait, so several files run at once. They start after the CPU-bound
 * tests.
 */
const TIMED = { maxWorkers: 4, isolate: false, sequence: { groupOrder: 2 } };

/** Each of these files starts many processes. Three files keep two cores busy, and more would only slow the nodes. */
const CROWDED = { ...TIMED, maxWorkers: 3, sequence: { groupOrder: 3 } };

/** Meant to catch hangs, not slow tests. On a busy machine everything can take ten times as long as usual. */
const HANGS_MS = 120_000;
/** For tests that simulate or install programs synchronously, and so may block the event loop for minutes. */
const BLOCKING = { env: { MAX_BLOCKED_MS: String(8 * HANGS_MS) } };

/** Slow contract tests. They run with the cluster tests, to keep a plain `npm test` short. */
const SLOW_CONTRACT = 'test/contract/**/*.slow.test.ts';

/** The simulated clusters that a plain `npm test` runs. */
const SIM_SAMPLE = ['mutations', 'sample'].map((name) => `test/sim/${name}.test.ts`);

const filesIn = (folder: string): string => `test/${folder}/**/*.test.ts`;

/**
 * Defines a Vitest project, by default for the folder of the same name. Each project starts its own workers and loads
 * the code again. To save time, similar folders share one project.
 */
const project = (name: string, options: Record<string, unknown>) => ({
  test: {
    name,
    include: [filesIn(name)],
    experimental: NATIVE_IMPORTS,
    execArgv: FLAGS,
    setupFiles: ['test/support/load-typescript.mjs', 'test/support/setup.ts'],
    env: { MAX_BLOCKED_MS: String(HANGS_MS) },
    testTimeout: HANGS_MS,
    hookTimeout: HANGS_MS,
    expect: { poll: { timeout: HANGS_MS / 2, interval: 50 } },
    ...options,
  },
});

export default defineConfig({
  test: {
    ...(process.env['REQUIRE_ALL_CHECKS'] && { reporters: ['default', noSkips] }),
    // Keeps nodes out of the user's state directory.
    env: { XDG_STATE_HOME: '/dev/null' },
    globalSetup: ['test/support/extra-packages.ts'],
    sequence: { setupFiles: 'list' },
    projects: [
      project('quick', {
        ...QUICK,
        include: [...['unit', 'property', 'compat', 'contract'].map(filesIn), ...SIM_SAMPLE],
        exclude: [SLOW_CONTRACT],
        testTimeout: HANGS_MS * Math.ceil(PROPERTY_EFFORT / 4),
      }),
      // The remaining projects aren't part of a plain `npm test`. These two take too long.
      project('sim', { ...COMPUTING, ...BLOCKING, exclude: SIM_SAMPLE }),
      project('cluster', { ...CROWDED, include: [...['cluster', 'interop'].map(filesIn), SLOW_CONTRACT] }),
      // Needs system programs. Its tests install packages and restart whole clusters, so they get more time.
      project('deploy', { ...TIMED, ...BLOCKING, testTimeout: 3 * HANGS_MS, hookTimeout: 3 * HANGS_MS }),
      // Needs Wine.
      project('windows', { ...TIMED, ...BLOCKING }),
    ],
  },
});
