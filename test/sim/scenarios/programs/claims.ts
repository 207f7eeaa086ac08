import { pick } from '../random.js';
import { History, timed } from './history.js';
import type { Step } from './model.js';
import { type Action, MODELS, type Subject, TTL_S } from './subject.js';

/** After this many failed requests, `release` silently leaves the claim to expire. */
const RELEASES = 3;

/** The state is the holder's value. */
export function lock(key: string): Subject & Record<'hold', Action> {
  const history = new History(key);
  const hold: Action = async (program) => {
    const value = program.newValue();
    const wait = pick(program.rng, [0, 0, 1]);
    const ended = await timed(program, `${key} claim ${value}, wait ${wait}`, () =>
      program.client.claim(key, { ttl: TTL_S, wait, value }),
    );
    const { result: claim, hasFailed } = ended;
    const acquire: Step = (state) => (state === '' ? value : undefined);
    const release: Step = (state) => (state === value ? '' : undefined);
    // A claim that waits leaves a free key to those who have waited longer.
    history.add(ended, claim || hasFailed ? { effect: acquire } : { fits: (state) => state !== '' || wait !== 0 });
    // The client frees such a lock in the background, because nobody can use it.
    if (ended.isUnknown) history.allow({ ...ended, endMs: Number.POSITIVE_INFINITY }, release);
    if (claim === undefined) return;
    await program.pause(100);
    const { failures } = program.links;
    await history.call(program, `release ${value}`, () => claim.release(), {
      effect: release,
      isUnsure: () => program.links.failures >= failures + RELEASES,
    });
  };
  const read: Action = (program) =>
    history.call(
      program,
      'get',
      async () => (await program.client.getJson<{ value: string }>(key, { quorum: true }))?.value,
      {
        fits: (state, holder) => state === (holder ?? ''),
      },
    );
  return { invariant: MODELS.claims, histories: [history], read, changes: [hold], hold };
}
