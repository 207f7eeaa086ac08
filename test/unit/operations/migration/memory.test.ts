import { beforeEach, expect, test } from 'vitest';
import { OwnRecord } from '../../../../src/operations/migration/record.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const MINUTE_MS = 60_000;

let clock = new VirtualClock();
let log = new RecordingLog();
let disk = { text: '', refuses: '' };
let own = new OwnRecord({}, { clock, log });

beforeEach(() => {
  clock = new VirtualClock();
  log = new RecordingLog();
  disk = { text: 'former', refuses: '' };
  const change = async (verb, text) => {
    if (disk.refuses.includes(verb)) return 'why';
    disk.text = text;
    return undefined;
  };
  const memory = { write: (text) => change('write', text), clear: () => change('clear', '') };
  own = new OwnRecord(memory, { clock, log });
});

test('logs once if the record cannot be cleared, and clears it when the disk recovers', async () => {
  disk.refuses = 'clear';
  await own.forget();
  await own.forget();
  await clock.run(MINUTE_MS);
  expect([disk.text, log.messages('error').length]).toEqual(['former', 1]);
  disk.refuses = '';
  await clock.run(MINUTE_MS);
  expect(disk.text).toBe('');
});

test('keeps a new record, even if clearing the previous one was still pending', async () => {
  disk.refuses = 'clear';
  await own.forget();
  disk.refuses = '';
  expect(await own.write('later')).toBeUndefined();
  await clock.run(MINUTE_MS);
  expect(disk.text).toBe('later');
});

test('still clears the old record if a new one cannot be written', async () => {
  disk.refuses = 'clear write';
  await own.forget();
  expect(await own.write('later')).toBe('why');
  disk.refuses = 'write';
  await clock.run(MINUTE_MS);
  expect(disk.text).toBe('');
});
