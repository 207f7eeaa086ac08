import { expect, test } from 'vitest';
import {
  type Belonging,
  FIRST_BELONGING,
  type FormationEvent,
  type FormationState,
  formationTransition,
  isSettled,
  nextBelonging,
} from '../../../../src/gossip/state/formation-states.js';
import { FORMATION_STATES } from '../../../support/formation.js';

const FORMATION_EVENTS = Object.keys({
  recalled: 0,
  arrived: 0,
  started: 0,
  confirmed: 0,
  switched: 0,
  'found-enclave': 0,
  'majority-lost': 0,
  'majority-regained': 0,
  undialable: 0,
  dialable: 0,
  attached: 0,
  admitted: 0,
  'came-first': 0,
  'met-seeker': 0,
  verified: 0,
} satisfies Record<FormationEvent, 0>) as FormationEvent[];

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

/** Names the state, and then the facts that hold in it. */
function describe({ name, history, ...facts }: Belonging): string {
  const held = Object.entries({ ...facts, ...history }).filter(([, holds]) => holds);
  return [name, ...held.map(([fact]) => fact)].join(' ');
}

test.each([
  // events, the resulting state, the actions
  ['', 'seeking', ''],
  ['admitted', 'seeking hasMetCluster', ''],
  ['came-first admitted recalled', 'returning hasMetCluster cameFirst', ''],
  ['came-first started', 'provisional hasMetCluster', 'settle'],
  ['came-first undialable dialable', 'seeking', 'attach rejoin'],
  ['arrived came-first undialable dialable', 'seeking hasMetCluster', 'settle attach rejoin'],
  ['undialable attached', 'transient', 'attach settle'],
  ['undialable admitted attached', 'transient hasMetCluster', 'attach settle'],
  ['started undialable attached', 'transient hasMetCluster wasProvisional', 'settle attach'],
  ['started confirmed undialable', 'transient hasMetCluster', 'settle attach'],
  ['started undialable dialable undialable attached', 'transient hasMetCluster', 'settle attach rejoin attach settle'],
  ['started found-enclave found-enclave', 'provisional hasMetCluster hasMetEnclave', 'settle catch-up'],
  ['started met-seeker found-enclave', 'provisional hasMetCluster hasMetEnclave', 'settle'],
  ['found-enclave arrived found-enclave', 'member hasMetCluster hasMetEnclave', 'settle'],
  ['started switched', 'member hasMetCluster hasJustSwitched', 'settle catch-up'],
  ['started switched verified', 'member hasMetCluster', 'settle catch-up'],
  ['switched arrived majority-lost', 'minority hasMetCluster hasJustSwitched', 'settle'],
  ['started undialable dialable', 'seeking hasMetCluster', 'settle attach rejoin'],
])('the events "%s" lead to %s', (events, state, actions) => {
  let now = FIRST_BELONGING;
  const taken: string[] = [];
  for (const event of events.split(' ').filter(Boolean)) {
    const { to, action } = nextBelonging(now, event as FormationEvent);
    now = to;
    if (action !== undefined) taken.push(action);
  }
  expect([describe(now), taken.join(' ')]).toEqual([state, actions]);
});
