import { afterEach, expect, test } from 'vitest';
import type { Notice } from '../../../src/basics/notice.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, json } from '../support/ask.js';
import { TreeNodes } from '../support/tree-nodes.js';
import { WARNED_CLUSTERS } from '../support/warned-clusters.js';

const nodes = new TreeNodes({ drainTimeoutMs: 0 });
afterEach(() => nodes.stop());

async function noticeOf({ port }: RunningNode, path: string, code: string): Promise<Notice | undefined> {
  return (json(await ask(port, 'GET', path))['notices'] as Notice[]).find((notice) => notice.code === code);
}

test.each(WARNED_CLUSTERS)(
  'status and the page get the same notice for %s',
  async (code, text, start, command = undefined) => {
    const node = await start(nodes);
    const both = () => Promise.all(['/v1/status?verbose', '/v1/overview'].map((path) => noticeOf(node, path, code)));
    const notice = { code, level: 'warning', message: expect.stringContaining(text), command };
    await expect.poll(both).toEqual([notice, notice]);
  },
);
