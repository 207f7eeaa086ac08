import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { expect, onTestFinished } from 'vitest';

/** Starts a child that exits at once, and then blocks the event loop, so that Node.js can't reap the child. */
const PARENT = `
const { pid } = child_process.spawn('/bin/sh', ['-c', ':'], { detached: true, stdio: 'ignore' });
fs.writeSync(1, String(pid));
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 120_000);`;

/** Returns the pid of a zombie that is alone in its own process group. It lasts until the test ends. Linux only. */
export async function zombie(): Promise<number> {
  const parent = spawn(process.execPath, ['-e', PARENT]);
  onTestFinished(() => void parent.kill());
  const pid = Number(String(await once(parent.stdout, 'data')));
  await expect.poll(() => readFileSync(`/proc/${pid}/stat`, 'utf8'), { interval: 5 }).toContain(') Z ');
  return pid;
}
