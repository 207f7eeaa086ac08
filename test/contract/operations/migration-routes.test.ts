import { afterEach, beforeEach, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { moveOperation } from '../../support/scripted-migrations.js';
import { ask, json } from '../support/ask.js';
import { type ScriptedNode, startScriptedNode } from '../support/scripted-node.js';

const PATH = '/v1/cluster/migrations';
const WISH = { source: 'b', target: 'c' };
const COPYING = '12 of 30 keys, 1.2 MiB of 3.0 MiB, 1.0 MiB/s, 2 s left';
const STEPS = [
  { name: 'add-learner', state: 'done', detail: 'it gets every write' },
  { name: 'catch-up', state: 'running', detail: COPYING },
];
const MIGRATION = { id: 'move-1', ...WISH, phase: 'CatchUp', state: 'running', progress: COPYING, steps: STEPS };

let node: ScriptedNode;
let client: ApiClient;
beforeEach(async () => {
  node = await startScriptedNode();
  node.migrations.known = [moveOperation('move-1', { steps: STEPS })];
  client = new ApiClient({ request: createHttpRequest() }, { url: `127.0.0.1:${node.port}`, timeoutMs: 10_000 });
});
afterEach(() => node.stop());

/** Sends a request as a program on the same machine would. */
function askLocally(method, path, body = undefined, headers = []) {
  return ask(node.port, method, path, {
    headers: ['Host: localhost', ...headers],
    ...(body !== undefined && { body }),
  });
}

test('migrations report their progress', async () => {
  const times = { began_at: expect.stringMatching(/Z$/), changed_at: expect.stringMatching(/Z$/) };
  expect(json(await askLocally('GET', PATH))).toEqual({ migrations: [{ ...MIGRATION, ...times }] });
  expect(json(await askLocally('GET', `${PATH}/move-1`))).toEqual({ ...MIGRATION, ...times });
  expect(await client.migrations()).toMatchObject([MIGRATION]);
  expect(await client.migration('move-1')).toMatchObject(MIGRATION);
  node.migrations.known = [moveOperation('move-2')];
  expect(await client.migration('move-2')).toMatchObject({ phase: 'AddLearner', progress: null, steps: [] });
  expect(await client.migration('move-1')).toBeUndefined();
});

test('a migration whose target is down says when it will be aborted', async () => {
  const detail = 'the new node is down; the migration will be aborted unless it comes back';
  node.migrations.known = [moveOperation('move-1', { steps: [{ name: 'catch-up', state: 'running', detail }] })];
  const { progress, changed_at } = await client.migration('move-1');
  expect(progress).toBe(`${detail} by ${new Date(Date.parse(changed_at) + 3_600_000).toISOString()}`);
});

test('an accepted migration returns 202 and its location', async () => {
  node.migrations.answer = { kind: 'accepted', operation: moveOperation('move 3') };
  const answer = await askLocally('POST', PATH, JSON.stringify(WISH));
  expect(answer).toMatchObject({ status: 202, headers: { location: `${PATH}/move%203` } });
  expect(json(answer)).toMatchObject({ id: 'move 3', ...WISH, phase: 'AddLearner', state: 'running' });
  expect(await client.migrate(WISH)).toMatchObject({ id: 'move 3' });
  expect(node.migrations.asked).toEqual([1, 2].map(() => ({ ...WISH, dryRun: false })));
});

test('a dry run reports that the migration is possible', async () => {
  node.migrations.answer = { kind: 'possible' };
  const answer = await askLocally('POST', PATH, JSON.stringify({ ...WISH, dry_run: true }));
  expect([answer.status, json(answer)]).toEqual([200, { status: 'possible', ...WISH }]);
  expect(await client.migrate({ ...WISH, dryRun: true })).toBe('possible');
  expect(node.migrations.asked).toEqual([1, 2].map(() => ({ ...WISH, dryRun: true })));
});

test.each([
  ['unknown', 404],
  ['refused', 409],
  ['no-answer', 504],
])('the outcome %s returns %i with the reason', async (kind, status) => {
  node.migrations.answer = { kind, reason: 'b is dead' };
  const answer = await askLocally('POST', PATH, JSON.stringify(WISH));
  expect([answer.status, answer.body.toString()]).toEqual([status, 'Cannot migrate: b is dead']);
  await expect(client.migrate(WISH)).rejects.toMatchObject({ meta: { status } });
  await expect(client.migrate({ ...WISH, dryRun: true })).rejects.toMatchObject({ meta: { status } });
});

test.each([
  ['', 'The body must be a JSON object: { "source": ID, "target": ID, "dry_run": false }'],
  ['source=b', 'The body must be a JSON object'],
  ['["b", "c"]', 'The body must be a JSON object'],
  ['{"target": "c"}', 'Missing field source. Expected { "source": ID'],
  ['{"source": "b"}', 'Missing field target'],
  ['{"source": "", "target": "c"}', 'Invalid source: must be a node id of 1 to 256 bytes'],
  ['{"source": "b", "target": 7}', 'Invalid target: must be a node id'],
  ['{"source": "b", "target": "c", "dry_run": "yes"}', 'Invalid dry_run: must be true or false'],
  [
    '{"source": "b", "target": "c", "dryrun": true}',
    'Expected { "source": ID, "target": ID, "dry_run": false }, but got the unknown field "dryrun"; did you mean dry_run?',
  ],
  ['{"source": "b", "target": "c", "__proto__": true}', 'unknown field "__proto__"'],
])('rejects the body %s', async (body, text) => {
  const answer = await askLocally('POST', PATH, body);
  expect([answer.status, answer.body.toString()]).toEqual([400, expect.stringContaining(text)]);
  expect(node.migrations.asked).toEqual([]);
});

test('rejects an oversized body', async () => {
  expect(await askLocally('POST', PATH, ' '.repeat(5000))).toMatchObject({ status: 413 });
});

test('cancels a migration, or explains why it cannot', async () => {
  expect(json(await askLocally('POST', `${PATH}/move-1/cancel`))).toMatchObject(MIGRATION);
  expect(await client.cancelMigration('move-1')).toMatchObject(MIGRATION);
  expect(node.migrations.asked).toEqual(['move-1', 'move-1']);
  const answers = async () => {
    const { status, body } = await askLocally('POST', `${PATH}/move-1/cancel`);
    return [status, body.toString()];
  };
  node.migrations.cancelled = 'unreachable';
  expect(await answers()).toEqual([504, expect.stringContaining('The migration target "c" is not responding')]);
  node.migrations.cancelled = 'too-late';
  expect(await answers()).toEqual([409, expect.stringContaining('it has already reached the cutover')]);
  node.migrations.known = [moveOperation('move-1', { state: 'done' })];
  expect(await answers()).toEqual([409, 'Cannot cancel the migration: it has already finished (done)']);
  node.migrations.known = [];
  expect(await answers()).toEqual([404, 'Migration "move-1" not found']);
});

test.each([
  ['', 'DELETE', 'GET, HEAD, POST, OPTIONS'],
  ['/move-1', 'POST', 'GET, HEAD, OPTIONS'],
  ['/move-1/cancel', 'GET', 'POST, OPTIONS'],
])('%j does not allow %s', async (path, method, allow) => {
  expect(await askLocally(method, PATH + path)).toMatchObject({ status: 405, headers: { allow } });
  expect(node.migrations.asked).toEqual([]);
});

test('a web page cannot start a migration', async () => {
  const answer = await askLocally('POST', PATH, JSON.stringify(WISH), ['Origin: https://page.example']);
  expect(answer.status).toBe(403);
  expect(node.migrations.asked).toEqual([]);
});
