import { afterAll, beforeAll, expect, test } from 'vitest';
import { secretsOf } from '../../../src/cli/client-options.js';
import { Certificates } from '../../support/certificates.js';
import { run } from './harness.js';

const TOKEN = { REPRAM_CLIENT_TOKEN: 't'.repeat(32) };
const SECRET = { REPRAM_CLUSTER_SECRET: 's'.repeat(32) };
const TLS = '--tls-cert-file @node.pem --tls-key-file @node.key';

let certificates: Certificates;
beforeAll(async () => {
  certificates = await Certificates.create('ca');
  await certificates.issue('ca', 'node');
});
afterAll(() => certificates.remove());

function check(line: string, env: Record<string, string>) {
  const args = line.match(/\S+/g)?.map((arg) => (arg.startsWith('@') ? certificates.path(arg.slice(1)) : arg)) ?? [];
  return run({ env }, ...args, '--print-config');
}

test.each([
  ['', TOKEN, 'REPRAM_CLUSTER_SECRET'],
  ['--network private --inbound auto', TOKEN, 'REPRAM_CLUSTER_SECRET'],
  ['--host 127.example.org', TOKEN, 'REPRAM_CLUSTER_SECRET'],
  ['--client-tokens-file @missing', {}, '--client-tokens-file protects nothing'],
  [TLS, TOKEN, '--tls-ca-file'],
  ['mcp --address 10.0.0.1', TOKEN, 'REPRAM_CLUSTER_SECRET'],
  ['--protect-metrics', SECRET, 'without client tokens'],
  ['', { REPRAM_ADMIN_TOKEN: '' }, 'REPRAM_ADMIN_TOKEN is empty'],
])('`%s` with %j only looks safe', async (line, env, text) => {
  expect(await check(line, env)).toMatchObject({ code: 78, stderr: expect.stringContaining(text) });
});

test.each([
  ['--protect-metrics', { ...TOKEN, ...SECRET }],
  ['--also-accept-unsigned', { ...TOKEN, ...SECRET }],
  ...['allow', 'prefer', 'require'].map((mode) => [`${TLS} --tls-ca-file @ca.pem --tls-mode ${mode}`, TOKEN] as const),
  ['--host 127.0.0.1', TOKEN],
  ['--inbound false', TOKEN],
  ['--peers https://example.org', TOKEN],
  ['mcp', TOKEN],
  ['mcp --host 0.0.0.0 --peers a', TOKEN],
  ['', { REPRAM_ADMIN_TOKEN: 'a'.repeat(32) }],
])('`%s` with %j passes', async (line, env) => {
  expect(await check(line, env)).toMatchObject({ code: 0 });
});

test.each([
  'REPRAM_CLIENT_TOKENS',
  'REPRAM_TOKEN',
  'REPRAM_SECRET',
  'REPRAM_CLUSTER_SECERT',
  'REPRAM_TLS_CERT',
  'REPRAM_ALOW_FROM',
  'REPRAM_VALUE_SECRETS',
  'REPRAM_CONFIG_FILE',
  'REPRAN_ADMIN_TOKEN',
  'repram_cluster_secret',
])('%s stops the start, without showing its value', async (name) => {
  const { code, stderr } = await check('', { [name]: 'hunter2' });
  expect([code, stderr]).toEqual([78, expect.stringContaining(`unknown variable ${name}`)]);
  expect(stderr).not.toMatch(/hunter2|warning/);
});

test.each([
  ['REPRAM_PORT', 'tcp://10.43.0.9:8080'],
  ['REPRAM_SERVICE_HOST', '10.43.0.9'],
  ['REPRAM_PORT_8080_TCP', 'tcp://10.43.0.9:8080'],
  ['REPRAM_TLS_PORT', 'tcp://10.43.0.9:8443'],
  ['REPRAM_AUTH_SERVICE_PORT_TLS', '8443'],
  ['REPRAM_CLUSTER_SIZE', '3'],
  ['REPRAM_TOKEN', ''],
  ['REPRAM_VALUE_SECRET', 'anything'],
])('%s=%s only causes a warning', async (name, value) => {
  const { code, stderr } = await check('', { [name]: value });
  expect([code, stderr]).toEqual([0, expect.stringMatching(`warning: ignoring .*${name}`)]);
});

test('client commands reject a near miss of the value secret', () => {
  expect(() => secretsOf({ env: { REPRAM_VALUE_SECRETS_FILE: 'team.secret' } })).toThrow('did you mean');
});
