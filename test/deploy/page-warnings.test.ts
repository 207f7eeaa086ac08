import puppeteer, { type Browser } from 'puppeteer-core';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { TreeNodes } from '../contract/support/tree-nodes.js';
import { WARNED_CLUSTERS } from '../contract/support/warned-clusters.js';
import { findChromium } from './support/programs.js';

const chromium = findChromium();
const args = ['--no-sandbox', '--no-proxy-server', '--host-resolver-rules=MAP * 127.0.0.1'];

describe.skipIf(chromium === undefined)('the web page', () => {
  const nodes = new TreeNodes({ drainTimeoutMs: 0 });
  let browser: Browser;

  beforeAll(async () => {
    browser = await puppeteer.launch({ executablePath: chromium ?? '', args });
  });
  afterEach(() => nodes.stop());
  afterAll(() => browser.close());

  it('says what it needs under an unknown host name, and who can reach the node under a known one', async () => {
    const [{ port }, page] = await Promise.all([nodes.substrate('n1'), browser.newPage()]);
    onTestFinished(() => page.close());
    const textOf = (selector: string) => () => page.$eval(selector, ({ textContent }) => textContent);
    await page.goto(`http://site.test:${port}`);
    await expect.poll(textOf('#findings')).toMatch(/"site\.test".*client token, or --allow-origin/);
    expect(await page.$('#token-form[hidden]')).not.toBeNull();
    await page.goto(`http://localhost:${port}`);
    await expect.poll(textOf('td.open-to')).toBe('its own machine');
  });

  it.each(WARNED_CLUSTERS)('shows the warning %s', async (_, text, start) => {
    const [node, page] = await Promise.all([start(nodes), browser.newPage()]);
    onTestFinished(() => page.close());
    await page.goto(`http://127.0.0.1:${node.port}`);
    const warnings = () => page.$$eval('#findings .warn', (items) => items.map(({ textContent }) => textContent));
    await expect.poll(warnings, { timeout: 30_000 }).toContainEqual(expect.stringContaining(text));
  });
});
