import type { Rng } from '../../../../src/ports/ports.js';
import type { ReplicaRequest } from '../../../../src/wire/requests.js';
import { between, chance, pick, wholeBetween } from '../random.js';
import type { Fleet, Server } from './fleet.js';
import type { Lists } from './lists.js';

export const STEPS = ['promise', 'accept', 'adoption', 'learning'] as const;
type Step = (typeof STEPS)[number];

/** Long enough for a node to save a step and answer. */
const STEP_MS = 20;

export function stepOf(request: ReplicaRequest): Step | undefined {
  if (request.op === 'succeed') return request.next === undefined ? 'promise' : 'accept';
  return request.op === 'learn' ? 'learning' : undefined;
}

/**
 * Picks a step of a list change, and calls `act` once with a machine that is at that step. A step takes only
 * milliseconds, so faults at random times rarely hit it.
 */
export function atNextStep(fleet: Fleet, lists: Lists, rng: Rng, act: (server: Server) => void): void {
  const wanted = pick(rng, STEPS);
  const isSender = chance(rng, 0.5);
  const delayMs = chance(rng, 0.5) ? 0 : between(rng, 0, STEP_MS);
  let left = wholeBetween(rng, 1, 2);
  const reach = (step: Step | undefined, id: string): void => {
    if (step !== wanted || --left !== 0) return;
    fleet.log(`    ${id} is at the step "${step}"`);
    fleet.world.after(delayMs, () => act(fleet.server(id)));
  };
  fleet.world.observe({ asked: ({ id }, request) => reach(stepOf(request), isSender ? request.from : id) });
  lists.onAdopted.push(({ id }) => reach('adoption', id));
}
