import { describe, expect, it, onTestFinished } from 'vitest';
import { connect, createSecret } from '../../src/client/index.js';
import { chromium, EVIL, startNode, useBrowser, WITHIN } from './support/tab.js';

describe.skipIf(chromium === undefined)("the page's views of locks and tasks", () => {
  const open = useBrowser();

  async function start(view: string) {
    const node = await startNode('n1');
    const clientOf = (options: Parameters<typeof connect>[1]) => {
      const client = connect(node.url, options);
      onTestFinished(() => client.close());
      return client;
    };
    const post = async (path: string, body = '') =>
      expect((await node.request(`/v1/queues/mail/${path}`, { method: 'POST', body })).status).toBeLessThan(300);
    return { node, clientOf, post, tab: await open(`${node.url}/#/${view}`) };
  }

  it('shows who holds a lock and that others wait, and releases it although it was renewed', async () => {
    const { node, clientOf, tab } = await start('locks');
    await tab.shows('#locks', 'No locks are held.');
    await node.write('no-lock', 'x');
    await clientOf({ name: EVIL }).claim(EVIL, { ttl: '3s', value: EVIL });
    const next = clientOf({ name: 'bob' }).claim(EVIL);
    await tab.shows('#locks .facts', /^held by <img.* since .* others are waiting$/);
    await tab.lists('#locks .name', [EVIL]);
    await tab.shows('#locks pre', EVIL);
    tab.answer = async () => {
      const tagNow = async () => (await node.json<{ locks: { etag: string }[] }>('/v1/locks')).locks[0]?.etag;
      await expect.poll(tagNow, WITHIN).not.toBe(await tagNow());
      return true;
    };
    await tab.press('#locks', 'Release');
    await tab.shows('#outcomes', 'Released.');
    expect(await next).toBeDefined();
    await tab.shows('#locks .facts', 'held by bob');
    expect(await tab.page.$$('img')).toEqual([]);
  });

  it("doesn't let a name reverse the text after it", async () => {
    const { clientOf, tab } = await start('locks');
    await clientOf({ name: 'ann\u202e' }).claim('report\u202e');
    await tab.shows('#locks .facts', /^held by ann\\u202e · since \d+ \w+ \d{4}/);
    await tab.press('#locks', 'Release');
    await tab.shows('#outcomes', 'Released.');
    expect([...tab.questions, ...(await tab.texts('#outcomes'))].join()).not.toContain('\u202e');
  });

  it.each([
    ['plain', {}, 'held by ann', 'Nothing changed: the lock has another holder now.'],
    [
      'encrypted',
      { secret: createSecret() },
      'holder encrypted',
      'Nothing changed: the lock may have another holder now.',
    ],
  ])('spares the next holder of a %s lock', async (_, options, holder, outcome) => {
    const { clientOf, tab } = await start('locks');
    const client = clientOf({ ...options, name: 'ann' });
    const first = await client.claim('report', { ttl: '1h' });
    await tab.shows('#locks', holder);
    tab.answer = async () => {
      tab.answer = async () => false;
      await first?.release();
      return (await client.claim('report', { ttl: '1h' })) !== undefined;
    };
    await tab.press('#locks', 'Release');
    await tab.shows('#outcomes', outcome);
    expect(tab.changes).toEqual([]);
  });

  it('asks again if an encrypted lock has changed, and then releases it although it was renewed again', async () => {
    const { node, clientOf, tab } = await start('locks');
    await clientOf({ secret: createSecret() }).claim('report', { ttl: '3s' });
    await tab.shows('#locks', 'holder encrypted');
    tab.answer = async () => {
      const tagNow = async () => (await node.json<{ locks: { etag: string }[] }>('/v1/locks')).locks[0]?.etag;
      await expect.poll(tagNow, WITHIN).not.toBe(await tagNow());
      return true;
    };
    await tab.press('#locks', 'Release');
    await tab.shows('#outcomes', 'Released.');
    expect(tab.questions).toEqual([expect.any(String), expect.stringContaining('was renewed or has another holder')]);
  });

  it("requeues a dead worker's task, but never the next worker's attempt", async () => {
    const { post, tab } = await start('queues');
    await post('add?id=a', `${'x'.repeat(2000)} the end`);
    await post('take?lease=1h&worker=dead');
    await tab.press('#queue-rows', 'mail');
    await tab.shows('#tasks .facts', /^running · worker dead · lease ends in/);
    expect((await tab.texts('#tasks')).join()).not.toContain('the end');
    await tab.press('#tasks', 'a');
    await tab.shows('#tasks', 'the end');
    await tab.press('#tasks', 'Requeue');
    await tab.shows('#outcomes', 'Requeued.');
    await tab.shows('#tasks .facts', /^waiting/);

    const lease = `lease_id=${'x'.repeat(16)}`;
    await post(`take?lease=1h&worker=second&${lease}`);
    await tab.shows('#tasks .facts', 'worker second');
    tab.answer = async () => {
      await post(`postpone?id=a&delay=0&${lease}`);
      await post('take?lease=1h&worker=third&wait=10s');
      return true;
    };
    await tab.press('#tasks', 'Requeue');
    await tab.shows('#outcomes', 'Nothing changed: that attempt has already ended.');
    await tab.shows('#tasks .facts', /^running · worker third/);
  });

  it('shows locks and tasks on an attached node', async () => {
    const { node, clientOf, post } = await start('cluster');
    await post('add?id=a');
    await post('take?lease=1h&worker=ann');
    await clientOf({ name: 'ann' }).claim('report');
    const child = await startNode('child', { REPRAM_PEERS: new URL(node.url).host, REPRAM_INBOUND: 'false' });
    const tab = await open(`${child.url}/#/locks`);
    await tab.shows('#locks', 'held by ann');
    await tab.page.click('nav a[href="#/queues"]');
    await tab.press('#queue-rows', 'mail');
    await tab.shows('#tasks', 'worker ann');
    await tab.press('#tasks', 'Requeue');
    await tab.shows('#outcomes', 'Requeued.');
  });

  it('filters tasks by state, and restores a task once for a double click', async () => {
    const { post, tab } = await start('queues');
    const lease = `lease_id=${'x'.repeat(16)}`;
    await post('add?id=failed');
    await post(`take?${lease}`);
    await post(`retry?id=failed&${lease}&set_aside=true`, 'no such user');
    await post('add?id=later&delay=1h');
    await tab.press('#queue-rows', 'mail');
    await tab.lists('#tasks .name', ['later', 'failed']);
    await tab.press('#task-states', 'set aside 1');
    await tab.lists('#tasks .name', ['failed']);
    await tab.shows('#tasks .error', 'Last error: no such user');
    await tab.press('#tasks', 'Restore', 2);
    await tab.shows('#tasks', 'No task is set aside.');
    await tab.shows('#outcomes', 'Restored.');
    expect(tab.questions).toHaveLength(1);
    expect(tab.changes).toEqual(['POST /v1/queues/mail/restore']);
  });
});
