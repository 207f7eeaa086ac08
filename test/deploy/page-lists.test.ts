import { describe, expect, it, onTestFinished } from 'vitest';
import type { Overview } from '../../src/api/status/overview-json.js';
import { connect } from '../../src/client/index.js';
import { chromium, startNode, type Tab, useBrowser, WITHIN } from './support/tab.js';

const LEASE = `lease_id=${'x'.repeat(16)}`;

describe.skipIf(chromium === undefined)("the page's lists of locks, queues and tasks", () => {
  const open = useBrowser();

  async function start(view: string) {
    const node = await startNode('n1');
    const client = connect(node.url, { name: 'w'.repeat(64) });
    onTestFinished(() => client.close());
    const post = async (path: string, body: string | Uint8Array<ArrayBuffer> = '') =>
      expect((await node.request(`/v1/queues/mail/${path}`, { method: 'POST', body })).status).toBeLessThan(300);
    return { node, client, post, tab: await open(`${node.url}/#/${view}`) };
  }

  /** Answers the tab's requests with the JSON that `answer` returns. If that is `undefined`, the node answers. */
  async function intercept(tab: Tab, answer: (url: URL) => object | undefined): Promise<void> {
    await tab.page.setRequestInterception(true);
    tab.page.on('request', (sent) => {
      const json = answer(new URL(sent.url()));
      return json ? sent.respond({ headers: { 'X-REPRAM-Node': '' }, body: JSON.stringify(json) }) : sent.continue();
    });
  }

  it('refuses to release a lock that another holder has taken with the same value', async () => {
    const { node, tab } = await start('locks');
    const take = async (): Promise<string> => {
      const init = { method: 'PUT', body: 'locked', headers: { 'If-None-Match': '*' } };
      const { status, headers } = await node.request('/v1/data/report?lock=true&ttl=1h', init);
      expect(status).toBe(201);
      return headers.get('ETag') ?? '';
    };
    const first = await take();
    let second = '';
    tab.answer = async () => {
      tab.answer = () => true;
      await node.request('/v1/data/report', { method: 'DELETE', headers: { 'If-Match': first } });
      second = await take();
      return true;
    };
    await tab.press('#locks', 'Release');
    await tab.shows('#outcomes', 'Refused. The lock was renewed or has another holder.');
    expect(await node.json('/v1/locks')).toMatchObject({ locks: [{ etag: second }] });
    await tab.page.reload();
    await tab.press('#locks', 'Release');
    await tab.shows('#outcomes', 'Released.');
  });

  it('follows the cursor past pages without locks', async () => {
    const { client, tab } = await start('cluster');
    await client.claim('report');
    const nextOf: Readonly<Record<string, string>> = { '': 'a', a: 'b' };
    await intercept(tab, ({ pathname, searchParams }) => {
      const next = nextOf[searchParams.get('cursor') ?? ''];
      return pathname === '/v1/locks' && next ? { locks: [], next_cursor: next } : undefined;
    });
    await tab.page.click('nav a[href="#/locks"]');
    await tab.lists('#locks .name', ['report']);
  });

  it('shows an error with U+FFFD, a NUL or a Latin-1 byte', async () => {
    const { post, tab } = await start('queues');
    const errors = [
      Buffer.from('bad \ufffd name'),
      Buffer.from('bad \0 name'),
      Buffer.from('caf\xe9 closed', 'latin1'),
    ];
    for (const [id, error] of errors.entries()) {
      await post(`add?id=${id}`, 'to \ufffd');
      await post(`take?${LEASE}${id}`);
      await post(`retry?id=${id}&${LEASE}${id}&set_aside=true`, Uint8Array.from(error));
    }
    await tab.press('#queue-rows', 'mail');
    const shown = ['bad \ufffd name', 'bad \\x00 name', 'caf\ufffd closed'].map((text) => `Last error: ${text}`);
    await tab.lists('#tasks .error', shown);
    await tab.lists('#tasks pre:not(.error)', Array(3).fill('to \ufffd'));
  });

  it("shows a majority's counts while the node's own copy is empty, and marks them if the node stops", async () => {
    const { node, client, tab } = await start('cluster');
    const empty = await node.json<Overview>('/v1/overview?queue=mail');
    await client.queue('mail').addMany([{ value: 'a' }, { value: 'b' }, { value: 'c' }]);
    await intercept(tab, ({ pathname }) => (pathname === '/v1/overview' ? empty : undefined));
    await tab.page.click('nav a[href="#/queues"]');
    await tab.press('#queue-rows', 'mail');
    await tab.shows('#backlog-scale', 'peak 0');
    await tab.shows('#task-states', 'waiting 3');
    await node.kill();
    await tab.shows('.outdated #queue-rows', /mail\s+3\s+0/);
  });

  it('pages through 114 queues, filters them, and keeps the open queue across a reload', async () => {
    const { client, tab } = await start('queues');
    const names = Array.from({ length: 114 }, (_, index) => `q${100 + index}`);
    await Promise.all(names.map((name) => client.queue(name).add('', { id: `of-${name}` })));
    await tab.lists('#queue-rows th', names.slice(0, 100));
    await tab.shows('#queues-view > .pager', 'Next');
    await tab.press('#queue-rows', 'q100');
    await tab.press('#queues-view > .pager', 'Next');
    await tab.lists('#queue-rows th', names.slice(100));
    await tab.fill({ 'queue-prefix': 'q21' });
    await tab.lists('#queue-rows th', names.slice(110));
    await tab.press('#queue-rows', 'q213');
    await tab.page.reload();
    await tab.lists('#queue-rows th', names.slice(110));
    await tab.lists('#tasks .name', ['of-q213']);
  });

  it('finds a task by its id, also after it has ended', async () => {
    const { client, post, tab } = await start('queues');
    await client.queue('mail').addMany(Array.from({ length: 60 }, (_, at) => ({ id: `a&${at}`, value: `to ${at}` })));
    await post(`take?${LEASE}`);
    await post(`done?id=a%260&${LEASE}`);
    await tab.press('#queue-rows', 'mail');
    await tab.fill({ 'task-id': 'a&59' });
    await tab.shows('#tasks', /^a&59\s+waiting · .*\s+Cancel\s+to 59\s*$/);
    await tab.fill({ 'task-id': 'a&0' });
    await tab.shows('#tasks .facts', /^done/);
    await tab.lists('#tasks .rows button', ['a&0']);
    await tab.fill({ 'task-id': 'none' });
    await tab.shows('#tasks', 'No task has exactly this id.');
  });

  it("keeps the focus in a task's row after a requeue", async () => {
    const { post, tab } = await start('queues');
    for (const id of ['a', 'b']) await post(`add?id=${id}`);
    for (const lease of ['1h', '2h']) await post(`take?lease=${lease}`);
    await tab.press('#queue-rows', 'mail');
    await tab.lists('#tasks .name', ['a', 'b']);
    await tab.page.focus('#tasks [aria-label^=Requeue]');
    await tab.page.keyboard.press('Enter');
    await tab.lists('#tasks .name', ['b', 'a']);
    expect(await tab.focused()).toBe('a');
  });

  it('fits long names into every view, on a desktop and on a phone', async () => {
    const { node, client, tab } = await start('cluster');
    const long = 'n'.repeat(120);
    await client.claim(long, { value: long });
    await client.queue(long).add(long, { id: long });
    await client.queue(long).take();
    const overview = await node.json<Overview>('/v1/overview');
    const peer = { ...overview.nodes[0], self: false, id: long, address: long, zone: long, enclave: long };
    const nodes = [...overview.nodes, { ...peer, children: [`child-${long}`] }];
    await intercept(tab, ({ pathname }) => (pathname === '/v1/overview' ? { ...overview, nodes } : undefined));
    const overflow = () =>
      tab.page.$$eval('html, #scroll', (boxes) => boxes.map((box) => box.scrollWidth - box.clientWidth));
    const parts = { queues: '#tasks .name', cluster: '#nodes .zone', keys: '#keys .name', locks: '#locks .name' };
    for (const [view, part] of Object.entries(parts)) {
      await tab.page.click(`nav a[href="#/${view}"]`);
      if (view === 'queues') await tab.press('#queue-rows', long);
      await tab.shows(part, long);
      for (const width of [375, 1280]) {
        await tab.page.setViewport({ width, height: 900 });
        await expect.poll(overflow, { ...WITHIN, message: `${view}, ${width} pixels` }).toEqual([0, 0]);
      }
    }
  });
});
