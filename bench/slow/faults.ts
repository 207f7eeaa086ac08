// Ways to slow down any server from outside.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { Relay } from './relay.js';

export const STRACE = 'strace';
const SLOW_MS = 300;
const RUNNING_MS = 10;
const STOPPED_MS = 90;

export interface Fault {
  readonly title: string;
  /** Returns a function that ends the fault. */
  start(pid: number, relay: Relay): () => unknown;
}

/** Does what a container's CPU limit does to a busy process. */
function throttle(pid: number): () => Promise<void> {
  let isOver = false;
  const loop = (async (): Promise<void> => {
    while (!isOver) {
      process.kill(pid, 'SIGSTOP');
      await delay(STOPPED_MS);
      process.kill(pid, 'SIGCONT');
      await delay(RUNNING_MS);
    }
  })();
  return () => {
    isOver = true;
    return loop;
  };
}

function delaySyncs(pid: number): () => Promise<unknown> {
  const calls = 'fsync,fdatasync';
  const rules = ['-e', `trace=${calls}`, '-e', `inject=${calls}:delay_enter=${SLOW_MS}ms`];
  const tracer = spawn(STRACE, ['-f', '-p', String(pid), ...rules], { stdio: 'ignore' });
  tracer.on('error', () => undefined);
  return () => {
    if (tracer.exitCode !== null) throw new Error(`cannot slow a disk: install ${STRACE}, and run as root`);
    tracer.kill();
    return once(tracer, 'exit');
  };
}

export const FAULTS: readonly Fault[] = [
  { title: `is ${SLOW_MS} ms away`, start: (pid, relay) => relay.moveAway(pid, SLOW_MS) },
  { title: 'has a tenth of a core', start: throttle },
  { title: `needs ${SLOW_MS} ms to sync`, start: delaySyncs },
];
