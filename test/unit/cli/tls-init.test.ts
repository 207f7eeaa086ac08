import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { createServer, request } from 'node:https';
import { type AddressInfo, isIP } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { run } from './harness.js';

/** Extended key usages from RFC 5280. */
const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';

const directory = mkdtempSync(join(tmpdir(), 'tls-init-'));
const out = join(directory, 'a folder');
const path = (file: string): string => join(out, file);
const init = (...args: readonly string[]) => run({}, 'tls', 'init', '--out', out, ...args);

beforeAll(async () => {
  expect(await init('--nodes', 'a.test+10.0.0.1,b.test,*.pods.test+service')).toMatchObject({ code: 0, stderr: '' });
  expect(await init('--nodes', 'fd00::3', '--ca-dir', out, '--days', '30')).toMatchObject({
    code: 0,
    stdout: `fd00::3 needs these flags:
  --tls-cert-file "${path('fd00__3.crt')}"
  --tls-key-file "${path('fd00__3.key')}"
  --tls-ca-file "${path('ca.crt')}"
`,
  });
});

afterAll(() => rmSync(directory, { recursive: true }));

test.each([
  ['a.test.crt', 'a.test'],
  ['a.test.crt', '10.0.0.1'],
  ['b.test.crt', 'localhost'],
  ['_.pods.test.crt', 'pod-1.pods.test'],
  ['fd00__3.crt', 'fd00::3'],
])('the CA issues %s for %s, for server and client use', (file, host) => {
  const [cert, ca] = [file, 'ca.crt'].map((name) => new X509Certificate(readFileSync(path(name))));
  expect([ca.ca, cert.ca, cert.checkIssued(ca), cert.verify(ca.publicKey)]).toEqual([true, false, true, true]);
  expect(isIP(host) ? cert.checkIP(host) : cert.checkHost(host)).toBeDefined();
  expect(cert.keyUsage).toEqual([SERVER_AUTH, CLIENT_AUTH]);
});

test('only the owner can read the keys', () => {
  const keys = readdirSync(out).filter((file) => file.endsWith('.key'));
  expect(keys.map((file) => [file, statSync(path(file)).mode & 0o777])).toEqual(
    ['_.pods.test.key', 'a.test.key', 'b.test.key', 'ca.key', 'fd00__3.key'].map((file) => [file, 0o600]),
  );
});

test('nodes added later and nodes from the first run trust each other', async () => {
  const pems = (name: string) => {
    const [cert, key, ca] = [`${name}.crt`, `${name}.key`, 'ca.crt'].map((file) => readFileSync(path(file), 'utf8'));
    return { cert, key, ca };
  };
  const server = createServer({ ...pems('fd00__3'), requestCert: true, rejectUnauthorized: true }, (_, res) => {
    res.end('welcome');
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const [answer] = await once(request({ host: '127.0.0.1', port, agent: false, ...pems('a.test') }).end(), 'response');
  expect((await answer.toArray()).join('')).toBe('welcome');
  await once(server.close(), 'close');
});

test.each([
  [['--nodes', 'c.test'], `refusing to overwrite "${path('ca.crt')}"; use --ca-dir ${out} to add nodes to this CA`],
  [['--nodes', 'c.test,a.test', '--ca-dir', out], `refusing to overwrite "${path('a.test.crt')}"`],
  [['--nodes', 'c.test,c.test', '--ca-dir', out], `two certificates would both be written to "${path('c.test.crt')}"`],
  [
    ['--nodes', 'c.test:8080', '--ca-dir', out],
    '--nodes: invalid host "c.test:8080"; expected a host name or IP address without a port',
  ],
  ...['*', '*.test', '*.test.', 'a.*.test', 'a*.b.test', '*.*.b.test', '*.10.0.0.1'].map((name): [string[], string] => [
    ['--nodes', name, '--ca-dir', out],
    `invalid wildcard "${name}"`,
  ]),
  [['--nodes', ','], '--nodes requires at least one host'],
  [
    ['--nodes', 'c.test', '--ca-dir', directory],
    `--ca-dir: cannot load "${join(directory, 'ca.crt')}" and "${join(directory, 'ca.key')}": ENOENT`,
  ],
  [['--nodes', 'c.test', '--days', '0'], 'Expected an integer from 1 to 3650'],
])('rejects %j and changes nothing', async (args, why) => {
  const before = readdirSync(out);
  const { code, stderr } = await init(...args);
  expect([code, stderr]).toEqual([2, expect.stringContaining(why)]);
  expect(readdirSync(out)).toEqual(before);
});
