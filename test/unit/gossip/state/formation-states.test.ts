import { expect, test } from 'vitest';
import {
  FORMATION_EVENTS,
  FORMATION_STATES,
  type FormationState,
  formationTransition,
  isSettled,
} from '../../../../src/gossip/state/formation-states.js';

const STARTING = { arrived: 'member, settle', started: 'provisional, settle', undialable: 'unattached, attach' };

/** The expected next state and action for each event. Events without an effect are left out. */
const EFFECTS: Readonly<Record<FormationState, Readonly<Record<string, string>>>> = {
  seeking: { ...STARTING, recalled: 'returning' },
  returning: STARTING,
  provisional: {
    confirmed: 'member',
    switched: 'member, catch-up',
    'found-enclave': 'provisional, catch-up',
    undialable: 'transient, attach',
  },
  member: { 'majority-lost': 'minority', 'found-enclave': 'member, catch-up', undialable: 'transient, attach' },
  minority: {
    'majority-regained': 'member',
    switched: 'minority, catch-up',
    'found-enclave': 'minority, catch-up',
    undialable: 'transient, attach',
  },
  unattached: { attached: 'transient, settle', dialable: 'seeking, rejoin' },
  transient: { dialable: 'seeking, rejoin' },
};

const TRANSITIONS = FORMATION_STATES.flatMap((from) =>
  FORMATION_EVENTS.map((event) => ({ from, event, ...formationTransition(from, event) })),
);

test.each(FORMATION_STATES)('%s reacts to the listed events and ignores the rest', (state) => {
  const effects = TRANSITIONS.filter(({ from, to, action }) => from === state && (to !== from || action !== undefined));
  const found = effects.map(({ event, to, action }) => [event, action === undefined ? to : `${to}, ${action}`]);
  expect(Object.fromEntries(found)).toEqual(EFFECTS[state]);
});

test('a node is unsettled only while it looks for its cluster or its first parent', () => {
  expect(FORMATION_STATES.filter((state) => !isSettled(state))).toEqual(['seeking', 'returning', 'unattached']);
});

test('a settled node becomes unsettled only if it was attached and can now be a member', () => {
  const unsettling = TRANSITIONS.filter(({ from, to }) => isSettled(from) && !isSettled(to));
  expect(unsettling.map(({ from, event }) => [from, event])).toEqual([['transient', 'dialable']]);
});

test('the settle action runs exactly when a node becomes settled', () => {
  const settling = TRANSITIONS.filter(({ from, to }) => !isSettled(from) && isSettled(to));
  expect(TRANSITIONS.filter(({ action }) => action === 'settle')).toEqual(settling);
});
