import type { Overview } from '../api/status/overview-json.js';
import { byId, html, Keyed, set, setText, setTexts } from './dom.js';
import { count, duration } from './format.js';
import { QueuePanel } from './queue-panel.js';

const EMPTY = { waiting: 0, running: 0, delayed: 0, set_aside: 0, expired: 0, oldest_age: null };
/** The key of the panel's row. No queue can have this name. */
const PANEL = '';

/** Shows each queue's tasks by state, and a panel below the open queue. Hidden while there is no queue to show. */
export class QueueTable {
  readonly #panelRow = byId('queue-panel');
  /** Finds its elements before `#rows` takes them out of the document. */
  readonly #panel = new QueuePanel();
  readonly #rows = new Keyed(byId('queue-rows'), (name) => (name === PANEL ? this.#panelRow : this.#newRow(name)));
  readonly #refresh: () => void;
  #overview: Partial<Overview> = {};
  #open: string | undefined;

  constructor(refresh: () => void) {
    this.#refresh = refresh;
  }

  /** The query that adds the open queue to the overview. */
  get query(): string {
    return this.#open ? `?queue=${this.#open}` : '';
  }

  close(): void {
    this.#open = undefined;
  }

  show(overview: Overview): void {
    this.#overview = overview;
    const stats = this.#draw(this.#open);
    if (stats) this.#panel.show(overview.queue, stats);
  }

  /** Returns the open queue's counts. That queue stays in the table after its last task has ended. */
  #draw(open: string | undefined): Overview['queues'][number] | undefined {
    const { queues = [], queues_total: total = 0 } = this.#overview;
    const byName = new Map(queues.map((queue) => [queue.name, queue]));
    if (open && !byName.has(open)) byName.set(open, { ...(this.#overview.queue?.stats ?? EMPTY), name: open });
    byId('queues').hidden = byName.size === 0;
    setText(byId('queues-shown'), total > queues.length ? `${count(queues.length)} of ${count(total)}` : '');
    const keys = [...byName.keys()].sort().flatMap((name) => (name === open ? [name, PANEL] : name));
    this.#rows.show(keys, String, (row, name) => {
      const queue = byName.get(name);
      if (queue) drawRow(row, queue, name === open);
    });
    return open ? byName.get(open) : undefined;
  }

  #toggle(name: string): void {
    this.#open = this.#open === name ? undefined : name;
    const stats = this.#draw(this.#open);
    if (stats) {
      this.#panel.open(name);
      this.#panel.show(undefined, stats);
    }
    this.#refresh();
  }

  #newRow(name: string): HTMLElement {
    const head = html('th', '', html('button', '', name));
    head.setAttribute('scope', 'row');
    const cells = ['', '', '', 'set-aside', 'expired', ''].map((className) => html('td', className));
    const row = html('tr', '', head, ...cells);
    row.addEventListener('click', () => this.#toggle(name));
    return row;
  }
}

function drawRow(row: HTMLElement, queue: Overview['queues'][number], isOpen: boolean): void {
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
