import { ChildProcess, type SpawnOptions } from 'node:child_process';
import { isMainThread } from 'node:worker_threads';
import { HAS_SIGNALS } from './process-tree.js';

/**
 * Starts a program if this process has a variable that isn't UTF-8. Otherwise returns `undefined`, and `spawn` will do.
 *
 * Node.js shows such bytes as U+FFFD, and `spawn` rebuilds the environment from those strings. The undocumented method
 * below it passes the real environment on, so this changes the real environment to `env` for the moment of the start.
 */
export function spawnKeepingBytes(
  file: string,
  words: readonly string[],
  { env = process.env, ...options }: Pick<SpawnOptions, 'env' | 'stdio' | 'detached'>,
): ChildProcess | undefined {
  const own = { ...process.env };
  const hasRawBytes = Object.getOwnPropertyNames(process.env).some((name) => `${name}${own[name]}`.includes('\ufffd'));
  // A worker thread can't change the real environment, so the program would get the wrong variables.
  if (!hasRawBytes || !HAS_SIGNALS || !isMainThread) return undefined;
  const command = new ChildProcess() as ChildProcess & { spawn(options: object): void };
  try {
    setVariables(env);
    command.spawn({ ...options, file, args: [file, ...words] });
    return command;
  } finally {
    setVariables(own);
  }
}

/** Touches only the variables that differ. */
function setVariables(env: NodeJS.ProcessEnv): void {
  for (const name of Object.keys({ ...process.env, ...env })) {
    if (env[name] === undefined) delete process.env[name];
    else if (env[name] !== process.env[name]) process.env[name] = env[name];
  }
}
