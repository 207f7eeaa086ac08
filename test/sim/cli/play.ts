import { spawn } from 'node:child_process';
import { CATALOGUE } from '../scenarios/catalogue.js';
import { runScenario } from '../scenarios/scenario.js';
import type { LoggedEvent } from '../world/observer.js';
import { knownFailureOf } from './expectation.js';
import type { OneRun } from './options.js';
import type { Played } from './outcome.js';
import {
  describeFailed,
  describeFailure,
  describeSpeed,
  freshSeed,
  type Job,
  lateOutcome,
  lostOutcome,
  type RunResult,
  replayCommand,
} from './outcome.js';
import { END_SIGNALS } from './series.js';
import { type EventFilter, LinePrinter, Timeline } from './timeline.js';

/** A run's return value, or the uncaught error that ended it. */
type Contained<Value> = { readonly value: Value } | { readonly escaped: unknown };

/**
 * Calls `run` and resolves with its result. Resolves with an error instead if there is an uncaught exception or an
 * unhandled rejection, or if the event loop runs empty. After an error the handlers stay installed, because the run may
 * still be active and throw again.
 */
function contained<Value>(run: () => Promise<Value>): Promise<Contained<Value>> {
  return new Promise((resolve) => {
    const onEscape = (escaped: unknown): void => resolve({ escaped });
    const onIdle = (): void =>
      onEscape(new Error('the run is stuck: it is still waiting, but the event loop is empty'));
    const onEnd = (value: Value): void => {
      process.off('uncaughtException', onEscape).off('unhandledRejection', onEscape).off('beforeExit', onIdle);
      resolve({ value });
    };
    process.on('uncaughtException', onEscape).on('unhandledRejection', onEscape).on('beforeExit', onIdle);
    // Node.js reports an unhandled rejection only after the microtasks have run. Wait for that, so that the error is
    // attributed to this run.
    run().then((value) => setImmediate(onEnd, value), onEscape);
  });
}

/** Runs a job in this process. Only one job may run at a time. Never rejects. */
export async function play(job: Job, onEvent?: (event: LoggedEvent) => void): Promise<Played> {
  const startedMs = performance.now();
  const result = await contained(async () => {
    const scenario = CATALOGUE.get(job.scenario);
    if (scenario === undefined) throw new Error(`unknown scenario ${job.scenario}`);
    return runScenario(scenario, job.seed, onEvent);
  });
  const realMs = performance.now() - startedMs;
  if ('escaped' in result) {
    return {
      outcome: lostOutcome(job, 'no run has an uncaught error', detailOf(result.escaped), realMs),
      isClean: false,
    };
  }
  const { violation: failure, digest, events, simulatedMs, counts } = result.value;
  return { outcome: { ...job, failure, digest, events, simulatedMs, realMs, counts }, isClean: true };
}

function detailOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/** Runs one seed and prints the result. Returns true if all invariants held. */
export async function playOne({ scenario, seed = freshSeed(), filter, print }: OneRun): Promise<boolean> {
  const job = { scenario, seed };
  const output = new LinePrinter(process.stdout);
  if (print === 'timeline') return showTimeline(job, filter, output);
  const { outcome } = await play(job, () => undefined);
  if (print === 'json') output.line(JSON.stringify(outcome));
  else printDigest(outcome, output);
  return outcome.failure === undefined;
}

async function showTimeline(job: Job, filter: EventFilter, output: LinePrinter): Promise<boolean> {
  const timeline = new Timeline(output, filter);
  const { outcome } = await play(job, (event) => timeline.add(event));
  const { failure, digest, events, scenario, seed } = outcome;
  timeline.explainNothing(outcome.simulatedMs);
  if (failure !== undefined) timeline.printBefore(failure.detail);
  const verdict = failure === undefined ? '✓ all invariants held' : `✗ ${describeFailure(failure)}`;
  output.line(`\n${output.paint(failure === undefined ? '32' : '31', verdict)}`);
  output.line(`${scenario}, seed ${seed}: ${events} events, ${describeSpeed(outcome)}`);
  for (const [name, count] of Object.entries(outcome.counts ?? {})) output.line(`${name}: ${count}`);
  if (digest !== undefined) output.line(`digest ${digest}`);
  const known = knownFailureOf(job);
  if (known !== undefined) output.line(`listed as a known failure: ${known.fault}`);
  if (failure !== undefined) output.line(`replay: ${replayCommand(job)}`);
  return failure === undefined;
}

/** Failures go to stderr, so that stdout contains only the digest. */
function printDigest({ digest, failure }: RunResult, output: LinePrinter): void {
  if (digest !== undefined) output.line(digest);
  if (failure !== undefined) process.stderr.write(`${describeFailure(failure)}\n`);
}

/**
 * Runs one seed in a child process, so that even an infinite loop can be killed after `limitMs`. Returns true if all
 * invariants held.
 */
export async function playLimited(one: OneRun, limitMs: number, args: readonly string[]): Promise<boolean> {
  const { scenario, seed = freshSeed(), print } = one;
  const command = [...process.execArgv, process.argv[1] ?? '', '--seed', String(seed), ...withoutLimit(args)];
  const child = spawn(process.execPath, command, { stdio: 'inherit' });
  const stop = (signal: NodeJS.Signals): void => void child.kill(signal);
  for (const signal of END_SIGNALS) process.on(signal, stop);
  let isLate = false;
  const timer = setTimeout(() => {
    isLate = child.kill('SIGKILL');
  }, limitMs);
  const code = await new Promise<number | null>((resolve, reject) => child.on('error', reject).on('exit', resolve));
  clearTimeout(timer);
  for (const signal of END_SIGNALS) process.off(signal, stop);
  if (isLate) printLate(lateOutcome({ scenario, seed }, limitMs), print);
  return code === 0;
}

function printLate(outcome: RunResult, print: OneRun['print']): void {
  const output = new LinePrinter(process.stdout);
  if (print === 'json') output.line(JSON.stringify(outcome));
  else if (print === 'timeline') for (const line of describeFailed(outcome)) output.line(line);
  else if (outcome.failure !== undefined) process.stderr.write(`${describeFailure(outcome.failure)}\n`);
}

function withoutLimit(args: readonly string[]): readonly string[] {
  return args.filter((arg, at) => !arg.startsWith('--run-timeout') && args[at - 1] !== '--run-timeout');
}
