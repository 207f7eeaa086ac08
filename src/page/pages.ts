import { button, html, set, setText } from './dom.js';
import { Poll } from './poll.js';

export interface ListPage<Item> {
  readonly items: readonly Item[];
  /** The cursor of the next page, if there is one. */
  readonly next: string | undefined;
  /** Shown if the whole list is empty. */
  readonly empty: string;
}

/** Gets an empty cursor for the first page. */
export type LoadPage<Item> = (cursor: string, signal: AbortSignal) => Promise<ListPage<Item>>;

/** Keeps one page of a list current, so a poll costs the same however far the user has paged. */
export class Pages<Item> {
  readonly #poll: Poll<ListPage<Item>>;
  readonly #drawItems: (items: readonly Item[]) => void;
  readonly #onTurn: (() => void) | undefined;
  readonly #empty = html('p', 'note');
  readonly #previous = button('Previous', () => this.#goBack());
  readonly #next = button('Next', () => this.#goOn());
  readonly #pager = html('p', 'buttons pager', this.#previous, this.#next);
  /** The cursors of the pages after the first, up to the current one. */
  #cursors: readonly string[] = [];
  #nextCursor: string | undefined;

  /**
   * @param content has the items. The buttons go above it, so that the keyboard reaches them first
   * @param onTurn called before another page or list is loaded
   */
  constructor(content: HTMLElement, load: LoadPage<Item>, draw: (items: readonly Item[]) => void, onTurn?: () => void) {
    this.#drawItems = draw;
    this.#onTurn = onTurn;
    content.before(this.#pager);
    content.append(this.#empty);
    this.#poll = new Poll(
      content,
      (signal) => firstWithItems(load, this.#cursors.at(-1) ?? '', signal),
      (page) => this.#draw(page),
    );
    this.#pager.hidden = true;
  }

  /** Call this when `load` starts to list something else. */
  restart(): void {
    this.#turnTo([]);
  }

  #goBack(): void {
    if (this.#cursors.length > 0) this.#turnTo(this.#cursors.slice(0, -1));
  }

  #goOn(): void {
    if (this.#nextCursor !== undefined) this.#turnTo([...this.#cursors, this.#nextCursor]);
  }

  #turnTo(cursors: readonly string[]): void {
    this.#cursors = cursors;
    this.#onTurn?.();
    this.#poll.restart();
  }

  #draw(page: ListPage<Item> | undefined): void {
    const isFirst = this.#cursors.length === 0;
    const isLast = page?.next === undefined;
    this.#drawItems(page?.items ?? []);
    this.#nextCursor = page?.next;
    const empty = isFirst ? page?.empty : 'The list ends on the previous page.';
    setText(this.#empty, page?.items.length === 0 ? (empty ?? '') : '');
    // A button that is really disabled or hidden would lose the focus.
    set(this.#previous, { 'aria-disabled': String(isFirst) });
    set(this.#next, { 'aria-disabled': String(isLast) });
    this.#pager.hidden = isFirst && isLast && !this.#pager.contains(document.activeElement);
  }
}

/** A node may end a page before it has found anything. */
async function firstWithItems<Item>(
  load: LoadPage<Item>,
  cursor: string,
  signal: AbortSignal,
): Promise<ListPage<Item>> {
  let page = await load(cursor, signal);
  while (page.items.length === 0 && page.next !== undefined) page = await load(page.next, signal);
  return page;
}
