import { expect, test, vi } from 'vitest';
import { PLACE_PREFIX } from '../../../src/basics/reserved-keys.js';
import type { JobParts } from '../../../src/jobs/cluster-for-jobs.js';
import { markOf } from '../../../src/jobs/tasks/receipts.js';
import { Places } from '../../../src/jobs/waiting/places.js';

const LINE = 'klock';

// If the last waiter leaves just then, its line publishes nothing more. A place that was kept would stay forever.
test.each(['an expiry', 'a gap'])('a node forgets its own place after %s', (cause) => {
  let gap = () => {};
  const gaps = { subscribe: (listener: () => void) => (gap = listener) };
  const cluster = {
    calls: { backend: { parent: { job() {} } } },
    members: { subscribe() {} },
    repair: { missedWrites: { gaps } },
  };
  const places = new Places({ cluster, self: { instance: 'me' } } as unknown as JobParts, () => false);
  places.onLost = vi.fn();
  places.publish({ line: LINE, by: 'me', sinceMs: 1 });
  if (cause === 'a gap') gap();
  else places.removed(`${PLACE_PREFIX}me/${markOf(LINE)}`, 'expired');
  expect(places.onLost).toHaveBeenCalledExactlyOnceWith(LINE);
  gap();
  expect(places.onLost).toHaveBeenCalledOnce();
});
