import { beforeEach, describe, expect, test, vi } from 'vitest';
import { ClientRunner } from '../../../src/cli/mcp/client-runner.js';
import { createClient } from '../../../src/client/create-client.js';
import type { Contact } from '../../../src/mcp/contact.js';
import { waiterOf } from '../../../src/mcp/lock-ids.js';
import { runOnNode } from '../../../src/mcp/node-runner.js';
import type { ToolCall } from '../../../src/mcp/tool-call.js';
import { TOOLS } from '../../../src/mcp/tools.js';
import { answerWith, useScriptedFetch } from '../client/scripted-fetch.js';

useScriptedFetch();
beforeEach(() => void vi.useFakeTimers());

const CUT_OFF = { 'retry-after': '1', 'x-repram-cut-off': 'true' };
const member = { needsParent: false, isWeak: false, outage: { kind: 'no-majority', sinceMs: 0, why: 'no majority' } };

describe.each(
  Object.entries({
    'a client': (call: ToolCall) => new ClientRunner(call.context.notes).run(call),
    'a member': (call: ToolCall) => runOnNode(member as Contact, call),
  }),
)('without a majority, %s', (_, run) => {
  function start(name: string, args: Record<string, unknown>, outageMs: number) {
    const endMs = performance.now() + outageMs;
    answerWith(({ path }) => {
      if (performance.now() >= endMs) return new Response(null, { status: 404 });
      return new Response('{}', { status: path === '/v1/health' ? 200 : 503, headers: CUT_OFF });
    });
    const tool = TOOLS[name];
    const ended = vi.fn();
    const context = { notes: createClient('a'), signal: new AbortController().signal };
    run({ name, tool, args: tool.check(args), context }).then(ended, ({ code }) => ended(code));
    return (ms: number) => vi.advanceTimersByTimeAsync(ms).then(() => ended.mock.lastCall?.[0]);
  }

  test.each([
    ['repram_retrieve', { key: 'k' }, 0],
    ['repram_queue_stats', { queue: 'q' }, 0],
    ['repram_wait', { prefix: 'p', timeout_seconds: 10 }, 10_000],
  ])('fails %s soon after its wait', async (name, args, waitMs) => {
    const resultAfter = start(name, args, Number.POSITIVE_INFINITY);
    expect([await resultAfter(waitMs + 2000), await resultAfter(1500)]).toEqual([undefined, 'unavailable']);
  });

  test('fails a lock soon after its wait, even if it first has to renew', async () => {
    const args = { key: 'k', lock_id: waiterOf(undefined).id, timeout_seconds: 1 };
    const resultAfter = start('repram_lock', args, Number.POSITIVE_INFINITY);
    expect([await resultAfter(3000), await resultAfter(1500)]).toEqual([undefined, 'outcome_unknown']);
  });

  test('reads through a short outage', async () => {
    expect(await start('repram_exists', { key: 'k' }, 1500)(2500)).toMatchObject({ exists: false });
  });
});

test.each([
  ['has a parent', {}, [202, 201]],
  ['has an upstream parent', { isWeak: true, excusesPending: false }, [202, 201]],
  ['cannot promise confirmed writes', { isWeak: true, excusesPending: true }, [202]],
  ['is offline', { outage: { kind: 'offline', sinceMs: 0, why: 'offline' } }, [202]],
])('a store repeats an unconfirmed note only if it must: its node %s', async (_, state, expected) => {
  const statuses: number[] = [];
  answerWith(() => {
    statuses.push(statuses.length === 0 ? 202 : 201);
    return new Response(null, { status: statuses.at(-1), headers: { 'x-original-ttl': '300' } });
  });
  const contact = { needsParent: true, isWeak: false, checkParent() {}, ...state };
  const tool = TOOLS['repram_store'];
  const context = { notes: createClient('a'), signal: new AbortController().signal };
  const call = { name: 'repram_store', tool, args: tool.check({ key: 'k', data: 'v' }), context };
  const { quorum = true } = Object(await runOnNode(contact as Contact, call, true));
  expect([quorum, statuses]).toEqual([expected.includes(201), expected]);
});

test('a slow read gets its whole patience from the start of an outage', async () => {
  answerWith(({ path }) => new Response('{}', { status: path === '/v1/health' ? 200 : 503, headers: CUT_OFF }));
  const contact = { ...member, outage: undefined } as Contact;
  const tool = TOOLS['repram_exists'];
  const ended = vi.fn();
  const context = { notes: createClient('a'), signal: new AbortController().signal };
  runOnNode(contact, { name: 'repram_exists', tool, args: tool.check({ key: 'k' }), context }).catch(ended);
  await vi.advanceTimersByTimeAsync(5000);
  Object.assign(contact, member);
  const failuresAfter = (ms: number) => vi.advanceTimersByTimeAsync(ms).then(() => ended.mock.calls.length);
  expect([await failuresAfter(2000), await failuresAfter(1500)]).toEqual([0, 1]);
});
