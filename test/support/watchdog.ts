// Vitest times a test out with a timer in the test's own process. If the test blocks the event loop, that timer never
// fires and the run never ends. This module starts a thread that kills such a process, which fails the run.
import { setInterval } from 'node:timers';
import { Worker } from 'node:worker_threads';
import { beforeEach, expect } from 'vitest';

const HEARTBEAT_MS = 1000;
/** How long the event loop may be blocked, unless the test has a longer timeout. Set in vitest.config.ts. */
const LIMIT_MS = Number(process.env['MAX_BLOCKED_MS']);

const thread = new Worker(new URL('watchdog-thread.mjs', import.meta.url), { execArgv: [] });
thread.unref();
setInterval(() => thread.postMessage('heartbeat'), HEARTBEAT_MS).unref();

/** Watches the current test file while it loads, and then each of its tests. */
export function watchTestFile(): void {
  thread.postMessage({ name: expect.getState().testPath ?? 'a test file', limitMs: LIMIT_MS });
  let watchedId: string | undefined;
  // A test's name stays until the next test starts, because a loop that it leaves behind may block only later.
  beforeEach(({ task }) => {
    // A property test runs this hook before each of its cases.
    if (task.id === watchedId) return;
    watchedId = task.id;
    thread.postMessage({ name: `${task.file.name} > ${task.name}`, limitMs: Math.max(task.timeout, LIMIT_MS) });
  });
}
