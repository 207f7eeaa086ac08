import { printable } from '../basics/text.js';
import { type Action, actionButtons } from './actions.js';
import { html, Keyed, set, setText } from './dom.js';
import { keepFocus } from './focus.js';
import { factsText } from './format.js';
import { type LoadPage, Pages } from './pages.js';

export const PAGE_ROWS = 50;

export interface Row {
  readonly name: string;
  readonly facts: readonly string[];
  readonly text?: string;
  /** Replaces `text` while the row is expanded. */
  readonly details?: string;
  readonly error?: string;
  readonly actions: readonly Action[];
  /** Called for a click on the name. By default, the click expands the row. */
  open?(): void;
}

const drawers = new WeakMap<HTMLElement, (row: Row) => void>();

/** Fills the parent with a live list of rows. */
export function liveList(parent: HTMLElement, load: LoadPage<Row>): Pages<Row> {
  const list = html('ul', 'rows');
  const content = parent.appendChild(html('div', '', list));
  const items = new Keyed(list, newRow);
  const draw = (rows: readonly Row[]): void =>
    items.show(
      rows,
      ({ name }) => name,
      (item, row) => drawers.get(item)?.(row),
    );
  return new Pages(content, load, (rows) => keepFocus(list, content, () => draw(rows)));
}

function newRow(): HTMLElement {
  const name = html('button', 'name');
  const facts = html('p', 'facts');
  const buttons = html('p', 'buttons');
  const text = html('pre');
  const error = html('pre', 'error');
  const item = html('li', '', name, facts, buttons, text, error);
  const showActions = actionButtons(buttons);
  const draw = (row: Row): void => {
    const isExpanded = item.classList.contains('expanded');
    const toggle = () => {
      item.classList.toggle('expanded');
      draw(row);
    };
    setText(name, printable(row.name));
    setText(facts, factsText(row.facts));
    setText(text, (isExpanded ? row.details : row.text) ?? '');
    setText(error, row.error ?? '');
    showActions(row.actions);
    if (!row.open) set(name, { 'aria-expanded': String(isExpanded) });
    name.onclick = row.open ?? toggle;
  };
  drawers.set(item, draw);
  return item;
}
