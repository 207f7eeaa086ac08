import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect, createSecret } from '../../src/client/index.js';
import { chromium, startNode, startThree, useBrowser, WITHIN } from './support/tab.js';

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
    expect((await sent).url()).toMatch(/unconfirmed=(5\d\d|60\d)\b/);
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

  it("doesn't let a frozen node's late write or delete undo a newer value", async () => {
    const [frozen, other] = await startThree();
    const client = connect(other.url);
    onTestFinished(() => client.close());
    for (const key of ['deleted', 'warm-up']) await client.put(key, 'old');
    const tab = await open(`${frozen.url}/#/keys`);
    // From now on, the page sends a change without a health check.
    await tab.press('#keys', 'Delete key "warm-up');
    await tab.lists('#keys .name', ['deleted']);
    await tab.fill({ key: 'written', value: 'late' });
    frozen.signal('SIGSTOP');
    await tab.press('#keys', 'Delete');
    await tab.press('#hand', 'Write');
    const doubt = expect.stringContaining('It may or may not have taken effect. The node is not responding.');
    await expect.poll(() => tab.texts('#outcomes span'), { timeout: 60_000 }).toEqual([doubt, doubt]);
    expect(tab.changes).toEqual(expect.arrayContaining(['DELETE /v1/data/deleted', 'PUT /v1/data/written']));

    for (const key of ['deleted', 'written']) await client.put(key, 'newer');
    frozen.signal('SIGCONT');
    // The node has handled the old requests by the time that it confirms a new write.
    await expect.poll(() => frozen.put('thawed', ''), WITHIN).toBe(201);
    await tab.lists('#keys .name', ['deleted', 'thawed', 'written']);
    await tab.shows('#key-value', 'newer');
    for (const key of ['deleted', 'written']) expect((await client.getEntry(key))?.text()).toBe('newer');
  });

  it('keeps the value if only the TTL changes, and asks before it writes an empty value', async () => {
    const { node, client, tab } = await start();
    const secretClient = connect(node.url, { secret: createSecret() });
    onTestFinished(() => secretClient.close());
    const bytes = Uint8Array.of(0, 0xff, 13, 10);
    await client.put('binary', bytes);
    await secretClient.put('secret', 'hidden');
    await client.claim('lock', { ttl: '1h' });
    const lock = await client.getEntry('lock');
    const changeTtl = async (key: string, outcome: string, ttl = '179m') => {
      await tab.press('#keys', key);
      await tab.fill({ ttl });
      await tab.page.focus('#ttl');
      await tab.page.keyboard.press('Enter');
      await tab.shows('#outcomes', `Set the TTL of key "${key}": ${outcome}`);
    };
    await changeTtl('binary', 'The same value now expires in 2 h 59 min.');
    const entry = await client.getEntry('binary');
    expect([entry?.bytes(), entry?.ttl]).toEqual([bytes, 179 * 60]);
    await tab.fill({ value: 'typed for another key' });
    await changeTtl('secret', 'The same value');
    expect((await secretClient.getEntry('secret'))?.text()).toBe('hidden');
    await changeTtl('lock', 'Refused. This key is a held lock.');
    expect(await client.getInfo('lock')).toMatchObject({ version: lock?.version });
    await changeTtl('binary', 'Refused. The TTL must be a duration', 'soon');

    await tab.page.focus('#value');
    await tab.page.$eval('#value', (field) => (field as HTMLTextAreaElement).select());
    await tab.page.keyboard.press('Backspace');
    tab.answer = () => false;
    await tab.press('#hand', 'Write');
    expect(tab.questions).toEqual([expect.stringContaining('will have an empty value')]);
    expect((await client.getEntry('binary'))?.bytes()).toEqual(bytes);
  });

  it('shows the start of 1 MB on a slow line, and downloads all of it', async () => {
    const { client, tab } = await start();
    const value = `start ${'x'.repeat(2 ** 20 - 10)} end`;
    await client.put('large', value);
    const downloadPath = mkdtempSync(join(tmpdir(), 'repram-page-'));
    onTestFinished(() => rmSync(downloadPath, { recursive: true }));
    const session = await tab.page.createCDPSession();
    await session.send('Browser.setDownloadBehavior', { behavior: 'allow', downloadPath });
    await tab.page.emulateNetworkConditions({ download: 1_500_000 / 8, upload: 1_500_000 / 8, latency: 40 });
    await tab.press('#keys', 'large');
    await tab.shows('#key-status', 'text, 1 MiB, showing the first 64 KiB');
    expect(await tab.texts('#key-value')).toEqual([value.slice(0, 65_536)]);
    await tab.press('#opened', 'Download');
    await tab.shows('#outcomes', 'Downloaded.');
    await expect.poll(() => readFileSync(join(downloadPath, 'large'), 'utf8') === value, WITHIN).toBe(true);
  });

  it('keeps the prefix and the open key across a reload', async () => {
    const { client, tab } = await start();
    for (const key of ['a/1', 'b/1']) await client.put(key, `value of ${key}`);
    await tab.press('#keys', 'a/1');
    await tab.fill({ 'key-prefix': 'b/' });
    await tab.page.reload();
    await tab.lists('#keys .name', ['b/1']);
    await tab.shows('#key-value', 'value of a/1');
  });

  it('puts Next two presses from the filter, and keeps the focus while it pages, deletes and writes', async () => {
    const { client, tab } = await start();
    const { keyboard } = tab.page;
    const keys = Array.from({ length: 52 }, (_, index) => `k${100 + index}`);
    await Promise.all(keys.map((key) => client.put(key, '')));
    await tab.lists('#keys .name', keys.slice(0, 50));
    await tab.shows('#keys .pager', 'Next');
    await tab.page.focus('#key-prefix');
    for (const key of ['Tab', 'Tab', 'Enter'] as const) await keyboard.press(key);
    await tab.lists('#keys .name', ['k150', 'k151']);
    expect(await tab.focused()).toBe('Next');
    for (const key of ['Enter', 'Tab', 'Tab', 'Enter'] as const) await keyboard.press(key);
    await tab.lists('#keys .name', ['k151']);
    expect(await tab.focused()).toBe('k151');
    await tab.fill({ key: 'new', value: 'one' });
    await tab.page.focus('#write');
    await keyboard.press('Enter');
    await tab.shows('#outcomes', 'Stored');
    expect(await tab.focused()).toBe('Write');
  });
});
