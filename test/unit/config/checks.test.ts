import { describe, expect, test } from 'vitest';
import { collectPublicKeys } from '../../../src/config/omega-types.js';
import { printConfig } from '../../../src/config/resolve.js';
import { PROFILE_NAMES, PROFILES } from '../../../src/gossip/membership/timing.js';
import { startNode } from '../../../src/node/node.js';
import { formatPublicKey } from '../../../src/omega/root-list.js';
import type { MemoryLimit } from '../../../src/runtime/memory-limit.js';
import { KEYS, OTHER_KEYS, signedLine } from '../../support/root-lists.js';
import { configOf, type GivenInput, problemsOf, resolve } from './input.js';

/** The value and source of the profile and its two options, as `--print-config` shows them. */
function shown(input: GivenInput): readonly (readonly [string, string])[] {
  const result = resolve(input);
  if (!result.ok) throw new Error(result.problems.join());
  const rows = printConfig(result.config, result.origins);
  return ['profile', 'ping-interval', 'ping-timeout'].map((name) => {
    const row = rows.find((one) => one.name === name);
    return [row?.text ?? '', row?.source ?? ''];
  });
}

describe('the profile', () => {
  test.each(PROFILE_NAMES)('%s sets how members are probed', (profile) => {
    const { periodMs, timeoutMs } = PROFILES[profile];
    expect(configOf({ env: { REPRAM_PROFILE: profile } })).toMatchObject({
      profile,
      pingIntervalMs: periodMs,
      pingTimeoutMs: timeoutMs,
    });
  });

  test('is shown as the source of its values, even if it is the default', () => {
    expect(shown({})).toEqual([
      ['lan', 'default'],
      ['1s', 'profile lan'],
      ['500ms', 'profile lan'],
    ]);
    expect(shown({ flags: { config: 'f.toml' }, files: { 'f.toml': 'profile = "wan"' } })).toEqual([
      ['wan', 'f.toml:profile'],
      ['3s', 'profile wan'],
      ['1500ms', 'profile wan'],
    ]);
  });

  test('is overridden by an explicit interval or timeout from any source', () => {
    expect(shown({ flags: { profile: 'wan', 'ping-interval': '4s' }, env: { REPRAM_PING_TIMEOUT: '1s' } })).toEqual([
      ['wan', '--profile'],
      ['4s', '--ping-interval'],
      ['1s', 'REPRAM_PING_TIMEOUT'],
    ]);
  });

  test('shortens its timeout to fit a shorter explicit interval', () => {
    expect(shown({ flags: { 'ping-interval': '400ms' } }).slice(1)).toEqual([
      ['400ms', '--ping-interval'],
      ['200ms', 'half of ping-interval'],
    ]);
    expect(shown({ flags: { 'ping-interval': '500ms' } })[2]).toEqual(['500ms', 'profile lan']);
  });

  test('is rejected if unknown, without follow-up errors', () => {
    const problems = problemsOf({ flags: { profile: 'moon', 'ping-interval': '200ms' } });
    expect(problems).toHaveLength(1);
    expect(problems[0]).toContain('one of lan, wan, local');
  });

  test('does not compare a timeout with an invalid interval', () => {
    expect(problemsOf({ flags: { 'ping-interval': 'x', 'ping-timeout': '2s' } })).toHaveLength(1);
  });
});

const MIB = 2 ** 20;

/** The storage cap in MiB and its source, as `--print-config` shows them, plus any warnings. */
function capOf(input: GivenInput): readonly [cap: string, source: string, warnings: readonly string[]] {
  const result = resolve(input);
  if (!result.ok) throw new Error(result.problems.join());
  const row = printConfig(result.config, result.origins).find(({ name }) => name === 'max-storage-mb');
  return [row?.text ?? '', row?.source ?? '', result.warnings];
}

test.each<[MemoryLimit['from'], number, string, string]>([
  ['cgroup', 300, '125', '300.0 MiB of memory (cgroup)'],
  ['ulimit', 1074, '512', '1.0 GiB of memory (ulimit)'],
  ['machine', 1074, '256', '1.0 GiB of memory (machine)'],
  ['cgroup', 256, '103', '256.0 MiB of memory (cgroup)'],
])('derives the default storage cap from the memory limit: %s, %i MiB', (from, mebibytes, cap, source) => {
  expect(capOf({ memory: { bytes: mebibytes * MIB, from } })).toEqual([cap, source, []]);
});

test('warns about a memory limit below the supported minimum', () => {
  expect(capOf({ memory: { bytes: 20 * MIB, from: 'cgroup' } })).toEqual([
    '1',
    '20.0 MiB of memory (cgroup)',
    ['20.0 MiB of memory (cgroup) is less than 256.0 MiB; the node may run out of memory under load'],
  ]);
});

