import { each, type HostileInput, requestBytes } from './input.js';

const BOOTSTRAP = '/v1/bootstrap';

const joiner = { node_id: 'joiner', address: '127.0.0.1', gossip_port: 9090, http_port: 1, enclave: 'default' };

const body = (name: string, content: string | Uint8Array, expect: HostileInput['expect'] = 400): HostileInput => ({
  name: `bootstrap: ${name}`,
  bytes: requestBytes('POST', BOOTSTRAP, content),
  expect,
});

const request = (field: string, value: unknown, expect: number = 400): HostileInput =>
  body(
    `${field} ${(JSON.stringify(value) ?? 'omitted').slice(0, 40)}`,
    JSON.stringify({ ...joiner, [field]: value }),
    expect,
  );

/**
 * A join request from the address that the node itself advertises. Upstream nodes send this if they have no address
 * configured.
 */
export function bootstrapFrom(address: string, port: number): HostileInput {
  return body('our address', JSON.stringify({ ...joiner, address, http_port: port }), 200);
}

/** Malformed and unusual join requests for the node with this id. */
export function bootstrapInputs(nodeId: string): readonly HostileInput[] {
  return [
    body('no body', ''),
    ...['null', '[]', '"x"', '1', '{', '{}', '[{}]'].map((text) => body(text, text)),
    body('10,000 fields', `{${Array.from({ length: 10_000 }, (_, i) => `"f${i}":1`).join(',')}}`, 413),
    body('5000 opening brackets', '['.repeat(5000)),
    body('17 kB', ' '.repeat(17_000), 413),
    body('fields nested under __proto__', `{"__proto__":${JSON.stringify(joiner)}}`),
    request('node_id', nodeId, 409),
    request('node_id', undefined),
    ...['', 'http://x', 'a/b', 'x:80', '0x1'].map((value) => request('address', value, 200)),
    ...[0, -1, 65_536].map((value) => request('http_port', value, 200)),
    ...['xn--a', '[::1]'].map((value) => request('address', value, 200)),
    ...each(['GET', 'PUT', 'DELETE', 'PATCH'], 405, (method) => ({
      name: `bootstrap: ${method}`,
      bytes: requestBytes(method, BOOTSTRAP, JSON.stringify(joiner)),
    })),
  ];
}
