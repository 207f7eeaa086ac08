import { resolve } from 'node:path';
import { expect, test } from 'vitest';
import { run } from './harness.js';

const TOKEN = 'a-token-that-is-long-enough';
const print = (env: object, ...flags: string[]) => run({ env }, 'mcp', '--print-client-config', ...flags);

test('the entry has absolute paths, the given settings and no secrets', async () => {
  const env = { REPRAM_CLIENT_TOKEN: TOKEN, REPRAM_CLUSTER: 'team', REPRAM_PEERS: 'old:1', AWS_SECRET: 'other' };
  const { code, stdout, stderr } = await print(env, '--peers', '10.0.0.1', '--data-dir', 'data', '--follow', '-a/');
  expect(code).toBe(0);
  expect(JSON.parse(stdout).mcpServers.repram).toEqual({
    command: process.execPath,
    args: [expect.toSatisfy((path) => path === resolve(path)), 'mcp', '--release-on-exit', '--follow=-a/'],
    env: { REPRAM_PEERS: '10.0.0.1', REPRAM_CLUSTER: 'team', REPRAM_DATA_DIR: resolve('data') },
  });
  expect(stderr).toContain('left out REPRAM_CLIENT_TOKEN');
  expect(stderr).not.toContain(TOKEN);
});

test("a client's entry keeps its URLs", async () => {
  const { stdout } = await print({ REPRAM_URL: 'a:1,b:1', REPRAM_VALUE_SECRET: `repram-secret-${'a'.repeat(64)}` });
  expect(JSON.parse(stdout).mcpServers.repram.env).toEqual({ REPRAM_URL: 'a:1,b:1' });
});

test.each([
  [{ REPRAM_URL: 'http://ada:password@host' }, []],
  [{}, ['--http-port', 'eighty']],
  [{}, ['--follow', 'a/']],
  [{}, ['--print-config']],
])('prints no entry that would fail: %j %j', async (env, flags) => {
  const { code, stdout } = await print(env, ...flags);
  expect([code > 0, stdout]).toEqual([true, '']);
});

test('only a node that peers would dial is told to choose a reachable host', async () => {
  const env = { REPRAM_PEERS: '192.168.1.20:8080' };
  const member = await run({ env }, '--network', 'private', '--host', '127.0.0.1', '--print-config');
  expect(member.stderr).toContain('cannot reach');
  expect((await run({ env }, 'mcp', '--print-config')).stderr).toBe('');
});

test('the entry keeps the variables for a CA and a proxy, unless they have a password', async () => {
  const kept = { NODE_USE_ENV_PROXY: '1', https_proxy: 'http://proxy:3128', NO_PROXY: '.corp' };
  const { stdout, stderr } = await print({ ...kept, NODE_EXTRA_CA_CERTS: 'ca.crt', HTTP_PROXY: 'ada:hunter2@proxy' });
  expect(JSON.parse(stdout).mcpServers.repram.env).toEqual({ ...kept, NODE_EXTRA_CA_CERTS: resolve('ca.crt') });
  expect(stderr).toContain('left out HTTP_PROXY');
  expect(stderr).not.toContain('hunter2');
});
