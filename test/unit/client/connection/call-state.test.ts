import { expect, test } from 'vitest';
import { type CallStep, type In, nextCall, startCall } from '../../../../src/client/connection/call-state.js';
import type { NodeRequest } from '../../../../src/client/connection/node-request.js';
import type { Fault } from '../../../../src/client/connection/retry-policy.js';
import { routeOf } from '../../../../src/client/connection/route.js';
import type { ClientAnswer } from '../../../../src/client/entry.js';
import { Busy, OutcomeUnknown, Refused } from '../../../../src/client/errors.js';
import { OPERATIONS } from '../../../../src/contract/session-format.js';

const URLS = ['a', 'b'];
const TIMEOUT_MS = 3000;
const DEADLINE = { fromMs: 0, untilMs: 900, text: '0-900', startMs: 0, sentMs: 0, endMs: 900 };

const GET: NodeRequest = { type: 'read', method: 'GET', path: '', value: { key: 'k' } };
const PUT: NodeRequest = { ...GET, type: 'put', method: 'PUT' };
const CREATE: NodeRequest = { ...PUT, type: 'conditional', value: { key: 'k', condition: '*' } };
const ADD: NodeRequest = {
  type: 'job',
  method: 'POST',
  path: '',
  job: { operation: OPERATIONS.ADD, subject: 'q', query: () => '' },
};
const LIST: NodeRequest = {
  type: 'list',
  method: 'POST',
  path: '',
  list: { hasPuts: false },
  requestId: 'r',
  isLocal: false,
};

type Event = Parameters<typeof nextCall<In<'waiting' | 'checking' | 'sending' | 'recovering'>>>[1];

const due = (facts = {}): Event => ({
  ...{ kind: 'due', isKnown: true, isInProcess: false, addAgeMs: 0, isRisky: false, isAccepted: () => true },
  ...facts,
});
const fault = (fault: Fault, error = new Error(fault), mayHaveHappened = false): Event => ({
  kind: 'failed',
  failure: { fault, error, mayHaveHappened },
  attempt: { startMs: 0, ms: 20_000, deadline: DEADLINE, addAge: undefined },
  wasHeard: true,
  isCutOff: false,
});
const lost = (kind: Fault = 'silent') => fault(kind, undefined, true);
const DUE = due();
const PASSED = { kind: 'passed' } as const;
const PAUSED = { kind: 'paused' } as const;
const ANSWERED: Event = { kind: 'answered', answer: { status: 200 } as ClientAnswer };
const RECOVERED: Event = { kind: 'recovered', readyMs: 0, order: URLS };
const BUSY = fault('busy', new Busy('busy', 429, 500));
const NO_ROOM = fault('refused', new Refused('no room', 507, 'no_room_for_result'));

/** A number among the events sets the time. */
function run(request: NodeRequest, events: readonly (Event | number)[], comesBack = true): CallStep {
  const terms = { urls: URLS, timeoutMs: TIMEOUT_MS, comesBack };
  let step: CallStep = { state: startCall(terms, request, routeOf(URLS), TIMEOUT_MS) };
  let nowMs: number = 0;
  for (const event of events) {
    if (typeof event === 'number') nowMs = event;
    else step = nextCall(step.state as In<'waiting' | 'checking' | 'sending' | 'recovering'>, event, nowMs);
  }
  return step;
}

/** The phase, the nodes that are left, what the failed attempts may have done, and the effects. */
function summaryOf({ state, effects = [] }: CallStep): string {
  const urls = 'turn' in state ? [state.turn, ...state.others.turns].map(({ url }) => url) : [];
  const { kind } = state.call.outcome;
  return [state.phase, urls.join(''), kind !== 'none' && kind, ...effects.map(({ kind }) => kind)]
    .filter(Boolean)
    .join(' ');
}

const IN_DOUBT = [DUE, lost(), RECOVERED];
const UNREACHED = [DUE, fault('unsent'), RECOVERED];
const UNKNOWN = { error: expect.any(OutcomeUnknown) };

