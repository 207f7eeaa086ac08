import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { systemFiles } from '../../src/host/data-dir/files.js';
import { NodeTls } from '../../src/network/tls/node-tls.js';
import { Certificates, type TlsFiles } from '../support/certificates.js';
import { run } from '../unit/cli/harness.js';

/** The `openssl` of macOS is LibreSSL, which lacks some of the options. */
const hasOpenssl = /^OpenSSL /.test(String(spawnSync('openssl', ['version']).stdout));

test.runIf(hasOpenssl)('openssl accepts the certificates of `tls init` for server and client use', async () => {
  const out = mkdtempSync(join(tmpdir(), 'tls-init-'));
  onTestFinished(() => rmSync(out, { recursive: true }));
  const path = (file: string): string => join(out, file);
  const init = (...args: readonly string[]) => run({}, 'tls', 'init', '--out', out, ...args);
  expect(await init('--nodes', 'a.test+10.0.0.1,b.test,*.pods.test+service')).toMatchObject({ code: 0 });
  expect(await init('--nodes', 'fd00::3', '--ca-dir', out, '--days', '30')).toMatchObject({ code: 0 });
  for (const [file, ...name] of [
    ['a.test.crt', '-verify_hostname', 'a.test'],
    ['a.test.crt', '-verify_ip', '10.0.0.1'],
    ['b.test.crt', '-verify_hostname', 'localhost'],
    ['_.pods.test.crt', '-verify_hostname', 'pod-1.pods.test'],
    ['fd00__3.crt', '-verify_ip', 'fd00::3'],
  ] as const) {
    for (const purpose of ['sslserver', 'sslclient']) {
      const args = ['verify', '-x509_strict', '-purpose', purpose, ...name, '-CAfile', path('ca.crt'), path(file)];
      expect(execFileSync('openssl', args).toString()).toBe(`${path(file)}: OK\n`);
    }
  }
});

describe.runIf(hasOpenssl)('a node that gets a file in the wrong format', () => {
  let certificates: Certificates;
  let first: TlsFiles;

  beforeAll(async () => {
    certificates = await Certificates.create('ca');
    first = await certificates.issue('ca', 'first');
  });
  afterAll(() => certificates.remove());

  const start = (config: TlsFiles) => NodeTls.open(config, systemFiles, Date.now());

  test.each<readonly [string, keyof TlsFiles, string, string]>([
    ['an encrypted key', 'tlsKeyFile', 'pkcs8 -topk8 -passout pass:pw -in first.key', 'contains an encrypted key'],
    [
      'an encrypted key in the legacy format',
      'tlsKeyFile',
      'ec -aes128 -passout pass:pw -in first.key',
      'contains an encrypted key',
    ],
    ['PKCS #7', 'tlsCertFile', 'crl2pkcs7 -nocrl -certfile first.pem', 'no PEM certificate (found "PKCS7")'],
  ])('identifies %s, and suggests a command that converts it', async (_, name, made, what) => {
    const path = certificates.path('pasted');
    const openssl = (command: string, ...more: readonly string[]) =>
      execFileSync('openssl', [...command.split(' '), ...more], { cwd: certificates.directory, stdio: 'pipe' });
    openssl(made, '-out', path);
    const refusal: Error = await start({ ...first, [name]: path }).then(
      () => expect.unreachable(),
      (error) => error,
    );
    expect(refusal.message).toContain(what);
    const [, command = ''] = /: openssl (.*)$/.exec(refusal.message) ?? [];
    openssl(command, ...(/encrypted/.test(refusal.message) ? ['-passin', 'pass:pw'] : []));
    await start({ ...first, [name]: `${path}.pem` });
  });
});
