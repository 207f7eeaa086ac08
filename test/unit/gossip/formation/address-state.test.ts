import { expect, test } from 'vitest';
import {
  type AddressEvent,
  type AddressState,
  nextAddressState,
} from '../../../../src/gossip/formation/address-state.js';

const working: AddressState = { name: 'working' };
const gone: AddressState = { name: 'gone' };
const failing: AddressState = { name: 'failing', sinceMs: 10, works: undefined, isGone: false };
const goneAndFailing: AddressState = { ...failing, isGone: true };

const left: AddressEvent = { kind: 'left-interfaces' };
const found: AddressEvent = { kind: 'found-on-interfaces' };
const failed: AddressEvent = { kind: 'check-failed', askedMs: 20, works: 'public.test' };
const reached: AddressEvent = { kind: 'reached' };

test.each<[AddressState, AddressEvent, AddressState]>([
  [working, left, gone],
  [working, found, working],
  [working, failed, { name: 'failing', sinceMs: 20, works: 'public.test', isGone: false }],
  [gone, left, gone],
  [gone, found, working],
  [gone, failed, { name: 'failing', sinceMs: 20, works: 'public.test', isGone: true }],
  [gone, reached, working],
  [failing, left, goneAndFailing],
  [failing, failed, { name: 'failing', sinceMs: 10, works: 'public.test', isGone: false }],
  [failing, reached, working],
  [goneAndFailing, found, failing],
  [goneAndFailing, reached, working],
])('%j, on %j', (state, event, next) => {
  expect(nextAddressState(state, event)).toEqual(next);
});
