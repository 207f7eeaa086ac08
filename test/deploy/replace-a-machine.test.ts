// Runs the guide's admin commands against local nodes. `npm run drill -- machines` follows the whole guide, with TLS.
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { freePort } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { commandsIn, GuideFolder } from './support/guide.js';

const GUIDE = 'docs/operate/replace-a-machine.md';
const SECRET = { REPRAM_CLUSTER_SECRET: 'of the guide' };
const ADMIN_TOKEN = 'the-admin-token-of-the-guide';

const [, EXPORT_ADMIN_TOKEN = ''] = commandsIn(GUIDE, 'Commands and programs');

let cluster: ProcessCluster;
let folder: GuideFolder;

beforeEach(() => {
  cluster = new ProcessCluster(SECRET);
  folder = new GuideFolder();
});

afterEach(async () => {
  await cluster.stop();
  await folder.end();
});

/**
 * Returns a section's commands for local nodes. The first `install-nodes.sh` starts `node-4` in the background, and the
 * other commands for remote machines are left out. The script ends by reading the key `before` from the new node.
 */
async function scriptOf(heading: string): Promise<string> {
  const port = await freePort();
  const start = [
    `repram-node --network private --node-id node-4 --host 127.0.0.1 --http-port ${port} --data-dir data \\`,
    `  --peers 127.0.0.1:${cluster.node(0).port} 2>start.log &`,
    'trap "kill $!" EXIT',
    `curl --fail --silent --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:${port}/readyz`,
  ];
  const commands = commandsIn(GUIDE, heading)
    .join('')
    .replace(/^deploy\/install-nodes\.sh .*$/m, start.join('\n'))
    .replace(/^(deploy\/|ssh |repram-node tls ).*\n/gm, '');
  return `set -eu\n${commands}repram-node get before --consistency one --url http://127.0.0.1:${port}\n`;
}

// As on a real network, the admin routes don't accept the first address without a token.
test.each([
  ['with', '[::ffff:127.0.0.1]', EXPORT_ADMIN_TOKEN, { REPRAM_ADMIN_TOKEN: ADMIN_TOKEN }],
  ['without', 'localhost', '', {}],
])('the guide replaces a lost machine %s an admin token', async (_, host, setup, variables) => {
  writeFileSync(join(folder.path, 'admin-token'), ADMIN_TOKEN);
  await cluster.start(3, () => variables);
  await cluster.node(0).put('before', 'written before the loss');
  await cluster.node(2).kill();
  const script = setup + (await scriptOf('The machine is lost'));
  const url = `http://${host}:${cluster.node(0).port}`;
  const { code, output } = await folder.run(script, { ...SECRET, REPRAM_URL: url });
  expect(code, output).toBe(0);
  expect(output).toContain('all 3 nodes are ready');
  expect(output).toContain('written before the loss');
});

test('the guide migrates a running machine, and the old node exits', async () => {
  await cluster.start(3, (number) => ({ REPRAM_DATA_DIR: join(folder.path, `data-${number}`) }));
  await cluster.node(0).put('before', 'written before the migration');
  const url = `http://localhost:${cluster.node(0).port}`;
  const { code, output } = await folder.run(await scriptOf('The machine still runs'), { ...SECRET, REPRAM_URL: url });
  expect(code, output).toBe(0);
  expect(output).toContain('written before the migration');
  expect(await cluster.node(2).exited()).toBe(0);
});

test('install-nodes.sh contacts no machine if one lacks its certificate', async () => {
  writeFileSync(join(folder.path, 'ssh'), '#!/bin/sh\necho contacted "$1"\n', { mode: 0o755 });
  const [setUp = ''] = commandsIn(GUIDE, 'Set up');
  const install = `'${resolve('deploy/install-nodes.sh')}' node-1 node-2`;
  const { code, output } = await folder.run(setUp.replace(/^deploy\/.*$/m, install));
  expect(output).toContain('cannot read tls/node-2.crt');
  expect(output).not.toContain('contacted');
  expect(code).toBe(2);
});
