import { expect, test } from 'vitest';
import type { NodeConfig } from '../../../../src/config/node-config.js';
import { defaultConfig, resolveConfig } from '../../../../src/config/resolve.js';
import { allowsDefault, locate, seedNames } from '../../../../src/host/data-dir/default-rule.js';

const NAMES: Record<string, string[]> = { there: ['10.0.0.2'] };
const network = { addresses: () => ['10.0.0.1'], resolve: async (name: string) => NAMES[name] ?? [] };
const at = (...hosts: string[]) => hosts.map((host) => ({ host, port: 8080 }));
const peers = at('10.0.0.2');

test.each<[boolean, Partial<NodeConfig>]>([
  [true, {}],
  [true, { peers }],
  [true, { peers: at('127.0.0.1'), host: '127.0.0.1' }],
  [false, { httpPort: 0 }],
  [false, { peers, inbound: 'false' }],
  [false, { noDataDir: true }],
  [false, { dataDir: 'data' }],
])('the default applies (%s) with %j', (expected, options) => {
  expect(allowsDefault({ ...defaultConfig(), ...options })).toBe(expected);
});

test('seeds are saved by name and by address, except for this machine', async () => {
  const config = { ...defaultConfig(), seedDomains: at('domain'), omegaPublicKeys: ['key'] };
  const seeds = await locate(at('10.0.0.1', 'there'), network);
  expect(seedNames(config, seeds)).toEqual(['there:8080', '10.0.0.2:8080', 'domain:8080', 'key']);
});

test('between --data-dir and --no-data-dir, the higher source wins', () => {
  const resolve = (env: Record<string, string>, file = '') =>
    resolveConfig({ flags: { config: 'node.toml' }, env, readFile: () => file });
  const on = { REPRAM_DATA_DIR: 'data' };
  const off = { REPRAM_NO_DATA_DIR: 'true' };
  expect(resolve({}, 'no_data_dir = true')).toMatchObject({ config: { noDataDir: true } });
  expect(resolve(on, 'no_data_dir = true')).toMatchObject({ config: { dataDir: 'data', noDataDir: false } });
  expect(resolve(off, 'data_dir = "data"')).toMatchObject({ config: { dataDir: undefined, noDataDir: true } });
  expect(resolve({ ...on, ...off })).toMatchObject({ problems: [expect.stringContaining('use only one')] });
});
