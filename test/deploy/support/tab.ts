import puppeteer, { type Browser, type Page } from 'puppeteer-core';
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest';
import { freePorts, NodeProcess, untilComplete } from '../../../scripts/lib/node-process.js';
import { findChromium } from './programs.js';

export const chromium = findChromium();
export const WITHIN = { timeout: 30_000 };
/** Wipes the page if it is ever rendered as HTML. */
export const EVIL = '<img src=x onerror="document.body.remove()">';

/** A tab with the node's page. */
export class Tab {
  readonly page: Page;
  /** The texts of the confirmation dialogs so far. */
  readonly questions: string[] = [];
  /** The requests so far that could change something, as `METHOD path`. */
  readonly changes: string[] = [];
  /** Decides on each confirmation dialog. */
  answer: () => boolean | Promise<boolean> = () => true;

  constructor(page: Page) {
    this.page = page;
    page.on('dialog', async (dialog) => {
      this.questions.push(dialog.message());
      await ((await this.answer()) ? dialog.accept() : dialog.dismiss());
    });
    page.on('request', (sent) => {
      const { pathname } = new URL(sent.url());
      if (sent.method() !== 'GET' && pathname !== '/v1/read') this.changes.push(`${sent.method()} ${pathname}`);
    });
  }

  /** The texts of the matching elements that are on screen. */
  texts(selector: string): Promise<string[]> {
    return this.page.$$eval(selector, (all) =>
      all.filter((one) => one.checkVisibility()).map((one) => (one as HTMLElement).innerText.replaceAll('\u00a0', ' ')),
    );
  }

  async shows(selector: string, text: string | RegExp): Promise<void> {
    await expect.poll(async () => (await this.texts(selector)).join('\n'), WITHIN).toMatch(text);
  }

  async lists(selector: string, texts: readonly string[]): Promise<void> {
    await expect.poll(() => this.texts(selector), WITHIN).toEqual(texts);
  }

  /** Clicks the button whose text or label starts with `name`. */
  async press(within: string, name: string, count = 1): Promise<void> {
    const selector = `${within} ::-p-xpath(.//button[starts-with(., '${name}') or starts-with(@aria-label, '${name}')])`;
    await this.page.locator(selector).click({ count });
  }

  /** The label of the focused element, or its text, or its id. */
  focused(): Promise<string> {
    return this.page.evaluate(() => {
      const element = document.activeElement as HTMLElement;
      const text = element instanceof HTMLButtonElement ? element.innerText : `${element.localName}#${element.id}`;
      return element.ariaLabel ?? text;
    });
  }

  async fill(fields: Readonly<Record<string, string>>): Promise<void> {
    for (const [id, text] of Object.entries(fields)) await this.page.locator(`#${id}`).fill(text);
  }
}

/** Runs Chromium for this suite. The returned function opens a tab for the current test. */
export function useBrowser(): (url: string) => Promise<Tab> {
  let browser: Browser;
  beforeAll(async () => {
    browser = await puppeteer.launch({ executablePath: chromium ?? '', args: ['--no-sandbox'] });
  });
  afterAll(() => browser.close());
  return async (url) => {
    const tab = new Tab(await browser.newPage());
    const errors: unknown[] = [];
    tab.page.on('pageerror', (error) => errors.push(error));
    onTestFinished(async () => {
      await tab.page.close();
      expect(errors).toEqual([]);
    });
    await tab.page.setViewport({ width: 1280, height: 900 });
    await tab.page.goto(url);
    return tab;
  };
}

/**
 * Starts a node process for the current test.
 *
 * @param headers have a token that may write, if the node requires one
 */
export async function startNode(
  id: string,
  env: Readonly<Record<string, string>> = {},
  headers: Readonly<Record<string, string>> = {},
): Promise<NodeProcess> {
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess(id, port, { REPRAM_PROFILE: 'local', ...env });
  onTestFinished(() => node.kill());
  await node.start();
  // A new node returns 503 until it has chosen its voters.
  const remove = async (): Promise<number> =>
    (await node.request('/v1/data/none', { method: 'DELETE', headers })).status;
  await expect.poll(remove, WITHIN).toBe(404);
  return node;
}

export async function startThree(): Promise<readonly [NodeProcess, NodeProcess, NodeProcess]> {
  const first = await startNode('n1');
  const env = { REPRAM_PEERS: new URL(first.url).host };
  const nodes = [first, await startNode('n2', env), await startNode('n3', env)] as const;
  await untilComplete(nodes);
  for (const node of nodes) {
    const standing = () =>
      Promise.all([node.metric('repram_quorum_basis'), node.metric('repram_voters'), node.isReady()]);
    await expect.poll(standing, WITHIN).toEqual([3, 3, true]);
  }
  return nodes;
}
