import { splitLogKey } from '../../../../src/jobs/log/log-keys.js';
import { decodeHeader } from '../../../../src/jobs/log/segment-codec.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import type { Stage } from './stage.js';

/** Allows the work to move away and back once. */
const MAX_CHANGES = 2;

/** Checks that the queue of each program keeps its coordinator after `fromMs`. A segment's version names its proposer. */
export function watchCoordinators(stage: Stage, fromMs: number): void {
  const segments = new Set<string>();
  const byQueue = new Map(stage.programs.map(({ name }): [string, string[]] => [name, []]));
  stage.world.observe({
    stored: (_, { key, version, bytes }) => {
      const { queue = '', name } = splitLogKey(key) ?? {};
      const coordinators = byQueue.get(queue);
      if (coordinators === undefined || !name || segments.has(key) || !decodeHeader(bytes)?.newIds) return;
      segments.add(key);
      if (stage.world.elapsedMs < fromMs || coordinators.at(-1) === version.origin) return;
      if (coordinators.push(version.origin) > MAX_CHANGES + 1)
        stage.broke(
          INVARIANTS.steadyCoordinator,
          `the tasks of ${queue} were added by ${coordinators.join(', then ')}`,
        );
    },
  });
}
