/** One page of a listing. */
export interface Page {
  /** The cursor of the next page. It is missing or empty on the last page. */
  next?: string | undefined;
}

/** Loads the page at a cursor, or the first page if there is none. */
type LoadPage<P> = (cursor: string | undefined) => Promise<P>;

/**
 * Yields the pages of a listing. It loads a page only when the caller asks for it. The caller may change a page's `next`
 * to continue from somewhere else.
 */
export async function* pagesOf<P extends Page>(load: LoadPage<P>, start?: string): AsyncGenerator<P, void, undefined> {
  let cursor = start;
  do {
    const page = await load(cursor);
    yield page;
    cursor = page.next;
  } while (cursor);
}
