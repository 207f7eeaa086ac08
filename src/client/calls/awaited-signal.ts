import { keepAlive } from '../time.js';

/**
 * Keeps the process alive while `signal` has a listener, until `over` aborts. A leader may wait for nothing but the
 * loss of its lease. A program that merely forgot to release a lease should still exit.
 */
export function keepAliveWhileAwaited(signal: AbortSignal, over: AbortSignal): void {
  const listeners = new Set<unknown>();
  let allowExit = (): void => {};
  const update = (): void => {
    allowExit();
    if (listeners.size > 0 && !over.aborted) allowExit = keepAlive();
  };
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  signal.addEventListener = (...args: Parameters<typeof add>): void => {
    add(...args);
    listeners.add(args[1]);
    update();
  };
  signal.removeEventListener = (...args: Parameters<typeof remove>): void => {
    remove(...args);
    listeners.delete(args[1]);
    update();
  };
  over.addEventListener('abort', update);
}
