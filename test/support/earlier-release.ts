import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { TestContext } from 'vitest';

const CLI = resolve('build/release-93e07d0a/dist/node/cli/main.js');

/** Returns the command that starts a node of 0.5.0. Skips the test if that release isn't built, which fails in CI. */
export function earlierRelease(skip: TestContext['skip']): readonly string[] {
  skip(!existsSync(CLI), 'run .ci/release 93e07d0a first');
  return [process.execPath, CLI];
}
