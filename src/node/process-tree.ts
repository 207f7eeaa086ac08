import { type ChildProcess, spawn } from 'node:child_process';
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
  try {
    return HAS_SIGNALS && pid !== undefined && process.kill(-pid, 0);
  } catch (error) {
    return platformCode(error) === 'EPERM';
  }
}