// biome-ignore format: one row per case
test.each<[string, NodeRequest, (Event | number)[], string, object?]>([
  ['starts with the first node', GET, [], 'waiting ab'],
  ['sends a read at once', GET, [due({ isKnown: false })], 'sending ab', { hasId: false }],
  ['gives a change an id', CREATE, [DUE], 'sending ab', { hasId: true }],
  ['checks an unknown node before a change', CREATE, [due({ isKnown: false })], 'checking ab', { needsHealth: true }],
  ['checks before a risky call', PUT, [due({ isRisky: true })], 'checking ab', { needsHealth: true }],
  ['checks no node in its process', PUT, [due({ isRisky: true, isInProcess: true })], 'sending ab'],
  ['renews without a check', { ...CREATE, isRenewal: true }, [due({ isKnown: false })], 'sending ab'],
  ['checks the cluster of a new node', GET, [due({ isAccepted: () => false })], 'checking ab', { needsHealth: false }],
  ['notes a passed check', PUT, [due({ isRisky: true }), PASSED], 'checked ab'],
  ['checks only once', PUT, [due({ isRisky: true }), PASSED, due({ isRisky: true, isAccepted: () => false })], 'sending ab'],
  ['checks again after a fault', PUT, [due({ isRisky: true }), PASSED, DUE, fault('closed'), RECOVERED], 'waiting ab'],
  ['leaves a node that fails its check', PUT, [due({ isRisky: true }), fault('unsent'), RECOVERED], 'waiting b'],
  ['ends with an answer', GET, [DUE, ANSWERED], 'answered', { url: 'a' }],
  ['reads again after a pause', { ...GET, untilMs: 9 }, [DUE, 8000, PAUSED], 'waiting ab', { call: { endMs: 11_000, rereads: 1, request: { untilMs: undefined } } }],
  ['runs out of nodes', GET, [...UNREACHED, ...UNREACHED], 'exhausted'],
  ['starts its first attempt however late', GET, [5000, DUE], 'sending ab'],
  ['starts no retry after the timeout', GET, [...UNREACHED, 5000, DUE], 'exhausted'],
  ["doesn't count a long poll's wait", { ...GET, untilMs: 9 }, [DUE, 5000, fault('closed'), RECOVERED], 'waiting ab', { call: { endMs: 8000 } }],
  ['comes back to a busy node', GET, [DUE, BUSY, RECOVERED], 'waiting ba', { others: { turns: [{ atMs: 500 }] } }],
  ["follows the client's order", CREATE, [DUE, lost(), { ...RECOVERED, order: ['b', 'a'] }], 'waiting ba unknown'],
  ['gives up if all nodes are silent', GET, [DUE, fault('all-silent'), RECOVERED], 'exhausted', { silent: [{ url: 'b' }] }],
  ['ends with a refusal', GET, [DUE, fault('refused'), RECOVERED], 'failed', { error: { message: 'refused' } }],
  ['notes a denial', GET, [DUE, fault('denied')], 'recovering ab note-denial'],
  ['remembers a denial', GET, [DUE, fault('denied'), RECOVERED, DUE, fault('unsent')], 'recovering b', { call: { setback: 'denial' } }],
  ['notes a missed deadline', PUT, [DUE, fault('late')], 'recovering ab note-miss'],
  ['remembers a lost write', PUT, [DUE, lost()], 'recovering ab unconfirmed remember-write avoid wait-out'],
  ["doesn't avoid a node that it asks again", PUT, [DUE, lost('closed')], 'recovering ab unconfirmed remember-write wait-out'],
  ['waits out a lost change', CREATE, [DUE, lost()], 'recovering ab unknown avoid wait-out'],
  ["doesn't wait out a guarded change", { ...CREATE, isGuarded: true }, [DUE, lost()], 'recovering ab unknown avoid'],
  ['returns to failed nodes in doubt', CREATE, [...UNREACHED, DUE, lost()], 'recovering ba unknown avoid wait-out'],
  ['gets time to settle a doubt', ADD, [DUE, lost()], 'recovering ab unknown avoid wait-out', { call: { endMs: 3900 } }],
  ['sends the repeat in doubt', { ...CREATE, repeat: () => CREATE }, IN_DOUBT, 'waiting ab unknown', { call: { request: expect.toSatisfy((it) => it === CREATE) } }],
  ['settles a doubt by its id', CREATE, [...IN_DOUBT, DUE, ANSWERED], 'answered unknown', { answer: expect.not.objectContaining({ doubt: UNKNOWN.error }) }],
  ['passes a doubt on without an id', ADD, [...IN_DOUBT, DUE, ANSWERED], 'answered unknown', { answer: { doubt: UNKNOWN.error } }],
  ['skips a node once an add is too old', ADD, [...IN_DOUBT, due({ addAgeMs: 55_000 })], 'waiting b unknown'],
  ['prefers a doubt to a refusal', CREATE, [...IN_DOUBT, DUE, fault('refused'), RECOVERED], 'failed unknown', UNKNOWN],
  ['prefers a doubt to the timeout', CREATE, [...IN_DOUBT, 5000, DUE], 'failed unknown', UNKNOWN],
  ['reports an error that outweighs a doubt', ADD, [...IN_DOUBT, DUE, NO_ROOM], 'failed unknown', { error: { message: 'no room' } }],
  ['ends a list at its first doubt', LIST, IN_DOUBT, 'failed unknown', UNKNOWN],
  ['takes over an earlier doubt', { ...CREATE, earlier: { cause: new Error(), age: () => 0 } }, [], 'waiting ab unknown'],
])('a call %s', (_, request, events, summary, details = {}) => {
  const step = run(request, events);
  expect(summaryOf(step)).toBe(summary);
  expect(step.state).toMatchObject(details);
});

test("a call with an answer to fall back on doesn't come back to a busy node", () => {
  expect(summaryOf(run(GET, [DUE, BUSY, RECOVERED], false))).toBe('waiting b');
});
