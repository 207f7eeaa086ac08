import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import { whenOrphaned } from './orphan.mjs';

const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGHUP'];
/** On Windows the terminal signals both processes, and forwarding the signal would kill the child immediately. */
const IS_WINDOWS = process.platform === 'win32';

/**
 * Runs a Node.js program in place of this one. Forwards signals to it, stops it if our parent exits, and exits with its
 * exit code.
 */
export function runInPlace(program, args) {
  const child = spawn(process.execPath, [...process.execArgv, program, ...args], { stdio: 'inherit' });
  for (const signal of FORWARDED) process.on(signal, () => IS_WINDOWS || child.kill(signal));
  whenOrphaned(() => child.kill('SIGTERM'));
  child.on('error', (error) => {
    process.stderr.write(`${error.message}\n`);
    process.exit(1);
  });
  child.on('exit', (code, signal) => {
    process.exit(code ?? 128 + (constants.signals[signal ?? 'SIGKILL'] ?? 0));
  });
}
