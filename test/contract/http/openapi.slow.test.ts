import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RootRelay } from '../../../src/api/admin/root-relay.js';
import { CLUSTER_PATHS } from '../../../src/api/openapi/cluster.js';
import { JOB_PATHS } from '../../../src/api/openapi/jobs.js';
import { STATE_PATHS } from '../../../src/api/openapi/state.js';
import { valuePaths } from '../../../src/api/openapi/values.js';
import { PortGuard } from '../../../src/api/routing/port-guard.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { Jobs } from '../../../src/jobs/jobs.js';
import { BodyReader } from '../../../src/network/http/bodies.js';
import type { RunningNode } from '../../../src/node/node.js';
import { RootRefresher } from '../../../src/omega/refresher.js';
import { RootListHolder } from '../../../src/omega/root-list.js';
import { Invitations } from '../../../src/operations/invitations.js';
import { ClusterOperations, type RemovalAnswer } from '../../../src/operations/operations.js';
import type { ChangeOutcome } from '../../../src/wire/conditional-change.js';
import { keepClosed } from '../../support/closed-port.js';
import { listening } from '../../support/listening.js';
import { DAY_S, KEYS, signedLine } from '../../support/root-lists.js';
import { groupReport } from '../../support/scripted-groups.js';
import { moveOperation } from '../../support/scripted-migrations.js';
import { operation as clusterOperation, report } from '../../support/scripted-operations.js';
import { ask, json, metric } from '../support/ask.js';
import { DescribedApi, type Given } from '../support/described-api.js';
import { EventReader } from '../support/event-reader.js';
import { type ScriptedNode, startScriptedNode } from '../support/scripted-node.js';
import { startTestNode } from '../support/test-node.js';

const SECRETS = ['a secret of this test'];
const KEY = 'notes/1';

