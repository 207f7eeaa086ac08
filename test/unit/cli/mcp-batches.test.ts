import { expect, test } from 'vitest';
import { LineTransport } from '../../../src/cli/mcp/line-transport.js';

const request = (id: number, method = 'ping') => ({ jsonrpc: '2.0', id, method });
const answer = (id: number) => ({ jsonrpc: '2.0', id, result: {} });
const cancel = (requestId: number) => ({ jsonrpc: '2.0', method: 'notifications/cancelled', params: { requestId } });
const invalid = { jsonrpc: '2.0', error: { code: -32_600, message: expect.any(String) } };

/** Returns the output lines of a server that answers only pings. */
async function converse(lines: readonly unknown[], started: number[] = []): Promise<unknown[]> {
  const written: unknown[] = [];
  const stdin = (async function* () {
    for (const line of lines) yield Buffer.from(`${JSON.stringify(line)}\n`);
  })();
  const stdout = { write: async (text: string) => void written.push(JSON.parse(text)) };
  const transport = new LineTransport({ stdin, stdout }, Promise.resolve());
  transport.onmessage = ({ id, method }) => {
    if (method === 'tools/call') started.push(id);
    if (method === 'ping') void transport.send(answer(id));
  };
  await transport.start();
  await transport.ended;
  return written;
}

test.each([
  ['requests', [[request(1), request(2)]], [[answer(1), answer(2)]]],
  ['an invalid message', [[7, request(1)]], [[invalid, answer(1)]]],
  ['only invalid messages', [[7]], [[invalid]]],
  ['only notifications', [[cancel(9)]], []],
  ['a request that is cancelled', [[request(1), request(2, 'slow')], cancel(2)], [[answer(1)]]],
  ['no messages', [[]], [invalid]],
  ['too many messages', [Array(101).fill(cancel(9))], [invalid]],
])('answers a batch with %s', async (_, lines, expected) => {
  expect(await converse(lines)).toEqual(expected);
});

test('reads pings and cancellations while tool calls queue, and never starts a cancelled call', async () => {
  const ids = Array.from({ length: 102 }, (_, id) => id);
  const started: number[] = [];
  const lines = [...ids.map((id) => request(id, 'tools/call')), request(500), cancel(100), ...ids.map(cancel)];
  expect(await converse(lines, started)).toEqual([answer(500)]);
  expect(started).toEqual(ids.filter((id) => id !== 100));
});

test('each call of a batch keeps the digits of its long numbers', async () => {
  const call = (id: number, data: string) =>
    `{"jsonrpc":"2.0","id":${id},"method":"tools/call","params":{"arguments":{"data":${data}}}}`;
  const stdin = [Buffer.from(`\ufeff[${call(1, '[1]')},${call(2, '{"é": 4611686018427388123}')}]\n`)];
  const transport = new LineTransport({ stdin, stdout: { write: async () => undefined } }, Promise.resolve());
  const data: unknown[] = [];
  transport.onmessage = ({ id, params }) => {
    data.push(params.arguments.data);
    void transport.send(answer(id));
  };
  await transport.start();
  await transport.ended;
  expect(data).toEqual([[1], '{"é":4611686018427388123}']);
});
