import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { PlainRoutes } from '../../../src/api/data/data-routes.js';
import { ClientTokens } from '../../../src/network/http/client-tokens.js';
import type { RunningNode } from '../../../src/node/node.js';
import { Certificates } from '../../support/certificates.js';
import { requestText } from '../hostile/input.js';
import { RawConnection, statusOf } from '../support/raw-connection.js';
import { replaceFile } from '../support/replace-file.js';
import { silentLog, startTestNode } from '../support/test-node.js';

const READER = 'token-of-the-reader';
const WRITER = 'token-of-the-writer';
const LEAVER = 'token-of-the-leaver';
const LASTING = `${READER} reader read\n${WRITER} writer read,write\n`;
const bearer = (token: string) => `Authorization: Bearer ${token}`;

describe.each([
  ['the fast lane', true],
  ['node:http', false],
])('client tokens in %s', (_, hasFastLane) => {
  let directory = '';
  let node: RunningNode;

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'access-'));
    await writeFile(join(directory, 'tokens'), `${LASTING}${LEAVER} leaver read,write\n`);
    node = await startTestNode({ clientTokensFile: join(directory, 'tokens') }, silentLog, {
      hasFastLane,
      tokensPollMs: 50,
    });
  });

  afterAll(async () => {
    await node.stop();
    await rm(directory, { recursive: true });
  });

  /** Returns a function that sends one request over the same connection, as a proxy does for all its clients. */
  async function connection() {
    const raw = await RawConnection.open(node.port);
    onTestFinished(() => raw.close());
    return async (method: string, ...fields: string[]) => {
      const [length, body] = method === 'PUT' ? [['Content-Length: 1'], 'x'] : [[], ''];
      raw.send(requestText(method, '/v1/data/k', [...length, ...fields], body));
      return statusOf(await raw.answer());
    };
  }

  test('every request needs its own token, whatever came before it', async () => {
    const ask = await connection();
    const cases = [
      ['GET', [], 401],
      ['PUT', [], 401],
      ['PUT', [bearer(READER)], 403],
      ['GET', [bearer(READER)], 200],
      ['GET', [bearer(`${WRITER.slice(0, -1)}x`)], 403],
      ['GET', [bearer(WRITER.slice(0, -1))], 403],
      ['GET', [bearer(`${WRITER}x`)], 403],
      ['GET', [bearer('-')], 403],
      ['GET', [bearer(`${WRITER} x`)], 401],
      ['GET', [`Authorization: Basic ${WRITER}`], 401],
      ['GET', [`User-Agent: ${bearer(WRITER)}`], 401],
      ['GET', [bearer('token-of-nobody-here'), bearer(WRITER)], 403],
      ['GET', [`authorization: bearer  ${WRITER}`], 200],
    ] as const;
    for (const [method, fields, status] of cases) {
      expect(await ask('PUT', bearer(WRITER))).toBe(201);
      expect([method, fields, await ask(method, ...fields)]).toEqual([method, fields, status]);
    }
  });

  test('a connection pays for its token only once', async () => {
    const ask = await connection();
    const hashes = vi.spyOn(ClientTokens.prototype, 'holderOf');
    const lane = vi.spyOn(PlainRoutes.prototype, 'answer');
    onTestFinished(() => void vi.restoreAllMocks());
    for (const method of ['PUT', 'GET', 'GET']) await ask(method, bearer(WRITER));
    expect(hashes).toHaveBeenCalledOnce();
    expect(lane.mock.results.map(({ value }) => value)).toEqual(hasFastLane ? [true, true, true] : []);
  });

  test('a revoked token stops working on a connection that has used it', async () => {
    const ask = await connection();
    expect(await ask('PUT', bearer(LEAVER))).toBe(201);
    replaceFile(join(directory, 'tokens'), LASTING);
    await expect.poll(() => ask('GET', bearer(LEAVER)), { timeout: 10_000 }).toBe(403);
    expect([await ask('PUT', bearer(LEAVER)), await ask('GET', bearer(READER))]).toEqual([403, 200]);
  });
});

test('requests over TLS stay in the fast lane, even if each follows its answer at once', async () => {
  const certificates = await Certificates.create('ca');
  onTestFinished(() => certificates.remove());
  const node = await startTestNode({ ...(await certificates.issue('ca', 'node')), clientToken: READER });
  onTestFinished(() => node.stop());
  const { answer } = PlainRoutes.prototype;
  const lane = vi.spyOn(PlainRoutes.prototype, 'answer');
  onTestFinished(() => lane.mockRestore());
  const socket = connect({ host: '127.0.0.1', port: node.port, ca: certificates.read('ca.pem') });
  onTestFinished(() => void socket.destroy());
  const request = requestText('GET', '/v1/data/k', [bearer(READER)]);
  // Sending the next request while the node answers makes it arrive before TLS has reported the write as done.
  lane.mockImplementation(function (this: PlainRoutes, ...call) {
    if (lane.mock.calls.length < 20) setImmediate(() => socket.write(request));
    return answer.apply(this, call);
  });
  socket.write(request);
  let text = '';
  socket.on('data', (chunk) => (text += chunk));
  await expect.poll(() => text.split('404 Not Found').length - 1, { timeout: 10_000 }).toBe(20);
  expect(lane.mock.results.map(({ value }) => value)).toEqual(Array(20).fill(true));
});