test('uses an explicit storage cap, and warns if it does not fit in memory', () => {
  const env = (mebibytes: string) => ({ env: { REPRAM_MAX_STORAGE_MB: mebibytes } });
  expect(capOf(env('0'))).toEqual(['0', 'REPRAM_MAX_STORAGE_MB', []]);
  expect(capOf(env('250'))).toEqual(['250', 'REPRAM_MAX_STORAGE_MB', []]);
  expect(capOf(env('251'))).toEqual([
    '251',
    'REPRAM_MAX_STORAGE_MB',
    [
      'max-storage-mb 251 (REPRAM_MAX_STORAGE_MB) is too large for 300.0 MiB of memory (cgroup); the node may be ' +
        'killed before its storage is full',
    ],
  ]);
});

test('a certificate needs its key, and a CA file needs both', () => {
  const env = { REPRAM_TLS_CERT_FILE: 'a.pem' };
  expect(problemsOf({ env })).toEqual(['REPRAM_TLS_CERT_FILE also requires --tls-key-file (REPRAM_TLS_KEY_FILE)']);
  expect(problemsOf({ env: { ...env, REPRAM_TLS_KEY_FILE: 'a.key' } })).toEqual([]);
  expect(problemsOf({ flags: { 'tls-ca-file': 'ca.pem' } })).toEqual([
    expect.stringMatching(/^--tls-ca-file also requires --tls-cert-file .* and --tls-key-file /),
  ]);
});

test('further proxies need --trust-proxy', () => {
  const flags = { 'proxy-ranges': '10.1.0.0/16,203.0.113.10' };
  expect(problemsOf({ flags })).toEqual(['--proxy-ranges also requires --trust-proxy (REPRAM_TRUST_PROXY)']);
  expect(problemsOf({ flags: { ...flags, 'trust-proxy': true } })).toEqual([]);
});

test('a TLS mode needs a certificate', () => {
  const missing = '--tls-cert-file (REPRAM_TLS_CERT_FILE) and --tls-key-file (REPRAM_TLS_KEY_FILE)';
  expect(problemsOf({ flags: { 'tls-mode': 'allow' } })).toEqual([`--tls-mode also requires ${missing}`]);
});

test('rejects an empty certificate variable instead of falling back to plaintext', () => {
  expect(problemsOf({ env: { REPRAM_TLS_CERT_FILE: '' } })).toEqual([expect.stringContaining('REPRAM_TLS_CERT_FILE')]);
});

test.each(['\n', ' '])('does not echo a private key passed instead of its path (lines joined by %j)', (separator) => {
  const key = ['-----BEGIN PRIVATE KEY-----', 'hunter2', '-----END PRIVATE KEY-----'].join(separator);
  const problems = problemsOf({ env: { REPRAM_TLS_CERT_FILE: 'a.pem', REPRAM_TLS_KEY_FILE: key } });
  expect(problems.join()).toContain('it looks like the contents of a PEM file');
  expect(problems.join()).not.toContain('hunter2');
});

const SEAT = { REPRAM_GROUP: 'managers', REPRAM_GROUP_SIZE: '3', REPRAM_LOGICAL_ID: 'l3' };
const TOKEN = 'hunter2-hunter2-hunter2';

test("configures a manager's group, group size and logical id", () => {
  const flags = { 'heal-after': '5s', 'heal-command': 'ssh host-$REPRAM_LOGICAL_ID start "$(date)" &' };
  expect(configOf({ env: SEAT, flags })).toMatchObject({
    group: 'managers',
    groupSize: 3,
    logicalId: 3,
    healAfterMs: 5000,
    healTimeoutMs: 60_000,
    healCommand: 'ssh host-$REPRAM_LOGICAL_ID start "$(date)" &',
  });
});

describe('rejects, naming the option:', () => {
  test.each<[string, GivenInput, string]>([
    [
      'a group without a size or logical id',
      { flags: { group: 'g' } },
      '--group makes this node a manager, which also requires ' +
        '--group-size (REPRAM_GROUP_SIZE) and --logical-id (REPRAM_LOGICAL_ID)',
    ],
    [
      'a logical id without a group',
      { env: { REPRAM_LOGICAL_ID: 'L1' }, flags: { 'group-size': '3' } },
      '--group-size makes this node a manager, which also requires --group (REPRAM_GROUP)',
    ],
    [
      'a logical id above the group size',
      { env: SEAT, flags: { 'logical-id': 'L4' } },
      '--logical-id: L4 is out of range for a group of 3 (REPRAM_GROUP_SIZE); expected L1 to L3',
    ],
    [
      'a manager that accepts no inbound connections',
      { env: SEAT, flags: { inbound: 'false' } },
      '--inbound must be auto or true: REPRAM_GROUP makes this node a manager, and managers must be reachable',
    ],
    [
      'a command without a group',
      { env: { REPRAM_HEAL_COMMAND: 'x' } },
      'REPRAM_HEAL_COMMAND requires this node to be in a manager group; ' + 'set --group, --group-size, --logical-id',
    ],
    [
      'both a command and a URL',
      { env: { ...SEAT, REPRAM_HEAL_COMMAND: 'x' }, flags: { 'heal-url': 'http://hook.test' } },
      'REPRAM_HEAL_COMMAND and --heal-url both set the provisioner; use only one',
    ],
    [
      'credentials in the URL',
      { env: { ...SEAT, REPRAM_HEAL_URL: 'http://me:secret@hook.test' } },
      'REPRAM_HEAL_URL: invalid value (not shown): it seems to contain credentials',
    ],
    ['a malformed logical id', { env: { ...SEAT, REPRAM_LOGICAL_ID: '2' } }, 'REPRAM_LOGICAL_ID: invalid value "2"'],
    ['a blank command', { env: SEAT, flags: { 'heal-command': ' ' } }, '--heal-command: invalid value " "'],
  ])('%s', (_, input, message) => {
    expect(problemsOf(input)).toEqual([expect.stringContaining(message)]);
  });
});

