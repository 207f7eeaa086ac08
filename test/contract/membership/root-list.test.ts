import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { listening } from '../../support/listening.js';
import { DAY_S, independentLine, independentPublicKey, KEYS, OTHER_KEYS } from '../../support/root-lists.js';
import { attachedTo, holds, metricIs, put, status, TreeNodes } from '../support/tree-nodes.js';

test('a member and a transient find their cluster through a signed root list, unless they trust another key', async () => {
  const nodes = new TreeNodes();
  const folder = await mkdtemp(join(tmpdir(), 'root-list-'));
  onTestFinished(() => nodes.stop().then(() => rm(folder, { recursive: true })));
  const root = await nodes.substrate('root');
  const list = independentLine(Math.floor(Date.now() / 1000) + DAY_S, [`127.0.0.1:${root.port}`], KEYS.seed);
  const server = createServer((_, res) => res.end(list));
  const omegaUrl = `http://127.0.0.1:${await listening(server)}/roots.txt`;
  onTestFinished(() => server.close().closeAllConnections());
  const start = (nodeId: string, inbound: 'true' | 'false', { seed } = KEYS) =>
    nodes.start({
      nodeId,
      inbound,
      omegaUrl,
      omegaPublicKeys: [independentPublicKey(seed)],
      cacheDir: join(folder, nodeId),
    });

  const stranger = await start('stranger', 'true', OTHER_KEYS);
  await expect.poll(() => status(stranger)).toMatchObject({ omega: { last_failure: { code: 'BAD_SIGNATURE' } } });

  const member = await start('member', 'true');
  for (const node of [root, member]) await metricIs(node, 'repram_quorum_basis', 2);
  const transient = await start('transient', 'false');
  await attachedTo(transient, root, member);
  expect(await put(transient, 'greeting', 'hello')).toBe(201);
  for (const node of [root, member, transient]) await holds(node, 'greeting', 'hello');
  await metricIs(stranger, 'repram_quorum_basis', 1);

  const operator = new ApiClient({ request: createHttpRequest() }, { url: member.url, timeoutMs: 60_000 });
  expect(await operator.refreshRoots()).toMatchObject({ status: 'unchanged' });
});
