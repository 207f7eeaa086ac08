import { describe, expect, it } from 'vitest';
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
