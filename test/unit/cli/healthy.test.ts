import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import type { Repram } from '../../../src/client/types.js';
import { run } from './harness.js';

const directory = mkdtempSync(join(tmpdir(), 'healthy-'));
const urlFile = join(directory, 'url');
let behaviour: 'catching up' | 'silent' | 'not a node' = 'catching up';
let port = '';

const server = createServer(({ url }, res) => {
  if (behaviour === 'silent') return;
  if (behaviour === 'catching up') res.setHeader('X-REPRAM-Node', '1.0.0');
  if (url === '/livez') res.end('ok\n');
  else res.writeHead(503).end('not ready: data\n');
});

beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  port = String((server.address() as AddressInfo).port);
});
beforeEach(() => {
  behaviour = 'catching up';
  rmSync(urlFile, { force: true });
});
afterAll(() => {
  server.close().closeAllConnections();
  rmSync(directory, { recursive: true });
});

/** Runs `start` with a fake node that listens on the server's port. */
function start(path: string) {
  const node = { port: Number(port), client: {} as Repram, stop: async () => undefined, stopped: Promise.resolve() };
  return run({ env: { REPRAM_URL_FILE: path }, startNode: async () => node }, '--http-port', '0');
}

test('finds the node through flags, variables or the config file', async () => {
  const config = join(directory, 'node.toml');
  writeFileSync(config, `http_port = ${port}\n`);
  const alive = { code: 0, stdout: `http://127.0.0.1:${port} is alive\n`, stderr: '' };
  expect(await run({}, 'healthy', '--http-port', port, '--host', '0.0.0.0')).toMatchObject(alive);
  expect(await run({}, 'healthy', '--config', config)).toMatchObject(alive);
  expect(await run({ env: { REPRAM_CONFIG: config } }, 'healthy')).toMatchObject(alive);
  const env = { REPRAM_HTTP_PORT: `"${port}"`, REPRAM_URL_FILE: urlFile };
  expect(await run({ env }, 'healthy')).toMatchObject(alive);
});

test('prefers the URL that the node wrote to the configuration, but not to its own flags', async () => {
  expect(await start(urlFile)).toMatchObject({ code: 0, stderr: '' });
  const env = { REPRAM_URL_FILE: urlFile, REPRAM_HTTP_PORT: '0' };
  expect((await run({ env }, 'healthy')).code).toBe(0);
  expect((await run({ env }, 'healthy', '--ready')).stderr).toContain('/readyz answered 503: not ready: data');
  expect((await run({ env }, 'healthy', '--http-port', '0')).stderr).toContain('cannot find a node on port 0');
});

test('a node that cannot write the URL file warns and runs', async () => {
  const ran = await start(join(directory, 'missing', 'url'));
  expect(ran).toMatchObject({ code: 0, stderr: expect.stringContaining('warning: cannot write REPRAM_URL_FILE') });
});

test.each([
  ['catching up', ['--ready'], 'answered 503'],
  ['silent', ['--timeout', '20ms'], 'did not answer within 0.02 s'],
  ['not a node', [], 'answered 200, but is not a node'],
  ['catching up', ['--host', 'a b'], '--host: invalid value'],
  ['catching up', ['--config', '/nowhere'], 'cannot read config file'],
  ['catching up', ['--redy'], "unknown option '--redy'"],
  ['catching up', ['--timeout', 'soon'], 'Expected a duration'],
] as const)('exits with 1 and says why: %s, %j', async (how, args, why) => {
  behaviour = how;
  const ran = await run({}, 'healthy', '--http-port', port, ...args);
  expect(ran).toMatchObject({ code: 1, stdout: '', stderr: expect.stringContaining(why) });
});

test('exits with 1 if the URL file is damaged', async () => {
  writeFileSync(urlFile, 'not a URL');
  const ran = await run({ env: { REPRAM_URL_FILE: urlFile } }, 'healthy');
  expect(ran).toMatchObject({ code: 1, stderr: expect.stringContaining('contains no URL') });
});
