import { checkOptions, delayText } from '../arguments.js';
import { HeldLease, type Leased } from '../calls/held-lease.js';
import { clientClosed } from '../closing.js';
import type { ClientAnswer } from '../entry.js';
import { BadUsage, lacksRoomForResult, OutcomeUnknown, TooLarge, wasSetAside } from '../errors.js';
import { queryOf } from '../query.js';
import { laterOn } from '../time.js';
import type { CallOptions, Duration, PostponeOptions, RetryOptions, Task } from '../types.js';
import { type Ending, endLease, finishIn, type Loss, renewalIn } from './endings.js';
import { type QueueContext, queueRequest } from './requests.js';
import { repeatUntilRoom, warnOfWait } from './room.js';
import type { Take, Taken } from './take.js';

/** Our time limit ends this much later than the node's, so that the node records it as the reason. */
const LIMIT_MARGIN_MS = 5;

type OwnEnding = Omit<Ending, 'id' | 'leaseId'>;

/** A task whose lease renews itself. */
export class HeldTask implements Task {
  readonly id: string;
  readonly attempts: number;
  readonly maxAttempts: number;
  readonly fence: number;
  readonly lease: number;
  readonly wantsResult: boolean;
  readonly timeLimit: number | undefined;
  readonly bytes: Task['bytes'];
  readonly text: Task['text'];
  readonly json: Task['json'];
  /** For the `work` command: runs the wait for room, with a signal that can end it. */
  superviseWait: (<T>(wait: (signal: AbortSignal) => Promise<T>) => Promise<T>) | undefined;
  readonly #context: QueueContext;
  readonly #queue: string;
  readonly #leaseId: string;
  readonly #held: HeldLease;
  #isEnded = false;
  #hasReported = false;
  /** The calls that have thrown, although they may have ended the lease. */
  readonly #failedEndings: OwnEnding[] = [];
  #cancelLimit: (() => void) | undefined;
  /** The report that the attempt has passed its time limit. Never rejects. */
  #overrun: Promise<unknown> | undefined;
  #worker: { readonly delay: Duration; moveOn(): void } | undefined;

