import { expect, onTestFinished, test, vi } from 'vitest';
import { createLog, eventLine } from '../../../src/runtime/log.js';
import { PrometheusMetrics } from '../../../src/runtime/metrics.js';
import { standardError } from '../../../src/runtime/standard-error.js';

test('formats an event as one readable line, escaping control characters', () => {
  const event = {
    level: 30,
    time: 'now',
    node: 'a',
    peer: 'b\n\u202e',
    port: 80,
    detail: 'it left',
    msg: 'member left',
  };
  expect(eventLine(event)).toBe('member left peer="b\\n\\u202e" port=80 detail="it left"');
});

test("adds the node's URL to a line with a command, and to no other", () => {
  const write = vi.spyOn(standardError, 'write').mockImplementation(() => undefined as never);
  onTestFinished(() => write.mockRestore());
  const log = createLog({ level: 'info', format: 'json', url: () => 'http://a:1' }, 'a', new PrometheusMetrics());
  log.warn('blocked', { command: 'repram-node begin' });
  log.warn('slow');
  expect(write.mock.calls.map(([line]) => JSON.parse(String(line)).url)).toEqual(['http://a:1', undefined]);
});
