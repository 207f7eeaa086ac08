import { promisify } from 'node:util';
import type { SessionData } from 'express-session';
import { chance } from '../random.js';
import { History } from './history.js';
import type { Program } from './program.js';
import { type Action, MODELS, type Subject } from './subject.js';

type Data = SessionData & { user: string };

/** A session of express-session. The state is its field `user`. */
export function session(id: string): Subject & Record<'logIn' | 'logOut', Action> {
  const history = new History(id);
  const storeOf = ({ code, client }: Program) => {
    const store = new code.SessionStore(client);
    return {
      get: promisify(store.get).bind(store) as (id: string) => Promise<Data | null>,
      set: promisify(store.set).bind(store),
      touch: promisify(store.touch).bind(store),
      destroy: promisify(store.destroy).bind(store),
    };
  };
  const read = (program: Program, store = storeOf(program)) =>
    history.call(program, 'get', () => store.get(id), { fits: (state, found) => state === (found?.user ?? '') });
  const logIn: Action = (program) => {
    const user = program.newValue();
    return history.call(program, `log in ${user}`, () => storeOf(program).set(id, { user } as Data), {
      effect: () => user,
      repeats: true,
    });
  };
  const visit: Action = async (program) => {
    const store = storeOf(program);
    const user = program.newValue();
    const { result: found } = await read(program, store);
    if (!found) return;
    if (chance(program.rng, 0.3)) {
      await history.call(program, 'touch', () => store.touch(id, found), {});
      return;
    }
    // The store must get the object that it returned, but the history needs that object as it was read.
    const { user: former } = found;
    await history.call(program, `save ${user}`, () => store.set(id, Object.assign(found, { user })), {
      effect: (state) => state && user,
      repeats: true,
    });
    found.user = former;
  };
  const logOut: Action = (program) =>
    history.call(program, 'log out', () => storeOf(program).destroy(id), { effect: () => '', repeats: true });
  return { invariant: MODELS.sessions, histories: [history], read, changes: [logIn, visit, logOut], logIn, logOut };
}
