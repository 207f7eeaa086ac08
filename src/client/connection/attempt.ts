import type { Stopwatch } from '../time.js';
import type { Deadline, Deadlines } from './deadlines.js';
import { hasGeneratedId, isChange, type NodeRequest } from './node-request.js';
import { REPEAT_ADD_MS } from './retry-policy.js';

/** One try of a call on one node. It sends at most one request. */
export class Attempt {
  /** A long poll that finds no connection replaces this with a call that doesn't wait. */
  call: NodeRequest;
  readonly startMs: number;
  /** The timeout, including a long poll's wait. */
  readonly ms: number;
  /** See `OpenCall`. */
  readonly stays: boolean;
  /** See `REQUEST_ID_HEADER`. */
  requestId: string | undefined;
  mustUseHttp = false;
  /** Set if an earlier attempt of this plain write may have been stored, perhaps by a process that has since died. */
  isRepeatedWrite = false;
  /** Whether to end the request if its connection seems dropped. It may only be slow, so a call does that once. */
  mayDrop = true;
  /** For an `add` with a generated id: runs from the first attempt in doubt, or else from when this one was sent. */
  addAge: Stopwatch | undefined;
  /** Set once a change has been sent. */
  deadline: Deadline | undefined;

  constructor(call: NodeRequest, ms: number, stays: boolean, startMs: number = performance.now()) {
    this.startMs = startMs;
    this.call = call;
    this.ms = ms;
    this.stays = stays;
  }

  get leftMs(): number {
    return Math.max(1, this.startMs + this.ms - performance.now());
  }

  /** Starts the deadline of a change that is about to be sent, and returns its text. */
  stamp(deadlines: Deadlines): string | undefined {
    const { call } = this;
    if (!isChange(call)) return undefined;
    if (hasGeneratedId(call)) this.addAge ??= deadlines.stopwatch();
    const limitMs = this.addAge ? Math.min(this.leftMs, REPEAT_ADD_MS - this.addAge()) : this.leftMs;
    this.deadline = deadlines.next(call.body?.length ?? 0, limitMs, this.requestId !== undefined);
    if (call.type === 'list') call.list.deadline = this.deadline;
    return this.deadline.text;
  }
}
