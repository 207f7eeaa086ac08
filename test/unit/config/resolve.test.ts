import { createRequire } from 'node:module';
import { describe, expect, test } from 'vitest';
import { BLOCKED_PORTS } from '../../../src/config/blocked-ports.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { memoryLimit } from '../../../src/runtime/memory-limit.js';
import { configOf, problemsOf, resolve } from './input.js';

describe('precedence', () => {
  const flags = { 'http-port': '1', config: 'f.toml' };
  const env = { REPRAM_HTTP_PORT: '2', REPRAM_GOSSIP_PORT: '3' };
  const files = { 'f.toml': 'http_port = 4\ngossip_port = 5\nreplication = 6\n' };

  test('is flag, variable, file, default, and each value records its origin', () => {
    const result = resolve({ flags, env, files });
    expect(result).toMatchObject({
      ok: true,
      config: { httpPort: 1, gossipPort: 3, replication: 6, maxChildren: 100 },
      origins: {
        httpPort: { kind: 'flag', name: '--http-port' },
        gossipPort: { kind: 'environment', name: 'REPRAM_GOSSIP_PORT' },
        replication: { kind: 'file', name: 'f.toml:replication' },
        maxChildren: { kind: 'default', name: 'default' },
      },
    });
  });

  test('prefers --config to REPRAM_CONFIG', () => {
    const both = { 'a.toml': 'replication = 1', 'b.toml': 'replication = 2' };
    expect(configOf({ flags: { config: 'a.toml' }, env: { REPRAM_CONFIG: 'b.toml' }, files: both }).replication).toBe(
      1,
    );
    expect(configOf({ env: { REPRAM_CONFIG: 'b.toml' }, files: both }).replication).toBe(2);
  });

  test('a boolean flag overrides its variable', () => {
    expect(configOf({ flags: { 'trust-proxy': true }, env: { REPRAM_TRUST_PROXY: 'false' } }).trustProxy).toBe(true);
    expect(configOf({ flags: { 'trust-proxy': false }, env: { REPRAM_TRUST_PROXY: 'true' } }).trustProxy).toBe(false);
  });

  test('an empty variable falls back to the file', () => {
    const file = { flags: { config: 'f.toml' }, files };
    expect(configOf({ ...file, env: { REPRAM_REPLICATION: '' } }).replication).toBe(6);
  });
});

test.each([
  ['nothing', {}, undefined],
  ['an empty variable', { env: { REPRAM_REPLICATION: '' } }, undefined],
  ['a flag', { flags: { replication: '3' } }, true],
  ['a variable', { env: { REPRAM_REPLICATION: '3' } }, true],
  ['a file', { flags: { config: 'f.toml' }, files: { 'f.toml': 'replication = 3' } }, true],
])('a replication of 3 counts as set only if the operator gave it: %s', (_, input, isSet) => {
  const { replication, isReplicationSet } = configOf(input);
  expect([replication, isReplicationSet]).toEqual([3, isSet]);
});

test("defaultConfig matches the command line's defaults", () => {
  expect(defaultConfig()).toEqual(configOf({ memory: memoryLimit() }));
});

describe('problems', () => {
  test('from all sources are reported together', () => {
    const problems = problemsOf({
      flags: { 'http-port': 'x', config: 'f.toml' },
      env: { REPRAM_NETWORK: 'x' },
      files: { 'f.toml': 'replication = 0\nnonsense = 1\n' },
    });
    expect(problems.map((problem) => problem.split(':')[0])).toEqual([
      'f.toml',
      'REPRAM_NETWORK',
      '--http-port',
      'f.toml',
    ]);
  });
});

