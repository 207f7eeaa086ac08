import { describe, expect, test } from 'vitest';
import { stateBefore } from '../../../../src/consensus/deciding/key-state.js';
import type { Decided, Told } from '../../../../src/wire/votes.js';

function valueAt(ms: number, replaced?: Decided): Decided {
  const former = replaced ? [replaced.version, ...replaced.former] : [];
  return { version: { ms, logical: 0, origin: 'a' }, former, ttlSeconds: 60, expiresAtMs: 60_000, untilMs: 60_000 };
}

function voteFor(decided: Decided, ballotMs = decided.version.ms, held?: Decided): Told {
  return { kind: 'told', accepted: { ms: ballotMs, logical: 0, origin: 'a' }, decided, held };
}

const NO_VOTE: Told = { kind: 'told' };
const old = valueAt(10);
const oversized = valueAt(20, old);

describe('the state before a value', () => {
  test('is the value that it replaces, if half of the voters have nothing later', () => {
    expect(stateBefore(oversized, [voteFor(oversized), voteFor(old)], 2)?.newest).toEqual(old);
    expect(stateBefore(oversized, [voteFor(oversized), voteFor(old), NO_VOTE], 4)?.newest).toEqual(old);
  });

  test('drops the values that build on it', () => {
    expect(stateBefore(oversized, [voteFor(valueAt(30, oversized)), voteFor(old)], 2)?.newest).toEqual(old);
  });

  test('may come from the store of a voter that has accepted it', () => {
    expect(stateBefore(oversized, [voteFor(oversized, 20, old), NO_VOTE], 2)?.newest?.version).toEqual(old.version);
  });

  test('is empty for the first value of a key', () => {
    const first = valueAt(20);
    expect(stateBefore(first, [voteFor(first), NO_VOTE], 2)).toMatchObject({ newest: undefined });
  });

  test('is unknown if the value may have a majority', () => {
    expect(stateBefore(oversized, [voteFor(oversized), voteFor(old)], 3)).toBeUndefined();
    expect(stateBefore(oversized, [voteFor(oversized), voteFor(oversized), voteFor(old)], 4)).toBeUndefined();
  });

  test('is unknown if a later ballot may have a majority', () => {
    expect(stateBefore(oversized, [voteFor(oversized, 40), voteFor(old, 30)], 2)).toBeUndefined();
  });

  test('is unknown if no answer shows the value that it replaces', () => {
    expect(stateBefore(oversized, [voteFor(oversized), NO_VOTE], 2)).toBeUndefined();
    expect(stateBefore(oversized, [voteFor(oversized), voteFor(valueAt(5))], 2)).toBeUndefined();
  });
});
