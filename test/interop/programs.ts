import { spawnSync } from 'node:child_process';

/** Whether the program is installed and succeeds with these arguments. */
export function works(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0;
}
