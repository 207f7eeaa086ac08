import type { Scope } from '../../config/scope.js';
import type { QueueCopies } from '../../jobs/queues/queue-copies.js';
import type { IndexStats } from '../../jobs/tasks/queue-index.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import type { Core } from '../parts/core.js';

/** The most queues that the metrics and the status page name. */
export const MAX_QUEUES = 100;

/** No queue can have this name. */
const OTHERS = '(other)';

const STATES = { waiting: 'waiting', running: 'running', delayed: 'delayed', set_aside: 'aside' } as const;

/**
 * A cut-off node reports no queues. Its copy has tasks that the majority has finished, which would raise false alerts.
 *
 * @param mayName whether everyone who can read the metrics may know the names of the queues
 */
export function registerQueueGauges(metrics: PrometheusMetrics, core: Core, mayName: () => boolean): void {
  const read = (): readonly LabelledStats[] =>
    core.state.now.isCutOff ? [] : statsByLabel(core.jobs.copies, mayName() ? MAX_QUEUES : 0);
  metrics.gauges('repram_queue_tasks', "Tasks in this node's copy of each queue, by state.", ['queue', 'state'], () =>
    read().flatMap(([queue, stats]) =>
      Object.entries(STATES).map(([state, field]) => ({ labels: { queue, state }, value: stats[field] })),
    ),
  );
  metrics.gauges('repram_queue_oldest_age_seconds', 'Age of the oldest waiting task, or 0.', ['queue'], () =>
    read().map(([queue, { oldestMs }]) => ({ labels: { queue }, value: oldestMs / 1000 })),
  );
}

/** Removes the series of the queues outside the scope from a scrape. A queue's name needs no escaping. */
export function metricsFor(scope: Scope, text: string): string {
  return text.replace(/^\w+\{(?:.*,)?queue="([^"]*)".*\n?/gm, (line, queue: string) =>
    scope.allows('queue', queue) ? line : '',
  );
}

type LabelledStats = readonly [label: string, stats: IndexStats];

/** Names the queues that have had tasks the longest, so a queue keeps its label. The rest still count for alerts. */
function statsByLabel(copies: QueueCopies, maxNames: number): readonly LabelledStats[] {
  const named: LabelledStats[] = [];
  const others = { waiting: 0, running: 0, delayed: 0, aside: 0, oldestMs: 0 };
  const fields = Object.values(STATES);
  for (const name of copies.names) {
    const stats = copies.counts(name);
    if (named.length < maxNames) {
      named.push([name, stats]);
    } else {
      for (const field of fields) others[field] += stats[field];
      others.oldestMs = Math.max(others.oldestMs, stats.oldestMs);
    }
  }
  return [...named, [OTHERS, others]];
}
