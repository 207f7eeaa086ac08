import type { Scope } from '../../config/scope.js';
import { sizeText } from '../../operations/migration/progress.js';
import type { Infer, parts } from '../../runtime/schema-parts.js';
import { counted } from '../../runtime/text.js';
import type { DataPlane } from '../parts/core.js';

/** Smaller parts of the storage are left out of the text. */
const MIN_SHARE = 0.01;

/** Says what fills the storage. The parts add up to the bytes that count towards the cap. */
export function usageOf({
  store,
  cluster,
  jobs: { copies },
}: Pick<DataPlane, 'store' | 'cluster' | 'jobs'>): Infer<typeof parts.usage> {
  const { values, tasks, finishedTasks, deletions } = store.bytesByKind;
  const { held } = store;
  const { besideBytes, finishedBytes, tasks: total, longest } = copies.usage;
  // The room that logs have set aside counts only as far as it exists.
  const all = Math.min(tasks + besideBytes, held.bytes - values - finishedTasks - deletions);
  // A log only estimates the size of its entries.
  const finished = total === 0 && finishedBytes > 0 ? all : Math.min(finishedBytes, all);
  const bytes = {
    values,
    tasks: all - finished,
    finished_tasks: finishedTasks + finished,
    deletions,
    votes: held.bytes - values - all - finishedTasks - deletions,
  };
  const place = longest ? `, ${longest.tasks === total ? 'all' : longest.tasks} in queue ${longest.name}` : '';
  const sizes: readonly (readonly [size: number, what: string])[] = [
    [bytes.values, counted(held.values, 'key')],
    [bytes.tasks, counted(total, 'task') + place],
    [bytes.finished_tasks, 'finished tasks and their results'],
    [bytes.deletions, 'deleted and expired keys'],
    [bytes.votes, 'vote records'],
  ];
  const texts = sizes
    .filter(([size]) => size > MIN_SHARE * held.bytes)
    .sort(([a], [b]) => b - a)
    .map(([size, what]) => `${sizeText(size)} for ${what}`);
  const { ownBytes } = cluster.voteBudget;
  const { obstacle } = cluster.purger;
  if (ownBytes > MIN_SHARE * held.bytes) texts.push(`${sizeText(ownBytes)} outside the cap for vote records`);
  if (obstacle !== undefined) texts.push(`deleted keys cannot be freed, because ${obstacle}`);
  return {
    ...bytes,
    votes_outside_cap: ownBytes,
    ...(obstacle !== undefined && { purge_obstacle: obstacle }),
    detail: texts.join('; ') || 'empty',
  };
}

/** Removes the longest queue from a text of `usageOf`, if the token has a scope. Other nodes only send the text. */
export function contentsFor(scope: Scope, detail: string): string {
  return scope.limits ? withoutQueueName(detail) : detail;
}

export function withoutQueueName(detail: string): string {
  return detail.replace(/, \w+ in queue [^;]*/, '');
}

/** Applies `contentsFor` to what a node reports about itself. */
export function reportFor<Report extends { readonly contents?: string } | undefined>(
  scope: Scope,
  report: Report,
): Report {
  return report?.contents === undefined ? report : { ...report, contents: contentsFor(scope, report.contents) };
}
