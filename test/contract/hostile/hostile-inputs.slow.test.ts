import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { expectBaseHeaders } from '../support/base-headers.js';
import { watchEscapes } from '../support/escapes.js';
import { exchange, RawConnection, statusOf } from '../support/raw-connection.js';
import { startTestNode } from '../support/test-node.js';
import { bootstrapFrom, bootstrapInputs } from './bootstrap.js';
import { GOSSIP_INPUTS } from './gossip.js';
import { HTTP_INPUTS, RAW_INPUTS } from './http.js';
import { type HostileInput, requestBytes, requestText } from './input.js';
import { NEWS_INPUTS } from './news.js';
import { REPLICA_INPUTS } from './replica.js';

const NODE_ID = 'under-attack';
const CANARY = 'still here';

let node: RunningNode;
const escaped = watchEscapes();

beforeAll(async () => {
  node = await startTestNode({ nodeId: NODE_ID, pingIntervalMs: 100, pingTimeoutMs: 50 });
  expect(await exchange(node.port, requestBytes('PUT', '/v1/data/canary', CANARY))).toMatchObject({ status: 201 });
});

afterAll(() => node.stop());

/** Checks that the node still serves the canary value and that no error escaped a handler. */
async function expectWell(): Promise<void> {
  const connection = await RawConnection.open(node.port);
  connection.send(requestText('GET', '/v1/data/canary'));
  expect(await connection.answer()).toMatchObject({ status: 200, body: Buffer.from(CANARY) });
  connection.close();
  expect(escaped).toEqual([]);
}

async function abandon(bytes: string | Uint8Array): Promise<void> {
  const connection = await RawConnection.open(node.port);
  connection.send(bytes);
  connection.reset();
}

/** Early versions of Node.js 20 have a more lenient HTTP parser, which also lacks the QUERY method. */
const WITH_LLHTTP_8 = {
  'header with an empty name': 200,
  'header with a space in its name': 200,
  'header with a space before the colon': 200,
  'chunk longer than its size': 408,
  'target "/\xff\xfe"': 404,
  'target "/v1/data/\xff"': 404,
  'target "/v1/data/\xc3\xa9"': 404,
  'method QUERY': 400,
};
const otherStatuses = process.versions.llhttp.startsWith('8.') ? WITH_LLHTTP_8 : {};

async function expectMet(input: HostileInput): Promise<void> {
  if (input.expect === 'abandoned') return abandon(input.bytes);
  const answer = await exchange(node.port, input.bytes, { halfClose: input.halfClose, head: isHead(input.bytes) });
  if (typeof answer === 'string') return expect(answer).toBe(input.expect);
  expect(answer.status, answer.body.toString('latin1', 0, 200)).toBe(otherStatuses[input.name] ?? input.expect);
  expectBaseHeaders(answer.headers);
}

function isHead(bytes: string | Uint8Array): boolean {
  return (typeof bytes === 'string' ? bytes : Buffer.from(bytes.subarray(0, 5)).toString()).startsWith('HEAD ');
}

describe.each([
  ['raw sockets', RAW_INPUTS],
  ['HTTP', HTTP_INPUTS],
  ['gossip', GOSSIP_INPUTS],
  ['membership news', NEWS_INPUTS],
  ['replica requests', REPLICA_INPUTS],
  ['bootstrap', bootstrapInputs(NODE_ID)],
] as const)('%s', (_, inputs) => {
  test.each(inputs)('$name → $expect', async (input) => {
    await expectMet(input);
    await expectWell();
  });
});

test('an upstream node joining from our own address → 200', async () => {
  await expectMet(bootstrapFrom('127.0.0.1', node.port));
  await expectWell();
});

test('pipelined responses stay in order if the last request is malformed', async () => {
  const connection = await RawConnection.open(node.port);
  connection.send(requestText('GET', '/v1/data/canary'));
  connection.send(requestText('GET', '/v1/data/nothing'));
  connection.send('BROKEN\r\n\r\n');
  const statuses = [await connection.answer(), await connection.answer(), await connection.answer()].map(statusOf);
  expect(statuses).toEqual([200, 404, 400]);
  expect(await connection.ended()).toBe(true);
  connection.close();
});

test('a client that keeps sending oversized headers still receives the 431', async () => {
  const connection = await RawConnection.open(node.port);
  connection.send(`GET / HTTP/1.1\r\nHost: node\r\nX-Y: ${'a'.repeat(4 * 1024 * 1024)}`);
  expect(statusOf(await connection.answer())).toBe(431);
  expect(await connection.ended()).toBe(true);
  connection.close();
});
