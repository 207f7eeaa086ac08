import { connect } from 'node:net';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { MAX_STALL_MS } from '../../../src/network/http/bodies.js';
import type { RunningNode } from '../../../src/node/node.js';
import type { Log } from '../../../src/ports/ports.js';
import { RecordingLog } from '../../support/ports.js';
import { requestText } from '../hostile/input.js';
import { ask, json, metric } from '../support/ask.js';
import { FakePeer } from '../support/fake-peer.js';
import { RawConnection, statusOf } from '../support/raw-connection.js';
import { startTestNode } from '../support/test-node.js';

const nodes: RunningNode[] = [];
let peer: FakePeer;
beforeEach(async () => {
  peer = await FakePeer.start();
});
afterEach(async () => {
  peer.stop();
  await Promise.all(nodes.splice(0).map((node) => node.stop()));
});

async function start(overrides: Partial<NodeConfig> = {}, log?: Log): Promise<RunningNode> {
  const node = await startTestNode(overrides, log);
  nodes.push(node);
  return node;
}

/** Stops the node and returns how long that took, in milliseconds. */
async function timeToStop(node: RunningNode): Promise<number> {
  const startedMs = performance.now();
  await node.stop();
  return performance.now() - startedMs;
}

function isRefused(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port });
    socket.once('connect', () => {
      socket.destroy();
      resolve(false);
    });
    socket.once('error', () => resolve(true));
  });
}

/** Starts a write that waits for its quorum, because the only other member doesn't acknowledge it. */
async function startWrite(overrides: Partial<NodeConfig>) {
  const node = await start(overrides);
  await peer.join(node.port);
  const client = await RawConnection.open(node.port);
  client.send(requestText('PUT', '/v1/data/in-flight', ['Content-Length: 5'], 'value'));
  const put = await peer.message('PUTS');
  return { node, client, put };
}

test('stop() is idempotent', async () => {
  const node = await start();
  expect(node.stop()).toBe(node.stop());
  await Promise.all([node.stop(), node.stopped]);
  expect(await isRefused(node.port)).toBe(true);
});

test('idle, unused and half-sent connections do not delay the drain', async () => {
  const node = await start({ drainTimeoutMs: 60_000 });
  const idle = await RawConnection.open(node.port);
  idle.send(requestText('GET', '/v1/health'));
  expect(statusOf(await idle.answer())).toBe(200);
  const mute = await RawConnection.open(node.port);
  const halfway = await RawConnection.open(node.port);
  halfway.send('GET /v1/health HTTP/1.1\r\nHos');
  await ask(node.port, 'GET', '/v1/health');
  expect(await timeToStop(node)).toBeLessThan(15_000);
  for (const connection of [idle, mute, halfway]) expect(await connection.ended()).toBe(true);
});

/** Starts an upload and waits until the node has read the first half. */
async function startUpload(node: RunningNode): Promise<RawConnection> {
  const upload = await RawConnection.open(node.port);
  upload.send(requestText('PUT', '/v1/data/upload', ['Content-Length: 8'], 'half'));
  await expect.poll(() => metric(node.port, 'repram_bodies_held_bytes')).toBe(4);
  return upload;
}

test('an upload in progress is completed, and its connection then does not delay the drain', async () => {
  const node = await start({ drainTimeoutMs: 60_000 });
  const upload = await startUpload(node);
  const stopping = timeToStop(node);
  const status = async () => (await fetch(`http://127.0.0.1:${node.port}/v1/health`)).status;
  await expect.poll(status).toBe(503);
  upload.send('half');
  expect(statusOf(await upload.answer())).toBe(201);
  expect(await upload.ended()).toBe(true);
  expect(await stopping).toBeLessThan(15_000);
});

test('a stuck upload is cut off at the drain timeout', async () => {
  const node = await start({ drainTimeoutMs: 300 });
  const stuck = await startUpload(node);
  const tookMs = await timeToStop(node);
  expect(tookMs).toBeGreaterThan(250);
  expect(tookMs).toBeLessThan(MAX_STALL_MS);
  expect(await stuck.ended()).toBe(true);
});

