import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { createProvisioner } from '../../../../src/host/provisioner/create-provisioner.js';
import type { ManagerOrder, ProvisionerVerb } from '../../../../src/operations/healing/provisioner.js';
import { closedPort } from '../../../support/closed-port.js';
import { listening } from '../../../support/listening.js';
import { configOf } from '../../config/input.js';

const TOKEN = 'hunter2-of-the-hook';
const ORDER: ManagerOrder = { group: 'managers', size: 3, logicalId: 'L2', peers: [{ host: '::1', port: 81 }] };

let answer: (res: ServerResponse) => void;
let requests: { readonly req: IncomingMessage; readonly body: unknown }[];
const server = createServer(async (req, res) => {
  requests.push({ req, body: JSON.parse(await text(req)) });
  answer(res);
});
let port: number;

beforeAll(async () => {
  port = await listening(server);
});
beforeEach(() => {
  requests = [];
});
afterAll(async () => {
  server.closeAllConnections();
  await once(server.close(), 'close');
});

function ask(verb: ProvisionerVerb, order: ManagerOrder = ORDER, healTimeoutMs = 60_000, at = port) {
  const env = {
    REPRAM_GROUP: 'managers',
    REPRAM_GROUP_SIZE: '3',
    REPRAM_LOGICAL_ID: 'L1',
    REPRAM_HEAL_URL: `http://127.0.0.1:${at}/managers?zone=a`,
    REPRAM_HEAL_TOKEN: TOKEN,
  };
  return createProvisioner({ ...configOf({ env }), healTimeoutMs })?.run(verb, order);
}

test('tells the service which manager to start and which peers it can join', async () => {
  answer = (res) => res.writeHead(202).end('machine 7\nboots');
  expect(await ask('start', { ...ORDER, joinToken: 'token' })).toEqual({
    kind: 'done',
    detail: 'HTTP 202: machine 7 boots',
  });
  const [{ req, body } = { req: undefined, body: undefined }] = requests;
  expect([req?.method, req?.url]).toEqual(['POST', '/managers?zone=a']);
  expect(req?.headers).toMatchObject({ authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' });
  expect(body).toEqual({
    verb: 'start',
    group: 'managers',
    size: 3,
    logical_id: 'L2',
    peers: ['[::1]:81'],
    join_token: 'token',
  });
});

test('tells the service which node to destroy', async () => {
  answer = (res) => res.writeHead(204).end();
  expect(await ask('destroy', { ...ORDER, start: 'start-1f' })).toEqual({ kind: 'done', detail: 'HTTP 204' });
  expect(requests[0]?.body).toMatchObject({ verb: 'destroy', start: 'start-1f' });
});

test.each<[ProvisionerVerb, number, string]>([
  ['describe', 200, 'done'],
  ['describe', 404, 'absent'],
  ['start', 404, 'failed'],
  ['describe', 503, 'failed'],
  ['start', 302, 'failed'],
])('%s answered with %i: %s', async (verb, status, kind) => {
  answer = (res) => res.writeHead(status, { location: '/elsewhere' }).end();
  expect(await ask(verb)).toEqual({ kind, detail: `HTTP ${status}` });
  expect(requests).toHaveLength(1);
});

test('reads and quotes only the start of a long response, with secrets redacted', async () => {
  answer = (res) => void res.writeHead(500).write(`no ${TOKEN} ${'x'.repeat(100_000)}`);
  const { kind, detail = '' } = (await ask('start')) ?? {};
  expect([kind, detail.slice(0, 25)]).toEqual(['failed', 'HTTP 500: no (secret) xxx']);
  expect(Buffer.byteLength(detail)).toBeLessThanOrEqual(200);
});

test('fails if the service is unresponsive or unreachable', async () => {
  answer = () => undefined;
  expect(await ask('start', ORDER, 100)).toEqual({
    kind: 'failed',
    detail: 'the provisioner did not respond within 100ms',
  });
  answer = (res) => void res.writeHead(200).write('begun');
  expect(await ask('start', ORDER, 100)).toEqual({
    kind: 'failed',
    detail: 'the provisioner did not respond within 100ms',
  });
  expect(await ask('start', ORDER, 60_000, await closedPort())).toEqual({
    kind: 'failed',
    detail: 'cannot reach the provisioner: ECONNREFUSED',
  });
});
