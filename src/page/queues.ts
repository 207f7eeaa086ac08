import type { Overview } from '../node/status/overview-json.js';
import { byId, html, Keyed, setText } from './dom.js';
import { count, duration } from './format.js';

/** Shows each queue's tasks by state. Hidden while no queue has tasks. */
export class QueueTable {
  readonly #rows = new Keyed(byId('queue-rows'), newRow);

  /** Behind a proxy, an earlier release may answer. It sends neither field. */
  show({ queues = [], queues_total: total = 0 }: Partial<Overview>): void {
    byId('queues').hidden = total === 0;
    setText(byId('queues-shown'), total > queues.length ? `${count(queues.length)} of ${count(total)}` : '');
    this.#rows.show(queues, ({ name }) => name, drawRow);
  }
}

function newRow(name: string): HTMLElement {
  const head = html('th', '', name);
  head.setAttribute('scope', 'row');
  return html('tr', '', head, ...['', '', '', 'set-aside', ''].map((className) => html('td', className)));
}

function drawRow(row: HTMLElement, queue: Overview['queues'][number]): void {
  const { waiting, running, delayed, set_aside: setAside, oldest_age: age } = queue;
  const texts = [...[waiting, running, delayed, setAside].map(count), age === null ? '' : duration(1000 * age)];
  row.classList.toggle('failing', setAside > 0);
  for (const [index, text] of texts.entries()) {
    const cell = row.children[index + 1];
    if (cell !== undefined) setText(cell, text);
  }
}
