import { expect, test } from 'vitest';
import type { HttpAnswer, HttpCall } from '../../../src/network/requests/http-call.js';
import { answer, run } from './harness.js';

/** Answers with the node's name, or lists it as the only key. */
function from({ method, origin, path }: HttpCall, isCutOff: boolean): HttpAnswer {
  const name = new URL(origin).hostname;
  const body = path.startsWith('/v1/keys') ? JSON.stringify({ keys: [name] }) : name;
  const status = method !== 'PUT' ? 200 : isCutOff ? 202 : 201;
  return answer(status, body, isCutOff ? { 'x-repram-cut-off': 'true' } : {});
}

test.each([
  [['get', 'k'], 'c', 'a'],
  [['ls'], 'c\n', 'a\n'],
  [['put', 'k', 'v', '--consistency', 'one'], 'stored\n', 'pending\n'],
])('%j prefers a node that is not cut off, and otherwise uses the first answer', async (words, best, first) => {
  const env = { REPRAM_URL: 'a,b,c' };
  const oneIsWell = (call: HttpCall) => from(call, call.origin !== 'http://c:8080');
  expect(await run({ env, answer: oneIsWell }, ...words)).toMatchObject({ code: 0, stdout: best });
  expect(await run({ env, answer: (call) => from(call, true) }, ...words)).toMatchObject({ code: 0, stdout: first });
});

test.each(['get k', 'ls', 'exists k', 'wait k'])('%s warns only if its answer is from a cut-off node', async (line) => {
  const stderrOf = async (urls: string) => {
    const onlyCIsWell = (call: HttpCall) => from(call, call.origin !== 'http://c:8080');
    return (await run({ env: { REPRAM_URL: urls }, answer: onlyCIsWell }, ...line.split(' '))).stderr;
  };
  for (const urls of ['a', 'a,b'])
    expect(await stderrOf(urls)).toMatch(/warning: http:..a:8080 is cut off.*status"\n$/);
  for (const urls of ['c', 'a,c']) expect(await stderrOf(urls)).toBe('');
});
