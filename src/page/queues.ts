import type { QueueStatsJson } from '../api/calls/job-schemas.js';
import type { Overview } from '../api/status/overview-json.js';
import { askJson, pathOf } from './call.js';
import { byId, html, Keyed, set, setTexts } from './dom.js';
import { keepFocus } from './focus.js';
import { count, duration } from './format.js';
import { type ListPage, Pages } from './pages.js';
import { QueuePanel } from './queue-panel.js';
import { recall, remember, rememberField } from './tab-storage.js';

/** The key of the panel's row. No queue can have this name. */
const PANEL = '';

/**
 * Shows each queue's tasks by state, and a panel below the open queue. The counts come from a majority. The overview has
 * only the node's own copy, which may be empty after a restart.
 */
export class QueueTable {
  readonly #prefix = rememberField('queue-prefix', byId('queue-prefix'));
  readonly #body = byId('queue-rows');
  readonly #panelRow = byId('queue-panel');
  /** Finds its elements before `#rows` takes them out of the document. */
  readonly #panel = new QueuePanel();
  readonly #rows = new Keyed(this.#body, (name) => (name === PANEL ? this.#panelRow : this.#newRow(name)));
  readonly #refresh: () => void;
  #queues: readonly QueueStatsJson[] = [];
  /** Empty if no queue is open. */
  #open = recall('queue');
  /** The queue that the panel shows, if the panel is in the document. */
  #inPanel: string | undefined;

  /** @param refresh asks for a new overview */
  constructor(refresh: () => void) {
    this.#refresh = refresh;
    const pages = new Pages<QueueStatsJson>(
      byId('queue-list'),
      (cursor, signal) => this.#load(cursor, signal),
      (queues) => this.#draw(queues),
      () => this.close(),
    );
    this.#prefix.addEventListener('input', () => pages.restart());
  }

  /** The query that adds the open queue's backlog to the overview. */
  get query(): string {
    return this.#open ? `?queue=${this.#open}` : '';
  }

  close(): void {
    this.#select('');
  }

  show({ queue }: Overview): void {
    this.#panel.showBacklog(queue);
  }

  /** The open queue stays in the table after its last task has ended. */
  async #load(cursor: string, signal: AbortSignal): Promise<ListPage<QueueStatsJson>> {
    const prefix = this.#prefix.value;
    const path = pathOf('v1/queues', { prefix, cursor });
    const page = await askJson<{ queues: QueueStatsJson[]; next_cursor?: string }>(path, { signal });
    const items = page.queues;
    if (this.#open && !items.some(({ name }) => name === this.#open))
      items.push(await askJson(`v1/queues/${this.#open}`, { signal }));
    const empty = prefix === '' ? 'No queue has tasks.' : 'No queue with tasks starts with this prefix.';
    return { items, next: page.next_cursor, empty };
  }

  #draw(queues: readonly QueueStatsJson[]): void {
    this.#queues = queues;
    const byName = new Map(queues.map((queue) => [queue.name, queue]));
    const keys = [...byName.keys()].sort().flatMap((name) => (name === this.#open ? [name, PANEL] : name));
    keepFocus(this.#body, byId('queue-list'), () =>
      this.#rows.show(keys, String, (row, name) => {
        const queue = byName.get(name);
        if (queue) drawRow(row, queue, name === this.#open);
      }),
    );
    byId('queues').hidden = queues.length === 0;
    const open = byName.get(this.#open);
    if (open && open.name !== this.#inPanel) this.#panel.open(open.name);
    if (open) this.#panel.showCounts(open);
    this.#inPanel = open?.name;
  }

  #select(name: string): void {
    this.#open = name;
    remember('queue', name);
    this.#draw(this.#queues);
    this.#refresh();
  }

  #newRow(name: string): HTMLElement {
    const head = html('th', '', html('button', '', name));
    head.setAttribute('scope', 'row');
    const cells = ['', '', '', 'set-aside', 'expired', ''].map((className) => html('td', className));
    const row = html('tr', '', head, ...cells);
    row.addEventListener('click', () => this.#select(this.#open === name ? '' : name));
    return row;
  }
}

function drawRow(row: HTMLElement, queue: QueueStatsJson, isOpen: boolean): void {
  const { waiting, running, delayed, set_aside: setAside, expired, oldest_age: age } = queue;
  const texts = [
    ...[waiting, running, delayed, setAside, expired].map(count),
    age === null ? '' : duration(1000 * age),
  ];
  set(row.querySelector('button') as Element, { 'aria-expanded': String(isOpen) });
  row.classList.toggle('failing', setAside > 0);
  row.classList.toggle('expiring', expired > 0);
  setTexts(row.querySelectorAll('td'), texts);
}
