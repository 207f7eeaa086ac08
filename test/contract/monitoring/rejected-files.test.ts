import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { startTestNode } from '../support/test-node.js';

const [TOKEN, MISPLACED] = ['a-token-for-alice', 'a-misplaced-token'];
const PATIENT = { timeout: 60_000, interval: 250 };

test('every node shows a rejected tokens file until it is fixed', { timeout: 180_000 }, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'repram-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const clientTokensFile = join(folder, 'tokens');
  writeFileSync(clientTokensFile, `${TOKEN} alice read`);
  const first = await startTestNode({ clientTokensFile });
  const peers = [{ host: '127.0.0.1', port: first.port }];
  const nodes = [first, await startTestNode({ peers }), await startTestNode({ peers, inbound: 'false' })];
  onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.stop()))));
  const read = async (url: string) => (await fetch(url, { headers: { authorization: `Bearer ${TOKEN}` } })).text();
  const urls = [
    `${first.url}/v1/status`,
    ...nodes.flatMap(({ url }) => [`${url}/v1/status?verbose`, `${url}/v1/overview`]),
  ];
  const reports = () => Promise.all(urls.map(async (url) => JSON.parse(await read(url)).rejected));

  writeFileSync(clientTokensFile, `${TOKEN} ${MISPLACED} alice read`);
  const files = [{ file: 'client_tokens', nodes: [first.nodeId], reason: expect.stringMatching(/^line 1: /) }];
  await expect.poll(reports, PATIENT).toMatchObject(urls.map(() => ({ files })));
  expect(JSON.stringify(await reports())).not.toMatch(new RegExp(`${TOKEN}|${MISPLACED}`));
  expect(await read(`${first.url}/metrics`)).toContain('repram_reload_rejected{file="client_tokens"} 1');

  writeFileSync(clientTokensFile, `${TOKEN} alice read`);
  await expect.poll(reports, PATIENT).toEqual(urls.map(() => undefined));
  expect(await read(`${first.url}/metrics`)).toContain('repram_reload_rejected{file="client_tokens"} 0');
});
