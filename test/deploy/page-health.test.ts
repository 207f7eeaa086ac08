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

  it('shows that member on an attached node', async () => {
    const [first, , third] = await startThree();
    await third.kill();
    await (await open(first.url)).shows('#nodes .dead', 'n3');
    const child = await startNode('child', { REPRAM_PEERS: new URL(first.url).host, REPRAM_INBOUND: 'false' });
    const tab = await open(child.url);
    await tab.shows('#nodes .dead', 'n3');
    await tab.shows('#findings li:first-child', 'n3 is down');
    await third.start();
    await tab.shows('#findings li:first-child', 'Healthy');
    await tab.lists('#nodes .dead', []);
  });
});
