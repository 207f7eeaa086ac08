import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { createConfig, lintFromString } from '@redocly/openapi-core';
import { Validator } from '@seriousme/openapi-schema-validator';
import { generateSource } from 'oazapfts';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { RunningNode } from '../../src/node/node.js';
import { ask, json } from '../contract/support/ask.js';
import { startTestNode } from '../contract/support/test-node.js';

const run = promisify(execFile);
const COMPILER = 'node_modules/typescript/bin/tsc';
/** Inside test/interop, so that the generated client can resolve its runtime package. */
const OUTPUT = 'test/interop/build';
const OPTIONS = '--ignoreConfig --noEmit --strict --skipLibCheck --target es2023 --module nodenext --types node';

/** A program that uses the generated client. */
const PROGRAM = `
import { defaults, getValue, listKeys, putValue } from './client.js';

export async function leaveAndRead(baseUrl: string): Promise<unknown[]> {
  defaults.baseUrl = baseUrl;
  const written = await putValue('notes/für dich', new Blob(['a note']), { ttl: '10m' });
  const read = await getValue('notes/für dich', { consistency: 'quorum' });
  const listed = await listKeys({ prefix: 'notes/' });
  return [written.status, read.status === 200 && read.data, listed.status === 200 && listed.data.keys];
}
`;

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

const description = async () => json(await ask(node.port, 'GET', '/v1/openapi.json'));

test('the description is valid OpenAPI 3.1', async () => {
  const validator = new Validator();
  expect([await validator.validate(await description()), validator.version]).toEqual([{ valid: true }, '3.1']);
});

/** Checks the rules of the specification that its JSON schema can't express, and the examples. */
async function faultsIn(document: unknown): Promise<string[]> {
  // A route without a token has no 4xx response of its own. Some paths mirror others on purpose.
  const rules = { 'operation-4xx-response': 'off', 'no-path-trailing-slash': 'off' } as const;
  const config = await createConfig({ extends: ['recommended-strict'], rules });
  const problems = await lintFromString({ source: JSON.stringify(document), config });
  return problems.map(({ ruleId, message, location }) => `${ruleId} at ${location[0]?.pointer}: ${message}`);
}

test("the description passes Redocly's strict rules", async () => {
  expect(await faultsIn(await description())).toEqual([]);
});

test('those rules reject an operation id that is used twice', async () => {
  const text = JSON.stringify(await description()).replace('"listOperations"', '"listTasks"');
  expect(await faultsIn(JSON.parse(text))).toEqual([expect.stringMatching(/^operation-operationId-unique/)]);
});

test('a generated client writes a value and reads it back', async () => {
  await mkdir(OUTPUT, { recursive: true });
  const folder = resolve(await mkdtemp(join(OUTPUT, 'openapi-')));
  onTestFinished(() => rm(folder, { recursive: true }));
  const program = join(folder, 'program.ts');
  await writeFile(join(folder, 'client.ts'), await generateSource(await description()));
  await writeFile(program, PROGRAM);
  // If tsc fails, its diagnostics are in the error's stdout.
  const { stdout } = await run(process.execPath, [COMPILER, ...OPTIONS.split(' '), program]).catch((error) => error);
  expect(stdout).toBe('');
  const { leaveAndRead } = await import(program);
  expect(await leaveAndRead(node.url)).toEqual([201, 'a note', ['notes/für dich']]);
});
