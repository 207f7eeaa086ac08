import { batches } from '../replication/pages.js';
import { isListed, type JobCall, type JobOutcome, type ListedCall, UNKNOWN } from './calls.js';
import { MAX_ROWS_BYTES } from './log/log-room.js';
import { rowBytesOf } from './queues/steps.js';

const SETTLED: ReadonlySet<JobOutcome['kind']> = new Set(['added', 'ok', 'leased', 'empty', 'unmet', 'full']);
const NOT_SENT: JobOutcome = { kind: 'declined', why: 'an earlier part of its list has failed' };

type Run = (call: JobCall) => Promise<JobOutcome>;

/**
 * Returns a `run` for one request. It runs the adds, takes and dones that start together as a list. They must be for the
 * same queue, and at most `MAX_LISTED`.
 *
 * @param untilMs the request's deadline, in cluster time
 */
export function inLists(run: Run, untilMs: number | undefined): Run {
  let next: { readonly calls: ListedCall[]; readonly outcomes: Promise<readonly JobOutcome[]> } | undefined;
  const start = async (calls: readonly ListedCall[]): Promise<readonly JobOutcome[]> => {
    await undefined;
    next = undefined;
    return runInOrder(calls, untilMs, run);
  };
  return (call) => {
    if (!isListed(call)) return run(call);
    const calls = next?.calls ?? [];
    const at = calls.push(call) - 1;
    next ??= { calls, outcomes: start(calls) };
    return next.outcomes.then((outcomes) => outcomes[at] as JobOutcome);
  };
}

/** Runs the calls in as few segments as they need, and returns an outcome for each. */
async function runInOrder(
  calls: readonly ListedCall[],
  untilMs: number | undefined,
  run: Run,
): Promise<readonly JobOutcome[]> {
  const outcomes: JobOutcome[] = [];
  for (const part of batches(calls, rowBytesOf, MAX_ROWS_BYTES)) {
    const list = { kind: 'list', queue: (part[0] as ListedCall).queue, calls: part, untilMs } as const;
    const whole = await run(list);
    const outcome = whole.kind === 'full' && part.length > 1 ? await run({ ...list, mayFitInPart: true }) : whole;
    for (const at of part.keys()) outcomes.push(outcome.kind === 'list' ? (outcome.outcomes[at] ?? UNKNOWN) : outcome);
    // The later tasks must not overtake tasks that the client will repeat.
    if (outcomes.some(({ kind }) => !SETTLED.has(kind))) break;
  }
  return calls.map((_, at) => outcomes[at] ?? NOT_SENT);
}
