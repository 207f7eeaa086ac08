import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { ERROR_CODES } from '../../../src/client/index.js';
import { expectGenerated } from '../../support/manual.js';
import { code, table } from '../../support/markdown.js';

/** The meanings are comments, so that they add nothing to the client's bundle. */
const MEANINGS: ReadonlyMap<string, string> = new Map(
  [...readFileSync('src/contract/error-codes.ts', 'utf8').matchAll(/\/\*\* (.+) \*\/\s+(\w+): \{/g)].map(
    ([, meaning = '', name = '']) => [name, meaning],
  ),
);

/** The words of a meaning that link to another page. */
const LINKS: Readonly<Record<string, readonly [words: string, target: string]>> = {
  request_id_reused: ['request id', '../use/http.md#request-ids'],
  storage_full: ['share', '../operate/public-networks.md#fair-share'],
  no_room_for_result: ["doesn't fit yet", '../use/queues.md#when-the-nodes-are-full'],
};

function meaningOf(name: string): string {
  const meaning = MEANINGS.get(name) ?? '';
  const link = LINKS[name];
  return link ? meaning.replace(link[0], `[${link[0]}](${link[1]})`) : meaning;
}

test('every error code has a one-line comment with its meaning', () => {
  expect([...MEANINGS.keys()]).toEqual(Object.keys(ERROR_CODES));
});

test('docs/reference/errors.md has the table of error codes, in the same order', async () => {
  const rules = Object.entries(ERROR_CODES);
  const fromNodes = rules
    .filter(([, { status }]) => status !== undefined)
    .map(([name, { status, happened, repeat }]) => [code(name), String(status), happened, repeat, meaningOf(name)]);
  const fromClients = rules
    .filter(([, { status }]) => status === undefined)
    .map(([name, { happened, repeat }]) => [code(name), happened, repeat, meaningOf(name)]);
  await expectGenerated('docs/reference/errors.md', {
    nodes: table(['Code', 'Status', 'Happened', 'Repeat', 'Meaning'], fromNodes),
    clients: table(['Code', 'Happened', 'Repeat', 'Meaning'], fromClients),
  });
});
