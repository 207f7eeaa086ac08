import { compareReadings } from '../../basics/version.js';
import type { Jobs } from '../../jobs/jobs.js';
import { asideJson, statsJson } from '../calls/job-answers.js';
import { BACKLOG_STEP_S, type Backlogs } from './backlogs.js';
import type { OverviewQueue, OverviewTask } from './overview-json.js';

/** The page polls, so it only gets the start of each list and of each task. */
const MAX_TASKS = 20;
const PREVIEW_BYTES = 256;

/** Describes this node's copy of a queue, so it works without a majority. */
export function queueDetails({ index, queues }: Jobs, backlogs: Backlogs, name: string): OverviewQueue {
  const list = (state: 'running' | 'aside', places: Iterable<{ readonly id: string }> = []): OverviewTask[] => {
    const tasks: OverviewTask[] = [];
    for (const { id } of places) {
      const task = queues.listed({ queue: name, id }, state);
      if (task) tasks.push({ ...asideJson({ ...task, data: startOf(task.data) }), size: task.data.byteLength });
      if (tasks.length === MAX_TASKS) break;
    }
    return tasks;
  };
  const queue = index.queue(name);
  // Every renewal changes the order of the leases.
  const running = [...(queue?.leases.values() ?? [])].sort((a, b) => compareReadings(a.order, b.order));
  return {
    stats: statsJson(name, queues.stats(name)),
    backlog: [...backlogs.of(name), queue?.waiting ?? 0],
    backlog_step: BACKLOG_STEP_S,
    running: list('running', running),
    set_aside: list('aside', queue?.asideFrom({ ms: 0, logical: 0 })),
  };
}

/** Doesn't cut within a UTF-8 character, which has at most three continuation bytes. */
function startOf(data: Uint8Array): Uint8Array {
  let end = PREVIEW_BYTES;
  while (end > PREVIEW_BYTES - 3 && ((data[end] ?? 0) & 0xc0) === 0x80) end--;
  return data.subarray(0, end);
}
