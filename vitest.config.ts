import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';

/** CPU-bound tests use every core (by default Vitest leaves one idle) and share loaded modules between files. */
const COMPUTING = { maxWorkers: availableParallelism(), isolate: false, sequence: { groupOrder: 0 } };
/**
 * Tests that open sockets or start processes mostly wait, so several files run at once. They start after the CPU-bound
 * tests.
 */
const TIMED = { maxWorkers: 4, isolate: false, sequence: { groupOrder: 1 } };

/** Meant to catch hangs, not slow tests. On a busy machine everything can take ten times as long as usual. */
const HANGS_MS = 120_000;

/**
 * Defines a Vitest project. Each project starts its own workers and loads the code again. To save time, similar folders
 * share one project.
 */
const project = (name: string, options: Record<string, unknown>, folders: readonly string[] = [name]) => ({
  test: {
    name,
    include: folders.map((folder) => `test/${folder}/**/*.test.ts`),
    testTimeout: HANGS_MS,
    hookTimeout: HANGS_MS,
    expect: { poll: { timeout: HANGS_MS / 2, interval: 50 } },
    ...options,
  },
});

export default defineConfig({
  test: {
    projects: [
      project('computing', COMPUTING, ['unit', 'property', 'compat', 'sim']),
      project('contract', TIMED),
      project('cluster', TIMED),
      // Not part of `npm test`, because it needs system programs and takes minutes.
      project('deploy', TIMED),
      // Not part of `npm test`, because it needs Wine.
      project('windows', TIMED),
    ],
  },
});
