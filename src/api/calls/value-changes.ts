import type { Entry } from '../../basics/entry.js';
import { JUST_RESUMED } from '../../jobs/jobs.js';
import { answerToChange, type ChangeAnswer } from '../../network/http/conditions.js';
import type { InFlight } from '../../network/http/connections.js';
import { isMissed } from '../../network/http/deadlines.js';
import type { WriteOutcome } from '../../replication/writes/writer.js';
import { type ChangeOutcome, type Condition, KEEP_TTL } from '../../wire/conditional-change.js';
import type { CallCore, ChangeRequest } from './value-calls.js';

const THAWING: ChangeOutcome = { kind: 'undecided', why: JUST_RESUMED };

type Ending = WriteOutcome | ChangeOutcome | ChangeAnswer;
type OnEnd = (outcome: Ending, stored?: Entry) => void;

/** Runs the changes that arrive over HTTP and sessions, and counts them so that a shutdown can wait for them. */
export class ValueChanges {
  readonly #core: CallCore;
  readonly #writes: InFlight;

  constructor(core: CallCore, writes: InFlight) {
    this.#core = core;
    this.#writes = writes;
  }

  /**
   * Starts a change. An internal error becomes an answer with status 500, which the caller must log.
   *
   * @param caller passed on to `onAnswer`, so that sessions need no closure per call
   * @param onAnswer called once, possibly synchronously. Plain writes share their answers, so the entry that was
   *   written is a separate argument.
   */
  start<Caller>(
    request: ChangeRequest,
    caller: Caller,
    onAnswer: (answer: ChangeAnswer, written: Entry | undefined, caller: Caller) => void,
  ): void {
    const { attempt } = request;
    let isOver = false;
    const end: OnEnd = (outcome, stored) => {
      // A write that threw may still reach its quorum later.
      if (isOver) return;
      isOver = true;
      this.#writes.end();
      const answer = this.#answerTo(outcome);
      onAnswer(answer, answer.status < 300 ? (stored ?? answer.decided) : undefined, caller);
    };
    this.#writes.begin();
    if (isMissed(attempt.deadline, this.#core.clock)) return end('late');
    // Its sender may have repeated it elsewhere, so long ago that the id is forgotten.
    if (attempt.requestId && !attempt.deadline && this.#core.thaw?.isActive) return end(THAWING);
    const rule = lockRuleOf(request);
    this.#run(rule ? { ...request, condition: { ...request.condition, ...rule } } : request, end);
  }

  #answerTo(outcome: Ending): ChangeAnswer {
    if (typeof outcome === 'object' && 'status' in outcome) return outcome;
    const weakness = outcome === 'pending' ? this.#core.cluster.calls.weaknessOfWrites : undefined;
    return weakness === undefined ? answerToChange(outcome) : { ...answerToChange(outcome), weakness };
  }

  #run(request: ChangeRequest, end: OnEnd): void {
    try {
      void request.call.run(this.#core, request, end)?.then(end, (error: unknown) => end(failure(error)));
    } catch (error) {
      end(failure(error));
    }
  }
}

/**
 * Says whether the voters must spare a lock, or break it. `PlainWrites` checks plain writes. A creation can't replace a
 * value. A holder names its version, and keeps the mark unless it deletes the key.
 */
function lockRuleOf({ call, ttl, condition, isForced }: ChangeRequest): Condition | undefined {
  if (condition === undefined && ttl !== KEEP_TTL && call.takesValue) return undefined;
  if (isForced) return { isForced };
  const { ifMatch = '*', ifNoneMatch, isLock: keepsMark } = condition ?? {};
  const isByHolder = ifMatch !== '*' && (keepsMark || !call.takesValue);
  return isByHolder || ifNoneMatch === '*' ? undefined : { sparesLock: true };
}

function failure(error: unknown): ChangeAnswer {
  return { status: 500, text: Buffer.from('Internal error'), error };
}
