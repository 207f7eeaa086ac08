import { expect, onTestFinished, test } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { closedPort } from '../../support/closed-port.js';
import { ask } from '../support/ask.js';
import { startTestNode } from '../support/test-node.js';

async function start(overrides: Partial<NodeConfig>) {
  const node = await startTestNode(overrides);
  onTestFinished(async () => void (await node.stop()));
  const statusOf = async (method: string, path: string, headers: readonly string[] = []) =>
    (await ask(node.port, method, path, { headers })).status;
  return { node, statusOf };
}

/** Starts a node, and uses up this address's client rate limit for the rest of the test. */
async function startBusy() {
  const started = await start({ rateLimit: 0.01 });
  const { statusOf } = started;
  expect([await statusOf('GET', '/v1/keys'), await statusOf('GET', '/v1/keys')]).toEqual([200, 429]);
  return started;
}

const READINESS = ['/', '/readyz', '/readyz?verbose', '*'];

test('a health check with OPTIONS fails if the node is not ready, but a preflight does not', async () => {
  const { statusOf } = await start({ inbound: 'false', peers: [{ host: '127.0.0.1', port: await closedPort() }] });
  const preflight = ['Origin: https://app.example', 'Access-Control-Request-Method: GET'];
  for (const path of READINESS) {
    expect([await statusOf('OPTIONS', path), await statusOf('OPTIONS', path, preflight)], path).toEqual([503, 200]);
  }
  expect(await statusOf('OPTIONS', '/livez')).toBe(200);
});

test('a health check with OPTIONS is not rate limited', async () => {
  const { statusOf } = await startBusy();
  await expect.poll(() => statusOf('GET', '/readyz')).toBe(200);
  for (const path of [...READINESS, '/livez']) expect(await statusOf('OPTIONS', path), path).toBe(200);
});

test.each(['/metrics', '/v1/metrics', '/v1/status', '/v1/topology', '/v1/overview', '/v1/cluster/nodes'])(
  '%s has a rate limit that busy clients do not use up',
  async (path) => {
    const { node } = await startBusy();
    const read = async () => (await fetch(node.url + path, { method: 'HEAD' })).status;
    expect([await read(), await read()]).toEqual([200, 429]);
  },
);
