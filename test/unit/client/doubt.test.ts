import { describe, expect, test, vi } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { connect, KeysNotChanged, type Task, TasksNotAdded } from '../../../src/client/index.js';
import { ERROR_CODES, type ErrorCode } from '../../../src/contract/error-codes.js';
import { answerWith, type FetchCall, reset, type Script, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const REFUSALS: readonly ErrorCode[] = [
  'invalid_request',
  'ttl_too_long',
  'token_required',
  'forbidden',
  'out_of_scope',
  'deadline_passed',
  'key_is_lock',
  'too_large',
  'request_id_reused',
  'rate_limited',
  'cluster_outdated',
  'unavailable',
  'blocked',
  'storage_full',
];

const TASK = { id: 't', value: '', attempts: 1, max_attempts: 3, fence: 1, lease: 3600, waited_ms: 0 };
const queueOf = (client: Client) => client.queue('q');
const onTask = (end: (task: Task) => Promise<unknown>) => async (client: Client) =>
  end((await client.queue('held').take()) as Task);
const firstOf = async (calls: Promise<unknown>[]) =>
  Promise.any(calls).catch(({ errors }) => Promise.reject(errors[0]));

type Change = (client: Client) => Promise<unknown>;

const PLAIN: Readonly<Record<string, Change>> = {
  put: (client) => client.put('k', 'v'),
  'a local put': (client) => client.put('k', 'v', { quorum: false }),
  keep: (client) => client.keep('k', 'v'),
  putMany: (client) => client.putMany({ a: 'v', b: 'v' }),
};

const DECIDED: Readonly<Record<string, Change>> = {
  create: (client) => client.create('k', 'v'),
  replace: (client) => client.replace('k', 'v', { etag: '"1"' }),
  update: (client) => client.update('k', () => 'v'),
  delete: (client) => client.delete('k'),
  increment: (client) => client.increment('k'),
  claim: (client) => client.claim('k', { wait: 0 }),
  'a waiting claim': (client) => client.claim('k', { wait: 20 }),
  'a list of creates': (client) => firstOf(['a', 'b'].map((key) => client.createInList(key, 'v', {}))),
  'a list of deletes': (client) => firstOf(['a', 'b'].map((key) => client.deleteInList(key, {}))),
  deleteMany: (client) => client.deleteMany(['a', 'b']),
  add: (client) => queueOf(client).add('v'),
  'two adds': (client) => firstOf(['a', 'b'].map((value) => queueOf(client).add(value))),
  addMany: (client) => queueOf(client).addMany([{ value: 'a' }, { value: 'b' }]),
  take: (client) => queueOf(client).take(),
  'a waiting take': (client) => queueOf(client).take({ wait: 20 }),
  cancel: (client) => queueOf(client).cancel('t'),
  clear: (client) => queueOf(client).clear(),
  requeue: (client) => queueOf(client).requeue('t', { attemptId: 'a' }),
  restore: (client) => queueOf(client).restore('t'),
  done: onTask((task) => task.done()),
  retry: onTask((task) => task.retry()),
  postpone: onTask((task) => task.postpone()),
  setAside: onTask((task) => task.setAside()),
};

function refusal(code: ErrorCode): Response {
  const headers = { 'x-repram-error': code };
  return new Response('Nothing was changed: no', { status: ERROR_CODES[code].status ?? 0, headers });
}

/** The nodes answer reads. The first change gets `first`, and all later changes are refused. */
function refuseAfter(first: Script, code: ErrorCode): void {
  let changes = 0;
  answerWith((call: FetchCall) => {
    const headers = { 'x-repram-time': `${Math.floor(1e12 + performance.now())}` };
    if (call.path === '/v1/health') return Response.json({}, { headers });
    if (call.method === 'GET' || call.method === 'HEAD') return new Response(null, { status: 404 });
    if (call.path.startsWith('/v1/queues/held/take')) return Response.json({ task: TASK });
    return changes++ === 0 ? first(call) : refusal(code);
  });
}

async function errorOf(change: Change, urls: readonly string[] = ['a']): Promise<Error & { code: string }> {
  const client = connect(urls, { timeout: 3, discover: false, onWarning: () => {} }) as Client;
  const ended = vi.fn();
  change(client).then(ended, ended);
  for (let seconds = 0; ended.mock.calls.length === 0 && seconds < 40; seconds++)
    await vi.advanceTimersByTimeAsync(1000);
  void client.close();
  vi.clearAllTimers();
  return ended.mock.lastCall?.[0];
}

function expectDoubt(error: Error, code: string, note: string): void {
  expect(error?.message, note).not.toMatch(/nothing was changed/i);
  if (error instanceof KeysNotChanged)
    return void expect([...error.errors.values()], note).toMatchObject([{ code }, { code }]);
  if (!(error instanceof TasksNotAdded)) return void expect(error, note).toMatchObject({ code });
  expect(error.results, note).toMatchObject(Array(2).fill({ added: undefined, error: { code } }));
}

const unknown: Script = () => new Response('', { status: 504 });

describe.each([
  ['its connection breaks', reset, ['a']],
  ['another node takes over after a 504', unknown, ['a', 'b']],
])('no refusal hides an earlier attempt if %s', (_, first, urls) => {
  test.each(Object.entries({ ...PLAIN, ...DECIDED }))('%s', async (name, change) => {
    // `keep` waits out the errors that may pass.
    for (const code of REFUSALS.filter((each) => name !== 'keep' || ERROR_CODES[each].repeat === 'no')) {
      refuseAfter(first, code);
      const error = await errorOf((client) => client.askHealth().then(() => change(client)), urls);
      expectDoubt(error, name in PLAIN ? 'unconfirmed' : 'outcome_unknown', code);
    }
  });
});

test.each(Object.entries({ ...PLAIN, ...DECIDED }))(
  'without such an attempt, %s throws the refusal',
  async (_, change) => {
    refuseAfter(() => refusal('forbidden'), 'forbidden');
    const error = await errorOf(change);
    const isOfMany = error instanceof TasksNotAdded || error instanceof KeysNotChanged;
    expect(isOfMany ? error.cause : error).toMatchObject({ code: 'forbidden' });
  },
);

test.each(['a list of creates', 'a list of deletes', 'deleteMany', 'addMany'])(
  'a 500 in %s leaves its item in doubt',
  async (name) => {
    const failed = { status: 500, code: 'internal_error' };
    refuseAfter(() => Response.json({ results: [failed, failed] }), 'storage_full');
    expectDoubt(await errorOf(DECIDED[name]), 'outcome_unknown', name);
  },
);

test.each([202, 408, 504])('a %i in putMany leaves its key unconfirmed', async (status) => {
  refuseAfter(() => Response.json({ results: [{ status }, { status }] }), 'storage_full');
  expectDoubt(await errorOf(PLAIN['putMany'], ['a', 'b']), 'unconfirmed', 'putMany');
});

test('in an outage, putMany sends only its first keys', async () => {
  refuseAfter(() => refusal('unavailable'), 'unavailable');
  const values = Array.from({ length: 600 }, (_, at) => [`k${at}`, 'v'] as const);
  const { errors } = (await errorOf((client) => client.putMany(values))) as KeysNotChanged;
  const unsent = [...errors.values()].filter(({ message }) => message.startsWith('not sent'));
  expect([errors.size, unsent.length]).toEqual([600, 344]);
});

test('a refusal of the second page does not hide that clear has cancelled tasks', async () => {
  refuseAfter(() => Response.json({ cleared: 5, next_cursor: 'c' }), 'forbidden');
  expect(await errorOf(DECIDED['clear'])).toMatchObject({
    code: 'outcome_unknown',
    message: expect.stringContaining('partly cleared'),
  });
});

test('a late put may have been stored, unless its deadline was only a guess', async () => {
  refuseAfter(() => refusal('deadline_passed'), 'key_is_lock');
  expect(await errorOf(PLAIN['put'])).toMatchObject({ code: 'key_is_lock' });
  refuseAfter(() => refusal('deadline_passed'), 'key_is_lock');
  const error = await errorOf((client) => client.askHealth().then(() => client.put('k', 'v')));
  expect(error).toMatchObject({ code: 'unconfirmed', cause: { code: 'key_is_lock' } });
});
