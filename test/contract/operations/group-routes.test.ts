import { afterEach, beforeEach, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { groupReport } from '../../support/scripted-groups.js';
import { ask, json } from '../support/ask.js';
import { type ScriptedNode, startScriptedNode } from '../support/scripted-node.js';

const PATH = '/v1/cluster/groups';
/** Names that would be misread in a path, query or header unless encoded. */
const ODD_NAMES = ['plan', 'a/plan', 'pause/resume', '..', 'a%2Fb', 'a b?x#y', 'ünï→🌍'];

const GROUP = {
  ...{ name: 'managers', size: 3, quorum: 2, leader: 'L1', paused: false },
  members: [
    { logical_id: 'L1', node_id: 'a', state: 'alive' },
    { logical_id: 'L2', node_id: 'b', state: 'suspect' },
    { logical_id: 'L3', node_id: null, state: 'missing' },
  ],
};

let node: ScriptedNode;
let client: ApiClient;
beforeEach(async () => {
  node = await startScriptedNode();
  node.groups.reports = [groupReport('managers')];
  client = new ApiClient({ request: createHttpRequest() }, { url: `127.0.0.1:${node.port}`, timeoutMs: 10_000 });
});
afterEach(() => node.stop());

/** Sends a request as a program on the same machine would. */
function askLocally(method: string, path: string, headers: readonly string[] = []) {
  return ask(node.port, method, path, { headers: ['Host: localhost', ...headers] });
}

test('lists all groups as a plain array', async () => {
  const lost = groupReport('x', { leader: undefined, isPaused: true });
  node.groups.reports = [...node.groups.reports, lost];
  const groups = [GROUP, { ...GROUP, name: 'x', leader: null, paused: true }];
  expect(json(await askLocally('GET', PATH))).toEqual(groups);
  expect(await client.groups()).toEqual(groups);
  expect(await client.group('managers')).toEqual(GROUP);
  node.groups.reports = [];
  expect(await client.groups()).toEqual([]);
});

test('a plan shows which node would start which manager, and changes nothing', async () => {
  node.groups.starts = [{ logicalId: 'L3', by: 'L1', nodeId: 'a', needsConsent: true, inMs: 1500 }];
  const starts = [{ logical_id: 'L3', by: 'a', by_logical_id: 'L1', needs_consent: true, in_ms: 1500 }];
  const plan = { name: 'managers', detail: '2 of 3 managers live', starts };
  expect(json(await askLocally('GET', `${PATH}/managers/plan`))).toEqual(plan);
  expect(await client.groupPlan('managers')).toEqual(plan);
  expect(node.groups.asked).toEqual([]);
});

test('pause and resume return the updated group', async () => {
  expect(json(await askLocally('POST', `${PATH}/managers/pause`))).toEqual({ ...GROUP, paused: true });
  expect(await client.resumeGroup('managers')).toEqual(GROUP);
  expect(await client.pauseGroup('managers')).toEqual({ ...GROUP, paused: true });
  expect(node.groups.asked).toEqual(['pause managers', 'resume managers', 'pause managers']);
});

test('an unknown group returns 404 and lists the known groups', async () => {
  for (const [method, path] of [
    ['GET', 'x'],
    ['GET', 'x/plan'],
    ['POST', 'x/pause'],
    ['POST', 'x/resume'],
  ] as const) {
    const answer = await askLocally(method, `${PATH}/${path}`);
    expect([answer.status, answer.body.toString()]).toEqual([404, 'Group "x" not found; known groups: "managers"']);
  }
  node.groups.reports = [];
  expect((await askLocally('GET', `${PATH}/x`)).body.toString()).toBe('Group "x" not found; there are no groups');
  expect([await client.group('x'), await client.groupPlan('x')]).toEqual([undefined, undefined]);
  await expect(client.pauseGroup('x')).rejects.toMatchObject({ code: 'REQUEST_FAILED', meta: { status: 404 } });
});

test.each(ODD_NAMES)('a group can be addressed by the name %s', async (name) => {
  node.groups.reports = [groupReport(name)];
  expect(await client.group(name)).toMatchObject({ name });
  expect(await client.groupPlan(name)).toMatchObject({ name });
  expect(await client.pauseGroup(name)).toMatchObject({ name, paused: true });
});

test.each(['', '/plan', '%zz', '%00/pause'])('rejects the invalid group name in %j', async (path) => {
  expect(await askLocally('GET', `${PATH}/${path}`)).toMatchObject({ status: 400 });
});

test.each([
  ['', 'POST', 'GET, HEAD, OPTIONS'],
  ['/managers', 'DELETE', 'GET, HEAD, OPTIONS'],
  ['/managers/plan', 'POST', 'GET, HEAD, OPTIONS'],
  ['/managers/pause', 'GET', 'POST, OPTIONS'],
  ['/managers/resume', 'PUT', 'POST, OPTIONS'],
])('%j does not allow %s', async (path, method, allow) => {
  expect(await askLocally(method, PATH + path)).toMatchObject({ status: 405, headers: { allow } });
  expect(node.groups.asked).toEqual([]);
});

test('a web page cannot pause a group', async () => {
  const answer = await askLocally('POST', `${PATH}/managers/pause`, ['Origin: https://page.example']);
  expect(answer.status).toBe(403);
  expect(node.groups.asked).toEqual([]);
});
