import { nameOfTask } from '../../../../src/jobs/queues/task.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import type { Stage } from './stage.js';

/** Allows the work to move away and back once. */
const MAX_CHANGES = 2;

/**
 * Checks that the queue of each program keeps its coordinator after `fromMs`. A task's first version names the node that
 * has added it, so call this before the first task.
 */
export function watchCoordinators(stage: Stage, fromMs: number): void {
  const tasks = new Set<string>();
  const byQueue = new Map(stage.programs.map(({ name }): [string, string[]] => [name, []]));
  stage.world.observe({
    stored: (_, { key, version }) => {
      const queue = nameOfTask(key)?.queue ?? '';
      const coordinators = byQueue.get(queue);
      if (coordinators === undefined || tasks.has(key)) return;
      tasks.add(key);
      if (stage.world.elapsedMs < fromMs || coordinators.at(-1) === version.origin) return;
      if (coordinators.push(version.origin) > MAX_CHANGES + 1)
        stage.broke(
          INVARIANTS.steadyCoordinator,
          `the tasks of ${queue} were added by ${coordinators.join(', then ')}`,
        );
    },
  });
}
