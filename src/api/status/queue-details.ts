import type { Jobs } from '../../jobs/jobs.js';
import { asideJson, statsJson } from '../calls/job-answers.js';
import { BACKLOG_STEP_S, type Backlogs } from './backlogs.js';
import type { OverviewQueue, OverviewTask } from './overview-json.js';

/** The page polls, so it only gets the start of each list and of each task. */
const MAX_TASKS = 20;
const PREVIEW_BYTES = 256;

/** Describes this node's copy of a queue, so it works without a majority. */
export function queueDetails({ copies }: Jobs, backlogs: Backlogs, name: string): OverviewQueue {
  const list = (state: 'running' | 'aside'): OverviewTask[] => {
    const tasks: OverviewTask[] = [];
    let cursor: string | undefined;
    do {
      const page = copies.page(name, { state, cursor, size: MAX_TASKS - tasks.length });
      for (const task of page.tasks)
        tasks.push({ ...asideJson({ ...task, data: startOf(task.data) }), size: task.data.byteLength });
      cursor = page.cursor;
    } while (cursor && tasks.length < MAX_TASKS);
    return tasks;
  };
  return {
    stats: statsJson(name, copies.stats(name)),
    backlog: [...backlogs.of(name), copies.waitingIn(name)],
    backlog_step: BACKLOG_STEP_S,
    running: list('running'),
    set_aside: list('aside'),
  };
}

/** Doesn't cut within a UTF-8 character, which has at most three continuation bytes. */
function startOf(data: Uint8Array): Uint8Array {
  let end = PREVIEW_BYTES;
  while (end > PREVIEW_BYTES - 3 && ((data[end] ?? 0) & 0xc0) === 0x80) end--;
  return data.subarray(0, end);
}
