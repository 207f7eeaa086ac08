import { expect, test } from 'vitest';
import { DASH_ADVICE } from '../../../src/cli/errors.js';
import { VERSION } from '../../../src/runtime/version.js';
import { answer, jsonAnswer, run } from './harness.js';

const PEM = '-----BEGIN PRIVATE KEY-----\nsecret';
const WORDS = ['-V', '-Very', '--version', '-h', '--help', '-q', '-5x', '- item', '---', '-foo', '-test', '-prod', PEM];
const node = { stdin: '', answer: () => answer(201, 'OK', { 'x-original-ttl': '600' }) };

test.each([
  'put k WORD',
  'put WORD v',
  'get WORD --json',
  'exists WORD -q',
  'rm WORD --yes',
  'export WORD --file out',
  'ls WORD --all',
  'increment WORD --by 2',
  'queue add q WORD',
  'queue cancel q WORD',
  'claim WORD -- true a',
  'work WORD true',
  'migrate start a WORD',
])('%s refuses a word with a dash, and advises --', async (line) => {
  for (const word of WORDS) {
    const ran = await run(node, ...line.split(' ').map((part) => (part === 'WORD' ? word : part)));
    expect(ran, word).toMatchObject({ code: 2, calls: [], stderr: expect.stringContaining(DASH_ADVICE) });
    expect(ran.stderr).not.toContain('secret');
  }
});

test.each(['put k --json', 'queue add q --json', 'put k --', 'rm -yprod', 'rm -yh', 'rm -y', 'put -- k v --ttl 5m'])(
  '%s advises --',
  async (line) => {
    const ran = await run(node, ...line.split(' '));
    expect(ran).toMatchObject({ code: 2, calls: [], stderr: expect.stringContaining(DASH_ADVICE) });
  },
);

test.each(['-V', '-h', '-x'])('watch --keys %s advises an equals sign', async (word) => {
  const ran = await run(node, 'watch', '--keys', word);
  expect(ran).toMatchObject({ code: 2, stderr: expect.stringContaining('--keys=PREFIX') });
});

test('after --, and as the value of an option, every word is taken as given', async () => {
  for (const word of [...WORDS, '--json', '--']) {
    const [put] = (await run(node, 'put', '--', '-V', word)).calls;
    expect([put?.path, Buffer.from(put?.body ?? []).toString()]).toEqual([expect.stringContaining('/data/-V'), word]);
    const [list] = (await run({ answer: () => jsonAnswer({ keys: [] }) }, 'ls', '--prefix', word)).calls;
    expect(new URLSearchParams(list?.path.split('?')[1]).get('prefix')).toBe(word);
  }
});

test.each([
  ['put k -5', ''],
  ['put k --json', 'piped'],
  ['put k - --json', ''],
  ['put k -t10m', ''],
  ['put k -fpackage.json', ''],
  ['put k v --json', ''],
])('%s still stores a value', async (line, stdin) => {
  expect(await run({ ...node, stdin }, ...line.split(' '))).toMatchObject({ code: 0, calls: [{ method: 'PUT' }] });
});

test.each([
  ['put -h', 'Usage:'],
  ['get -h', 'Usage: repram-node get'],
  ['get k --help', 'Usage:'],
  ['queue add --help', 'Usage:'],
  ['ls p/ --all --help', 'Usage:'],
  ['status --json --help', 'Usage:'],
  ['completion zsh --help', 'Usage:'],
  ['status --version', VERSION],
  ['queue -V', VERSION],
  ['--http-port 1 -V', VERSION],
])('%s still prints %s', async (line, text) => {
  expect(await run({}, ...line.split(' '))).toMatchObject({ code: 0, stdout: expect.stringContaining(text) });
});
