import { expect, test } from 'vitest';
import { AssessmentLog, type Observation } from '../../../../src/api/status/assessment-log.js';
import type { Assessment } from '../../../../src/operations/assessment.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function watched(hasEvents = true) {
  const clock = new VirtualClock();
  const log = new RecordingLog();
  let read: () => Observation;
  const watcher = new AssessmentLog({ clock, log }, () => read());
  watcher.start();
  const stay = (
    seconds: number,
    state: Assessment['state'],
    causes: string[] = [],
    unready: Observation['unready'] = [],
    notices: Observation['notices'] = [],
  ) => {
    read = () => ({ assessment: { state, detail: `for ${clock.monotonicMs()} ms` }, causes, unready, notices });
    if (hasEvents) watcher.wake();
    return clock.run(1000 * seconds);
  };
  return { stay, log, lines: () => log.lines.map(({ level, fields }) => `${level} ${fields?.['state']}`) };
}

test('logs each change once despite countdowns, and warns if it got worse', async () => {
  const { stay, lines } = watched();
  await stay(60, 'degraded', ['b']);
  await stay(60, 'degraded', ['b', 'c']);
  await stay(60, 'degraded', ['c']);
  await stay(60, 'no quorum', ['b', 'c', 'd']);
  await stay(60, 'healthy');
  expect(lines()).toEqual(['warn degraded', 'warn degraded', 'info degraded', 'warn no quorum', 'info healthy']);
});

test('is silent during a start with a long copy, a brief change and a stop', async () => {
  const { stay, lines } = watched();
  await stay(30, 'not ready', [], ['no-cluster', 'catching-up']);
  await stay(600, 'not ready', [], ['catching-up']);
  await stay(10, 'not ready', [], ['becoming-voter']);
  await stay(2, 'degraded');
  await stay(10, 'healthy');
  await stay(60, 'not ready', [], ['draining']);
  expect(lines()).toEqual([]);
});

test('logs a warning once each time it appears, and its command as a field', async () => {
  const { stay, log } = watched();
  const notice = { code: 'other_cluster', level: 'warning', message: 'met b', command: 'repram-node merge b:1' };
  for (const notices of [[notice], [{ ...notice, message: 'met c' }], [], [notice]])
    await stay(60, 'healthy', [], [], notices);
  const line = { level: 'warn', message: 'met b', fields: { code: notice.code, command: notice.command } };
  expect(log.lines).toEqual([line, line]);
});

test('logs the advised command with the change of state', async () => {
  const { stay, log } = watched();
  await stay(60, 'degraded', ['b'], [], [{ code: 'down', level: 'advice', message: 'remove b', command: 'rm b' }]);
  expect(log.lines).toMatchObject([{ fields: { state: 'degraded', command: 'rm b' } }]);
});

test('warns about a start that is stuck', async () => {
  const { stay, lines } = watched();
  await stay(600, 'not ready', [], ['no-cluster', 'catching-up']);
  expect(lines()).toEqual(['warn not ready']);
});

test('limits the rate, but logs the last state', async () => {
  const { stay, lines } = watched();
  for (let at = 0; at < 50; at++) await stay(2, 'degraded', [`n${at}`]);
  expect(lines()).toHaveLength(8);
  await stay(32, 'no quorum');
  expect(lines().at(-1)).toBe('warn no quorum');
});

test.each([true, false])('a healthy node looks rarely, unless an event wakes it: %s', async (hasEvents) => {
  const { stay, lines } = watched(hasEvents);
  await stay(4, 'healthy');
  await stay(4, 'degraded', ['full']);
  expect(lines()).toHaveLength(hasEvents ? 1 : 0);
  await stay(20, 'degraded', ['full']);
  expect(lines()).toEqual(['warn degraded']);
});

test('warns early if the node waits for its former peers', async () => {
  const clock = new VirtualClock();
  const log = new RecordingLog();
  const assessment = { state: 'not ready', detail: 'waiting for n3' } as const;
  new AssessmentLog({ clock, log }, () => ({
    assessment,
    causes: [],
    notices: [],
    unready: ['no-cluster'],
    awaitsAbsent: true,
  })).start();
  await clock.run(7000);
  expect(log.lines).toMatchObject([{ level: 'warn', message: expect.stringContaining('n3') }]);
});
