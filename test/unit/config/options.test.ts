import { describe, expect, test } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { OPTIONS, SETTING_NAMES } from '../../../src/config/options.js';
import {
  fileKeyOf,
  flagOf,
  type SettingName,
  textOf,
  type ValueType,
  variableOf,
} from '../../../src/config/value-types.js';
import { formatPublicKey } from '../../../src/omega/root-list.js';
import { KEYS, OTHER_KEYS, signedLine } from '../../support/root-lists.js';
import { configOf, problemsOf } from './input.js';

const KEY = formatPublicKey(KEYS.publicKey);
const OTHER = formatPublicKey(OTHER_KEYS.publicKey);
const MANY_KEYS = Array.from({ length: 9 }, (_, i) => Buffer.alloc(32, i).toString('base64')).join();
const MANY_PEERS = Array.from({ length: 1001 }, (_, index) => `h${index}:80`).join(',');

const at = (host: string, port: number) => ({ host, port });

/** Valid inputs for each option, with their parsed values. */
const GOOD: Partial<Record<SettingName, Readonly<Record<string, unknown>>>> = {
  httpPort: { 0: 0, 65535: 65_535, ' 8081 ': 8081 },
  host: { '0.0.0.0': '0.0.0.0', '::': '::', '[::1]': '::1', 'FE80::1%eth0': 'fe80::1%eth0', Localhost: 'localhost' },
  address: { '[2001:DB8::1]': '2001:db8::1', 'Node-1.Example.ORG': 'node-1.example.org' },
  nodeId: { n: 'n', ['é'.repeat(128)]: 'é'.repeat(128) },
  network: { Private: 'private' },
  peers: {
    '': [],
    ' , ,': [],
    ' a:80, ,[::1]:8081,': [at('a', 80), at('::1', 8081)],
    'A,10.0.0.1': [at('a', 8080), at('10.0.0.1', 8080)],
    '::1,fd00::10,[fd00::1:80]': [at('::1', 8080), at('fd00::10', 8080), at('fd00::1:80', 8080)],
  },
  seedDomains: { 'Repram.svc.local., b:90': [at('repram.svc.local', 8080), at('b', 90)] },
  enclave: { 'blue team': 'blue team' },
  replication: { 1: 1, 1000: 1000 },
  minTtlSeconds: { 1: 1, 0: 1, '5m': 300 },
  maxTtlSeconds: { 2147483647: 2_147_483_647 },
  writeTimeoutMs: { 5: 5000, 0: 0, '0.25': 250, '500ms': 500, '1.5s': 1500, '2m': 120_000 },
  maxMessageAgeMs: { 0: 0, '10s': 10_000 },
  profile: { WAN: 'wan' },
  rateLimit: { '0.5': 0.5, 250: 250 },
  trustProxy: { true: true, 1: true, YES: true, false: false, 0: false, no: false, off: false },
  logLevel: { debug: 'debug', WARNING: 'warn', trace: 'debug' },
  logFormat: { json: 'json' },
  maxStorageBytes: { 0: 0, 64: 67_108_864, '64 MB': 67_108_864 },
  fairShare: { auto: 'auto', on: 'true', 0: 'false' },
  repairBandwidth: { 0: 0, 4: 4_194_304 },
  inbound: { false: 'false', 0: 'false' },
  cacheDir: { './cache': './cache' },
  pingIntervalMs: { '10m': 600_000 },
  pingTimeoutMs: { '10ms': 10 },
  syncIntervalMs: { '1h': 3_600_000 },
  recoveryIntervalMs: { '100ms': 100 },
  drainTimeoutMs: { 0: 0 },
  omegaDomain: { ' Net.Example.ORG. ': 'net.example.org' },
  omegaUrl: { 'https://h.test/list?a=b': 'https://h.test/list?a=b' },
  omegaList: {
    [`${signedLine()}\n`]: signedLine(),
    // The form in which DNS tools print a long record.
    [`"${signedLine().slice(0, 50)}" "${signedLine().slice(50)}"`]: signedLine(),
  },
  omegaPublicKeys: { [`${KEY}, ${OTHER},${KEY}`]: [KEY, OTHER] },
  omegaResolvers: { '10.0.0.1,[::1]:5300': [at('10.0.0.1', 53), at('::1', 5300)] },
};