test('a stopping node finishes a write in flight before it announces its leave, and rejects new work', async () => {
  const { node, client, put } = await startWrite({ drainTimeoutMs: 60_000 });
  // Otherwise the node could hand its vote to the fake peer, whose ACK names no voter list and then wouldn't count.
  peer.isMute = true;
  const stopped = node.stop();

  const unready = await ask(node.port, 'GET', '/readyz?verbose');
  expect(unready.status).toBe(503);
  expect(unready.body.toString()).toMatch(/^\[-\] serving: draining\n(?:.*\n)*not ready\n$/);
  expect((await ask(node.port, 'GET', '/livez')).status).toBe(200);
  const turnedAway = { status: 503, headers: { 'retry-after': '1', connection: 'close' } };
  expect(await ask(node.port, 'PUT', '/v1/data/late', { body: 'x' })).toMatchObject(turnedAway);
  expect(await ask(node.port, 'GET', '/v1/health')).toMatchObject(turnedAway);
  const write = { type: 'PUT', from: peer.id, timestamp: 1, message_id: 'late', key: 'late', data: 'eA==', ttl: 300 };
  expect(await ask(node.port, 'POST', '/v1/gossip/message', { body: JSON.stringify(write) })).toMatchObject(turnedAway);

  expect(peer.received.map(({ type }) => type)).not.toContain('LEAVE');
  peer.acknowledge(put);
  expect(statusOf(await client.answer())).toBe(201);
  peer.isMute = false;
  await stopped;
  expect(peer.received.at(-1)).toMatchObject({ type: 'LEAVE', from: node.nodeId });
  expect(await isRefused(node.port)).toBe(true);
});

test('a write without a quorum is cut off at the drain timeout, and the port is closed', async () => {
  const { node, client } = await startWrite({ drainTimeoutMs: 200 });
  expect(await timeToStop(node)).toBeLessThan(15_000);
  expect(statusOf(await client.answer())).toBe('closed');
  expect(await isRefused(node.port)).toBe(true);
});

test('a stopping node waits for an unresponsive member until the drain timeout, and counts the values left behind', async () => {
  const node = await start({ drainTimeoutMs: 1000, writeTimeoutMs: 100 });
  await peer.join(node.port);
  expect((await ask(node.port, 'PUT', '/v1/data/last-copy', { body: 'x' })).status).toBeLessThan(300);
  peer.isMute = true;
  expect(await timeToStop(node)).toBeGreaterThan(800);
  expect(node.leftBehind).toBe(1);
});

test('a drain timeout of 0 stops the node immediately', async () => {
  const { node } = await startWrite({ drainTimeoutMs: 0 });
  expect(await timeToStop(node)).toBeLessThan(15_000);
  expect(await isRefused(node.port)).toBe(true);
});

test('each shutdown step is logged as it finishes, including moving a child and handing over values', async () => {
  const log = new RecordingLog();
  const parent = await start({ nodeId: 'parent', drainTimeoutMs: 60_000 }, log);
  const seeds = [{ host: '127.0.0.1', port: parent.port }];
  const child = await start({ nodeId: 'child', inbound: 'false', peers: seeds });
  await child.joined;
  const others = [await start({ peers: seeds }), await start({ peers: seeds })];
  await Promise.all(others.map((node) => node.caughtUp));
  await expect.poll(() => metric(parent.port, 'repram_quorum_basis')).toBe(3);
  expect((await ask(parent.port, 'PUT', '/v1/data/kept', { body: 'x' })).status).toBe(201);
  await parent.stop();
  const steps = log.lines.flatMap(({ fields: { step, state, detail } }) => (step ? [[step, state, detail]] : []));
  expect(steps.slice(3)).toEqual([
    ['data', 'done', '1 value stored on 2 members'],
    ['goodbye', 'done', 'acknowledged by 2 members'],
  ]);
  expect(steps.slice(0, 3)).toEqual(
    expect.arrayContaining([
      ['readiness', 'done', 'reporting not ready and rejecting clients'],
      ['writes', 'done', 'all pending writes were answered'],
      ['children', 'done', '1 of 1 moved to another node: child'],
    ]),
  );
});

test.each([0, 60_000])(
  'the caller of drain receives the result before the node exits, with a drain timeout of %i ms',
  async (drainTimeoutMs) => {
    const node = await start({ drainTimeoutMs });
    expect((await ask(node.port, 'PUT', '/v1/data/only-copy', { body: 'x' })).status).toBe(201);
    const answer = await ask(node.port, 'POST', '/v1/cluster/drain?wait=true', { headers: ['Host: localhost'] });
    const { state, steps } = json(answer);
    expect([answer.status, state]).toEqual([200, 'failed']);
    expect(steps).toContainEqual(expect.objectContaining({ name: 'data', state: 'failed' }));
    await node.stopped;
    expect(node.leftBehind).toBe(1);
  },
);
