import { History, type Rule } from './history.js';
import type { Program } from './program.js';
import { type Action, MODELS, type Subject, TTL_S } from './subject.js';

const INCREMENT: Rule<number> = {
  effect: (state) => String(Number(state) + 1),
  fits: (state, count) => count === Number(state) + 1,
};
const READ: Rule<number | undefined> = { fits: (state, count) => state === String(count ?? '') };

export function counter(key: string): Subject {
  const history = new History(key);
  const increment: Action = (program) =>
    history.call(program, 'increment', async () => (await program.client.increment(key)).value, INCREMENT);
  const read: Action = (program) =>
    history.call(program, 'get', () => program.client.getJson<number>(key, { quorum: true }), READ);
  return { invariant: MODELS.counters, histories: [history], read, changes: [increment] };
}

/** The store of express-rate-limit repeats an increment whose outcome is unknown, which a minority's failure never causes. */
export function rateLimit(key: string): Subject {
  const history = new History(key);
  const storeOf = ({ code, client }: Program) => {
    const store = new code.LimitStore(client);
    store.init({ windowMs: 1000 * TTL_S });
    return store;
  };
  const hit: Action = (program) =>
    history.call(program, 'increment', async () => (await storeOf(program).increment(key)).totalHits, {
      ...INCREMENT,
      repeats: !program.expectsSuccess,
    });
  const reset: Action = (program) =>
    history.call(program, 'resetKey', () => storeOf(program).resetKey(key), {
      effect: () => '',
      repeats: !program.expectsSuccess,
    });
  const read: Action = (program) =>
    history.call(program, 'get', async () => (await storeOf(program).get(key))?.totalHits, READ);
  return { invariant: MODELS.counters, histories: [history], read, changes: [hit, hit, hit, reset] };
}
