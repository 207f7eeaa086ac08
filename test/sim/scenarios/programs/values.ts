import { CACHE_MISS, type Ended, History, type Rule } from './history.js';
import type { State } from './model.js';
import type { Program } from './program.js';
import { type Action, MODELS, type Subject, TTL_S } from './subject.js';

const OPTIONS = { ttl: TTL_S } as const;

/** A key with plain writes. Until such a write has its quorum, reads may see its value and later miss it. */
class PlainHistory extends History {
  readonly #confirmedMs = new Map<string, number>();

  /** @param put returns whether the write has reached a quorum */
  async put(program: Program, put: (value: string) => Promise<boolean>): Promise<void> {
    const value = program.newValue();
    const rule: Rule<boolean> = { effect: () => value, repeats: true, isUnsure: (hasQuorum) => !hasQuorum };
    const { result, endMs } = await this.call(program, `put ${value}`, () => put(value), rule);
    this.#confirmedMs.set(value, result ? endMs : Number.POSITIVE_INFINITY);
  }

  read(program: Program, get: () => Promise<string | undefined>): Promise<Ended<string | undefined>> {
    return this.call(program, 'get', get, {
      fits: (state, value, { startMs }) =>
        state === (value ?? '') || startMs < (this.#confirmedMs.get(value ?? '') ?? 0),
    });
  }
}

export function conditionalValue(key: string, history = new PlainHistory(key)): Subject {
  const writeIf = (program: Program, expected: State, write: (value: string) => Promise<unknown>): Promise<unknown> => {
    const value = program.newValue();
    return history.call(program, `replace '${expected}' with ${value}`, () => write(value).then(Boolean), {
      effect: (state) => (state === expected ? value : state),
      fits: (state, isWritten) => isWritten === (state === expected),
    });
  };
  const create: Action = (program) => writeIf(program, '', (value) => program.client.create(key, value, OPTIONS));
  const replace: Action = async (program) => {
    let etag = '';
    const { result } = await history.read(program, async () => {
      const entry = await program.client.getEntry(key, { quorum: true });
      etag = entry?.version ?? '';
      return entry?.text();
    });
    if (result) await writeIf(program, result, (value) => program.client.replace(key, value, { ...OPTIONS, etag }));
  };
  const remove: Action = (program) =>
    history.call(program, 'delete', () => program.client.delete(key), {
      effect: () => '',
      fits: (state, isDeleted) => isDeleted === (state !== ''),
    });
  return {
    invariant: MODELS.values,
    histories: [history],
    read: (program) => history.read(program, () => program.client.get(key, { quorum: true })),
    changes: [create, replace, remove],
  };
}

/** Mixes plain and conditional writes. */
export function plainValue(key: string): Subject & Record<'put', Action> {
  const history = new PlainHistory(key);
  const put: Action = (program) =>
    history.put(program, async (value) => (await program.client.put(key, value, OPTIONS)).quorum);
  const subject = conditionalValue(key, history);
  return { ...subject, put, changes: [put, put, put, put, ...subject.changes] };
}

export function keyvValue(key: string): Subject {
  const history = new PlainHistory(key);
  const storeOf = ({ code, client }: Program) => new code.KeyvStore(client);
  const get = async ({ code, client }: Program): Promise<string | undefined> => {
    // The store reports a failed read as a miss, so listen to its client.
    let hasRead = false;
    const getJson = async (...args: Parameters<typeof client.getJson>): Promise<unknown> => {
      const pair = await client.getJson(...args);
      hasRead = true;
      return pair;
    };
    const value = await new code.KeyvStore(Object.create(client, { getJson: { value: getJson } })).get<string>(key);
    if (!hasRead && value === undefined) throw new code.errors.NotReachable(CACHE_MISS);
    return value;
  };
  const set: Action = (program) =>
    history.put(program, async (value) => {
      // The store doesn't say whether its write has reached a quorum, so listen to its client.
      const { code, client } = program;
      let hasQuorum = false;
      const put = async (...args: Parameters<typeof client.put>): ReturnType<typeof client.put> => {
        const written = await client.put(...args);
        hasQuorum = written.quorum;
        return written;
      };
      await new code.KeyvStore(Object.create(client, { put: { value: put } })).set(key, value);
      return hasQuorum;
    });
  const remove: Action = (program) =>
    history.call(program, 'delete', () => storeOf(program).delete(key), {
      effect: () => '',
      fits: (state, isDeleted) => isDeleted === (state !== ''),
      repeats: true,
    });
  return {
    invariant: MODELS.values,
    histories: [history],
    read: (program) => history.read(program, () => get(program)),
    changes: [set, set, remove],
  };
}
