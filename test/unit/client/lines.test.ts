import { expect, test, vi } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { connect } from '../../../src/client/index.js';
import {
  answerCallsWith,
  answerWith,
  asked,
  type FetchCall,
  hang,
  type Script,
  useScriptedFetch,
} from './scripted-fetch.js';

useScriptedFetch();

const parameter = ({ path }: FetchCall, name: string) => new URL(path, 'http://a').searchParams.get(name);
const calls = (part: string) => asked.filter(({ path }) => path.includes(part));
const sent = (part: string, name: string) => calls(part).map((call) => parameter(call, name));
const after = (ms: number, json: object): Promise<Response> =>
  new Promise((resolve) => setTimeout(() => resolve(Response.json(json)), ms));
const GRANT = { etag: '"1"', 'x-fencing-number': '1', 'x-original-ttl': '15' };

/** The key is free, but others wait for it. */
function clientInLine(turn: Script): Client {
  answerWith((call) => {
    if (call.path.includes('/turn'))
      return parameter(call, 'wait') === '0ms' ? Response.json({ turn: false }) : turn(call);
    if (call.method === 'PUT')
      return new Response(null, { status: parameter(call, 'in_line') ? 412 : 201, headers: GRANT });
    return new Response(null, { status: call.path.includes('/health') ? 200 : 404 });
  });
  return connect('http://a') as Client;
}

test('claims join the line one after another, with the time of their call', async () => {
  const repram = clientInLine(() => after(100, { turn: true }));
  const [first] = await Promise.all([
    repram.claimUnrenewed('k'),
    repram.claimUnrenewed('k'),
    vi.advanceTimersByTimeAsync(20_000),
  ]);
  expect(first).toEqual({ key: 'k', version: '"1"', fence: 1, ttl: 15, expiresIn: 0 });
  expect(sent('/turn', 'waited')).toEqual(['0ms', '100ms']);
  expect(sent('ttl=', 'in_line')).toEqual(['true', null, null]);
});

test('a claim without a wait ignores the line', async () => {
  expect(await clientInLine(hang).claimUnrenewed('k', { wait: 0 })).toBeDefined();
});

test('an aborted claim leaves the line', async () => {
  const stop = new AbortController();
  const claiming = clientInLine(hang).claim('k', { signal: stop.signal });
  await vi.advanceTimersByTimeAsync(10);
  stop.abort('enough');
  await expect(claiming).rejects.toBe('enough');
  expect([sent('/turn', 'wait'), new Set(sent('/turn', 'request_id')).size]).toEqual([['20000ms', '0ms'], 1]);
});

test.each([400, 403, 404, 405, 503])('a claim does without a line that answers %i', async (status) => {
  const repram = clientInLine(() => new Response('no', { status }));
  const [claim] = await Promise.all([repram.claimUnrenewed('k'), vi.advanceTimersByTimeAsync(100)]);
  expect(claim).toBeDefined();
});

const taken = (more: boolean) => ({
  task: { id: 'a', attempts: 1, fence: 1, value: 'x', lease: 30, waited_ms: 0 },
  more,
});

test('idle slots share one take, and fill by doubling', async () => {
  answerCallsWith(() => after(10, taken(true)));
  const fn = vi.fn(() => new Promise(() => {}));
  void connect('http://a').queue('jobs').work(fn, { concurrency: 6 });
  await vi.advanceTimersByTimeAsync(100);
  expect(calls('/take').map(({ ms }) => ms)).toEqual([0, 10, 10, 20, 20, 20]);
  expect(sent('/take', 'wait').filter((wait) => wait !== '0ms')).toHaveLength(2);
  expect(fn).toHaveBeenCalledTimes(6);
});

test.each([
  ['brings it', 200, taken(false), []],
  ["doesn't know", 200, {}, ['take']],
  ['rejects its lease', 400, {}, ['take']],
  ['times out', 504, {}, ['take']],
  ['has ended the lease', 409, {}, ['release']],
])('the task that done asks for is never left behind if the node %s', async (_, status, json, expected) => {
  answerWith((call) =>
    parameter(call, 'next')
      ? Response.json({ done: true, ...json }, { status })
      : Response.json(call.path.includes('/take') ? taken(true) : { done: true }),
  );
  const stop = new AbortController();
  let runs = 0;
  const working = connect('http://a')
    .queue('jobs')
    .work(() => ++runs === 2 && stop.abort(), { signal: stop.signal, onError() {} });
  await vi.advanceTimersByTimeAsync(1000);
  await working;
  expect(calls('next=')).toHaveLength(1);
  expect(
    calls(`lease_id=${sent('next=', 'next')}`).flatMap(({ path }) => /take|release/.exec(path)?.[0] ?? []),
  ).toEqual(expected);
});
