import { MAX_BODY_BYTES } from '../session-format.js';
import { onAbort, startTimeout } from '../time.js';
import { isSentOnce, type NodeRequest } from './node-request.js';

/** After this many milliseconds without a response, a request's connection is suspect. */
const SUSPECT_MS = 1000;

/** A write gets longer, because the node may be waiting for its quorum. */
const SUSPECT_WRITE_MS = 6000;

export interface Resend<T> {
  readonly call: NodeRequest;
  /** Whether the connections have been unused for a while, which makes a drop likely. */
  readonly wasIdle: boolean;
  send(signal: AbortSignal): Promise<T>;
  /** Clears out dead connections, and resolves with whether the node responds on another one. */
  checkNode(isThorough: boolean): Promise<boolean>;
}

/**
 * Sends an HTTP request, and sends it once more if only its connection seems dead. A NAT or load balancer can drop a
 * keep-alive connection without telling either end.
 *
 * Two reads race, since the first may only be slow. A write is aborted, and `send` then waits for its deadline.
 */
export function resendIfDropped<T>({ call, wasIdle, send, checkNode }: Resend<T>, signal: AbortSignal): Promise<T> {
  const isPlainWrite = call.method === 'PUT' && call.value?.condition === undefined;
  // A large upload may only be slow, and would start over.
  const mayResend = !isSentOnce(call) && (call.body?.length ?? 0) <= MAX_BODY_BYTES;
  const suspectMs = (isPlainWrite && !wasIdle ? SUSPECT_WRITE_MS : SUSPECT_MS) + (call.waitsMs ?? 0);
  return new Promise((resolve) => {
    const running = new Set<AbortController>();
    const abortAll = (): void => {
      for (const request of running) request.abort(signal.reason);
      running.clear();
    };
    const finish = (outcome: Promise<T>): void => {
      cancel();
      forget();
      abortAll();
      resolve(outcome);
    };
    const start = (): void => {
      const request = new AbortController();
      running.add(request);
      const outcome = send(request.signal);
      const settled = () => running.delete(request) && finish(outcome);
      outcome.then(settled, settled);
    };
    const forget = onAbort(signal, () => finish(Promise.reject(signal.reason)));
    const cancel = startTimeout(suspectMs, async () => {
      // Other code shares the connections of `fetch`, so there may be more dead ones than we know of.
      const isUp = (await checkNode(false)) || (running.size > 0 && (await checkNode(true)));
      if (!isUp || !mayResend || running.size === 0) return;
      if (isPlainWrite) abortAll();
      start();
    });
    start();
  });
}
