import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import Keyv from 'keyv';
import * as vitest from 'vitest';
import { RepramStore } from '../../../src/adapters/keyv.js';
import { connect } from '../../../src/client/node.js';
import { defaultConfig } from '../../../src/node/config/resolve.js';
import { startTestNode } from '../support/test-node.js';

const { afterAll, describe, expect, test, vi } = vitest;
const node = await startTestNode({ rateLimit: defaultConfig().rateLimit });
const onWarning = vi.fn();
const client = connect(node.url, { onWarning });
const store = (): RepramStore => new RepramStore(client);

afterAll(async () => {
  await client.close();
  await node.stop();
});

describe('the published suite', () => keyvTestSuite(vitest, Keyv, store));
describe('the published iterator suite', () => keyvIteratorTests(vitest, Keyv, store));

test('a short TTL is exact, and a long one is cut with a warning', async () => {
  const keyv = new Keyv(store(), { useKeyPrefix: false });
  await Promise.all([keyv.set('short', 1, 99_500), keyv.set('long', 1, 1e9), keyv.set('none', 1)]);
  const infos = await Promise.all(['short', 'long', 'none'].map((key) => client.getInfo(`keyv/keyv/${key}`)));
  expect(infos.map((info) => info?.ttl)).toEqual([100, 86_400, 86_400]);
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('--max-ttl'));
});

test('a long URL works as a key', async () => {
  const [keyv, key] = [new Keyv(store(), { throwOnErrors: true }), `GET:https://a/../?ü#${'x'.repeat(2000)}`];
  await keyv.set(key, 1);
  expect(await keyv.get(key)).toBe(1);
});

test('wrong arguments fail at once', () => {
  expect(() => new RepramStore({ client } as never)).toThrow('takes a client');
  expect(() => new RepramStore(client, { prefix: '' })).toThrow('non-empty');
  expect(() => new RepramStore(client, { prefx: 'a' } as never)).toThrow("no option 'prefx'");
});
