import { printable } from '../basics/text.js';
import { type Action, actionButtons } from './actions.js';
import { button, html, Keyed, set, setText } from './dom.js';
import { factsText } from './format.js';
import { Poll } from './poll.js';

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

export interface ListPage {
  readonly rows: readonly Row[];
  /** The cursor of the next page, if there is one. */
  readonly next: string | undefined;
  /** Shown if the whole list is empty. */
  readonly empty: string;
}

/** A live list. It shows one page at a time, so a poll costs the same however far the user has paged. */
export class LiveList {
  readonly #poll: Poll<ListPage>;
  readonly #rows: Keyed<HTMLElement>;
  readonly #drawRow = new WeakMap<HTMLElement, (row: Row) => void>();
  readonly #empty = html('p', 'note');
  readonly #previous = button('Previous', () => this.#turnTo(this.#cursors.slice(0, -1)));
  readonly #next = button('Next', () => this.#turnTo([...this.#cursors, this.#nextCursor ?? '']));
  readonly #pager = html('p', 'buttons pager', this.#previous, this.#next);
  /** The cursors of the pages after the first, up to the current one. */
  #cursors: readonly string[] = [];
  #nextCursor: string | undefined;

  /** @param load gets an empty cursor for the first page */
  constructor(parent: HTMLElement, load: (cursor: string, signal: AbortSignal) => Promise<ListPage>) {
    const list = html('ul', 'rows');
    this.#rows = new Keyed(list, () => this.#newRow());
    this.#poll = new Poll(
      parent.appendChild(html('div', '', list, this.#empty, this.#pager)),
      (signal) => load(this.#cursors.at(-1) ?? '', signal),
      (page) => this.#draw(page),
    );
    this.#draw(undefined);
  }

  /** Call this when `load` starts to list something else. */
  restart(): void {
    this.#turnTo([]);
  }

  #turnTo(cursors: readonly string[]): void {
    this.#cursors = cursors;
    this.#poll.restart();
  }

  #draw(page: ListPage | undefined): void {
    const isFirst = this.#cursors.length === 0;
    this.#rows.show(
      page?.rows ?? [],
      ({ name }) => name,
      (item, row) => this.#drawRow.get(item)?.(row),
    );
    this.#nextCursor = page?.next;
    const empty = isFirst && page?.next === undefined ? page?.empty : 'Nothing was found on this page of the list.';
    setText(this.#empty, page?.rows.length === 0 ? (empty ?? '') : '');
    this.#previous.disabled = isFirst;
    this.#next.disabled = this.#nextCursor === undefined;
    this.#pager.hidden = isFirst && this.#next.disabled;
  }

  #newRow(): HTMLElement {
    const [name, facts, buttons] = [html('button', 'name'), html('p', 'facts'), html('p', 'buttons')];
    const [text, error] = [html('pre'), html('pre', 'error')];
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
    this.#drawRow.set(item, draw);
    return item;
  }
}
