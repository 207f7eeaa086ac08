import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { TestContext } from 'vitest';

const COMMITS = { '0.9.0': '0c4c87be', '0.10.0': 'c5173bec' } as const;

/** Returns the command that starts a node of that release. Skips the test if it isn't built, which fails in CI. */
export function earlierRelease(skip: TestContext['skip'], release: keyof typeof COMMITS = '0.10.0'): readonly string[] {
  const cli = resolve(`build/release-${COMMITS[release]}/dist/node/cli/main.js`);
  skip(!existsSync(cli), `run .ci/release ${COMMITS[release]} first`);
  return [process.execPath, cli];
}