function newCacheDir() {
  const folder = mkdtempSync(join(tmpdir(), 'repram-cache-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}
const LARGE = Buffer.alloc(10 * 1024 * 1024 + 1);

let node: RunningNode;
/** A node whose answers about the cluster are scripted by the test. */
let scripted: ScriptedNode;
let api: DescribedApi;
beforeAll(async () => {
  node = await startTestNode({ nodeId: 'api', clusterSecrets: SECRETS });
  scripted = await startScriptedNode();
  api = await DescribedApi.of(node.port);
  await vi.waitUntil(async () => (await metric(node.port, 'repram_voters')) === 1, { timeout: 60_000 });
});
afterAll(() => Promise.all([node.stop(), scripted.stop()]));

/** Mocks a method on every instance of a class for the current test. */
function answerWith(prototype, method: string, answer: (...given) => unknown): void {
  const spy = vi.spyOn(prototype, method).mockImplementation(answer);
  onTestFinished(() => spy.mockRestore());
}

describe('the OpenAPI description', () => {
  test('lists exactly the routes that the node serves', async () => {
    const { paths } = json(await ask(node.port, 'GET', '/v1/openapi.json')) as { paths: object };
    const described = { ...valuePaths(defaultConfig()), ...JOB_PATHS, ...STATE_PATHS, ...CLUSTER_PATHS };
    expect(Object.keys(paths).sort()).toEqual(Object.keys(described).sort());
    for (const [path, item] of Object.entries(paths)) expect(item, path).not.toEqual({});
  });

  test.each(['/metrics', '/v1/metrics'])('lists the refusals of %s, although this node asks for no token', (path) => {
    expect(Object.keys(api.description.paths[path].get.responses)).toEqual(expect.arrayContaining(['401', '403']));
  });

  test('lists the methods of each route', async () => {
    for (const { path } of api.calls) {
      const { headers } = await ask(node.port, 'TRACE', path.replace(/\{\w+\}/, 'x'), { headers: ['Host: localhost'] });
      const methods = new Set(api.calls.filter((call) => call.path === path).map(({ method }) => method.toUpperCase()));
      const allowed = new Set(headers['allow']?.split(', '));
      // The description lists HEAD only if it adds something to GET.
      if (allowed.has('HEAD') && allowed.has('GET')) methods.add('HEAD');
      expect([path, allowed]).toEqual([path, methods.add('OPTIONS')]);
    }
  });
});

describe('responses match the description for', () => {
  test('writing, reading and deleting values', async () => {
    const { port } = node;
    await api.call(port, 'putValue', 201, { with: { ttl: '10m' } });
    expect((await api.call(port, 'getValue', 200)).body.toString()).toBe('hello');
    const { headers } = await api.call(port, 'headValue', 200, { with: { consistency: 'quorum' } });
    const tag = headers['etag'] ?? '';
    await api.call(port, 'getValue', 304, { with: { 'If-None-Match': tag } });
    await api.call(port, 'headValue', 304, { with: { 'If-None-Match': tag, wait: '1s' } });
    await api.call(port, 'putValue', 412, { with: { 'If-None-Match': '*' } });
    await api.call(port, 'putValue', 200, { with: { 'If-Match': tag, 'X-TTL': '600' } });
    await api.call(port, 'getValue', 412, { with: { 'If-Match': tag } });
    await api.call(port, 'headValue', 412, { with: { 'If-Match': tag } });
    await api.call(port, 'deleteValue', 412, { with: { 'If-Match': tag } });
    await api.call(port, 'deleteValue', 200);
    await api.call(port, 'putValue', 201, { with: { 'If-None-Match': '*' } });
    await api.call(port, 'deleteValue', 200, { with: { 'If-Match': '*' } });
    for (const id of ['getValue', 'headValue', 'deleteValue']) await api.call(port, id, 404);
  });

  test('plain changes of a lock', async () => {
    const key = 'leader';
    await api.call(node.port, 'putValue', 201, { with: { key, lock: 'true', 'If-None-Match': '*' } });
    for (const id of ['putValue', 'deleteValue']) await api.call(node.port, id, 409, { with: { key } });
    await api.call(node.port, 'deleteValue', 200, { with: { key, force: 'true' } });
  });

  test('invalid requests', async () => {
    const { port } = node;
    const bad = { key: 'x'.repeat(1025) };
    for (const id of ['getValue', 'headValue', 'putValue', 'deleteValue']) await api.call(port, id, 400, { with: bad });
    const headers = ['If-Unmodified-Since: Thu, 01 Jan 2026 00:00:00 GMT'];
    for (const id of ['putValue', 'deleteValue']) await api.call(port, id, 501, { headers });
    await api.call(port, 'putValue', 413, { body: LARGE });
    await api.call(port, 'readValues', 413, { body: LARGE });
    await api.call(port, 'readValues', 400, { body: '{}' });
    await api.call(port, 'changeValues', 413, { body: LARGE });
    await api.call(port, 'changeValues', 400, { body: '{}' });
    await api.call(port, 'listKeys', 400, { with: { details: 'x' } });
    for (const id of ['watchKeys', 'watchEvents']) await api.call(port, id, 400, { with: { since: 'x' } });
    await api.call(port, 'createJoinToken', 400, { with: { once: 'x' } });
    await api.call(port, 'drainNode', 400, { with: { wait: 'x' } });
    await api.call(port, 'joinCluster', 413, { body: LARGE });
    await api.call(port, 'joinCluster', 400);
    await api.call(port, 'beginMigration', 413, { body: LARGE });
    await api.call(port, 'beginMigration', 400, { body: '{}' });
    await api.call(port, 'removeNode', 400, { with: { force: 'x' } });
    for (const { operationId: id, parameters = [], path } of api.calls) {
      const name = path.startsWith('/v1/cluster/') && parameters.find((parameter) => parameter.in === 'path')?.name;
      if (name) await api.call(port, id, 400, { with: { [name]: '\0' } });
    }
  });

  test('a write to a full store, and a write with an unknown outcome', async () => {
    const { port } = scripted;
    answerWith(Calls.prototype, 'begin', (_value, onDone) => onDone('full'));
    await api.call(port, 'putValue', 507);
    const unknown: ChangeOutcome = { kind: 'unknown' };
    answerWith(Calls.prototype, 'writeIf', async () => unknown);
    answerWith(Calls.prototype, 'delete', async () => unknown);
    await api.call(port, 'putValue', 504, { with: { 'If-None-Match': '*' } });
    await api.call(port, 'deleteValue', 504);
    answerWith(Calls.prototype, 'delete', async () => ({ kind: 'full' }));
    await api.call(port, 'deleteValue', 507, { with: { unconfirmed: '10m' } });
  });

  test('a write that the majority does not confirm in time', async () => {
    const lonely = await startTestNode({ writeTimeoutMs: 1, replication: 3 });
    onTestFinished(() => lonely.stop());
    const begin = Calls.prototype.begin;
    answerWith(Calls.prototype, 'begin', function (value, onDone) {
      begin.call(this, value, (_outcome, entry) => onDone('pending', entry));
    });
    await api.call(lonely.port, 'putValue', 202);
    const weak = await startTestNode({ replication: 2 });
    onTestFinished(() => weak.stop());
    await api.call(weak.port, 'putValue', 202);
  });

  test('every change that has missed its deadline', async () => {
    for (const { operationId, parameters = [] } of api.calls) {
      if (!parameters.some(({ name }) => name === 'X-REPRAM-Deadline')) continue;
      const needed = parameters.filter(({ required }) => required).map(({ name }) => [name, 'x'.repeat(16)]);
      const given = { ...Object.fromEntries(needed), 'X-REPRAM-Deadline': '0-1' };
      const { headers } = await api.call(node.port, operationId, 408, { with: given });
      expect(headers['x-repram-error']).toBe('deadline_passed');
    }
  });

  test('a body that stalls or exceeds the memory budget', async () => {
    for (const [reason, status] of [
      ['slow', 408],
      ['busy', 503],
    ] as const) {
      answerWith(BodyReader.prototype, 'read', async () => ({ ok: false, reason }));
      for (const id of [
        'putValue',
        'addTask',
        'finishTask',
        'retryTask',
        'readValues',
        'changeValues',
        'joinCluster',
        'beginMigration',
      ])
        await api.call(scripted.port, id, status);
    }
  });

  const call = (id, status, given = {}, body = '') => api.call(node.port, id, status, { with: given, body });

  test('counters', async () => {
    for (const status of [200, 409]) await call('increment', status, { key: 'hits', limit: '1' });
    await call('increment', 422, { key: 'hits', by: String(Number.MAX_SAFE_INTEGER) });
  });

  test('queues', async () => {
    const task = { id: 'a' };
    const lease = { lease_id: 'x'.repeat(16) };
    const both = { ...task, ...lease };
    for (const status of [201, 200]) await call('addTask', status, { ...task, max_attempts: '1' }, 'text');
    await call('addTask', 413, task, 'x'.repeat(70_000));
    for (const id of ['takeTask', 'releaseTask', 'takeTask']) await call(id, 200, lease);
    for (const status of [200, 409]) for (const id of ['renewTask', 'retryTask']) await call(id, status, both);
    for (const id of ['getQueue', 'listSetAsideTasks', 'takeTask']) await call(id, 200);
    for (const status of [200, 409]) await call('restoreTask', status, task);
    await call('takeTask', 200, lease);
    for (const status of [200, 409]) await call('finishTask', status, both);
  });

  test('results, errors and cancellations', async () => {
    const task = { id: 'b' };
    const lease = { lease_id: 'y'.repeat(16) };
    const both = { ...task, ...lease };
    await call('addTask', 201, { ...task, result_ttl: '1m', time_limit: '1m' });
    await call('takeTask', 200, lease);
    for (const status of [200, 409]) await call('postponeTask', status, both);
    await call('takeTask', 200, lease);
    await call('finishTask', 413, both, 'x'.repeat(70_000));
    for (const id of ['listQueues', 'listSetAsideTasks', 'listTasks']) await call(id, 200);
    await call('requeueTask', 200, { ...task, attempt_id: 'x'.repeat(11) });
    await call('getOverview', 200, { queue: 'jobs' });
    for (const id of ['getQueueTask', 'restoreTask']) await call(id, 200, task);
    await call('takeTask', 200, lease);
    await call('finishTask', 200, { ...both, next: 'z'.repeat(16) }, 'a result');
    for (const id of ['getQueueTask', 'cancelQueueTask']) await call(id, 200, task);
    await call('clearQueue', 200);
  });

  test('lists of tasks', async () => {
    const tasks = (count) => JSON.stringify({ tasks: Array(count).fill({ id: 'c', lease_id: 'x'.repeat(16) }) });
    await call('addTasks', 200, {}, JSON.stringify({ tasks: [{ value: 'text' }, { value: 1 }] }));
    await call('finishTasks', 200, {}, tasks(1));
    for (const id of ['addTasks', 'finishTasks']) await call(id, 413, {}, tasks(101));
  });

  test('failed calls on counters and queues', async () => {
    for (const { operationId: id, method, parameters } of api.calls.filter(({ tags }) => tags.includes('Jobs'))) {
      const given = Object.fromEntries(
        parameters.filter((each) => each.required).map(({ name }) => [name, 'x'.repeat(16)]),
      );
      await call(id, 400, { ...given, [parameters[0].name]: 'x'.repeat(1025) });
      if (id === 'waitForTurn') {
        // It asks no other node, so it has none of the failures below.
        await call(id, 200, given);
        continue;
      }
      // A list has the failures below in its results.
      if (id === 'addTasks' || id === 'finishTasks') continue;
      answerWith(Jobs.prototype, 'run', async () => ({ kind: 'unknown' }));
      await call(id, 504, given);
      answerWith(Jobs.prototype, 'run', async () => ({ kind: 'full' }));
      if (method === 'post') await call(id, 507, given);
    }
  });

  test('listing locks', async () => {
    const { port } = node;
    const claim = await node.client.claim('described-lock', { value: { step: 1 } });
    const page = json(await api.call(port, 'listLocks', 200, { with: { prefix: claim.key, current: 'true' } }));
    expect(page.locks).toMatchObject([{ key: claim.key }]);
    await api.call(port, 'listLocks', 400, { with: { limit: '0' } });
    await claim.release();
  });

  test('listing keys', async () => {
    const { port } = node;
    for (const key of [KEY, 'notes/2']) await api.call(port, 'putValue', 201, { with: { key } });
    const parts = { prefix: 'notes/', limit: '1' };
    expect(json(await api.call(port, 'listKeys', 200, { with: parts }))).toEqual({ keys: [KEY], next_cursor: KEY });
    await api.call(port, 'listKeys', 200, { with: { ...parts, cursor: KEY, details: 'true' } });
    await api.call(port, 'listKeys', 200, { with: { ...parts, values: 'true' } });
    await api.call(port, 'readValues', 200);
    await api.call(port, 'changeValues', 200);
  });

  test('event streams', async () => {
    const { port } = node;
    for (const id of ['watchKeys', 'watchEvents']) await api.call(port, id, 200);
    const changes = await EventReader.open(port, '?since=5', {}, '/v1/watch');
    onTestFinished(() => changes.close());
    await api.call(port, 'putValue', 201);
    await api.call(port, 'deleteValue', 200);
    const kinds = new Set();
    while (!kinds.has('deleted')) {
      const event = await changes.next();
      api.expectEvent('watchKeys', event);
      kinds.add(event.kind);
    }
    expect([...kinds]).toEqual(['hello', 'gap', 'written', 'deleted']);

    const events = await EventReader.open(port, '?since=5');
    onTestFinished(() => events.close());
    const other = await startTestNode({
      nodeId: 'other',
      clusterSecrets: SECRETS,
      peers: [{ host: '127.0.0.1', port }],
    });
    await other.joined;
    await other.stop();
    for (let kind = ''; kind !== 'left'; ) {
      const event = await events.next();
      api.expectEvent('watchEvents', event);
      kind = event.kind;
    }
  });

  test('node status', async () => {
    const { port } = node;
    const ids = ['getLiveness', 'getReadiness', 'getRoot', 'getHealth', 'getStatus', 'getTopology', 'getOverview'];
    for (const id of [...ids, 'getMetrics', 'scrapeMetrics', 'getDescription']) await api.call(port, id, 200);
    for (const id of ['getReadiness', 'getTopology']) await api.call(port, id, 200, { with: { verbose: 'true' } });
    await api.call(port, 'getRoot', 200, { headers: ['Accept: text/html'] });
  });

  test('the status of an attached node, including its parent and root list', async () => {
    const { port } = node;
    const child = await startTestNode({
      ...{ nodeId: 'child', inbound: 'false', clusterSecrets: SECRETS, peers: [{ host: '127.0.0.1', port }] },
      omegaPublicKeys: [Buffer.from(KEYS.publicKey).toString('base64')],
      cacheDir: newCacheDir(),
      omegaList: signedLine({ expiresS: Math.floor(Date.now() / 1000) + DAY_S, nodes: [`127.0.0.1:${port}`] }),
    });
    onTestFinished(() => child.stop());
    await child.joined;
    expect(json(await api.call(child.port, 'getStatus', 200))).toMatchObject({ parent: { id: 'api' }, omega: {} });
    for (const id of ['getTopology', 'getOverview']) await api.call(child.port, id, 200);
    for (const id of ['getTopology', 'getOverview', 'getStatus', 'listNodes']) await api.call(port, id, 200);
  });

  test('inspecting and changing a cluster', async () => {
    const { port } = node;
    for (const id of ['listNodes', 'getNext', 'beginCluster', 'listGroups', 'listMigrations', 'listOperations'])
      await api.call(port, id, 200);
    await api.call(port, 'getNode', 200, { with: { id: 'api' } });
    await api.call(port, 'removeNode', 400, { with: { id: 'api' } });
    for (const id of ['getNode', 'removeNode', 'getTask', 'getGroup', 'getGroupPlan', 'pauseGroup', 'resumeGroup'])
      await api.call(port, id, 404);
    for (const id of ['getMigration', 'beginMigration', 'cancelMigration']) await api.call(port, id, 404);
    const other = await startTestNode({ nodeId: 'joiner', clusterSecrets: SECRETS });
    onTestFinished(() => other.stop());
    const { token } = json(await api.call(port, 'createJoinToken', 200, { with: { ttl: '1m', once: 'true' } }));
    await api.call(other.port, 'joinCluster', 200, { body: token as string });
    await api.call(other.port, 'joinCluster', 409, { body: token as string });
    for (const id of ['listNodes', 'getOverview', 'getStatus']) await api.call(port, id, 200);
    await api.call(port, 'getTopology', 200, { with: { verbose: 'true' } });
    await api.call(other.port, 'drainNode', 200, { with: { wait: 'true' } });
  });

  test('successful and failed merges', async () => {
    const [left, right] = await Promise.all([startTestNode({ nodeId: 'left' }), startTestNode({ nodeId: 'right' })]);
    onTestFinished(async () => void (await Promise.all([left.stop(), right.stop()])));
    for (const { port } of [left, right]) await api.call(port, 'beginCluster', 200);
    const clusterOf = async ({ port }: RunningNode) => json(await api.call(port, 'getStatus', 200))['cluster_id'];
    const merge = ({ port }: { readonly port: number }, status: number) =>
      api.call(left.port, 'mergeClusters', status, { with: { with: `127.0.0.1:${port}` } });
    const ours = await clusterOf(left);
    const theirs = await clusterOf(right);
    expect(ours).not.toBe(theirs);

    await api.call(left.port, 'mergeClusters', 400);
    await api.call(left.port, 'mergeClusters', 400, { with: { with: '127.0.0.1:port' } });
    expect((await merge(left, 409)).body.toString()).toContain('is this node');
    expect((await merge(node, 409)).body.toString()).toContain('cluster secret');
    // The scripted node answers, but isn't in any cluster.
    await merge(scripted, 504);
    expect(await clusterOf(left)).toBe(ours);

    expect(json(await merge(right, 200))).toEqual({ status: 'merged', cluster_id: theirs, complete: true });
    expect(json(await merge(right, 200))).toEqual({ status: 'same_cluster', cluster_id: theirs, complete: true });
  });

  test('every outcome of removals, joins, groups, operations and migrations', async () => {
    const { port, operations, groups, migrations } = scripted;
    const removals: readonly (readonly [RemovalAnswer, number])[] = [
      [{ kind: 'accepted', operation: clusterOperation('t') }, 202],
      [{ kind: 'already-removed' }, 200],
      [{ kind: 'alive', detail: 'it answers' }, 409],
      [{ kind: 'outside' }, 503],
    ];
    for (const [answer, status] of removals) {
      operations.removal = answer;
      await api.call(port, 'removeNode', status, { with: { force: 'true' } });
    }
    await api.call(port, 'drainNode', 202);
    operations.known = [clusterOperation('t', { steps: [{ name: 'ask', state: 'done', detail: 'it is silent' }] })];
    await api.call(port, 'getTask', 200, { with: { id: 't' } });
    operations.reports = [report('b', { state: 'dead', incarnation: 7, silentMs: 1500 })];
    await api.call(port, 'listNodes', 200);

    await api.call(port, 'createJoinToken', 409);
    answerWith(Invitations.prototype, 'accept', async () => ({ kind: 'no-answer', detail: 'nobody answers' }));
    await api.call(port, 'joinCluster', 504);

    groups.reports = [groupReport('managers')];
    groups.starts = [{ logicalId: 'L3', by: 'L1', nodeId: 'a', needsConsent: true, inMs: 1500 }];
    for (const id of ['listGroups', 'getGroup', 'getGroupPlan', 'pauseGroup', 'resumeGroup'])
      await api.call(port, id, 200);

    const move = moveOperation('m');
    const beginnings = [
      [{ kind: 'possible' }, 200],
      [{ kind: 'accepted', operation: move }, 202],
      [{ kind: 'refused', reason: 'it is dead' }, 409],
      [{ kind: 'no-answer', reason: 'it is silent' }, 504],
    ] as const;
    for (const [answer, status] of beginnings) {
      migrations.answer = answer;
      await api.call(port, 'beginMigration', status);
    }
    migrations.known = [move];
    for (const id of ['listMigrations', 'getMigration'])
      await api.call(port, id, 200, id === 'getMigration' ? { with: { id: 'm' } } : {});
    for (const [answer, status] of [
      ['cancelled', 202],
      ['too-late', 409],
      ['unreachable', 504],
    ] as const) {
      migrations.cancelled = answer;
      await api.call(port, 'cancelMigration', status, { with: { id: 'm' } });
    }
  });

  /** Makes every call whose description includes this status. */
  const callAll = async (port: number, status: number, given: Given = {}) => {
    for (const { operationId, responses } of api.calls)
      if (status in responses) await api.call(port, operationId, status, given);
  };

  test('a missing or wrong token', async () => {
    const guarded = await startScriptedNode({
      clientToken: 'token-of-a-client',
      adminToken: 'token-of-an-operator',
      protectMetrics: true,
    });
    onTestFinished(() => guarded.stop());
    await callAll(guarded.port, 401);
    await callAll(guarded.port, 403, { headers: ['Authorization: Bearer token-of-nobody'] });
    for (const { operationId, responses, security } of api.calls) {
      expect([operationId, security.length > 0]).toEqual([operationId, 401 in responses]);
      if (!(401 in responses))
        await api.call(guarded.port, operationId, operationId.match(/Readiness|Root/) ? 503 : 200);
    }
  });

  test('a rate-limited client', async () => {
    const slow = await startScriptedNode({ rateLimit: 0.001 });
    onTestFinished(() => slow.stop());
    for (const operationId of ['getHealth', 'getStatus']) await api.call(slow.port, operationId, 200);
    await callAll(slow.port, 429);
  });

  test('a replaced node that redirects', async () => {
    const left = await startScriptedNode();
    onTestFinished(() => left.stop());
    left.moveTo({ host: '127.0.0.1', port: 8081 });
    await callAll(left.port, 307);
  });

  test('an internal error', async () => {
    const fail = (): never => {
      throw new Error('a simulated error');
    };
    answerWith(PortGuard.prototype, 'admit', fail);
    await callAll(scripted.port, 500);
  });

  test('a stopping node', async () => {
    const stopping = await startScriptedNode();
    onTestFinished(() => stopping.stop());
    stopping.refuseClients();
    for (const { operationId, responses, path } of api.calls)
      if (503 in responses && !path.startsWith('/v1/cluster/')) await api.call(stopping.port, operationId, 503);
  });

  test('a volunteer whose roots do not answer', async () => {
    const roots = [1, 2, 3].map(() => createServer((_, res) => res.destroy()));
    const stopRoots = () => Promise.all(roots.map((root) => new Promise((resolve) => root.close(resolve))));
    const ports = await Promise.all(roots.map(listening));
    const nodes = ports.map((port) => `127.0.0.1:${port}`);
    const volunteer = await startTestNode({
      network: 'public',
      cacheDir: newCacheDir(),
      omegaList: signedLine({ nodes, expiresS: Math.floor(Date.now() / 1000) + DAY_S }),
      omegaPublicKeys: [Buffer.from(KEYS.publicKey).toString('base64')],
    });
    onTestFinished(() => volunteer.stop());
    await expect.poll(async () => json(await ask(volunteer.port, 'GET', '/v1/status'))).toHaveProperty('roots');
    answerWith(ClusterOperations.prototype, 'remove', async () => ({ kind: 'needs-root' }));
    for (const method of ['isNeededForGroup', 'hasStarted']) answerWith(RootRelay.prototype, method, () => true);
    const callRelayed = async (status: number) => {
      for (const id of ['removeNode', 'beginCluster', 'getGroupPlan', 'pauseGroup', 'resumeGroup', 'cancelMigration'])
        await api.call(volunteer.port, id, status);
      await api.call(volunteer.port, 'mergeClusters', status, { with: { with: `127.0.0.1:${node.port}` } });
    };
    await callRelayed(504).finally(stopRoots);
    await Promise.all(ports.map(keepClosed));
    await callRelayed(503);
  });

  test('refreshing the root list', async () => {
    await api.call(node.port, 'refreshRoots', 409);
    const start = async (omegaList: string) => {
      const omegaPublicKeys = [Buffer.from(KEYS.publicKey).toString('base64')];
      const started = await startTestNode({ cacheDir: newCacheDir(), omegaList, omegaPublicKeys });
      onTestFinished(() => started.stop());
      return started.port;
    };
    await api.call(await start('not a list'), 'refreshRoots', 502);
    const expiresS = Math.floor(Date.now() / 1000) + DAY_S;
    const port = await start(signedLine({ nodes: [`127.0.0.1:${scripted.port}`], expiresS }));
    await api.call(port, 'refreshRoots', 200);
    await api.call(port, 'getTopology', 200);
    answerWith(RootListHolder.prototype, 'current', () => undefined);
    await api.call(port, 'refreshRoots', 503);
    answerWith(RootRefresher.prototype, 'refresh', () => new Promise(() => undefined));
    await api.call(port, 'refreshRoots', 504);
  });

  test('a request id that a different request has used', async () => {
    const id = { 'Idempotency-Key': 'used' };
    await api.call(node.port, 'putValue', 201, { with: { ...id, key: 'used', 'If-None-Match': '*' } });
    await api.call(node.port, 'putValue', 422, { with: { ...id, key: 'used', 'If-Match': '*' } });
    await api.call(node.port, 'deleteValue', 422, { with: { ...id, key: 'used' } });
    await api.call(node.port, 'addTask', 201, { with: { ...id, queue: 'used' } });
    await api.call(node.port, 'addTask', 422, { with: { ...id, queue: 'used', delay: '5s' } });
  });

  // This test relies on the calls made by the tests above.
  test('every described status and header, at least once', () => {
    expect(api.unseen).toEqual([]);
  });
});