describe('checks between options', () => {
  test('rejects a minimum TTL above the maximum, naming both values and their sources', () => {
    expect(problemsOf({ env: { REPRAM_MAX_TTL: '100', REPRAM_MIN_TTL: '5m' } })).toEqual([
      'min-ttl 300 (REPRAM_MIN_TTL) must not exceed max-ttl 100 (REPRAM_MAX_TTL)',
    ]);
  });

  test('adjusts the default of one TTL limit if only the other is set', () => {
    const short = resolve({ env: { REPRAM_MAX_TTL: '100' } });
    expect(short).toMatchObject({
      config: { minTtlSeconds: 100, maxTtlSeconds: 100 },
      origins: { minTtlSeconds: { kind: 'derived', name: 'max-ttl' } },
    });
    expect(configOf({ env: { REPRAM_MIN_TTL: '48h' } })).toMatchObject({ maxTtlSeconds: 172_800 });
  });

  test('accepts equal minimum and maximum TTLs', () => {
    expect(problemsOf({ env: { REPRAM_MIN_TTL: '60', REPRAM_MAX_TTL: '60' } })).toEqual([]);
  });

  test('rejects a ping timeout above the ping interval', () => {
    expect(problemsOf({ flags: { 'ping-timeout': '1500ms' } })).toEqual([
      'ping-timeout 1500ms (--ping-timeout) must not exceed ping-interval 1s (profile lan)',
    ]);
    expect(problemsOf({ flags: { 'ping-interval': '200ms', 'ping-timeout': '300ms' } })).toEqual([
      'ping-timeout 300ms (--ping-timeout) must not exceed ping-interval 200ms (--ping-interval)',
    ]);
  });

  test.each([
    [{ REPRAM_JOIN_POLICY: 'token' }, 'REPRAM_JOIN_POLICY: cannot verify join tokens'],
    [{ REPRAM_JOIN_TOKEN_FILE: 'token' }, 'REPRAM_JOIN_TOKEN_FILE: cannot verify the join token'],
    [{ REPRAM_JOIN_TOKEN: 'token' }, 'REPRAM_JOIN_TOKEN: cannot verify the join token'],
  ])('%j needs a cluster secret', (env, problem) => {
    const remedy = 'without a cluster secret; set REPRAM_CLUSTER_SECRET or --cluster-secret-file';
    expect(problemsOf({ env })).toEqual([`${problem} ${remedy}`]);
    expect(problemsOf({ env: { ...env, REPRAM_CLUSTER_SECRET: 's' } })).toEqual([]);
  });

  test('also-accept-unsigned requires a secret, and conflicts with the token join policy', () => {
    const env = { REPRAM_ALSO_ACCEPT_UNSIGNED: 'yes' };
    expect(problemsOf({ env })).toEqual([
      expect.stringContaining('without a cluster secret; set REPRAM_CLUSTER_SECRET'),
    ]);
    expect(problemsOf({ env: { ...env, REPRAM_CLUSTER_SECRET: 's' } })).toEqual([]);
    expect(problemsOf({ env: { ...env, REPRAM_CLUSTER_SECRET: 's', REPRAM_JOIN_POLICY: 'token' } })).toEqual([
      'REPRAM_JOIN_POLICY cannot be enforced together with REPRAM_ALSO_ACCEPT_UNSIGNED; remove one of them',
    ]);
  });

  test('skips the comparison if one of the options is invalid', () => {
    expect(problemsOf({ env: { REPRAM_MIN_TTL: 'x', REPRAM_MAX_TTL: '100' } })).toHaveLength(1);
  });
});

describe('warnings', () => {
  const warningsOf = (env: Record<string, string>): readonly string[] => resolve({ env }).warnings;

  test.each([
    ['REPRAM_HTPP_PORT', 'REPRAM_HTTP_PORT'],
    ['REPRAM_PORT', 'REPRAM_HTTP_PORT or REPRAM_GOSSIP_PORT'],
    ['REPRAM_PEER', 'REPRAM_PEERS'],
    ['REPRAM_MAX_STORAGE', 'REPRAM_MAX_STORAGE_MB'],
  ])('suggest a name for the unknown variable %s', (name, suggestion) => {
    expect(warningsOf({ [name]: 'x' })).toEqual([`ignoring unknown variable ${name}; did you mean ${suggestion}?`]);
  });

  test('make no suggestion if no name is similar, and never show the value', () => {
    expect(warningsOf({ REPRAM_ZZZZZZ: 'hunter2' })).toEqual(['ignoring unknown variable REPRAM_ZZZZZZ']);
  });

  test('are reported even if there are errors', () => {
    const result = resolve({ env: { REPRAM_HTPP_PORT: '1', REPRAM_HTTP_PORT: 'x' } });
    expect([result.ok, result.warnings.length]).toEqual([false, 1]);
  });

  test('ignore REPRAM_URL, REPRAM_CONFIG and unrelated variables', () => {
    const files = { 'f.toml': '' };
    expect(
      resolve({ env: { REPRAM_URL: 'x', REPRAM_CONFIG: 'f.toml', PATH: '/', REPRAMX: '1' }, files }).warnings,
    ).toEqual([]);
  });

  test.each([
    ['localhost', 1],
    ['127.0.0.1', 1],
    ['[::1]', 1],
    ['0.0.0.0', 1],
    ['::', 1],
    ['10.0.0.2', 0],
  ])('for the address %s with remote peers: expects %i', (address, count) => {
    expect(warningsOf({ REPRAM_ADDRESS: address, REPRAM_PEERS: '10.0.0.1:8080' })).toHaveLength(count);
  });

  test('include every port that fetch blocks', () => {
    const { badPorts } = createRequire(import.meta.url)('undici/lib/web/fetch/constants.js') as { badPorts: string[] };
    expect([...BLOCKED_PORTS]).toEqual(badPorts.map(Number).filter((port) => port > 0));
    expect(warningsOf({ REPRAM_HTTP_PORT: '10080' })).toEqual([
      expect.stringMatching(/refuse to connect to port 10080.*set --http-port/),
    ]);
    expect(warningsOf({ REPRAM_HTTP_PORT: '0', REPRAM_GOSSIP_PORT: '6000' })).toEqual([]);
  });

  test('include a token join policy without seeds', () => {
    const env = { REPRAM_JOIN_POLICY: 'token', REPRAM_CLUSTER_SECRET: 's' };
    expect(warningsOf(env)).toEqual([expect.stringContaining('set --peers')]);
    expect(warningsOf({ ...env, REPRAM_PEERS: 'localhost:8081' })).toEqual([]);
  });

  test('are not raised for a cluster on loopback', () => {
    expect(warningsOf({ REPRAM_PEERS: 'localhost:8081,127.0.0.1:8082,[::1]:8083' })).toEqual([]);
  });
});
