import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync } from 'node:fs';

/** The file descriptors of a pipe's two ends. */
interface Pipe {
  readonly read: number;
  readonly write: number;
}

/** Holds three pipes as descriptors 4 to 6, prints the holder's pid, and waits for the end of its input. */
const HOLDER = `exec 3<&0
hold() { read -r pid rest </proc/self/stat; echo "$pid"; read -r line <&3; }
: | { : | { : | hold 6<&0; } 5<&0; } 4<&0`;

/**
 * Opens pipes for a command's stdin, stdout and stderr. What Node.js calls a pipe is a socket, which a command on Linux
 * can't open as `/dev/stdin` or `/dev/stderr`. So a shell creates real pipes, and we open them through `/proc`. Unlike
 * temporary files, this works on a read-only system and keeps decrypted tasks off the disk.
 *
 * @returns `undefined` on other systems, or without a shell or `/proc`
 */
export async function openPipes(): Promise<readonly [Pipe, Pipe, Pipe] | undefined> {
  if (process.platform !== 'linux' || !existsSync('/bin/sh') || !existsSync('/proc/self/fd')) return undefined;
  const holder = spawn('/bin/sh', ['-c', HOLDER], { stdio: ['pipe', 'pipe', 'ignore'], detached: true });
  await once(holder, 'spawn');
  const opened: number[] = [];
  try {
    await once(holder.stdout, 'readable');
    const pid = Number(String(holder.stdout.read()));
    const open = (held: number, flags: string): number => {
      const fd = openSync(`/proc/${pid}/fd/${held}`, flags);
      opened.push(fd);
      return fd;
    };
    const pipe = (held: number): Pipe => ({ read: open(held, 'r'), write: open(held, 'w') });
    return [pipe(4), pipe(5), pipe(6)];
  } catch (error) {
    for (const fd of opened) closeSync(fd);
    throw error;
  } finally {
    holder.stdin.destroy();
    holder.stdout.destroy();
  }
}
