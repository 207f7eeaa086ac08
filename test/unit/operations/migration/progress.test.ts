import { expect, test } from 'vitest';
import { CatchUpProgress, sizeText } from '../../../../src/operations/migration/progress.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const MIB = 1024 ** 2;

test.each([
  [0, '0 bytes'],
  [1, '1 byte'],
  [1023, '1023 bytes'],
  [1536, '1.5 KiB'],
  [10 * MIB, '10.0 MiB'],
  [3 * 1024 * MIB, '3.0 GiB'],
])('formats %d bytes as %s', (bytes, text) => {
  expect(sizeText(bytes)).toBe(text);
});

test.each([
  [
    { values: 30, bytes: 3 * MIB },
    { values: 15, bytes: 2 * MIB },
    '15 of 30 keys, 2.0 MiB of 3.0 MiB, 512.0 KiB/s, 2 s left',
  ],
  [{ values: 30, bytes: 3 * MIB }, { values: 10, bytes: MIB }, '10 of 30 keys, 1.0 MiB of 3.0 MiB, 0 bytes/s'],
  [{ values: 30, bytes: 3 * MIB }, { values: 31, bytes: 4 * MIB }, '31 keys, 4.0 MiB, comparing'],
  [undefined, { values: 15, bytes: 2 * MIB }, '15 keys, 2.0 MiB, 512.0 KiB/s'],
])('with target %j and %j after two seconds, reports "%s"', async (wanted, held, text) => {
  const clock = new VirtualClock();
  const progress = new CatchUpProgress(clock, { values: 10, bytes: MIB }, wanted);
  await clock.advance(2000);
  expect(progress.textOf(held)).toBe(text);
});

test('omits the time left if nothing has arrived for a while', async () => {
  const clock = new VirtualClock();
  const progress = new CatchUpProgress(clock, { values: 0, bytes: 0 }, { values: 30, bytes: 3 * MIB });
  const held = { values: 10, bytes: MIB };
  await clock.advance(2000);
  expect(progress.textOf(held)).toContain('4 s left');
  await clock.advance(10_000);
  expect(progress.textOf(held)).toBe('10 of 30 keys, 1.0 MiB of 3.0 MiB, 85.3 KiB/s');
});
