import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { replaceFile } from '../support/replace-file.js';
import { SkippingClock } from '../support/skipping-clock.js';
import { silentLog, startTestNode } from '../support/test-node.js';

const TOKEN = 'a-token-for-alice';
const MISPLACED = 'a-misplaced-token';

test('every node shows a rejected tokens file until it is fixed', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'repram-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const clientTokensFile = join(folder, 'tokens');
  replaceFile(clientTokensFile, `${TOKEN} alice read`);
  const clock = new SkippingClock();
  const first = await startTestNode({ clientTokensFile }, silentLog, { clock, tokensPollMs: 50 });
  const peers = [{ host: '127.0.0.1', port: first.port }];
  const start = (inbound: 'auto' | 'false') => startTestNode({ peers, inbound }, silentLog, { clock });
  const nodes = [first, await start('auto'), await start('false')];
  await Promise.all(nodes.map((node) => node.joined));
  onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.stop()))));
  const read = async (url: string) => (await fetch(url, { headers: { authorization: `Bearer ${TOKEN}` } })).text();
  const urls = [
    `${first.url}/v1/status`,
    ...nodes.flatMap(({ url }) => [`${url}/v1/status?verbose`, `${url}/v1/overview`]),
  ];
  const reports = () => Promise.all(urls.map(async (url) => JSON.parse(await read(url)).rejected));
  /** Waits for the first node's metric, and skips the time for which nodes keep each other's status. */
  const firstReports = async (value: number): Promise<void> => {
    const line = `repram_reload_rejected{file="client_tokens"} ${value}`;
    await expect.poll(() => read(`${first.url}/metrics`)).toContain(line);
    clock.skip(2000);
  };

  replaceFile(clientTokensFile, `${TOKEN} ${MISPLACED} alice read`);
  const files = [{ file: 'client_tokens', nodes: [first.nodeId], reason: expect.stringMatching(/^line 1: /) }];
  await firstReports(1);
  await expect.poll(reports).toMatchObject(urls.map(() => ({ files })));
  expect(JSON.stringify(await reports())).not.toMatch(new RegExp(`${TOKEN}|${MISPLACED}`));

  replaceFile(clientTokensFile, `${TOKEN} alice read`);
  await firstReports(0);
  await expect.poll(reports).toEqual(urls.map(() => undefined));
});