const BAD: Partial<Record<SettingName, readonly string[]>> = {
  httpPort: ['-1', '65536', '80.5', '0x50', '1e3', 'http', '９', '9'.repeat(400)],
  host: ['1.2.3.4:80', '[::1', '1.2.3.256', 'lo%eth0', '*'],
  address: ['a b', 'host:8080', 'http://host'],
  nodeId: ['a\u0000b', 'a\nb', 'a\u0085b', 'é'.repeat(129), '$(POD_NAME)'],
  network: ['secret'],
  peers: ['8080', 'a:', '10.0.0', 'ftp://a', 'fd00::1:8080', 'a:0', 'a:80,::1:80', 'a:80;b:80', MANY_PEERS],
  seedDomains: ['10.0.0.1', '[::1]:80', 'a:0', `${'a.'.repeat(121)}test`],
  enclave: ['x'.repeat(257), 'Z\uFFFDrich', '$ENCLAVE'],
  replication: ['0', '1001'],
  minTtlSeconds: ['500ms'],
  maxTtlSeconds: ['2147483648', '0'],
  writeTimeoutMs: ['5 minutes', '-5s', '.5', '9ms', 'Infinity', '11m'],
  rateLimit: ['0', '-1', 'NaN', '1e9'],
  trustProxy: ['maybe', '2'],
  proxyRanges: ['all', '10.0.0.0/33', 'proxy.example'],
  logLevel: ['silent'],
  logFormat: ['text'],
  maxStorageBytes: ['1.5', '-1', '1048577'],
  inbound: ['yes please'],
  maxChildren: ['10001'],
  cacheDir: ['/var/$(NAME)', 'a\u0000b'],
  pingIntervalMs: ['99ms', '11m'],
  pingTimeoutMs: ['9ms', '61s'],
  maxMessageAgeMs: ['9s', '25h'],
  profile: ['moon'],
  syncIntervalMs: ['0'],
  recoveryIntervalMs: ['2h'],
  drainTimeoutMs: ['11m'],
  omegaDomain: ['10.0.0.1', 'a b', `${'a'.repeat(60)}.`.repeat(4)],
  omegaUrl: ['file:///etc/passwd', 'https://user:secret@h.test/', 'h.test'],
  omegaList: ['v=omega-v1'],
  omegaPublicKeys: ['AAAA', MANY_KEYS],
  omegaResolvers: ['dns.example.org', '10.0.0.1:0', Array.from({ length: 9 }, (_, i) => `10.0.0.${i}`).join()],
};

/** Flattens a table into one test row per input. */
function rowsOf<T>(
  table: Partial<Record<SettingName, T>>,
  texts: (row: T) => readonly (readonly [string, unknown?])[],
) {
  return Object.entries(table).flatMap(([name, row]) =>
    texts(row).map((text) => [name as SettingName, ...text] as const),
  );
}

// Values for related options that pass every cross-field check.
const ROOM = {
  REPRAM_MIN_TTL: '1',
  REPRAM_MAX_TTL: '2147483647',
  REPRAM_PING_TIMEOUT: '10ms',
  REPRAM_OMEGA_PUBKEY: KEY,
};

test.each(rowsOf(GOOD, Object.entries))(
  '%s accepts %j from a variable or a flag, and round-trips it',
  (name, text, value) => {
    const { type, name: flag } = OPTIONS[name];
    const field = name as keyof NodeConfig;
    expect(configOf({ env: { ...ROOM, [variableOf(OPTIONS[name])]: text } })[field]).toEqual(value);
    expect(configOf({ env: ROOM, flags: { [flag]: text } })[field]).toEqual(value);
    expect(type.parse(textOf(type as ValueType<unknown>, value))).toEqual({ ok: true, value });
  },
);

describe('an invalid value', () => {
  test.each(rowsOf(BAD, (texts) => texts.map((text) => [text])))(
    '%s rejects %j, naming the flag, variable, file key and allowed values',
    (name, text) => {
      const option = OPTIONS[name];
      const problems = problemsOf({ env: { ...ROOM, [variableOf(option)]: text } });
      expect(problems).toHaveLength(1);
      const [problem = ''] = problems;
      for (const part of [flagOf(option), variableOf(option), fileKeyOf(option), option.type.allowed]) {
        expect(problem).toContain(part);
      }
      expect(problem).toMatch(/^REPRAM_\w+: invalid value ("|\(not shown\))/);
    },
  );

  test('is named in the error if it is one item of a list', () => {
    expect(problemsOf({ flags: { peers: 'a:80,b:x' } })[0]).toContain('"b:x" is not a host with an optional port');
  });

  test('has its control characters escaped in the error', () => {
    const [problem = ''] = problemsOf({ env: { REPRAM_NODE_ID: '\u001b]0;owned\u0007\u202e' } });
    expect(problem).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u);
    expect(problem).toContain('\\x1b]0;owned\\x07\\u202e');
  });

  test('is truncated in the error if it is very long', () => {
    expect(problemsOf({ env: { REPRAM_NODE_ID: 'x'.repeat(100_000) } })[0]?.length).toBeLessThan(500);
  });

  test('is reported for an empty flag, instead of treating the flag as omitted', () => {
    expect(problemsOf({ flags: { 'node-id': '', 'http-port': '' } })).toHaveLength(2);
  });
});

test.each(SETTING_NAMES)('%s round-trips its default', (name) => {
  const { type, fallback } = OPTIONS[name];
  if (fallback === undefined) return;
  const text = textOf(type as ValueType<unknown>, fallback);
  expect(type.parse(text)).toEqual({ ok: true, value: fallback });
});
