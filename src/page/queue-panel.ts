import type { ListedTaskJson, QueueStatsJson } from '../api/calls/job-schemas.js';
import type { OverviewQueue } from '../api/status/overview-json.js';
import { askJson, pathOf } from './call.js';
import { button, byId, set, setText } from './dom.js';
import { count, duration } from './format.js';
import { type ListPage, LiveList, PAGE_ROWS } from './list.js';
import { STATES, taskRow } from './tasks.js';

/** The chart starts with two minutes, and grows with the history. */
const MIN_STEPS = 24;

type Filter = ListedTaskJson['state'] | '';

/** Shows the open queue's backlog and tasks. */
export class QueuePanel {
  readonly #list = new LiveList(byId('tasks'), (cursor, signal) => this.#load(cursor, signal));
  readonly #filters = (['', ...Object.keys(STATES)] as Filter[]).map(
    (state) => [state, byId('task-states').appendChild(button('', () => this.#filter(state)))] as const,
  );
  #name = '';
  #state: Filter = '';

  /** The panel must be in the document. */
  open(name: string): void {
    this.#name = name;
    this.#filter('');
  }

  show(queue: OverviewQueue | undefined, stats: QueueStatsJson): void {
    drawBacklog(queue ?? { backlog: [], backlog_step: 0 });
    for (const [state, filter] of this.#filters)
      setText(filter, state === '' ? 'all' : `${STATES[state]} ${count(stats[state])}`);
  }

  #filter(state: Filter): void {
    this.#state = state;
    for (const [each, filter] of this.#filters) set(filter, { 'aria-pressed': String(each === state) });
    this.#list.restart();
  }

  async #load(cursor: string, signal: AbortSignal): Promise<ListPage> {
    const [name, state] = [this.#name, this.#state];
    const path = pathOf(`v1/queues/${name}/tasks`, { state, cursor, page_size: PAGE_ROWS });
    const page = await askJson<{ tasks: ListedTaskJson[]; next_cursor?: string }>(path, { signal });
    const empty = state === '' ? 'This queue has no tasks.' : `No task is ${STATES[state]}.`;
    return { rows: page.tasks.map((task) => taskRow(name, task)), next: page.next_cursor, empty };
  }
}

function drawBacklog({ backlog, backlog_step: stepS }: Pick<OverviewQueue, 'backlog' | 'backlog_step'>): void {
  const [steps, peak] = [Math.max(MIN_STEPS, backlog.length), Math.max(0, ...backlog)];
  const outline = backlog.map((waiting) => `V${1 - waiting / (peak || 1)}h1`).join('');
  set(byId('backlog'), { viewBox: `0 0 ${steps} 1` });
  set(byId('backlog-area'), { d: `M${steps - backlog.length} 1${outline}V1z` });
  setText(
    byId('backlog-scale'),
    backlog.length === 0 ? '' : `last ${duration(1000 * stepS * steps)}, peak ${count(peak)}`,
  );
}
