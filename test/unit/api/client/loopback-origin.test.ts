import { expect, test } from 'vitest';
import { ApiClient } from '../../../../src/api/client/api-client.js';
import type { HttpAnswer, HttpCall } from '../../../../src/network/requests/http-call.js';

const USUAL = {
  url: 'http://10.0.0.1:8080',
  /** The URL that the node's refusal names, and the id of the node that answers there. */
  named: 'http://127.0.0.1:8081',
  idThere: 'a',
  isThisMachine: true,
};

/** The node `a` has no admin token, so it refuses admin requests at its LAN address. */
function bench(changes: Partial<typeof USUAL> = {}) {
  const { url, named, idThere, isThisMachine } = { ...USUAL, ...changes };
  const orders: HttpCall[] = [];
  const request = async (call: HttpCall): Promise<HttpAnswer> => {
    const headers = { 'x-repram-node': '1.0.0' };
    const json = (body: object) => ({ status: 200, headers, body: Buffer.from(JSON.stringify(body)) });
    if (call.path === '/v1/health') return json({ node_id: call.origin === url ? 'a' : idThere });
    orders.push(call);
    if (call.origin !== url) return json({ tasks: [] });
    return { status: 401, headers: { ...headers, 'x-repram-admin-url': named }, body: Buffer.from('local only') };
  };
  const ports = { request, isThisMachine: async () => isThisMachine };
  return { client: new ApiClient(ports, { url, timeoutMs: 5000, adminToken: 'a-token-of-the-tests' }), orders };
}

test("on the node's machine, admin requests move to the loopback URL that it names, without the token", async () => {
  const { client, orders } = bench();
  expect(await client.operations()).toEqual([]);
  expect(await client.operations()).toEqual([]);
  expect(orders.map(({ origin, headers }) => [origin, headers?.['authorization'] !== undefined])).toEqual([
    [USUAL.url, true],
    [USUAL.named, false],
    [USUAL.named, false],
  ]);
});

test.for([
  ['the node runs on another machine', { isThisMachine: false }],
  ['another node answers on loopback', { idThere: 'b' }],
  ['the request went through a tunnel', { url: 'http://localhost:9000' }],
  ["the named URL isn't on loopback", { named: 'http://10.0.0.2:8080' }],
  ['the named URL is invalid', { named: 'not a url' }],
] as const)('the refusal stands if %s', async ([, changes]) => {
  const { client, orders } = bench(changes);
  await expect(client.drain()).rejects.toMatchObject({ meta: { status: 401 } });
  expect(orders).toHaveLength(1);
});
