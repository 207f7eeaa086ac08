import { expect, test } from 'vitest';
import { type LifeEvent, nextPhase, type Phase } from '../../../src/cluster/phases.js';

const EFFECTS: Record<LifeEvent, string[]> = {
  start: ['start-parts'],
  attach: ['call-parent', 'stop-member-parts', 'resign'],
  rejoin: ['call-replicas', 'start-parts', 'come-back'],
  removal: ['hand-off'],
  'handed-off': ['stop-member-parts', 'report-handed-off'],
  stop: ['stop-member-parts', 'stop-watchers'],
};

const IGNORED = undefined;

/** One column for each event, in the order of `EFFECTS`. */
const NEXT: Record<Phase, (Phase | undefined)[]> = {
  new: ['member', 'attached', IGNORED, 'handing-off', IGNORED, 'stopped'],
  member: [IGNORED, 'attached', IGNORED, 'handing-off', IGNORED, 'stopped'],
  attached: [IGNORED, IGNORED, 'member', 'handing-off', IGNORED, 'stopped'],
  'handing-off': [IGNORED, 'removed', IGNORED, 'handing-off', 'removed', 'stopped'],
  removed: [IGNORED, 'removed', IGNORED, 'handing-off', IGNORED, 'stopped'],
  stopped: ['member', 'stopped', IGNORED, 'handing-off', IGNORED, 'stopped'],
};

const CASES = Object.entries(NEXT).flatMap(([phase, row]) =>
  Object.keys(EFFECTS).map((event, at) => [phase, event, row[at]] as [Phase, LifeEvent, Phase | undefined]),
);

test.each(CASES)('%s, on %s: %s', (phase, event, to) => {
  expect(nextPhase(phase, event)).toEqual(
    to === IGNORED ? { to: phase, effects: [] } : { to, effects: EFFECTS[event] },
  );
});
