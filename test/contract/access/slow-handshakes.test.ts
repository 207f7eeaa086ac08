import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, createServer } from 'node:net';
import { createSecureContext } from 'node:tls';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { MAX_HANDSHAKES, PeerConnections } from '../../../src/network/transport/peer-connections.js';
import { LANE_CONNECTIONS, MAX_QUEUED_REQUESTS } from '../../../src/network/transport/peer-link.js';
import { Certificates } from '../../support/certificates.js';
import { keepClosed } from '../../support/closed-port.js';

const certificates = await Certificates.create('ca');
await certificates.issue('ca', 'peer');
afterAll(() => certificates.remove());

/** Starts a TLS peer that leaves its connections in a backlog until it thaws. */
async function frozenPeer() {
  const https = createHttpsServer({ cert: certificates.read('peer.pem'), key: certificates.read('peer.key') });
  const thawed = once(https, 'thaw');
  let dials = 0;
  const door = createServer({ pauseOnConnect: true }, (socket) => {
    dials++;
    void thawed.then(() => https.emit('connection', socket));
  });
  await once(door.listen(0, '127.0.0.1'), 'listening');
  const { port } = door.address() as AddressInfo;
  const link = new PeerConnections({ host: '127.0.0.1', port }, () => undefined, 250, {
    dialOptions: { secureContext: createSecureContext({ ca: certificates.read('ca.pem') }) },
    dialFailed: () => undefined,
  });
  const thaw = (): void => void https.emit('thaw');
  onTestFinished(() => {
    link.close();
    door.close();
    thaw();
  });
  const post = async (count: number, timeoutMs = 60_000): Promise<readonly (number | string)[]> => {
    const request = { path: '/', lane: 'bulk', headers: {}, body: Buffer.from('x'), timeoutMs } as const;
    const results = await Promise.all(Array.from({ length: count }, () => link.post(request)));
    return [...new Set(results.map((result) => ('answer' in result ? result.answer.status : result.failure.kind)))];
  };
  return { https, door, port, link, post, thaw, dials: () => dials };
}

test('a peer gets few handshakes while it is frozen, and a full pool of connections afterwards', async () => {
  const { https, post, thaw, dials } = await frozenPeer();
  const patient = post(40);
  await expect.poll(dials).toBeGreaterThanOrEqual(MAX_HANDSHAKES);
  expect([await post(40, 20), dials()]).toEqual([['timeout'], MAX_HANDSHAKES]);

  const responses: ServerResponse[] = [];
  https.on('request', (_, res) => {
    // Each answer allows one more connection.
    const count = responses.push(res);
    if (count <= LANE_CONNECTIONS.bulk || count >= 2 * LANE_CONNECTIONS.bulk)
      for (const response of responses) response.end();
  });
  thaw();
  expect([await patient, responses.length, dials()]).toEqual([[200], 40, LANE_CONNECTIONS.bulk]);
});

test('requests that wait for a handshake are limited, and closing aborts them', async () => {
  const { link, post } = await frozenPeer();
  const results = post(MAX_QUEUED_REQUESTS + 1);
  link.close();
  expect(await results).toEqual(['aborted', 'overflow']);
});

test('requests that wait for a handshake fail at once if the peer is down', async () => {
  const { door, port, post } = await frozenPeer();
  door.close();
  await keepClosed(port);
  expect(await post(10)).toEqual(['refused']);
});
