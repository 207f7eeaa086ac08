import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { formatDuration } from '../../config/value-types.js';
import type { ManagerOrder, ProvisionerAnswer, ProvisionerVerb } from '../../operations/healing/provisioner.js';
import { signalTree } from '../../runtime/process-tree.js';
import { reasonOf } from '../../runtime/text.js';

/** How many trailing bytes of the output are kept. */
export const MAX_OUTPUT_BYTES: number = 32 * 1024;

/** How long to wait for remaining output after the command exits, in milliseconds. */
const REST_MS = 100;

/** The exit code of `describe` if the manager isn't running. LSB init scripts use the same code for `status`. */
const NOT_RUNNING = 3;

/** Matches a command line that ends in `&`. A verb appended to it would run as a separate command. */
const IN_BACKGROUND = /(?<!&)&\s*$/;

export interface CommandOptions {
  readonly line: string;
  readonly timeoutMs: number;
  readonly environment: (order: ManagerOrder) => NodeJS.ProcessEnv;
  readonly detail: (how: string, output: string, order: ManagerOrder) => string;
}

/** Runs a shell command, passing the verb as its last argument and the order as environment variables. */
export async function runOrder(
  options: CommandOptions,
  verb: ProvisionerVerb,
  order: ManagerOrder,
): Promise<ProvisionerAnswer> {
  const { line, environment } = options;
  const isInBackground = IN_BACKGROUND.test(line);
  if (isInBackground && verb !== 'start') {
    return { kind: 'failed', detail: `a command that ends in & can only start managers; it cannot ${verb} them` };
  }
  try {
    // Use a separate process group, so that anything the command leaves running survives Ctrl-C and this node's exit.
    const how: SpawnOptions = { detached: true, env: environment(order), stdio: ['ignore', 'pipe', 'pipe'] };
    const script = isInBackground ? line : `${line} ${verb}`;
    const command = spawn(script, { ...how, shell: true });
    return await outcomeOf(command, options, verb, order);
  } catch (error) {
    return { kind: 'failed', detail: `cannot run the command: ${reasonOf(error)}` };
  }
}

function outcomeOf(
  command: ChildProcess,
  { timeoutMs, detail }: CommandOptions,
  verb: ProvisionerVerb,
  order: ManagerOrder,
): Promise<ProvisionerAnswer> {
  const output = new OutputEnd(command);
  return new Promise((resolve, reject) => {
    const end = (kind: ProvisionerAnswer['kind'], how: string): void => {
      clearTimeout(timer);
      output.close();
      resolve({ kind, detail: detail(how, output.text, order) });
    };
    const timer = setTimeout(() => {
      signalTree(command, 'SIGKILL');
      end('failed', `the command timed out after ${formatDuration(timeoutMs)} and was killed`);
    }, timeoutMs);
    command.on('error', (error) => {
      clearTimeout(timer);
      reject(error);
    });
    // Wait for `exit` rather than `close`, because background processes keep the pipes open.
    command.on('exit', (code, signal) => {
      clearTimeout(timer);
      const how = code === null ? `the command was killed by ${signal}` : `exit code ${code}`;
      void output.rest().then(() => end(kindOf(verb, code), how));
    });
  });
}

function kindOf(verb: ProvisionerVerb, code: number | null): ProvisionerAnswer['kind'] {
  if (code === 0) return 'done';
  return verb === 'describe' && code === NOT_RUNNING ? 'absent' : 'failed';
}

/** Collects the tail of a command's combined stdout and stderr. */
class OutputEnd {
  readonly #command: ChildProcess;
  #bytes: Buffer = Buffer.alloc(0);

  constructor(command: ChildProcess) {
    this.#command = command;
    // The streams may be missing if the command failed to start.
    for (const stream of [command.stdout, command.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        this.#bytes = Buffer.concat([this.#bytes, chunk]).subarray(-MAX_OUTPUT_BYTES);
      });
      stream?.on('error', () => undefined);
    }
  }

  get text(): string {
    return this.#bytes.toString();
  }

  /** Resolves when the pipes close, or after `REST_MS` if a background process keeps them open. */
  rest(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, REST_MS);
      this.#command.on('close', () => {
        clearTimeout(timer);
        resolve();
      });
    });
  }

  close(): void {
    this.#command.stdout?.destroy();
    this.#command.stderr?.destroy();
  }
}
