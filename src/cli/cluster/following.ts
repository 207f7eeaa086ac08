import type { ClusterOperation } from '../../api/client/answers.js';
import type { ApiClient } from '../../api/client/api-client.js';
import { RepramError } from '../../basics/error.js';
import { printable } from '../../basics/text.js';
import { platformCode } from '../../runtime/platform-code.js';
import { quoted } from '../../runtime/text.js';
import { askAny, type NodeClients } from '../api-clients.js';
import { type ClientFlags, printResult } from '../client-options.js';
import { EXIT, isTransient, messageOf } from '../errors.js';
import { type CliIo, endOnSignal, say } from '../io.js';
import { hidden, type OperationView, textLines } from './operation-view.js';

/** Polling interval, in milliseconds. */
const PERIOD_MS = 500;

/** Polls the first node, falling back to the others. Resolves with `undefined` if no node responded this time. */
type PollNodes = <T>(signal: AbortSignal, question: (client: ApiClient) => Promise<T>) => Promise<T | undefined>;

/** Creates a polling function that throws after `tries` consecutive failures. */
export function askAgain(io: CliIo, clients: NodeClients, view: OperationView, tries: number): PollNodes {
  let failures = 0;
  return async (signal, question) => {
    await io.pause(PERIOD_MS, signal);
    if (signal.aborted) return undefined;
    try {
      const answer = await askAny(clients, question);
      failures = 0;
      return answer;
    } catch (error) {
      failures++;
      if (!isTransient(error) || failures >= tries) throw error;
      if (failures > 1) return undefined;
      await view.break();
      await say(io, `${printable(error.message)} (retrying)`);
      return undefined;
    }
  };
}

/** Number of consecutive failed polls before giving up. This leaves time for a node to restart. */
const TRIES = 10;

/** The last known state of a followed operation. */
export interface Followed {
  readonly operation: ClusterOperation;
  /** Set if contact with all nodes was lost. */
  readonly lost?: RepramError;
  /** Set if the node running the operation stopped as planned, and no other node is available to report the result. */
  readonly isStopped?: true;
  /** Set to the exit code if a signal interrupted the command. */
  readonly interrupted?: number;
}

export interface FollowOptions {
  readonly tries?: number;
  /**
   * From `endOnSignal`. A command that follows many operations shares one, because signal handlers are never removed.
   */
  readonly signal?: AbortSignal;
}

/** Polls an operation until it finishes, a signal arrives, or no node responds. */
export async function follow(
  io: CliIo,
  clients: NodeClients,
  first: ClusterOperation,
  view: OperationView,
  { tries = TRIES, signal = endOnSignal(io).signal }: FollowOptions = {},
): Promise<Followed> {
  const ask = askAgain(io, clients, view, tries);
  const present = async (client: ApiClient): Promise<ClusterOperation> => {
    const known = await client.operation(first.id);
    if (known !== undefined) return known;
    throw new RepramError('REQUEST_FAILED', `operation ${quoted(first.id)} not found at ${client.url}`, {
      meta: { code: 'not_found' },
    });
  };
  let operation = first;
  try {
    await view.show(operation);
    while (operation.state === 'running' && !signal.aborted) {
      operation = (await ask(signal, present)) ?? operation;
      await view.show(operation);
    }
  } catch (error) {
    if (!isTransient(error)) throw error;
    return { operation, lost: error };
  } finally {
    await view.break();
  }
  return operation.state === 'running' ? { operation, interrupted: Number(signal.reason) } : { operation };
}

/** Connection errors that mean the remote process has exited. */
const GONE: ReadonlySet<string> = new Set(['ECONNREFUSED', 'ECONNRESET', 'EPIPE', 'UND_ERR_SOCKET']);

export function hasExited({ cause }: RepramError): boolean {
  return GONE.has(platformCode(cause));
}

/**
 * Follows an operation that shuts down the first node in the list. The result comes from that node's final response if
 * possible, otherwise from the other nodes.
 *
 * @param ended the stopping node's final response, if it was requested
 */
export async function followDrain(
  io: CliIo,
  [drained, next, ...others]: NodeClients,
  first: ClusterOperation,
  view: OperationView,
  ended?: Promise<ClusterOperation>,
): Promise<Followed> {
  const followed = await follow(io, [drained], first, view, { tries: 1 });
  if (followed.lost === undefined) return followed;
  const isStopped = hasExited(followed.lost);
  const operation = isStopped ? await ended?.catch(() => undefined) : undefined;
  if (operation !== undefined) {
    await view.show(operation);
    return { operation };
  }
  if (next !== undefined) return follow(io, [next, ...others], followed.operation, view);
  return isStopped ? { operation: followed.operation, isStopped } : followed;
}

/**
 * Returns the exit code for an operation's outcome. If the outcome is unknown, also prints why and how to look it up.
 */
export async function conclude(io: CliIo, { operation, lost, isStopped, interrupted }: Followed): Promise<number> {
  if (operation.state !== 'running') return operation.state === 'done' ? EXIT.ok : EXIT.workFailed;
  if (isStopped) {
    await say(
      io,
      `${quoted(operation.target)} has stopped; get the result from another node with: ${commandFor('show', operation)}`,
    );
    return operation.steps.some(({ state }) => state === 'failed') ? EXIT.workFailed : EXIT.ok;
  }
  if (lost !== undefined) await say(io, messageOf(lost));
  await say(io, `the operation may still be running; follow it on any node with: ${commandFor('watch', operation)}`);
  return interrupted ?? EXIT.failure;
}

function commandFor(name: 'show' | 'watch', { id }: ClusterOperation): string {
  return `repram-node operations ${name} '${printable(id)}' --url NODE`;
}

export interface ChangeFlags extends ClientFlags {
  readonly yes?: true;
  /** `false` with `--no-wait`. */
  readonly wait: boolean;
}

/**
 * Reports an operation that was just started. Prints live progress by default, only the id with `--no-wait`, or the
 * final state with `--json`.
 *
 * @param shown converts the finished operation to the object printed for `--json`
 */
export async function report(
  io: CliIo,
  begun: { readonly id: string },
  flags: ChangeFlags,
  toItsEnd: (view: OperationView) => Promise<Followed>,
  shown: (operation: ClusterOperation) => object = (operation) => operation,
): Promise<number> {
  if (!flags.wait) return printResult(io, flags, begun, `${printable(begun.id)}\n`);
  const followed = await toItsEnd((flags.json ? hidden : textLines)(io.stdout));
  if (flags.json) await io.stdout.write(`${JSON.stringify(shown(followed.operation))}\n`);
  return conclude(io, followed);
}
