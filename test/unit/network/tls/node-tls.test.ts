import { createPrivateKey, type KeyExportOptions, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { systemFiles } from '../../../../src/host/data-dir/files.js';
import type { Credentials } from '../../../../src/network/tls/credentials.js';
import { LOOK_MS, NodeTls } from '../../../../src/network/tls/node-tls.js';
import type { Files } from '../../../../src/omega/ports.js';
import { Reloads } from '../../../../src/runtime/reloads.js';
import { Certificates, type TlsFiles } from '../../../support/certificates.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const DAY_MS = 24 * 60 * 60 * 1000;

let certificates: Certificates;
let first: TlsFiles;
let second: TlsFiles;
/** Issued by the intermediate CA `between`, which `ca` signed. */
let below: TlsFiles;
let clock: VirtualClock;
let log: RecordingLog;
/** Redirects reads from one path to another, like symlinks. */
let links: Map<string, string>;

const files: Pick<Files, 'read'> = {
  read: (path, maxBytes) => systemFiles.read(links.get(path) ?? path, maxBytes),
};

beforeAll(async () => {
  certificates = await Certificates.create('ca', 'other');
  first = await certificates.issue('ca', 'first');
  second = await certificates.issue('ca', 'second', { days: 20 });
  await certificates.issue('ca', 'between', { isCa: true });
  below = await certificates.issue('between', 'below');
});

afterAll(() => certificates.remove());

beforeEach(() => {
  clock = new VirtualClock(Date.now());
  log = new RecordingLog();
  links = new Map();
});

async function start(config: TlsFiles = first, address = '127.0.0.1') {
  const metrics = new ReadableMetrics();
  const tls = await NodeTls.open(config, files, clock.nowMs());
  const changes: Credentials[] = [];
  tls.onChange = (credentials) => void changes.push(credentials);
  const reloads = new Reloads(clock);
  const self = { address };
  tls.start({ clock, log, metrics, reloads }, () => self.address);
  /** Advances to the next poll and waits for it to finish, which is when it sets a new timer. */
  const look = async (afterMs = LOOK_MS): Promise<void> => {
    clock.advance(afterMs);
    await expect.poll(() => clock.pendingTimers).toBe(1);
  };
  return { tls, changes, look, metrics, self };
}

test('loads new files once the certificate and key match', async () => {
  const { changes, look, tls, metrics } = await start();
  await look();
  expect(changes).toEqual([]);

  links.set(first.tlsCertFile, second.tlsCertFile);
  await look();
  expect([changes, log.lines]).toEqual([[], []]);

  links.set(first.tlsKeyFile, second.tlsKeyFile);
  await look();
  expect(changes).toMatchObject([{ cert: certificates.read('second.pem') }]);
  expect(metrics.value('repram_tls_certificate_expires_unix_seconds')).toBe(tls.credentials.expiresMs / 1000);
  expect(metrics.value('repram_tls_certificate_renew_by_unix_seconds')).toBe(tls.credentials.renewByMs / 1000);
  expect(log.messages('warn')).toEqual([]);
});

test('warns once about unusable files, and keeps the previous ones', async () => {
  const { changes, look } = await start();
  links.set(first.tlsKeyFile, second.tlsKeyFile);
  for (let looks = 0; looks < 4; looks++) await look();
  expect(changes).toEqual([]);
  expect(log.messages('warn')).toEqual([expect.stringContaining('first.key" does not match the certificate')]);
});

test('warns daily about an expiring certificate, and logs an error once it has expired', async () => {
  const { look } = await start();
  await look(7 * DAY_MS);
  expect(log.lines).toEqual([]);
  await look(DAY_MS);
  await look();
  await look(DAY_MS);
  expect(log.messages('warn')).toHaveLength(2);
  // The last warning was less than a day ago.
  await look(DAY_MS - LOOK_MS);
  await look();
  expect(log.messages('error')).toEqual(["this node's TLS certificate has expired and peers will reject it; renew it"]);
});

test('reports the CA in its chain that expires first, although another one lasts longer', async () => {
  const long = await certificates.issue('between', 'long', { days: 100 });
  const tlsCertFile = written('chain.pem', certificates.read('long.pem'), certificates.read('between.pem'));
  const { tls, look } = await start({ ...long, tlsCertFile, tlsCaFile: first.tlsCaFile });
  expect(tls.outlook(clock.nowMs())).toEqual({});
  await look(8 * DAY_MS);
  expect(tls.outlook(clock.nowMs())).toEqual({ expiring: [{ what: 'ca', seconds: expect.any(Number) }] });
  expect(log.messages('warn')).toEqual(["this node's CA certificate expires soon; renew it"]);
  expect(tls.outlook(clock.nowMs() + 2 * DAY_MS).unstartable).toContain('its CA certificate has expired');
});

test('objects to a restart while a reloaded certificate is for another address', async () => {
  const wrong = await certificates.issue('ca', 'wrong', { names: ['other.test'] });
  const { tls, look } = await start();
  links.set(first.tlsCertFile, wrong.tlsCertFile).set(first.tlsKeyFile, wrong.tlsKeyFile);
  await look();
  expect(tls.outlook(clock.nowMs()).unstartable).toContain('does not cover 127.0.0.1');
  links.clear();
  await look();
  expect(tls.outlook(clock.nowMs())).toEqual({});
});

test('allows a restart once the node has moved to the address of its new certificate', async () => {
  const moved = await certificates.issue('ca', 'moved', { names: ['other.test'] });
  const { tls, look, self } = await start();
  links.set(first.tlsCertFile, moved.tlsCertFile).set(first.tlsKeyFile, moved.tlsKeyFile);
  await look();
  await look();
  expect(tls.outlook(clock.nowMs())).toHaveProperty('unstartable');
  self.address = 'other.test';
  await look();
  expect(tls.outlook(clock.nowMs())).toEqual({});
});

test('reports a certificate that is not valid yet, until it is replaced', async () => {
  const tls = await NodeTls.open(first, files, clock.nowMs());
  const early = new VirtualClock(Date.parse('2001-01-01'));
  const reloads = new Reloads(early);
  tls.start({ clock: early, log, metrics: new ReadableMetrics(), reloads }, () => undefined);
  const look = async (): Promise<void> => {
    early.advance(LOOK_MS);
    await expect.poll(() => early.pendingTimers).toBe(1);
  };
  links.set(first.tlsCertFile, second.tlsCertFile).set(first.tlsKeyFile, second.tlsKeyFile);
  await look();
  await look();
  expect(reloads.rejected).toEqual([{ file: 'tls', reason: expect.stringContaining('not valid until') }]);
  expect(log.messages('warn')).toHaveLength(1);
  links.clear();
  await look();
  expect(reloads.rejected).toEqual([]);
});

test("warns if the certificate does not cover the node's address", async () => {
  await start(first, 'node.example');
  expect(log.lines).toMatchObject([
    { level: 'warn', fields: { address: 'node.example', names: 'IP Address:127.0.0.1' } },
  ]);
});

/** Writes the concatenated texts to a file and returns its path. */
function written(name: string, ...texts: readonly string[]): string {
  const path = certificates.path(name);
  writeFileSync(path, texts.join(''));
  return path;
}

test('accepts PEM that was pasted from YAML or JSON, or joined into one line', async () => {
  const [cert, key, ca] = ['first.pem', 'first.key', 'ca.pem'].map((name) => certificates.read(name)) as [
    string,
    string,
    string,
  ];
  const config = {
    tlsCertFile: written('json.pem', JSON.stringify(cert)),
    tlsKeyFile: written('yaml.key', key.replace(/^/gm, '    ')),
    tlsCaFile: written('line.pem', certificates.read('other.pem'), ca.replaceAll('\n', ' ')),
  };
  const { tls } = await start(config);
  expect(tls.credentials).toMatchObject({ cert, ca: certificates.read('other.pem') + ca });
});

test.each<readonly [string, (ca: string) => string]>([
  ['without its END line', (ca) => ca.split('\n').slice(0, 4).join('\n')],
  ['without its BEGIN line', (ca) => ca.replace(/^.*\n/, '')],
  ['with a missing character', (ca) => ca.replace(/\nM/, '\n')],
  ['with a corrupted character', (ca) => ca.replace(/\nM/, '\n-')],
])('reports a second CA %s, which OpenSSL would silently skip', async (_, damaged) => {
  const ca = certificates.read('ca.pem');
  const other = certificates.read('other.pem');
  const tlsCaFile = written('damaged.pem', ca, damaged(other), '\n', ca);
  await expect(start({ ...first, tlsCaFile })).rejects.toMatchObject({
    code: 'BAD_CONFIG',
    message: expect.stringMatching(/^--tls-ca-file ".*damaged.pem" contains an unreadable certificate \(number 2, /),
  });
});

const keyAs = (options: KeyExportOptions<'pem'> | KeyExportOptions<'der'>) =>
  createPrivateKey(certificates.read('first.key')).export(options as KeyExportOptions<'der'>);
const derOf = (file: string): Buffer => new X509Certificate(certificates.read(file)).raw;
const pemOf = (label: string, der: Buffer): string =>
  `-----BEGIN ${label}-----\n${der.toString('base64')}\n-----END ${label}-----\n`;
const ENCRYPTED = { format: 'pem', cipher: 'aes-128-cbc', passphrase: 'pw' } as const;

// test/interop/openssl.test.ts runs the suggested commands.
test.each<readonly [string, keyof TlsFiles, () => string | Buffer, string]>([
  ['an encrypted key', 'tlsKeyFile', () => keyAs({ ...ENCRYPTED, type: 'pkcs8' }), 'contains an encrypted key'],
  ['a legacy encrypted key', 'tlsKeyFile', () => keyAs({ ...ENCRYPTED, type: 'sec1' }), 'contains an encrypted key'],
  ['PKCS #7', 'tlsCertFile', () => pemOf('PKCS7', derOf('first.pem')), 'no PEM certificate (found "PKCS7")'],
])('identifies %s, and suggests an openssl command', async (_, name, content, what) => {
  const path = certificates.path('pasted');
  writeFileSync(path, content());
  const starting = start({ ...first, [name]: path });
  await expect(starting).rejects.toThrow(what);
  await expect(starting).rejects.toThrow(/: openssl .* -in \S+ -out \S+\.pem$/);
});

test.each<readonly [keyof TlsFiles, () => Buffer]>([
  ['tlsKeyFile', () => keyAs({ format: 'der', type: 'pkcs8' })],
  ['tlsCertFile', () => derOf('first.pem')],
  ['tlsCaFile', () => derOf('ca.pem')],
])('says that a binary %s must be converted to PEM', async (name, content) => {
  const path = certificates.path('binary');
  writeFileSync(path, content());
  await expect(start({ ...first, [name]: path })).rejects.toMatchObject({
    code: 'BAD_CONFIG',
    message: expect.stringMatching(/^cannot read --tls-\w+-file ".*binary": not PEM text; .* convert it to PEM/),
  });
});

test("explains that the node's certificate must come before its CA's", async () => {
  const tlsCertFile = written('upside-down.pem', certificates.read('between.pem'), certificates.read('below.pem'));
  await expect(start({ ...below, tlsCertFile })).rejects.toThrow(
    "the node's certificate must come before the CA's; reorder them with: cat NODE.pem CA.pem > chain.pem",
  );
});

test.each<readonly [string, () => TlsFiles, string]>([
  ['that is missing', () => ({ ...first, tlsKeyFile: '/missing' }), 'cannot read --tls-key-file "/missing": ENOENT'],
  [
    'that contains no certificate',
    () => ({ ...first, tlsCertFile: first.tlsKeyFile }),
    'first.key" contains no PEM certificate',
  ],
  [
    'whose key is truncated',
    () => ({ ...first, tlsKeyFile: written('cut.key', certificates.read('first.key').slice(0, 90)) }),
    'an unreadable private key; copy it again',
  ],
  [
    "that contains another certificate's key",
    () => ({ ...first, tlsKeyFile: second.tlsKeyFile }),
    'does not match the certificate',
  ],
  ['from another CA', () => ({ ...first, tlsCaFile: certificates.path('other.pem') }), 'issued by another CA'],
  [
    'from a CA whose root is missing',
    () => ({ ...below, tlsCaFile: certificates.path('between.pem') }),
    'not its root CA; add the root',
  ],
  [
    'without the intermediate CA',
    () => ({ ...below, tlsCaFile: certificates.path('ca.pem') }),
    'an intermediate certificate must be appended to the certificate file',
  ],
  ['that has expired', () => certificates.issue('ca', 'old', { days: -1 }), 'old.pem": the certificate expired at'],
])('fails to start with a file %s', async (_, config, reason) => {
  const opening = NodeTls.open(await config(), files, clock.nowMs());
  await expect(opening).rejects.toMatchObject({ code: 'BAD_CONFIG', message: expect.stringContaining(reason) });
});
