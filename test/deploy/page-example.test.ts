import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import puppeteer from 'puppeteer-core';
import { expect, test } from 'vitest';
import { startTestNode } from '../contract/support/test-node.js';
import { findChromium } from './support/programs.js';

const chromium = findChromium();
const FILES: Readonly<Record<string, string>> = {
  '/examples/page.html': 'text/html',
  '/dist/client/index.js': 'text/javascript',
};

test.skipIf(chromium === undefined)('a cross-origin page reads back its own write', async ({ onTestFinished }) => {
  const node = await startTestNode();
  const site = createServer(async ({ url = '' }, res) => {
    const path = url.replace(/\?.*/, '');
    const type = FILES[path];
    if (type === undefined) return void res.writeHead(404).end();
    res.writeHead(200, { 'Content-Type': type }).end(await readFile(`.${path}`));
  }).listen(0, '127.0.0.1');
  await once(site, 'listening');
  const browser = await puppeteer.launch({ executablePath: chromium ?? '', args: ['--no-sandbox'] });
  onTestFinished(async () => {
    await browser.close();
    site.close();
    await node.stop();
  });
  const page = await browser.newPage();
  const { port } = site.address() as AddressInfo;
  await page.goto(`http://127.0.0.1:${port}/examples/page.html?node=http://127.0.0.1:${node.port}`);
  await page.waitForFunction(() => document.querySelector('output')?.textContent !== '…');
  expect(await page.$eval('output', (output) => output.textContent)).toMatch(/^from a page for \d+ s$/);
});
