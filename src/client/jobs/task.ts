import { checkOptions, delayText } from '../arguments.js';
import { HeldLease, type Leased } from '../calls/held-lease.js';
import type { ClientAnswer } from '../entry.js';
import { jsonIn } from '../json-answers.js';
import type { CallOptions, RetryOptions, Task } from '../types.js';
import { type QueueContext, queryOf, queueRequest, type Settled, settle } from './requests.js';
import type { Taken } from './take.js';

/** How a worker ends its lease. */
export interface Ending extends CallOptions {
  readonly as: 'DONE' | 'RETRY';
  readonly id: string;
  readonly leaseId: string;
  /** From `delayText`. */
  readonly delay?: string | undefined;
}

export function sendEnding({ nodes, calls }: QueueContext, queue: string, ending: Ending): Promise<Settled> {
  const { as, id, leaseId, delay, signal } = ending;
  return calls.finish(settle(nodes, queueRequest(as, queue, queryOf({ id, lease_id: leaseId, delay }), signal)));
}

/** A task whose lease renews itself. */
export class HeldTask implements Task {
  readonly id: string;
  readonly attempts: number;
  readonly maxAttempts: number;
  readonly fence: number;
  readonly lease: number;
  readonly bytes: Task['bytes'];
  readonly text: Task['text'];
  readonly json: Task['json'];
  readonly #context: QueueContext;
  readonly #queue: string;
  readonly #leaseId: string;
  readonly #held: HeldLease;
  #isEnded = false;

  /** @param leaseSeconds what renewals ask for */
  constructor(context: QueueContext, queue: string, taken: Taken, leaseSeconds: number | undefined) {
    const { content, fence, seconds, lease } = taken;
    this.id = content.id;
    this.attempts = content.attempts;
    this.maxAttempts = taken.maxAttempts;
    this.fence = fence;
    this.lease = seconds;
    this.bytes = content.bytes;
    this.text = content.text;
    this.json = content.json;
    this.#context = context;
    this.#queue = queue;
    this.#leaseId = taken.leaseId;
    this.#held = new HeldLease(this.#leased(leaseSeconds), { version: '', ttl: seconds, fence }, lease);
  }

  get signal(): AbortSignal {
    return this.#held.signal;
  }

  /** Whether `done` or `retry` has been called, and hasn't thrown. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  async done(options: CallOptions = {}): Promise<boolean> {
    checkOptions('done', options, ['signal']);
    return this.#end('DONE', undefined, options.signal);
  }

  async retry(options: RetryOptions = {}): Promise<boolean> {
    checkOptions('retry', options, ['delay', 'signal']);
    return this.#end('RETRY', delayText('delay', options.delay), options.signal);
  }

  async #end(as: Ending['as'], delay: string | undefined, signal: AbortSignal | undefined): Promise<boolean> {
    if (this.#isEnded) return false;
    this.#isEnded = true;
    if (this.signal.aborted) return false;
    this.#held.stopRenewing();
    try {
      const ending = { as, id: this.id, leaseId: this.#leaseId, delay, signal };
      const { answer, doubt } = await sendEnding(this.#context, this.#queue, ending);
      if (answer.status === 200 || doubt === undefined) return answer.status === 200;
      // Before the lease runs out, only our own earlier attempt can have ended it.
      if (this.#held.hasRunOut) throw doubt;
      return true;
    } catch (error) {
      this.#isEnded = false;
      throw error;
    }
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
        const answer = await ask('RENEW', { id: this.id, lease: seconds }, signal);
        isOurs = answer.status === 200;
        if (!isOurs) return undefined;
        return { version, ttl: jsonIn<{ readonly lease: number }>(answer, 'lease').lease, fence: this.fence };
      },
      release: async (_, signal) => (await ask('RELEASE', {}, signal)).status === 200,
      ownVersion: async () => (isOurs ? '' : undefined),
    };
  }
}
