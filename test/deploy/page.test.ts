import { once } from 'node:events';
import { createServer, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import puppeteer, { type Browser, type Page } from 'puppeteer-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { freePorts, NodeProcess, untilComplete } from '../../scripts/lib/node-process.js';
import type { Overview } from '../../src/api/status/overview-json.js';
import { findChromium } from './support/programs.js';

const chromium = findChromium();
/** Wipes the page if it is ever rendered as HTML. */
const EVIL = '<img src=x onerror="document.body.remove()">';
const WITHIN = { timeout: 60_000 };
const PREFIX = '/nodes/first';

/** Serves the node on this port under a path prefix. */
function prefixProxy(port: number): Server {
  return createServer((req, res) => {
    const { method, headers, url = '' } = req;
    const path = url.slice(PREFIX.length) || '/';
    const upstream = request({ host: '127.0.0.1', port, path, method, headers }, (answer) => {
      res.writeHead(answer.statusCode ?? 502, answer.headers);
      answer.pipe(res);
    });
    upstream.on('error', () => (res.headersSent ? res.destroy() : res.writeHead(502).end()));
    res.on('close', () => upstream.destroy());
    req.pipe(upstream);
  });
}

describe.skipIf(chromium === undefined)('the web page behind a proxy', () => {
  let nodes: readonly NodeProcess[] = [];
  let proxy: Server;
  let browser: Browser | undefined;
  let page: Page;
  const complaints: string[] = [];

  beforeAll(async () => {
    const ports = await freePorts(3);
    const env = { REPRAM_PEERS: ports.map((port) => `127.0.0.1:${port}`).join(), REPRAM_PROFILE: 'local' };
    nodes = ['first', 'second', EVIL].map((id, index) => new NodeProcess(id, ports[index] ?? 0, env));
    await Promise.all(nodes.map((node) => node.start()));
    await untilComplete(nodes);
    browser = await puppeteer.launch({ executablePath: chromium ?? '', args: ['--no-sandbox'] });
    page = await browser.newPage();
    page.on('console', (message) => complaints.push(message.text()));
    page.on('pageerror', (error) => complaints.push(String(error)));
    proxy = prefixProxy(ports[0] ?? 0).listen(0, '127.0.0.1');
    await once(proxy, 'listening');
    await page.goto(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}${PREFIX}`);
  });

  afterAll(async () => {
    await browser?.close();
    proxy.close();
    await Promise.all(nodes.map((node) => node.kill()));
  });

  /** Waits until the element contains the text. */
  const shows = (selector: string, text: string) =>
    page.waitForFunction(
      (at, wanted) => document.querySelector(at)?.textContent?.includes(wanted),
      WITHIN,
      selector,
      text,
    );

  it('writes and watches a value, and renders keys, values and ids as plain text', async () => {
    await shows('#findings', 'Healthy: all 3 nodes are up');
    await shows('#nodes', EVIL);
    await shows('#idle', 'Client calls will appear here');
    expect(await page.$eval('#scroll', (box) => getComputedStyle(box).maxHeight)).toBe('none');
    await page.click('nav a[href="#/keys"]');
    await page.locator('#key').fill(EVIL);
    await page.type('#value', EVIL);
    await page.click('#write');
    await shows('#outcomes', '201');
    await shows('#key-value', EVIL);
    await page.$eval('#ttl', (field) => ((field as HTMLInputElement).value = '200'));
    await page.click('#write');
    // This TTL is below the node's minimum of 5 minutes.
    await shows('#key-status', 'expires\u00a0in\u00a03\u00a0min');
    await shows('#keys', EVIL);
    await page.click('#keys .name');
    await shows('#key-value', EVIL);
    await nodes[1]?.write(EVIL, 'from another node');
    await shows('#key-value', 'from another node');
    await page.click('nav a[href="#/cluster"]');
    expect(await page.$$('img')).toEqual([]);
    expect(complaints).toEqual([]);
  });

  it.each([375, 1280])('shows the figures of all nodes on the first screen, %i pixels wide', async (width) => {
    await page.setViewport({ width, height: 720 });
    await shows('[data-id=second] .storage', 'B');
    for (const column of ['round-trip', 'lag']) await shows(`[data-id=second] .${column}`, 'ms');
    expect(await page.$eval('#nodes', (rows) => rows.getBoundingClientRect().bottom + scrollY)).toBeLessThan(720);
    expect(await page.$eval('#scroll', (box) => box.scrollWidth - box.clientWidth)).toBe(0);
  });

  it.each(['dark', 'light'])('gives each kind of call its own colour in the %s theme', async (value) => {
    await page.emulateMediaFeatures([{ name: 'prefers-color-scheme', value }]);
    const fills = await page.$$eval('#chart path', (paths) => paths.map((path) => getComputedStyle(path).fill));
    expect(new Set(fills).size).toBe(6);
  });

  it('shortens a long table, but never hides a failing node', async () => {
    const overview = (await nodes[0]?.json<Overview>('/v1/overview')) as Overview;
    const children = Array.from({ length: 20 }, (_, index) => `child-${index}`);
    const [own, second, third] = overview.nodes;
    const crowd = [{ ...own, children, problems: ['stalling'] }, { ...second, problems: ['full'] }, third];
    const tab = await page.browser().newPage();
    onTestFinished(() => tab.close());
    await tab.setRequestInterception(true);
    const body = JSON.stringify({ ...overview, nodes: crowd });
    tab.on('request', (sent) => (sent.url().includes('/v1/overview') ? sent.respond({ body }) : sent.continue()));
    await tab.goto(page.url());
    await tab.waitForSelector('#ring .troubled', WITHIN);
    const states = () =>
      tab.$$eval('#nodes .state', (all) =>
        all.filter((cell) => cell.checkVisibility()).map((cell) => cell.textContent),
      );
    expect(await states()).toEqual(['this node, stalling', ...Array(11).fill('attached to first'), 'full']);
    await tab.click('#all-nodes');
    expect(await states()).toHaveLength(23);
  });

  it('shows a queue once it has tasks, and fits the longest name', async () => {
    const name = 'q'.repeat(128);
    await page.click('nav a[href="#/queues"]');
    await shows('#queue-list', 'No queue has tasks.');
    expect(await page.$eval('#queues', (section) => section.checkVisibility())).toBe(false);
    const add = async () => (await nodes[1]?.request(`/v1/queues/${name}/add`, { method: 'POST', body: 'x' }))?.status;
    await expect.poll(add, WITHIN).toBe(201);
    await page.waitForSelector('#queues', { visible: true, ...WITHIN });
    const cells = await page.$$eval('#queue-rows tr > *', (all) => all.map(({ textContent }) => textContent));
    expect(cells).toEqual([name, '1', '0', '0', '0', '0', expect.stringMatching(/^\d+ s$/)]);
    expect(await page.$eval('#queues', (section) => section.scrollWidth - section.clientWidth)).toBe(0);
  });

  it('opens a queue, shows tasks and errors as text, and restores and cancels a task', async () => {
    const id = `id=${encodeURIComponent(EVIL)}`;
    const lease = `lease_id=${'x'.repeat(16)}`;
    const post = (path: string, body = '') => nodes[1]?.request(`/v1/queues/mail/${path}`, { method: 'POST', body });
    await post(`add?${id}`, EVIL);
    await post(`take?${lease}`);
    await post(`retry?${id}&${lease}&set_aside=true`, EVIL + 'x'.repeat(900));
    await shows('#queue-rows', 'mail');
    await page.click('#queue-rows button');
    for (const part of ['.name', 'pre', '.error']) await shows(`#tasks ${part}`, EVIL);
    expect(await page.$eval('#queues', (section) => section.scrollWidth - section.clientWidth)).toBe(0);
    page.on('dialog', (dialog) => dialog.accept());
    await page.click('#tasks [aria-label^=Restore]');
    await shows('#outcomes', `Restore task "${EVIL}" of mail: Restored.`);
    await post(`take?lease=10m&worker=${encodeURIComponent(EVIL)}`);
    await shows('#tasks .facts', 'onerror');
    await page.click('#tasks [aria-label^=Cancel]');
    await shows('#outcomes', 'Cancelled.');
    await shows('#tasks', 'This queue has no tasks.');
    expect(await page.$$('img')).toEqual([]);
    expect(complaints).toEqual([]);
  });

  it('shows a node failure live, and reconnects after its own node restarts', async () => {
    await page.click('nav a[href="#/cluster"]');
    await nodes[2]?.kill();
    await shows('#findings li', `Degraded: ${EVIL} is down; writes still work`);
    await page.click('#findings a');
    expect(await page.$eval('article.open', ({ textContent }) => textContent)).toContain(
      `--url ${page.url().split('#')[0]}`,
    );
    await shows('article.open h2', 'is not responding');
    await shows('#findings li:nth-child(2) code', `repram-node nodes rm --dead --url ${page.url().split('#')[0]}`);
    await shows('#nodes .dead', EVIL);
    await shows('#ring .mark.dead', EVIL);
    await nodes[0]?.kill();
    await shows('#findings li', 'has not responded since');
    await nodes[0]?.start();
    await shows('#pulse', 'live');
  });
});
