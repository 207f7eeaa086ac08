import { EventEmitter } from 'node:events';
import { expect, onTestFinished, test, vi } from 'vitest';
import { StopSignals } from '../../../src/cli/stop-signals.js';

test('signals within half a second count as one, for every handler', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const process = new EventEmitter();
  const heard = [] as string[];
  const signals = new StopSignals(process);
  signals.on('SIGINT', () => heard.push('a'));
  signals.on('SIGINT', () => heard.push('b'));
  signals.on('SIGTERM', () => heard.push('term'));
  expect(signals.hasArrived).toBe(false);
  process.emit('SIGINT');
  process.emit('SIGINT');
  vi.advanceTimersByTime(499);
  process.emit('SIGTERM');
  expect(heard).toEqual(['a', 'b']);
  vi.advanceTimersByTime(2);
  expect(signals.hasArrived).toBe(true);
  process.emit('SIGTERM');
  process.emit('SIGTERM');
  expect(heard).toEqual(['a', 'b', 'term']);
});
