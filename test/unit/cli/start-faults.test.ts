import { mkdirSync, writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { systemClock } from '../../../src/runtime/system-clock.js';
import { Certificates } from '../../support/certificates.js';
import { run } from './harness.js';

const DAY_MS = 24 * 60 * 60 * 1000;

let certificates: Certificates;

beforeAll(async () => {
  certificates = await Certificates.create('ca');
  await certificates.issue('ca', 'node');
  await certificates.issue('ca', 'old', { isCa: true, days: -1 });
  await certificates.issue('old', 'below');
  writeFileSync(certificates.path('chain.pem'), certificates.read('below.pem') + certificates.read('old.pem'));
  writeFileSync(certificates.path('empty'), '');
  writeFileSync(certificates.path('nonsense'), 'this is = not = it');
  mkdirSync(certificates.path('folder'));
});
afterAll(() => certificates.remove());
afterEach(() => void vi.restoreAllMocks());

/** Returns the exit code of the startup checks. `@name` is a file in the test's directory. */
async function codeOf(line: string): Promise<number> {
  const args = line.split(' ').map((arg) => (arg.startsWith('@') ? certificates.path(arg.slice(1)) : arg));
  const env = /--(join-token|client-tokens)-file/.test(line) ? { REPRAM_CLUSTER_SECRET: 'secret' } : {};
  return (await run({ env }, '--print-config', '--network', 'private', ...args)).code;
}

test.each([
  '--cluster-secret-file',
  '--admin-token-file',
  '--client-tokens-file',
  '--join-token-file',
  '--omega-pubkey-file',
  '--tls-key-file @node.key --tls-cert-file',
  '--tls-cert-file @node.pem --tls-key-file',
  '--tls-cert-file @node.pem --tls-key-file @node.key --tls-ca-file',
])('`%s FILE` exits with 69 while the file is missing or empty, and with 78 if it is a directory', async (flags) => {
  const codes = [];
  for (const name of ['missing', 'empty', 'folder']) codes.push(await codeOf(`${flags} @${name}`));
  expect(codes).toEqual([69, 69, 78]);
});

test.each([
  ['--config @missing', 69],
  ['--config @missing --join-policy token', 69],
  ['--tls-cert-file @node.pem --tls-key-file @below.key', 69],
  ['--tls-cert-file @old.pem --tls-key-file @old.key', 69],
  ['--tls-cert-file @chain.pem --tls-key-file @below.key --tls-ca-file @ca.pem', 69],
  ['--tls-cert-file @below.pem --tls-key-file @below.key --tls-ca-file @ca.pem', 78],
  ['--tls-cert-file @nonsense --tls-key-file @node.key', 78],
  ['--config @nonsense', 78],
  ['--client-tokens-file @nonsense', 78],
  ['--join-token-file @nonsense', 78],
  ['--cluster-secret-file @missing --http-port x', 78],
])('`%s` exits with %i', async (line, code) => {
  expect(await codeOf(line)).toBe(code);
});

test('a clock that is late exits with 69, because the certificate is not valid yet', async () => {
  vi.spyOn(systemClock, 'nowMs').mockReturnValue(Date.now() - 1000 * DAY_MS);
  expect(await codeOf('--tls-cert-file @node.pem --tls-key-file @node.key')).toBe(69);
});

test.each([
  ['--heal-url', 'https://ann:hunter2@example.org/start'],
  ['--omega-url', 'https://hunter2@example.org/list'],
  ['--omega-url', 'ann:hunter2/#@example.org:port'],
  ['--peers', 'http://ann:hunter2@example.org:8080'],
])('%s %s is rejected without showing the password', async (flag, value) => {
  const { code, stderr } = await run({}, '--print-config', flag, value);
  expect([code, stderr]).toEqual([78, expect.stringContaining('it seems to contain credentials')]);
  expect(stderr).not.toContain('hunter2');
});
