// Vitest times a test out with a timer in the test's own process. If the test blocks the event loop, that timer never
// fires and the run never ends. This setup file starts a thread that kills such a process, which fails the run.
import { setInterval } from 'node:timers';
import { Worker } from 'node:worker_threads';
import { beforeEach, expect } from 'vitest';

const HEARTBEAT_MS = 1000;
/** How long the event loop may be blocked, unless the test has a longer timeout. Set in vitest.config.ts. */
const LIMIT_MS = Number(process.env['MAX_BLOCKED_MS']);

type Watch = (name: string, limitMs: number) => void;

function startWatchdog(): Watch {
  const thread = new Worker(new URL('watchdog-thread.mjs', import.meta.url), { execArgv: [] });
  thread.unref();
  setInterval(() => thread.postMessage('heartbeat'), HEARTBEAT_MS).unref();
  return (name, limitMs) => thread.postMessage({ name, limitMs });
}

// Vitest runs this file again for each test file, but a process needs only one thread.
const shared = globalThis as { repramWatchdog?: Watch };
shared.repramWatchdog ??= startWatchdog();
const watch = shared.repramWatchdog;
const file = expect.getState().testPath ?? 'a test file';

watch(file, LIMIT_MS);
// A test's name stays until the next test starts, because a loop that it leaves behind may block only later.
beforeEach(({ task }) => watch(`${task.file.name} > ${task.name}`, Math.max(task.timeout, LIMIT_MS)));
