import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/index.js';
import { chromium, startNode, useBrowser, WITHIN } from './support/tab.js';

describe.skipIf(chromium === undefined)("the page's view of keys", () => {
  const open = useBrowser();

  async function start() {
    const node = await startNode('n1');
    const client = connect(node.url);
    onTestFinished(() => client.close());
    return { node, client, tab: await open(`${node.url}/#/keys`) };
  }

  it('follows writes and deletes, and asks before it deletes', async () => {
    const { client, tab } = await start();
    await tab.shows('#keys', 'There are no keys.');
    await tab.fill({ key: 'a b+/../c', value: 'one', ttl: '1h' });
    await tab.page.keyboard.press('Enter');
    await tab.shows('#outcomes', 'Write key "a b+/../c": Stored');
    await client.put('other', 'two');
    await tab.lists('#keys .name', ['a b+/../c', 'other']);
    await tab.shows('#key-value', 'one');

    tab.answer = () => false;
    await tab.press('#opened', 'Delete');
    expect(tab.questions).toEqual([expect.stringContaining('Delete key "a b+/../c"?')]);
    tab.answer = () => true;
    await tab.press('#keys', 'Delete key "a', 2);
    await tab.shows('#outcomes', 'Deleted.');
    await tab.lists('#keys .name', ['other']);
    await tab.shows('#key-status', 'Key not found');
    expect(tab.changes).toEqual(['PUT /v1/data/', 'DELETE /v1/data/']);

    tab.answer = () => client.delete('other');
    await tab.press('#keys', 'Delete');
    await tab.shows('#outcomes', 'It was already gone.');
  });

  it('writes to the open key although it has a line break, and cuts a long text where it says', async () => {
    const { client, tab } = await start();
    await client.put('a\nb', '€'.repeat(30_000));
    await tab.lists('#keys .name', ['a\\x0ab']);
    await tab.press('#keys', 'a');
    await tab.shows('#key-status', 'showing the first 64 KiB');
    expect(await tab.texts('#key-value')).toEqual(['€'.repeat(Math.floor(65_536 / 3))]);
    await tab.fill({ value: 'new' });
    await tab.press('#hand', 'Write');
    await tab.shows('#outcomes', 'Write key "a\\x0ab": Stored');
    expect([await client.keys(''), (await client.getEntry('a\nb'))?.text()]).toEqual([['a\nb'], 'new']);
  });

  it('shows a renewed lock as held, and refuses to overwrite it', async () => {
    const { client, tab } = await start();
    const claim = await client.claim('lock', { ttl: '3s' });
    await tab.fill({ key: 'lock', value: 'mine' });
    await tab.press('#hand', 'Read');
    await tab.shows('#key-status', 'Held lock');
    // A key that was written later, with a longer TTL, expires after the lock's first lease.
    await client.create('timer', '', { ttl: '4s' });
    await expect.poll(() => client.exists('timer'), WITHIN).toBe(false);
    await tab.lists('#keys .name', ['lock']);
    expect(await tab.texts('#key-status')).toEqual([expect.stringContaining('Held lock')]);
    await tab.press('#hand', 'Write');
    await tab.shows('#outcomes', 'Refused. This key is a held lock.');
    expect((await client.getEntry('lock'))?.text()).toContain('holder');
    expect(claim?.signal.aborted).toBe(false);
  });

  it('says that a write has no answer while the node hangs, and marks values as outdated', async () => {
    const { node, tab } = await start();
    await tab.fill({ key: 'k', value: 'one' });
    await tab.press('#hand', 'Write');
    await tab.shows('#outcomes', 'Stored');
    await tab.shows('#key-value', 'one');
    node.signal('SIGSTOP');
    await tab.press('#hand', 'Write');
    await tab.lists('#outcomes span', ['Write key "k": No answer yet…']);
    node.signal('SIGCONT');
    await tab.shows('#outcomes', 'Stored');
    await tab.shows('#key-value', 'one');

    await node.kill();
    await tab.shows('#opened', /Outdated: this is from .*not responding/);
    await tab.shows('#keys', 'Outdated');
    await tab.press('#hand', 'Write');
    await tab.shows('#outcomes', 'It may or may not have taken effect.');

    await node.start();
    await expect.poll(() => node.put('k', 'two'), WITHIN).toBe(201);
    await tab.shows('#key-value', 'two');
    await tab.lists('.outdated', []);
    await expect.poll(async () => (await node.read('none', 'DELETE')).status, WITHIN).toBe(404);
    const sent = tab.page.waitForRequest((request) => request.method() === 'DELETE');
    await tab.press('#opened', 'Delete');
    expect((await sent).url()).toContain('unconfirmed=10m');
    await tab.shows('#outcomes', 'Deleted.');
  });

  it('turns one page for a double click, and filters by prefix', async () => {
    const { client, tab } = await start();
    const keys = Array.from({ length: 120 }, (_, index) => `k${100 + index}`);
    await Promise.all(keys.map((key) => client.put(key, '')));
    await tab.lists('#keys .name', keys.slice(0, 50));
    await tab.press('#keys', 'Next', 2);
    await tab.lists('#keys .name', keys.slice(50, 100));
    await tab.press('#keys', 'Previous');
    await tab.lists('#keys .name', keys.slice(0, 50));
    await tab.fill({ 'key-prefix': 'k21' });
    await tab.lists('#keys .name', keys.slice(110));
  });
});
