import type { Reporter } from 'vitest/node';

/** Fails the run if any test was skipped, so that a missing program can't silently remove a check from CI. */
export const noSkips: Reporter = {
  onTestRunEnd(modules) {
    for (const test of modules.flatMap(({ children }) => [...children.allTests('skipped')])) {
      process.stderr.write(
        `skipped, but REQUIRE_ALL_CHECKS is set: ${test.module.relativeModuleId} > ${test.fullName}\n`,
      );
      process.exitCode = 1;
    }
  },
};
