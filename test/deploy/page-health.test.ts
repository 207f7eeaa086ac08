import { spawnSync } from 'node:child_process';
import { describe, expect, it, vi } from 'vitest';
import { CLI, untilComplete } from '../../scripts/lib/node-process.js';
import type { Overview } from '../../src/api/status/overview-json.js';
import { chromium, startNode, startThree, useBrowser, WITHIN } from './support/tab.js';

describe.skipIf(chromium === undefined)('the page while a member is dead', () => {
  const open = useBrowser();

  it("changes a hidden tab's title, and drops the advice once the member is back", async () => {
    const [first, , third] = await startThree();
    const tab = await open(first.url);
    await tab.shows('#findings', 'Healthy');
    await open('about:blank');
    await expect.poll(() => tab.page.evaluate('document.hidden')).toBe(true);
    await third.kill();
    await expect.poll(() => tab.page.title(), WITHIN).toContain('n3 is down');
    await tab.page.bringToFront();
    await tab.page.click('#findings a');
    await tab.shows('#advice', 'A node is not responding');
    await third.start();
    await tab.shows('#findings', 'Healthy');
    await tab.lists('#advice article, #close-advice', []);
  });

  it.each([
    ['an address', ''],
    ['a URL', 'http://'],
  ])('shows that member on an attached node whose seed is %s', async (_, scheme) => {
    const [first, , third] = await startThree();
    await third.kill();
    await (await open(first.url)).shows('#nodes .dead', 'n3');
    const child = await startNode('child', { REPRAM_PEERS: scheme + new URL(first.url).host, REPRAM_INBOUND: 'false' });
    const tab = await open(child.url);
    await tab.shows('#nodes .dead', 'n3');
    await tab.shows('#findings li:first-child', 'n3 is down');
    await third.start();
    await tab.shows('#findings li:first-child', 'Healthy');
    await tab.lists('#nodes .dead', []);
  });

  it('shows a voter that died before the parent started, until it is removed', async () => {
    const [first, second, third] = await startThree();
    const child = await startNode('child', { REPRAM_PEERS: second.url });
    await Promise.all([child.kill(), second.kill(), third.kill()]);
    await second.start();
    await child.start();
    const tab = await open(child.url);
    await tab.shows('#nodes .dead', 'n3');
    const remove = async () => (await first.request('/v1/cluster/nodes/n3?force=true', { method: 'DELETE' })).status;
    await expect.poll(remove, WITHIN).toBeLessThan(300);
    await tab.lists('#nodes .dead', []);
  });
});

describe.skipIf(chromium === undefined)("the page's headline and table", () => {
  const open = useBrowser();
  const HEADLINE = '#findings li:first-child';

  const ENDINGS = [
    ['stopped', 'stop'],
    ['crashed', 'kill'],
  ] as const;

  it.each(ENDINGS)('counts a member that has %s as healthy only once it is ready again', async (_, end) => {
    const [first, , third] = await startThree();
    const tab = await open(first.url);
    await tab.shows(HEADLINE, 'Healthy');
    await third[end]();
    await tab.shows('#nodes .dead, #nodes .left', 'n3');
    await third.spawn();
    // Polls much faster than the page, so that it sees every state that the page might show.
    const isHealthy = async () => {
      const { assessment } = await first.json<Overview>('/v1/overview');
      return assessment.detail === 'all 3 nodes are up';
    };
    await vi.waitUntil(isHealthy, { ...WITHIN, interval: 10 });
    expect(await third.json('/v1/topology')).not.toHaveProperty('waiting');
    await tab.shows(HEADLINE, 'Healthy: all 3 nodes are up.');
  });

  it('says "Healthy" as soon as a full node has room again', async () => {
    const first = await startNode('n1', { REPRAM_MAX_STORAGE_MB: '1' });
    await untilComplete([first, await startNode('n2', { REPRAM_PEERS: first.endpoint })]);
    const tab = await open(first.url);
    await tab.shows(HEADLINE, 'Healthy');
    const keys: string[] = [];
    const writeNext = async () => {
      keys.push(`/v1/data/k${keys.length}`);
      return (await first.request(keys.at(-1) ?? '', { method: 'PUT', body: 'x'.repeat(50_000) })).status;
    };
    await expect.poll(writeNext, WITHIN).toBe(507);
    await tab.shows(HEADLINE, 'n1 is out of storage');
    await tab.shows('#findings .bad', 'Some writes were rejected');
    await tab.shows('#findings', "n1's storage is full");
    for (const key of keys) await first.request(key, { method: 'DELETE' });
    await tab.shows(HEADLINE, 'Healthy: both nodes are up.');
    await tab.lists('#findings .bad', []);
    await tab.shows('#findings .warn', /Some writes were rejected.*1 recently on n1/);
  });

  it('names the calls that fail without a majority, and the node that its advice is for', async () => {
    const [first, second, third] = await startThree();
    const tab = await open(first.url);
    await Promise.all([second.kill(), third.kill()]);
    const failing = 'locks, counters, queues, deletes, conditional writes and quorum reads fail';
    await tab.shows(HEADLINE, `n2 and n3 are down; writes return 202, and ${failing}`);
    const { stdout } = spawnSync(process.execPath, [CLI, 'status', '--url', first.url], { encoding: 'utf8' });
    expect(stdout).toContain(failing);
    await tab.page.click('#findings a');
    await tab.shows('#advice', 'n1 may be cut off');
    expect(await tab.page.$eval('#say', ({ textContent }) => textContent)).not.toMatch(/this node/i);
  });

  it.each(ENDINGS)('has a row for a member that has %s, and come back as an attached node', async (_, end) => {
    const [first, , third] = await startThree();
    const tab = await open(first.url);
    await tab.shows(HEADLINE, 'Healthy');
    await third[end]();
    await third.start({ env: { REPRAM_INBOUND: 'false' } });
    await tab.shows('#nodes .transient', /^n3\s+attached to n[12]/);
    await tab.lists('#nodes .left', []);
  });

  it('escapes the characters that would reverse or hide a text', async () => {
    const first = await startNode('a\u202eb');
    const second = await startNode('c\u202ed', { REPRAM_PEERS: first.endpoint });
    await untilComplete([first, second]);
    await first.request('/v1/queues/mail/add?id=t', { method: 'POST', body: 'one\u202e\u009b\ntwo' });
    const tab = await open(`${first.url}/#/queues`);
    await tab.press('#queue-rows', 'mail');
    await tab.shows('#tasks pre', 'one\\u202e\\x9b\ntwo');
    await tab.page.click('nav a[href="#/cluster"]');
    await second.kill();
    await tab.shows(HEADLINE, 'c\\u202ed is down');
    await tab.shows('#events', 'c\\u202ed was marked dead');
    await tab.lists('#self', ['a\\u202eb']);
    // The rows keep the real id, but never show it.
    const source = (await tab.page.content()).replace(/<script>.*<\/script>| data-id="[^"]*"/gs, '');
    expect(source.match(/.{0,40}[\p{Bidi_Control}\u009b]/gu)).toBeNull();
  });
});