  /** @param leaseSeconds what renewals ask for */
  constructor(context: QueueContext, queue: string, taken: Taken, leaseSeconds: number | undefined) {
    const { content, fence, seconds, lease } = taken;
    this.id = content.id;
    this.attempts = content.attempts;
    this.maxAttempts = taken.maxAttempts;
    this.fence = fence;
    this.lease = seconds;
    this.wantsResult = taken.resultTtl !== undefined;
    this.timeLimit = taken.timeLimit;
    this.bytes = content.bytes;
    this.text = content.text;
    this.json = content.json;
    this.#context = context;
    this.#queue = queue;
    this.#leaseId = taken.leaseId;
    this.#held = new HeldLease(this.#leased(leaseSeconds), { version: '', ttl: seconds, fence }, lease);
    if (this.timeLimit === undefined) return;
    const startMs = performance.now();
    const limitMs = this.timeLimit * 1000 + LIMIT_MARGIN_MS;
    this.#cancelLimit = laterOn(
      () => performance.now() - startMs,
      limitMs,
      () => this.#lose('time_limit'),
    );
  }

  get signal(): AbortSignal {
    return this.#held.signal;
  }

  /** Whether a call has ended the attempt, or is ending it. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /**
   * For `work`: calls `moveOn` when the lease is lost, or once the node has been told of the time limit.
   *
   * @param delay the retry delay after the time limit
   */
  watchLoss(delay: Duration, moveOn: (reason: unknown) => void): void {
    this.#worker = { delay, moveOn: () => moveOn(this.signal.reason) };
    if (this.#held.isLost) this.#onLost();
  }

  async done(result?: unknown, options?: CallOptions): Promise<boolean> {
    if (options === undefined && isCallOptions(result)) return this.done(undefined, result);
    checkOptions('done', options, ['signal']);
    return this.#end({ as: 'DONE', result: this.wantsResult ? result : undefined, signal: options?.signal });
  }

  /** For `work`: like `done`, but the same request asks for the task of `next`. */
  doneAndTake(result: unknown, next: Take | undefined): Promise<boolean> {
    return this.#end({ as: 'DONE', result: this.wantsResult ? result : undefined, next });
  }

  async retry(options: RetryOptions = {}): Promise<boolean> {
    checkOptions('retry', options, ['delay', 'error', 'signal']);
    const { delay, error, signal } = options;
    return this.#end({ as: 'RETRY', delay: delayText('delay', delay), error, signal });
  }

  async postpone(options: PostponeOptions = {}): Promise<boolean> {
    checkOptions('postpone', options, ['delay', 'signal']);
    return this.#end({ as: 'POSTPONE', delay: delayText('delay', options.delay), signal: options.signal });
  }

  async setAside(error?: unknown, options: CallOptions = {}): Promise<boolean> {
    checkOptions('setAside', options, ['signal']);
    return this.#end({ as: 'RETRY', setAside: true, error, signal: options.signal });
  }

  /** Like `postpone` without a delay, but it never rejects. */
  release(): Promise<void> {
    this.#isEnded = true;
    this.#cancelLimit?.();
    const { grace } = this.#context;
    if (!this.#hasReported) grace?.restart();
    return this.#held.releaseUnless(grace?.signal);
  }

  async #end(ending: OwnEnding): Promise<boolean> {
    if (this.#isEnded) return false;
    this.#isEnded = true;
    this.#cancelLimit?.();
    try {
      if (!this.#held.isLost) return await this.#report(ending);
      await this.#overrun;
      return false;
    } catch (error) {
      const isUnsavable = (error instanceof TooLarge && error.isFromNode) || error instanceof BadUsage;
      // A result that can't be saved has set the task aside.
      this.#isEnded = isUnsavable || wasSetAside(error);
      if (error instanceof OutcomeUnknown || ending.signal?.aborted) this.#failedEndings.push(ending);
      throw error;
    }
  }

  async #report(ending: OwnEnding): Promise<boolean> {
    this.#held.stopRenewing();
    const answer = await this.#send(ending).catch((error: unknown) => {
      if (!lacksRoomForResult(error)) throw error;
      return this.#waitForRoom(ending);
    });
    const finish = finishIn(ending, answer);
    if (finish === 'unsure' && !this.#wasEndedBy(ending, answer)) throw answer.doubt;
    if (finish !== 'cancelled' && finish !== 'time_limit') return finish !== 'lost' && finish !== 'expired';
    this.#lose(finish);
    await this.#overrun;
    return false;
  }

  /** Whether only an earlier attempt of this ending can have ended the lease. An unknown code may name another cause. */
  #wasEndedBy(ending: OwnEnding, { code }: ClientAnswer): boolean {
    if (code !== 'lease_lost' || this.#held.hasRunOut) return false;
    return this.#failedEndings.every((failed) => hasSameEffect(failed, ending));
  }

  /** Each refusal renews the lease. The next task goes back meanwhile, because its lease would run out. */
  async #waitForRoom({ next, ...ending }: OwnEnding): Promise<ClientAnswer> {
    const { calls } = this.#context;
    await next?.release();
    warnOfWait(this.#context, this.#queue);
    const wait = (signal: AbortSignal | undefined): Promise<ClientAnswer> =>
      calls.isClosed
        ? Promise.reject(clientClosed())
        : calls.run(signal, (stop) => repeatUntilRoom(() => this.#send(ending), stop));
    return this.superviseWait?.(wait) ?? wait(ending.signal);
  }

  #send(ending: OwnEnding): Promise<ClientAnswer> {
    const { calls, grace } = this.#context;
    this.#hasReported = true;
    grace?.restart();
    const signal = ending.signal ?? grace?.signal;
    const leaseLeftMs = this.#held.leftMs;
    return calls.finish(
      endLease(this.#context, this.#queue, { id: this.id, leaseId: this.#leaseId, ...ending, signal, leaseLeftMs }),
    );
  }

  #lose(loss: Exclude<Loss, 'lost'>): void {
    if (loss === 'cancelled') return this.#held.abort('the task was cancelled', 'task_cancelled');
    if (this.#overrun !== undefined) return;
    const delay = delayText('delay', this.#worker?.delay);
    // If the report fails, the lease runs out a second later.
    const report = this.#held.isLost ? undefined : this.#send({ as: 'RETRY', delay });
    this.#overrun = Promise.allSettled([report]).then(() => this.#worker?.moveOn());
    this.#held.abort(`the attempt passed its time limit of ${this.timeLimit} s`, 'time_limit_passed');
  }

  /** A function that ends its own attempt learns of the loss from that call. A closed client has no next task. */
  #onLost(): void {
    if (this.#isEnded || this.#context.leases.isClosed) return;
    if (this.#overrun === undefined) this.#worker?.moveOn();
  }

  /** The lease id never changes, so a task needs no versions. */
  #leased(seconds: number | undefined): Leased {
    const { nodes, leases } = this.#context;
    const ask = (name: 'RENEW' | 'RELEASE', more: object, signal: AbortSignal): Promise<ClientAnswer> =>
      nodes.ask(queueRequest(name, this.#queue, queryOf({ ...more, lease_id: this.#leaseId }), signal));
    let isOurs = true;
    return {
      key: this.id,
      texts: { subject: `the lease on task '${this.id}'`, gone: 'the nodes have ended it' },
      nodes,
      closers: leases,
      renew: async (version, signal) => {
        const ttl = renewalIn(await ask('RENEW', { id: this.id, lease: seconds }, signal));
        if (typeof ttl === 'number') return { version, ttl, fence: this.fence };
        isOurs = false;
        if (ttl !== 'lost' && !this.#isEnded) this.#lose(ttl);
        return undefined;
      },
      release: async (_, signal) => (await ask('RELEASE', {}, signal)).status === 200,
      ownVersion: async () => (isOurs ? '' : undefined),
      onLost: () => this.#onLost(),
    };
  }
}

function hasSameEffect(one: OwnEnding, other: OwnEnding): boolean {
  return one.as === other.as && one.setAside === other.setAside && one.result === other.result;
}

/** Tells `done({ signal })` from a result, which may have a field with that name too. */
function isCallOptions(value: unknown): value is CallOptions {
  if (typeof value !== 'object' || value === null || !('signal' in value)) return false;
  const { signal } = value as CallOptions;
  return Object.keys(value).length === 1 && (signal === undefined || typeof signal?.addEventListener === 'function');
}
