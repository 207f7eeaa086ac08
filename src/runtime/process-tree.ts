import { type ChildProcess, spawn } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { orElse } from '../basics/error.js';
import { platformCode } from './platform-code.js';

/** Windows has no signals or process groups. Sending any signal there kills the process. */
export const HAS_SIGNALS: boolean = process.platform !== 'win32';

/**
 * Signals the process group that a command leads. On Windows, it kills the command and all its descendants.
 *
 * @returns false if the process belongs to another user (for example under `sudo`) and can't be signalled
 */
export function signalTree(command: ChildProcess, signal: NodeJS.Signals): boolean {
  const { pid } = command;
  if (pid === undefined) return true;
  const signalAlone = (): boolean => command.kill(signal);
  if (HAS_SIGNALS) {
    try {
      process.kill(-pid, signal);
    } catch (error) {
      if (platformCode(error) === 'EPERM') return false;
      // The process has just exited, or isn't a group leader.
      signalAlone();
    }
    return true;
  }
  const args = ['/pid', String(pid), '/t', '/f'];
  const ending = spawn('taskkill', args, { stdio: 'ignore', windowsHide: true });
  ending.on('error', signalAlone).on('exit', (code) => code !== 0 && signalAlone());
  return true;
}

/** Whether any process in the command's group is still running. Always false on Windows, which can't tell. */
export function isTreeLeft({ pid }: ChildProcess): boolean {
  if (!HAS_SIGNALS || pid === undefined) return false;
  try {
    process.kill(-pid, 0);
  } catch (error) {
    if (platformCode(error) !== 'EPERM') return false;
  }
  return !hasOnlyZombies(pid);
}

/**
 * A zombie has exited, but still accepts signals until its parent reaps it. In a container without an init, that never
 * happens to orphans. Returns false if `/proc` doesn't show the group.
 */
function hasOnlyZombies(group: number): boolean {
  const all = orElse(() => readdirSync('/proc'), []).filter((name) => /^\d+$/.test(name));
  const members = all.map((pid) => orElse(() => statOf(pid), undefined)).filter((stat) => stat?.group === group);
  return members.length > 0 && members.every((stat) => stat?.isZombie);
}

/** Reads `/proc/PID/stat`, as described in proc(5). Throws if the process is gone. */
function statOf(pid: string): { readonly group: number; readonly isZombie: boolean } {
  const text = readFileSync(`/proc/${pid}/stat`, 'utf8');
  // The program's name comes before these fields, and may contain spaces and parentheses.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const state = fields[0];
  const group = Number(fields[2]);
  const threads = Number(fields[17]);
  // The state is the main thread's, and other threads can outlive it.
  return { group, isZombie: state === 'Z' && threads <= 1 };
}

/**
 * Waits for a line. If its input ends without one, stops the process group `$1`, and kills it after `$2` seconds.
 * BusyBox's `kill` rejects `--`, and dash's needs it after `-s`.
 */
const GUARD = 'read -r line || { kill -TERM "-$1" && sleep "$2" && kill -KILL "-$1"; }';

/**
 * Stops the command's process group if this process dies without a chance to do so, as from SIGKILL or a crash. A shell
 * holds a pipe to this process, which the system closes on any kind of death. Does nothing on Windows, or without
 * `/bin/sh`.
 *
 * @param graceMs time between SIGTERM and SIGKILL
 * @returns a function that dismisses the guard
 */
export function guardTree({ pid }: ChildProcess, graceMs: number): () => void {
  if (!HAS_SIGNALS || pid === undefined) return () => undefined;
  const args = ['-c', GUARD, 'repram-guard', String(pid), String(Math.ceil(graceMs / 1000))];
  // Detached, so that a signal to our own process group doesn't kill the guard too.
  const guard = spawn('/bin/sh', args, { stdio: ['pipe', 'ignore', 'ignore'], detached: true });
  guard.on('error', () => undefined).unref();
  guard.stdin?.on('error', () => undefined);
  return () => void guard.stdin?.end('\n');
}
