import { expect, it, test } from 'vitest';
import { Consents } from '../../../../src/operations/healing/healer.js';
import { handedOver, holdersOf } from '../../../../src/operations/healing/managers.js';

const heldSlot = { group: 'managers', size: 3, slot: 2, since: 1000 };
const manager = (nodeId, held) => ({ nodeId, address: { host: '127.0.0.1', port: 1 }, heldSlot: held });
const holderOf = (...managers) => holdersOf(managers).get(2)?.nodeId;

test('the new holder wins a handed-over slot, even while the old holder still claims it', () => {
  expect(holderOf(manager('a', heldSlot), manager('b', handedOver(heldSlot)))).toBe('b');
  expect(holderOf(manager('b', handedOver(heldSlot)), manager('a', heldSlot))).toBe('b');
});

test('a manager that takes its slot back wins, even while the other manager still claims it', () => {
  const back = handedOver(handedOver(heldSlot));
  expect(holderOf(manager('a', back), manager('b', handedOver(heldSlot)))).toBe('a');
});

const COOL_DOWN_MS = 20_000;

it('consents once per slot in each cool-down period, and never right after starting', () => {
  let nowMs = 5000;
  const consents = new Consents({ monotonicMs: () => nowMs }, COOL_DOWN_MS);
  expect(consents.give(1)).toBe(false);
  nowMs += COOL_DOWN_MS - 1;
  expect(consents.give(1)).toBe(false);
  nowMs += 1;
  expect([consents.give(1), consents.give(1), consents.give(2)]).toEqual([true, false, true]);
  nowMs += COOL_DOWN_MS;
  expect(consents.give(1)).toBe(true);
});
