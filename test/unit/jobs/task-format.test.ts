import { expect, test } from 'vitest';
import { decodeTask, encodeTask } from '../../../src/jobs/queues/task.js';

const decoded = (bytes: Uint8Array) => decodeTask({ bytes, createdMs: 0 });
const stored = (options: string) =>
  Buffer.from(
    `${`task1 1799000000000 0 1 5 10 86400000 30000 ${'r'.repeat(36)} ${'l'.repeat(54)}   ${options}`.padEnd(216)}\nx`,
  );

test.each(['', '60 10 9000'])(
  "a task of 0.9.0 with the options '%s' opens, and a name never makes it larger",
  (options) => {
    const task = decoded(stored(options));
    expect(task).toMatchObject({ attempts: 1, workerName: '', resultSeconds: options ? 60 : 0 });
    const sizeOf = (each: object) => encodeTask({ ...task, ...each }, 0, 86_400).bytes.length;
    for (const workerName of ['host:1', ' à b ', 'x'.repeat(64)]) {
      const { bytes } = encodeTask({ ...task, workerName }, 0, 86_400);
      expect(decoded(bytes)).toEqual({ ...task, workerName, limitMs: expect.any(Number) });
      expect(bytes.length).toBe(sizeOf({}));
    }
  },
);

test('a name is cut between characters if the padding is short', () => {
  const task = { ...decoded(stored('')), requestId: 'r'.repeat(64), leaseId: 'l'.repeat(64) };
  const { bytes } = encodeTask({ ...task, workerName: '€'.repeat(21) }, 0, 86_400);
  expect([bytes.length, decoded(bytes).workerName]).toEqual([218, expect.stringMatching(/^€+…$/)]);
});

test('a link fits into the padding, and is left out if it would make the line unreadable', () => {
  const task = { ...decoded(stored('')), leaseId: '' };
  const encoded = (more: object) => encodeTask({ ...task, ...more }, 0, 86_400).bytes;
  const [uuid, longest] = ['u'.repeat(36), `${'m'.repeat(11)}/${'à '.repeat(85)}`];
  expect(encoded({ after: uuid }).length).toBe(encoded({}).length);
  for (const after of [uuid, longest]) expect(decoded(encoded({ after }))).toMatchObject({ after, workerName: '' });
  const earlierAdds = Array(16).fill('m'.repeat(11));
  expect(decoded(encoded({ after: longest, earlierAdds }))).toMatchObject({ after: '', earlierAdds });
});
