import { expect, onTestFinished, test, vi } from 'vitest';
import { Sessions } from '../../../../src/client/connection/sessions.js';
import { OPERATIONS } from '../../../../src/client/session-format.js';
import type { WebSocketClass } from '../../../../src/client/types.js';

class SilentSocket {
  onopen = () => {};
  constructor() {
    queueMicrotask(() => this.onopen());
  }
  send() {}
  close() {}
}

test('aborted long polls count toward the limit of a session, because the node still holds them', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const sessions = new Sessions(SilentSocket as unknown as WebSocketClass, undefined, () => () => {});
  const hold = (signal?: AbortSignal) => sessions.hold('http://a', { operation: OPERATIONS.WATCH, key: '' }, signal);
  const abort = new AbortController();
  const polls = Promise.allSettled(Array.from({ length: 512 }, () => hold(abort.signal)));
  await vi.advanceTimersByTimeAsync(1);
  abort.abort();
  await polls;
  expect(await hold()).toBeUndefined();
});
