import type { ChildProcess } from 'node:child_process';
import { closeSync } from 'node:fs';
import { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { stripVTControlCharacters } from 'node:util';
import type { Task } from '../../client/types.js';
import type { CliIo } from '../io.js';
import { cannotRun, startCommand } from './leased-command.js';
import { openPipes } from './pipes.js';

/** How much output is kept. It is more than a result may have, so a cut result is always rejected. */
const KEPT_BYTES = 1024 * 1024;
/** How much of stderr goes into an error. With the exit code and encryption, it still fits the nodes' 1,024 bytes. */
const TAIL_BYTES = 800;
/** How long to wait for the end of the output after the command has exited. A daemon may keep it open forever. */
const LAST_OUTPUT_MS = 1000;
/** More than a pipe can hold when its writer exits. */
const LAST_OUTPUT_BYTES = 2 * 1024 * 1024;

interface CommandOutput {
  /** Empty unless the task wants a result. */
  readonly stdout: Uint8Array;
  readonly stderrTail: string;
  /** Whether our own stdout was closed before it had all the output. */
  readonly isLost: boolean;
}

export interface TaskCommand {
  readonly child: ChildProcess;
  /** Call it after the command has exited. */
  output(): Promise<CommandOutput>;
}

/** Starts a command with the task on its stdin, and copies its output to ours. Returns an exit code if that fails. */
export async function startTaskCommand(
  io: CliIo,
  words: readonly string[],
  task: Task,
  onOutputClosed: () => void,
): Promise<TaskCommand | number> {
  const started = await startPiped(io, words, task);
  if (typeof started === 'number') return started;
  started.stdin?.end(task.bytes());
  const kept: Buffer[] = [];
  let isLost = false;
  let room = task.wantsResult ? KEPT_BYTES : 0;
  const endStdout = relay(started.stdout, async (chunk) => {
    if (room > 0) kept.push(chunk);
    room -= chunk.length;
    await io.stdout.write(chunk);
    isLost = io.stdout.isClosed && !io.stdout.isTty;
    if (isLost) onOutputClosed();
  });
  const decoder = new TextDecoder();
  let tail = Buffer.alloc(0);
  const endStderr = relay(started.stderr, (chunk) => {
    const text = decoder.decode(chunk, { stream: true });
    tail = Buffer.concat([tail, Buffer.from(text)]).subarray(-TAIL_BYTES);
    return io.stderr.write(text);
  });
  return {
    child: started.child,
    output: async () => {
      started.stdin?.destroy();
      await Promise.all([endStdout(), endStderr()]);
      // The cut may have split a character.
      const text = tail.toString().replace(/^\uFFFD+/, '');
      return { stdout: Buffer.concat(kept), stderrTail: stripVTControlCharacters(text).trim(), isLost };
    },
  };
}

type Streams = Pick<ChildProcess, 'stdin' | 'stdout' | 'stderr'>;

async function startPiped(
  io: CliIo,
  words: readonly string[],
  { id, attempts, fence, wantsResult }: Task,
): Promise<(Streams & { readonly child: ChildProcess }) | number> {
  const pipes = await openPipes().catch((error: unknown) => cannotRun(io, '/bin/sh', error));
  if (typeof pipes === 'number') return pipes;
  const variables = { REPRAM_TASK_ID: id, REPRAM_TASK_ATTEMPTS: String(attempts), REPRAM_FENCE: String(fence) };
  const theirs = pipes ? [pipes[0].read, pipes[1].write, pipes[2].write] : [];
  const [input = 'pipe', output = 'pipe', errors = 'pipe'] = theirs;
  const usesTerminal = io.stdout.isTty && !wantsResult;
  const child = await startCommand(io, words, variables, [input, usesTerminal ? 'inherit' : output, errors]);
  for (const fd of theirs) closeSync(fd);
  const ours: Streams | undefined = pipes && {
    stdin: new Socket({ fd: pipes[0].write, readable: false }),
    stdout: new Socket({ fd: pipes[1].read, writable: false }),
    stderr: new Socket({ fd: pipes[2].read, writable: false }),
  };
  if (typeof child === 'number') {
    for (const stream of [ours?.stdin, ours?.stdout, ours?.stderr]) stream?.destroy();
    return child;
  }
  const { stdin, stdout, stderr } = ours ?? child;
  // For example, the command may exit without reading its input.
  for (const stream of [stdin, stdout, stderr]) stream?.on('error', () => undefined);
  return { child, stdin, stdout, stderr };
}

/** Copies a stream at the pace of `write`. Returns a function that waits for the rest, once the command has exited. */
function relay(stream: Readable | null, write: (chunk: Buffer) => Promise<void>): () => Promise<void> {
  let written: Promise<unknown> | undefined;
  let readAhead = 0;
  stream?.on('data', (chunk: Buffer) => {
    readAhead -= chunk.length;
    if (readAhead < 0) stream.pause();
    written = write(chunk).then(() => stream.resume());
  });
  return async () => {
    if (stream === null) return;
    // Otherwise a slow reader of our output could use up the time, and cut the result short.
    readAhead = LAST_OUTPUT_BYTES;
    const signal = AbortSignal.timeout(LAST_OUTPUT_MS);
    await finished(stream.resume(), { signal, writable: false }).catch(() => undefined);
    await written;
  };
}
