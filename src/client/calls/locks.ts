import { LOCKS_PATH } from '../../contract/http-api.js';
import { claimIn, holdingOf } from '../claim-text.js';
import type { Nodes } from '../connection/nodes.js';
import type { ValueMetadata } from '../connection/stream.js';
import { readableBytes } from '../entry.js';
import { jsonIn } from '../json-answers.js';
import { pagesOf } from '../pages.js';
import type { LockInfo } from '../types.js';
import type { ListQuery } from './keys.js';
import type { Values } from './values.js';

interface LockPage {
  readonly locks: readonly (ValueMetadata & { readonly waiting: boolean })[];
  readonly next_cursor?: string;
}

/** Reads each holder from the stored value, because the node can't decrypt it. */
export async function* listLocks(nodes: Nodes, values: Values, query: ListQuery): AsyncGenerator<LockInfo, void> {
  const { prefix, signal, isCurrent } = query;
  const load = async (cursor: string | undefined) => {
    const path = `${LOCKS_PATH}?${new URLSearchParams({ prefix, ...(cursor && { cursor }) })}`;
    const page = jsonIn<LockPage>(await nodes.ask({ type: 'plain', method: 'GET', path, signal, isCurrent }), 'locks');
    return { locks: page.locks, next: page.next_cursor };
  };
  for await (const page of pagesOf(load, query.after)) {
    for (const item of page.locks) {
      const entry = await values.entryOf(item, query);
      if (entry === undefined) continue;
      const { key, ttl, expiresIn, version } = entry;
      const readable = readableBytes(entry) !== undefined;
      yield { key, ...holdingOf(claimIn(entry)), ttl, expiresIn, version, waiting: item.waiting, readable };
    }
  }
}