test('startNode rejects a contradictory configuration', async () => {
  const config = { ...configOf({}), group: 'g', groupSize: 3, logicalId: 4 };
  const expected = {
    code: 'BAD_CONFIG',
    message: expect.stringContaining('--logical-id: L4 is out of range for a group of 3'),
  };
  await expect(startNode(config)).rejects.toThrow(expect.objectContaining(expected));
});

describe('warns', () => {
  const warningsOf = (env: Record<string, string>) => resolve({ env: { ...SEAT, ...env } }).warnings;

  test('that a manager cannot start others, unless it is the only one', () => {
    expect(warningsOf({})).toEqual([expect.stringContaining('this manager cannot start replacements')]);
    expect(warningsOf({ REPRAM_GROUP_SIZE: '1', REPRAM_LOGICAL_ID: 'L1' })).toEqual([]);
    expect(warningsOf({ REPRAM_HEAL_URL: 'http://hook.test' })).toEqual([]);
  });

  test('that a heal token has no heal URL', () => {
    const env = { REPRAM_HEAL_COMMAND: 'x', REPRAM_HEAL_TOKEN: TOKEN };
    expect(warningsOf(env)).toEqual([expect.stringContaining('the heal token has no effect without --heal-url')]);
  });
});

const KEY = formatPublicKey(KEYS.publicKey);
const OTHER = formatPublicKey(OTHER_KEYS.publicKey);
const OF_FILE = { REPRAM_OMEGA_DOMAIN: 'n.test', REPRAM_OMEGA_PUBKEY_FILE: 'keys' };

describe('root list keys', () => {
  test('are combined from the option and the file', () => {
    const env = { REPRAM_OMEGA_DOMAIN: 'n.test', REPRAM_OMEGA_PUBKEY: KEY, REPRAM_OMEGA_PUBKEY_FILE: 'keys' };
    const result = resolve({ env, files: { keys: `# both\n${OTHER}\n${KEY}\n` } });
    expect(result).toMatchObject({ ok: true, config: { omegaPublicKeys: [KEY, OTHER] } });
  });

  test('show the file as their source if it is the only one', () => {
    const result = resolve({ env: OF_FILE, files: { keys: KEY } });
    expect(result).toMatchObject({ ok: true, origins: { omegaPublicKeys: { name: 'REPRAM_OMEGA_PUBKEY_FILE' } } });
  });

  test.each([
    ['cannot read "keys"', {}],
    ['contains no keys', { keys: '# nothing\n' }],
    ['invalid key file', { keys: 'AAAA' }],
  ])('from a bad file are rejected: %s', (message, files) => {
    const result = resolve({ env: OF_FILE, files });
    expect(result).toMatchObject({ ok: false, problems: [expect.stringContaining(message)] });
  });

  test('are limited to eight across all sources', () => {
    const keys = Array.from({ length: 8 }, (_, i) => Buffer.alloc(32, i).toString('base64'));
    expect(collectPublicKeys([KEY], 'f', 'place', () => keys.join('\n')).problems).toEqual([
      'place: too many keys (9); the limit is 8',
    ]);
  });

  test.each(['DOMAIN', 'URL', 'FILE', 'LIST'])('are required if REPRAM_OMEGA_%s is set', (source) => {
    const text = { DOMAIN: 'n.test', URL: 'http://h.test', FILE: 'f', LIST: signedLine() }[source] ?? '';
    expect(resolve({ env: { [`REPRAM_OMEGA_${source}`]: text } })).toMatchObject({
      ok: false,
      problems: [
        expect.stringMatching(new RegExp(`^REPRAM_OMEGA_${source} requires a public key to verify the root list`)),
      ],
    });
  });

  test('cause a warning if unused, and a single error if invalid', () => {
    expect(resolve({ env: { REPRAM_OMEGA_PUBKEY: KEY } })).toMatchObject({
      ok: true,
      warnings: [expect.stringContaining('has no effect because no root list is configured; set --omega-domain')],
    });
    const bad = resolve({ env: { REPRAM_OMEGA_DOMAIN: 'n.test', REPRAM_OMEGA_PUBKEY: 'AAAA' } });
    expect(bad).toMatchObject({
      ok: false,
      problems: [expect.stringContaining('is not a base64-encoded 32-byte key')],
    });
  });
});
