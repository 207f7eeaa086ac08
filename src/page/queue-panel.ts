import type { ListedTaskJson, QueueStatsJson, TaskStatusJson } from '../api/calls/job-schemas.js';
import type { OverviewQueue } from '../api/status/overview-json.js';
import { askJson, pathOf } from './call.js';
import { button, byId, set, setText } from './dom.js';
import { count, duration } from './format.js';
import { liveList, PAGE_ROWS, type Row } from './list.js';
import type { ListPage } from './pages.js';
import { STATES, taskRow } from './tasks.js';

/** The chart starts with two minutes, and grows with the history. */
const MIN_STEPS = 24;

type Filter = ListedTaskJson['state'] | '';

/** Shows the open queue's backlog and tasks. */
export class QueuePanel {
  readonly #list = liveList(byId('tasks'), (cursor, signal) =>
    this.#id.value === '' ? this.#load(cursor, signal) : this.#find(signal),
  );
  readonly #id = byId<HTMLInputElement>('task-id');
  readonly #chart = { svg: byId('backlog'), area: byId('backlog-area'), scale: byId('backlog-scale') };
  readonly #filters = (['', ...Object.keys(STATES)] as Filter[]).map(
    (state) => [state, byId('task-states').appendChild(button('', () => this.#filter(state)))] as const,
  );
  #name = '';
  #state: Filter = '';

  constructor() {
    this.#id.addEventListener('input', () => this.#restart(''));
  }

  /** The panel must be in the document. */
  open(name: string): void {
    this.#name = name;
    this.showBacklog(undefined);
    this.#filter('');
  }

  showCounts(stats: QueueStatsJson): void {
    for (const [state, filter] of this.#filters)
      setText(filter, state === '' ? 'all' : `${STATES[state]} ${count(stats[state])}`);
  }

  showBacklog(queue: OverviewQueue | undefined): void {
    const { backlog = [], backlog_step: stepS = 0 } = queue ?? {};
    const steps = Math.max(MIN_STEPS, backlog.length);
    const peak = Math.max(0, ...backlog);
    const outline = backlog.map((waiting) => `V${1 - waiting / (peak || 1)}h1`).join('');
    const { svg, area, scale } = this.#chart;
    set(svg, { viewBox: `0 0 ${steps} 1` });
    set(area, { d: `M${steps - backlog.length} 1${outline}V1z` });
    setText(scale, backlog.length === 0 ? '' : `last ${duration(1000 * stepS * steps)}, peak ${count(peak)}`);
  }

  #filter(state: Filter): void {
    this.#id.value = '';
    this.#restart(state);
  }

  #restart(state: Filter): void {
    this.#state = state;
    for (const [each, filter] of this.#filters)
      set(filter, { 'aria-pressed': String(each === state && this.#id.value === '') });
    this.#list.restart();
  }

  async #load(cursor: string, signal: AbortSignal): Promise<ListPage<Row>> {
    const name = this.#name;
    const state = this.#state;
    const path = pathOf(`v1/queues/${name}/tasks`, { state, cursor, page_size: PAGE_ROWS });
    const page = await askJson<{ tasks: ListedTaskJson[]; next_cursor?: string }>(path, { signal });
    const empty = state === '' ? 'This queue has no tasks.' : `No task is ${STATES[state]}.`;
    return { items: page.tasks.map((task) => taskRow(name, task)), next: page.next_cursor, empty };
  }

  async #find(signal: AbortSignal): Promise<ListPage<Row>> {
    const name = this.#name;
    const id = this.#id.value;
    const get = async (wait: string): Promise<TaskStatusJson | null> => {
      const path = pathOf(`v1/queues/${name}/task`, { id, wait });
      return (await askJson<{ task: TaskStatusJson | null }>(path, { signal })).task;
    };
    // Only a call that waits reports a task that has just ended without a result TTL.
    const task = (await get('')) ?? (await get('1ms'));
    const empty = 'No task has exactly this id. It may have ended a while ago.';
    return { items: task ? [taskRow(name, task)] : [], next: undefined, empty };
  }
}
