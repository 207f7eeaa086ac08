import type { ServerResponse } from 'node:http';
import { beforeEach, describe, expect, test } from 'vitest';
import { AnswerWriter, UnreadAnswers, UnreadBudget, type UnreadShare } from '../../../../src/network/http/answers.js';
import { FULL_BUDGETS } from '../../../../src/ports/budgets.js';
import { MemoryStore } from '../../../../src/store/memory-store.js';
import { entry } from '../../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { fakeRequest, fakeResponse } from './exchange.js';

describe('unread budget', () => {
  const TENTH = Math.floor(FULL_BUDGETS.unread / 10);

  /** `open` starts a response that takes a tenth of the budget. `displaced` collects the names of evicted responses. */
  function budgetOfTenths() {
    const budget = new UnreadBudget(FULL_BUDGETS.unread);
    const displaced: string[] = [];
    const open = (name: string, address = name): UnreadShare => budget.open(address, TENTH, () => displaced.push(name));
    return { budget, displaced, open };
  }

  test('always admits a response, evicting the least recently read one', () => {
    const { budget, displaced, open } = budgetOfTenths();
    const shares = Array.from({ length: 10 }, (_, i) => open(`a${i}`));
    shares[0]?.progressed();
    expect(displaced).toEqual([]);
    open('b');
    open('c');
    expect(displaced).toEqual(['a1', 'a2']);
    expect(budget.heldBytes).toBe(10 * TENTH);
    for (const share of [...shares, ...shares]) share.release();
    expect([budget.heldBytes, budget.addresses]).toEqual([2 * TENTH, 2]);
  });

  test('evicts first from an address that uses more than half the budget', () => {
    const { displaced, open } = budgetOfTenths();
    for (let i = 0; i < 4; i++) open(`patient${i}`);
    for (let i = 0; i < 20; i++) open(`greedy${i}`, 'greedy');
    expect(displaced).toEqual(Array.from({ length: 14 }, (_, i) => `greedy${i}`));
  });

  test('counts a value only after the store releases it, and only once for all its readers', () => {
    const budget = new UnreadBudget(FULL_BUDGETS.unread);
    const value = new ArrayBuffer(1000);
    const other = new ArrayBuffer(10);
    const shares = ['a', 'b'].map((address) => budget.openStored(address, value, () => undefined));
    budget.openStored('c', other, () => undefined).release();
    expect([budget.heldBytes, budget.readsStored]).toEqual([0, true]);
    budget.releasedByStore(value);
    budget.releasedByStore(other);
    expect([budget.heldBytes, budget.readsStored]).toEqual([1000, false]);
    shares[0]?.release();
    expect(budget.heldBytes).toBe(1000);
    shares[1]?.release();
    expect([budget.heldBytes, budget.addresses]).toEqual([0, 0]);
  });

  test('stops tracking a stored value when its last reader finishes', () => {
    const budget = new UnreadBudget(FULL_BUDGETS.unread);
    const value = new ArrayBuffer(1000);
    const shares = ['a', 'b'].map((address) => budget.openStored(address, value, () => undefined));
    for (const share of shares) {
      expect(budget.readsStored).toBe(true);
      share.release();
    }
    budget.releasedByStore(value);
    expect([budget.heldBytes, budget.readsStored]).toEqual([0, false]);
  });

  test('closes all readers of an evicted value', () => {
    const { budget, displaced, open } = budgetOfTenths();
    const value = new ArrayBuffer(TENTH);
    for (const name of ['x', 'y']) budget.openStored(name, value, () => displaced.push(name));
    budget.releasedByStore(value);
    for (let i = 0; i < 10; i++) open(`a${i}`);
    expect(displaced).toEqual(['x', 'y']);
  });
});

describe('unread responses', () => {
  let metrics: ReadableMetrics;
  let clock: VirtualClock;
  let unread: UnreadAnswers;
  beforeEach(() => {
    metrics = new ReadableMetrics();
    clock = new VirtualClock();
    unread = new UnreadAnswers({ clock, metrics }, { trustProxy: false });
  });

  const held = () => metrics.value('repram_answers_held_bytes');

  /** A response without a connection, so nothing written to it is ever read. */
  function answerOf(bytes: number): ServerResponse {
    const res = fakeResponse(fakeRequest());
    res.writeHead(200, { 'Content-Length': bytes });
    if (bytes > 0) res.end(Buffer.alloc(bytes));
    return res;
  }

  test('to clients never evict responses to peers', () => {
    const ofPeer = answerOf(1000);
    const ofClient = answerOf(0);
    unread.count(ofPeer, 'peers');
    unread.follow(ofClient, FULL_BUDGETS.unread);
    unread.follow(answerOf(0), FULL_BUDGETS.unread);
    expect([ofPeer.req.socket.destroyed, ofClient.req.socket.destroyed]).toEqual([false, true]);
    expect(metrics.value('repram_answers_displaced_total')).toBe(1);
  });

  test('count from the moment the store releases the value', () => {
    const value = entry(clock.nowMs(), { key: 'k', bytes: new Uint8Array(5000) });
    unread.follow(answerOf(0), value.bytes.buffer);
    expect(held()).toBe(0);
    unread.releasedByStore(value);
    expect(held()).toBe(5000);
  });

  test("count only a short value's own bytes, not the buffer it shares with others", () => {
    const store = new MemoryStore({ clock, metrics, log: new RecordingLog() }, { maxBytes: 0 });
    store.onRelease((released) => unread.releasedByStore(released));
    for (const key of ['k', 'other']) store.put(entry(clock.nowMs(), { key, bytes: new Uint8Array(1000) }));
    const answers = new AnswerWriter({ clock }, unread);
    answers.endWithValue(answerOf(0), store.get('k')?.bytes ?? new Uint8Array(0), true);
    store.put(entry(clock.nowMs(), { key: 'other', bytes: new Uint8Array(10) }));
    expect(held()).toBe(1000);
  });
});
