import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { resolveOptions } from '../../../src/config/embedded.js';
import type { NodeOptions } from '../../../src/config/node-options.js';
import { OPTIONS } from '../../../src/config/options.js';
import { defaultConfig } from '../../../src/config/resolve.js';

const SECRET = 's'.repeat(32);
const KEY = Buffer.alloc(32, 1).toString('base64');
const folder = mkdtempSync(join(tmpdir(), 'repram-options-'));
afterAll(() => rmSync(folder, { recursive: true }));

function file(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

describe.each([
  ['alone', {}],
  ['on top of a complete configuration', defaultConfig()],
])('options %s', (_, base) => {
  const resolve = (options: object) => resolveOptions({ ...base, ...options });

  test.each<[NodeOptions, object]>([
    [
      { minTtl: '1s', drainTimeout: 2 },
      { minTtlSeconds: 1, drainTimeoutMs: 2000 },
    ],
    [
      { drainTimeoutMs: 500, maxStorageMb: 1 },
      { drainTimeoutMs: 500, maxStorageBytes: 2 ** 20 },
    ],
    [
      { inbound: false, fairShare: true, httpPort: '81' },
      { inbound: 'false', fairShare: 'true', httpPort: 81 },
    ],
    [{ peers: ['a'] }, { peers: [{ host: 'a', port: 8080 }] }],
    [{ peers: [{ host: '::1', port: 1 }, 'b:2'] }, { peers: [{ host: '::1' }, { host: 'b', port: 2 }] }],
    [{ clusterSecret: SECRET, alsoAcceptSecret: 'a,b' }, { clusterSecrets: [SECRET, 'a,b'] }],
    [{ clusterSecrets: ['a', 'b', 'c'], minTtl: 1 }, { clusterSecrets: ['a', 'b', 'c'] }],
    [{ clusterSecretFile: file('secret', SECRET) }, { clusterSecrets: [SECRET] }],
    [{ adminTokenFile: file('token', SECRET) }, { adminToken: SECRET }],
    [{ omegaPublicKeyFile: file('keys', KEY) }, { omegaPublicKeys: [KEY] }],
    [{ config: file('toml', 'enclave = "lab"') }, { enclave: 'lab' }],
  ])('take effect: %j', (options, expected) => {
    expect(resolve(options).config).toMatchObject(expected);
  });

  test.each([
    [{ clusterSecert: SECRET }, 'did you mean clusterSecret?'],
    [{ tls: {} }, 'unknown option'],
    [{ env: {} }, 'second argument'],
    [{ clusterSecret: '' }, 'it is empty'],
    [{ clusterSecret: undefined }, 'clusterSecret is undefined'],
    [{ clusterSecret: null }, 'clusterSecret: invalid'],
    [{ clusterSecrets: SECRET }, 'expected an array'],
    [{ clusterSecrets: ['a'], clusterSecret: 'b' }, 'use only one'],
    [{ joinPolicy: 'tokens' }, 'joinPolicy: invalid'],
    [{ dataDir: false }, 'dataDir: invalid'],
    [{ minTtl: '2h', maxTtl: '1h' }, 'must not exceed'],
  ])('are rejected: %j', (options, message) => {
    expect(() => resolve(options)).toThrow(message);
  });

  test('cause a warning if they are unknown, or a secret is undefined on loopback', () => {
    expect(resolve({ minTTL: 1, host: '::1', clusterSecret: undefined }).warnings.join()).toMatch(
      /mean minTtl.*is undefined/,
    );
  });

  test('override the environment', () => {
    const { config } = resolveOptions({ ...base, zone: 'a' }, { REPRAM_ZONE: 'b', REPRAM_CLUSTER_SECRET: SECRET });
    expect(config).toMatchObject({ zone: 'a', clusterSecrets: [SECRET] });
  });
});

test('a complete configuration keeps its units, and values that no flag allows', () => {
  const fields = { repairBandwidth: 2000, maxStorageBytes: 1000, pingIntervalMs: 20, adminToken: 'short' };
  const config = { ...defaultConfig(), ...fields };
  expect(resolveOptions(config).config).toEqual(config);
  expect(resolveOptions({ ...config, minTtl: 1 }).config).toMatchObject(fields);
});

test('every flag has a type', () => {
  const types = ['options', 'config'].map((name) => readFileSync(`src/config/node-${name}.ts`, 'utf8')).join();
  for (const { name } of Object.values(OPTIONS))
    expect(types).toMatch(RegExp(` ${name.replaceAll('-', '')}\\??:`, 'i'));
});
