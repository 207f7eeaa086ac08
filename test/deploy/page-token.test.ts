import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { chromium, startNode, type Tab, useBrowser, WITHIN } from './support/tab.js';

const WRITER = 'a-token-of-the-tests';
const READER = 'a-token-that-only-reads';

describe.skipIf(chromium === undefined)('the page of a node that requires a client token', () => {
  const open = useBrowser();

  async function start() {
    const folder = mkdtempSync(join(tmpdir(), 'repram-page-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = join(folder, 'tokens');
    writeFileSync(file, `${WRITER} writer read,write\n${READER} reader read\n`, { mode: 0o600 });
    const headers = { authorization: `Bearer ${WRITER}` };
    const node = await startNode('guarded', { REPRAM_CLIENT_TOKENS_FILE: file }, headers);
    await node.request('/v1/data/private-key', { method: 'PUT', body: 'private-value', headers });
    return { node, file, tab: await open(`${node.url}/#/keys`) };
  }

  async function enter(tab: Tab, token: string): Promise<void> {
    await tab.page.waitForSelector('#token', { visible: true, ...WITHIN });
    await tab.fill({ token });
    await tab.press('#token-form', 'Unlock');
  }

  it('ignores spaces around the token, keeps it only for this tab, and lets the user change it', async () => {
    const { node, tab } = await start();
    await enter(tab, 'not-the-token-at-all');
    await tab.shows('#findings', 'rejected the token');
    await enter(tab, ` ${READER}  `);
    await tab.press('#keys', 'Delete');
    await tab.shows('#outcomes', 'Refused. The node returned 403');
    await Promise.all([tab.page.waitForNavigation(), tab.press('nav', 'Forget token')]);
    await tab.shows('#findings', 'requires a token');
    await enter(tab, WRITER);
    await tab.shows('#keys', 'private-key');
    await tab.page.reload();
    await tab.press('#keys', 'Delete');
    await tab.shows('#outcomes', 'Deleted.');
    await (await open(node.url)).shows('#findings', 'requires a token');
    expect(await tab.page.cookies()).toEqual([]);
  });

  it('focuses the field, and says what is wrong with a pasted header', async () => {
    const { tab } = await start();
    await expect.poll(() => tab.focused(), WITHIN).toBe('input#token');
    await enter(tab, `Bearer ${WRITER}`);
    await tab.shows('#token-form', 'Leave out "Bearer". Enter only the token that follows it.');
    await enter(tab, `"${WRITER}"`);
    await tab.shows('#token-form', 'A token has only letters');
    await enter(tab, WRITER);
    await tab.shows('#keys', 'private-key');
  });

  it('removes all data once the token is revoked', async () => {
    const { file, tab } = await start();
    await enter(tab, WRITER);
    await tab.press('#keys', 'private-key');
    await tab.shows('#key-value', 'private-value');
    writeFileSync(file, `${READER} reader read\n`);
    await tab.page.waitForNavigation(WITHIN);
    await tab.shows('#findings', 'rejected the token');
    expect(await tab.page.content()).not.toMatch(/private-key|private-value|guarded/);
  });
});
