import { describe, expect, it } from 'vitest';
import { MAX_TIMESTAMP_MS, MAX_UPDATE_BYTES, MAX_UPDATES } from '../../../src/basics/limits.js';
import type { MembershipUpdate, NodeInfo } from '../../../src/wire/message.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import { readUpdate, readUpdates, updateBytes, updateJson } from '../../../src/wire/update-codec.js';

const MAX = Number.MAX_SAFE_INTEGER;
const node = {
  id: 'n',
  address: '::1',
  port: 9090,
  http_port: 8080,
  http_origin: 'http://[::1]:8080',
  enclave: 'e',
  x: { incarnation: 5, instance: 'ab', protocol: PROTOCOL },
};
const suspect = { k: 'suspect', id: 'n', inc: 5, by: 'b', silent: 1200 };
const heard = { k: 'heard', id: 'n', inc: 5, silent: 7 };
const left = { k: 'left', id: 'n', inc: 5 };
const removed = { k: 'removed', id: 'n', inc: 5, at: 1000, until: 2000, left: 900, by: 'b' };

const task = {
  k: 'task',
  id: 'remove-1',
  do: 'remove',
  to: 'n',
  by: 'b',
  state: 'running',
  rev: 3,
  at: 1000,
  changed: 2000,
  steps: [
    ['confirm', 'done', 'it is gone'],
    ['tell', 'running', ''],
  ],
  age: 30,
};

const info: NodeInfo = {
  id: 'n',
  address: '::1',
  port: 9090,
  httpPort: 8080,
  enclave: 'e',
  extension: { incarnation: 5, instance: 'ab', protocol: PROTOCOL },
};

describe('an update on the wire', () => {
  it.each<[object, MembershipUpdate]>([
    [
      { k: 'alive', n: { ...node, address: '[::1]' } },
      { kind: 'alive', info },
    ],
    [suspect, { kind: 'suspect', id: 'n', incarnation: 5, by: 'b', silentMs: 1200 }],
    [
      { ...suspect, k: 'dead' },
      { kind: 'dead', id: 'n', incarnation: 5, by: 'b', silentMs: 1200 },
    ],
    [heard, { kind: 'heard', id: 'n', incarnation: 5, silentMs: 7 }],
    [left, { kind: 'left', id: 'n', incarnation: 5 }],
    [
      removed,
      {
        kind: 'removed',
        tombstone: { id: 'n', incarnation: 5, removedAtMs: 1000, expiresAtMs: 2000, leftMs: 900, by: 'b' },
      },
    ],
    [
      { k: 'removed', id: 'n', inc: 5, at: 1000, until: 2000, left: 0, by: 'b' },
      {
        kind: 'removed',
        tombstone: { id: 'n', incarnation: 5, removedAtMs: 1000, expiresAtMs: 2000, leftMs: 0, by: 'b' },
      },
    ],
    [
      { k: 'removed', id: 'n', inc: 5, instance: 'ab', at: 1000, until: 2000, left: 900, by: 'b' },
      {
        kind: 'removed',
        tombstone: {
          id: 'n',
          incarnation: 5,
          instance: 'ab',
          removedAtMs: 1000,
          expiresAtMs: 2000,
          leftMs: 900,
          by: 'b',
        },
      },
    ],
    [
      task,
      {
        kind: 'task',
        operation: {
          id: 'remove-1',
          kind: 'remove',
          target: 'n',
          by: 'b',
          state: 'running',
          revision: 3,
          beganMs: 1000,
          changedMs: 2000,
          steps: [
            { name: 'confirm', state: 'done', detail: 'it is gone' },
            { name: 'tell', state: 'running', detail: '' },
          ],
        },
        ageMs: 30,
      },
    ],
  ])('round-trips %j', (json, update) => {
    expect(readUpdate(json)).toEqual(update);
    expect(JSON.stringify(updateJson(update))).toBe(JSON.stringify(json));
  });

  it('accepts incarnation 0, which upstream nodes have', () => {
    expect(readUpdate({ ...suspect, inc: 0 })).toMatchObject({ incarnation: 0 });
    expect(readUpdate({ k: 'alive', n: { ...node, x: undefined } })).toMatchObject({ kind: 'alive' });
  });

  it.each([
    null,
    'suspect',
    [],
    {},
    { ...suspect, k: ['suspect'] },
    { ...suspect, k: 'rumour' },
    { ...suspect, k: '__proto__' },
    { ...suspect, id: undefined },
    { ...suspect, id: 'i'.repeat(257) },
    { ...suspect, inc: undefined },
    { ...suspect, inc: -1 },
    { ...suspect, inc: MAX + 1 },
    { ...suspect, by: undefined },
    { ...suspect, silent: undefined },
    { ...suspect, silent: -1 },
    { ...heard, silent: null },
    { ...removed, at: -1 },
    { ...removed, until: MAX_TIMESTAMP_MS + 1 },
    { ...removed, left: undefined },
    { ...removed, by: '' },
    { ...removed, instance: 'i'.repeat(65) },
    { ...task, age: undefined },
    { ...task, state: 'skipped' },
    { ...task, steps: [['confirm', 'done']] },
    { ...task, steps: [['confirm', 'done', 'two\nlines']] },
    { ...task, steps: [['confirm', 'done', 'x'.repeat(201)]] },
    { ...task, steps: Array(13).fill(['confirm', 'done', '']) },
    { k: 'alive' },
    { k: 'alive', n: [] },
    { k: 'alive', n: { ...node, http_port: '8080' } },
    { k: 'alive', n: { ...node, x: { incarnation: 5 } } },
  ])('skips only the malformed or unknown item: %j', (entry) => {
    expect(readUpdate(entry)).toBeUndefined();
    expect(readUpdates([heard, entry, left])).toEqual([readUpdate(heard), readUpdate(left)]);
  });

  it('ignores fields added by later releases', () => {
    for (const entry of [suspect, heard, left, removed]) {
      expect(readUpdate({ ...entry, later: { than: 'this' } })).toEqual(readUpdate(entry));
    }
  });

  it('reads at most MAX_UPDATES items', () => {
    const entries = Array.from({ length: MAX_UPDATES + 1 }, (_, inc) => ({ ...left, inc }));
    expect(readUpdates(entries)).toEqual(entries.slice(0, MAX_UPDATES).map(readUpdate));
  });

  it('stays within the size limit even with maximal JSON escaping', () => {
    const quotes = '"'.repeat(256);
    const host = ['a'.repeat(63), 'b'.repeat(63), 'c'.repeat(63), 'd'.repeat(61)].join('.');
    const extension = { incarnation: MAX, instance: '"'.repeat(64), protocol: MAX };
    const largest: readonly MembershipUpdate[] = [
      {
        kind: 'alive',
        info: { id: quotes, address: host, port: 65_535, httpPort: 65_535, enclave: quotes, extension },
      },
      { kind: 'suspect', id: quotes, incarnation: MAX, by: quotes, silentMs: MAX },
      {
        kind: 'removed',
        tombstone: {
          id: quotes,
          incarnation: MAX,
          instance: extension.instance,
          removedAtMs: MAX_TIMESTAMP_MS,
          expiresAtMs: MAX_TIMESTAMP_MS,
          leftMs: MAX_TIMESTAMP_MS,
          by: quotes,
        },
      },
    ];
    for (const update of largest) {
      expect(readUpdate(updateJson(update))).toEqual(update);
      expect(updateBytes(update)).toBe(JSON.stringify(updateJson(update)).length);
      expect(updateBytes(update)).toBeLessThanOrEqual(MAX_UPDATE_BYTES - 8);
    }
  });
});
