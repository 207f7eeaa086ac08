import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { expect, onTestFinished } from 'vitest';

/** Returns the pid of a zombie that is alone in its own process group. It lasts until the test ends. Linux only. */
export async function zombie(): Promise<number> {
  // `sleep` never reaps the child that it inherits from the shell.
  const parent = spawn('sh', ['-c', 'setsid sleep 60 & echo $!; exec sleep 60']);
  onTestFinished(() => void parent.kill());
  const pid = Number(String(await once(parent.stdout, 'data')));
  const statOf = (id: number | undefined) => (): string => readFileSync(`/proc/${id}/stat`, 'utf8');
  for (const id of [parent.pid, pid]) await expect.poll(statOf(id), { interval: 5 }).toContain('(sleep)');
  process.kill(pid, 'SIGKILL');
  await expect.poll(statOf(pid), { interval: 5 }).toContain(') Z ');
  return pid;
}
