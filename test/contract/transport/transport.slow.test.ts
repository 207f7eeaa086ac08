import { once } from 'node:events';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { HostPort } from '../../../src/basics/address.js';
import { MAX_BOOTSTRAP_ANSWER_BYTES, MAX_VALUE_BYTES } from '../../../src/basics/limits.js';
import { selfBootstrapRequest } from '../../../src/gossip/peers/self.js';
import { signBody, verifyBody } from '../../../src/network/envelope/authentication.js';
import { LEAST_BULK_CONNECTIONS } from '../../../src/network/transport/peer-connections.js';
import { LANE_CONNECTIONS, MAX_QUEUED_REQUESTS } from '../../../src/network/transport/peer-link.js';
import type { BootstrapOutcome, SendOutcome } from '../../../src/ports/transport.js';
import type { AckMessage, PingMessage, SyncMessage } from '../../../src/wire/message.js';
import { decodeMessage, encodeAnswer, encodeNodesAnswer } from '../../../src/wire/message-codec.js';
import { decodeBootstrapRequest, encodeBootstrapAnswer } from '../../../src/wire/node-info.js';
import { decodeReplicaRequest, encodeReplicaAnswer } from '../../../src/wire/replica-codec.js';
import { infoOf, putOf, SELF } from '../../support/cluster-bench.js';
import { entry } from '../../support/entries.js';
import { timeOf } from '../../support/virtual-clock.js';
import { simWorld } from '../support/sim-transport-world.js';
import { type HttpWorld, httpWorld, type TransportWorld } from '../support/transport-world.js';

const PING: PingMessage = { type: 'PING', from: 'self', timestampS: 1, messageId: 'p', to: 'peer', wantsReply: true };
const SYNC: SyncMessage = { type: 'SYNC', from: 'self', timestampS: 1, messageId: 's', nodeInfo: infoOf('x') };
const ASK: SyncMessage = { ...SYNC, nodeInfo: infoOf('self'), wantsReply: true };
const NODES = [infoOf('peer', { incarnation: 1 }), infoOf('x')];
const ACK: AckMessage = { type: 'ACK', from: 'peer', to: 'self', timestampS: 1, messageId: 'm', key: 'k' };
const PUT = putOf('self', 'm', { wantsReply: true });
const REQUEST = selfBootstrapRequest(SELF);
/** Far in the future, so that no answer counts as late. */
const SENT_MS = Date.now() + 3_600_000;
const SENT = { sentMs: SENT_MS, clusterMs: SENT_MS };
const QUESTION = { op: 'read', key: 'k', from: 'self', enclave: 'default', ...SENT } as const;
const ANSWER = { op: 'read', from: 'peer', instance: 'aa', ...SENT } as const;

/** The simulation is only useful if its connections behave like real ones, so both run the same tests. */
const WORLDS: readonly (readonly [
  string,
  (secrets?: readonly string[], maxAgeMs?: number) => Promise<TransportWorld>,
])[] = [
  ['real', httpWorld],
  ['simulated', simWorld],
];

async function until(world: TransportWorld, condition: () => boolean): Promise<void> {
  for (let turn = 0; turn < 1000 && !condition(); turn++) await world.settle();
}

describe.each(WORLDS)('HttpTransport over %s connections', (_name, open) => {
  let world: TransportWorld;
  let lost: HostPort[];

  beforeEach(async () => {
    world = await open();
    lost = [];
    world.transport.onConnectionLost = (address) => void lost.push(address);
  });

  afterEach(() => world.close());

  const send = (timeoutMs = 5000) => world.passing(world.transport.send(world.peer, PUT, timeoutMs));
  const ask = () => world.passing(world.transport.send(world.peer, ASK, 5000));
  const join = () => world.passing(world.transport.bootstrap(world.peer, REQUEST, 5000));
  const question = () => world.passing(world.transport.ask(world.peer, QUESTION, 5000));
  const putMany = (count: number, timeoutMs: number) =>
    Promise.all(
      Array.from({ length: count }, (_, i) => world.transport.send(world.peer, putOf('self', `m${i}`), timeoutMs)),
    );
  const kindsOf = async (sends: Promise<readonly SendOutcome[]>) =>
    (await world.passing(sends)).map(({ kind }) => kind);

  it('delivers a message unchanged', async () => {
    expect(await send()).toEqual({ kind: 'ok' });
    const decoded = decodeMessage(world.bodies[0] ?? new Uint8Array(0));
    const message = decoded.ok && decoded.message.type === 'PUT' ? decoded.message : undefined;
    expect(message && { ...message, data: Uint8Array.from(message.data) }).toEqual(PUT);
  });

  it('uses a separate connection for each join request, so that none waits for another', async () => {
    world.behave('silent');
    const giveUp = new AbortController();
    const before = [1, 2, 3].map(() => world.transport.bootstrap(world.peer, REQUEST, 5000, giveUp.signal));
    while (world.bodies.length < 3) await world.passing(world.settle());
    world.behave({ status: 409 });
    expect([await join(), world.connections]).toEqual([{ kind: 'id-taken' }, 4]);
    giveUp.abort();
    const aborted = { kind: 'failed', reason: 'aborted' };
    expect(await world.passing(Promise.all(before))).toEqual([aborted, aborted, aborted]);
    expect(await world.transport.bootstrap(world.peer, REQUEST, 5000, giveUp.signal)).toEqual(aborted);
    await world.settle();
    expect(lost).toEqual([]);
  });

  it('returns the reply contained in the response', async () => {
    world.behave({ status: 200, body: encodeAnswer(ACK) });
    expect(await send()).toEqual({ kind: 'ok', reply: ACK });
  });

  it('returns the nodes in the response to a SYNC, even thousands', async () => {
    world.behave({ status: 200, body: encodeNodesAnswer(NODES) });
    expect(await ask()).toEqual({ kind: 'ok', nodes: NODES });
    const thousands = Array.from({ length: 5000 }, (_, i) => infoOf(`node-${i}`));
    world.behave({ status: 200, body: encodeNodesAnswer(thousands) });
    expect(await ask()).toEqual({ kind: 'ok', nodes: thousands });
  });

  it('delivers a replica request unchanged and returns its answer', async () => {
    const held = entry(1_800_000_000_000, { bytes: new Uint8Array(MAX_VALUE_BYTES).fill(7) });
    world.behave({ status: 200, body: encodeReplicaAnswer({ ...ANSWER, entry: held }) });
    const outcome = await question();
    expect(decodeReplicaRequest(world.bodies[0] ?? new Uint8Array(0), timeOf(SENT_MS))).toEqual({
      ok: true,
      request: QUESTION,
    });
    const { bytes, version, ttlSeconds } = held;
    expect(outcome).toMatchObject({ kind: 'ok', answer: { ...ANSWER, entry: { version, ttlSeconds } } });
    const brought = outcome.kind === 'ok' ? outcome.answer.entry?.bytes : undefined;
    expect(brought !== undefined && Buffer.compare(brought, bytes)).toBe(0);
  });

  it.each([
    ['garbage', Buffer.from('{"success":true}')],
    ['the answer to another operation', encodeReplicaAnswer({ ...ANSWER, op: 'give', taken: 1 })],
    ['an empty body', new Uint8Array(0)],
  ])('reports an unreadable answer if a replica request returns %s', async (_what, body) => {
    world.behave({ status: 200, body });
    expect(await question()).toEqual({ kind: 'unreadable' });
  });

  it('does not let repair traffic block writes, probes or reads', async () => {
    world.behave('silent');
    const pull = { ...QUESTION, op: 'pull', leaves: [1] } as const;
    const pulls = Array.from({ length: 20 }, () => world.transport.ask(world.peer, pull, 60_000));
    await until(world, () => world.bodies.length === LANE_CONNECTIONS.replica);
    world.behave({ status: 200, body: encodeReplicaAnswer(ANSWER) });
    expect(await question()).toMatchObject({ kind: 'ok' });
    expect(await send()).toEqual({ kind: 'ok' });
    expect(await ask()).toEqual({ kind: 'ok' });
    expect(world.bodies).toHaveLength(LANE_CONNECTIONS.replica + 3);
    world.transport.close();
    expect((await world.passing(Promise.all(pulls))).map(({ kind }) => kind)).toEqual(pulls.map(() => 'aborted'));
  });

  it.each([
    ['an ACK for a SYNC', encodeAnswer(ACK), SYNC],
    ['nodes for a SYNC that requested none', encodeNodesAnswer(NODES), SYNC],
    ['an ACK for a SYNC that requested nodes', encodeAnswer(ACK), ASK],
    ['nodes for a write', encodeNodesAnswer(NODES), PUT],
    ['nodes for a probe', encodeNodesAnswer(NODES), PING],
  ])('ignores an unexpected reply: %s', async (_what, body, message) => {
    world.behave({ status: 200, body });
    expect(await world.passing(world.transport.send(world.peer, message, 5000))).toEqual({ kind: 'ok' });
  });

  it('skips and counts malformed nodes in the response to a SYNC', async () => {
    const text = Buffer.from(encodeNodesAnswer(NODES)).toString().replace('[', '[{},null,');
    world.behave({ status: 200, body: Buffer.from(text) });
    expect(await ask()).toEqual({ kind: 'ok', nodes: NODES });
    expect(world.metrics.value('repram_sync_nodes_skipped_total')).toBe(2);
  });

  it('ignores the nodes in an oversized response, and aborts a response far over the limit', async () => {
    const answer = Buffer.from(encodeNodesAnswer(NODES));
    const padded = (bytes: number) => Buffer.concat([Buffer.alloc(bytes - answer.byteLength, ' '), answer]);
    world.behave({ status: 200, body: padded(MAX_BOOTSTRAP_ANSWER_BYTES + 1) });
    expect(await ask()).toEqual({ kind: 'ok' });
    world.behave({ status: 200, body: padded(MAX_BOOTSTRAP_ANSWER_BYTES + 1024 * 1024) });
    expect(await ask()).toEqual({ kind: 'reset' });
  });

  it('treats a 200 with an invalid body as success without a reply', async () => {
    world.behave({ status: 200, body: Buffer.from('{"success":true,"x":{"reply":[]}} and more') });
    expect(await send()).toEqual({ kind: 'ok' });
  });

  it.each([
    [
      { status: 429, retryAfter: '2' },
      { kind: 'busy', retryAfterMs: 2000 },
    ],
    [{ status: 503 }, { kind: 'busy', retryAfterMs: undefined }],
    [
      { status: 429, retryAfter: '9999' },
      { kind: 'busy', retryAfterMs: 60_000 },
    ],
    [
      { status: 429, retryAfter: 'Thu, 01 Jan 2026 00:00:00 GMT' },
      { kind: 'busy', retryAfterMs: undefined },
    ],
    [{ status: 421 }, { kind: 'misdirected' }],
    [
      { status: 500, body: Buffer.from('Gossip error: message addressed to a different node: PING for a') },
      { kind: 'misdirected' },
    ],
    [
      { status: 400, body: Buffer.from('id is 200 bytes\n') },
      { kind: 'rejected', status: 400, reason: '"id is 200 bytes"' },
    ],
    [{ status: 403 }, { kind: 'rejected', status: 403 }],
    [{ status: 507 }, { kind: 'rejected', status: 507 }],
    [{ status: 204 }, { kind: 'rejected', status: 204 }],
    [{ status: 302 }, { kind: 'rejected', status: 302 }],
  ])('maps the response %o to %o', async (answer, outcome) => {
    world.behave(answer);
    expect(await send()).toEqual(outcome);
  });

  it('reports refused if nothing is listening', async () => {
    await world.crash();
    expect(await send()).toEqual({ kind: 'refused' });
    expect(lost).toEqual([]);
  });

  it('reports a reset in the middle of the response', async () => {
    world.behave('reset');
    expect(await send()).toEqual({ kind: 'reset' });
  });

  it('times out if the peer does not respond', async () => {
    world.behave('silent');
    const startedMs = world.nowMs();
    expect(await send(200)).toEqual({ kind: 'timeout' });
    const tookMs = world.nowMs() - startedMs;
    expect(tookMs).toBeGreaterThanOrEqual(199);
    expect(tookMs).toBeLessThan(4000);
  });

  it('does not report a timeout as a lost connection', async () => {
    world.behave('silent');
    await send(50);
    await world.settle();
    expect(lost).toEqual([]);
  });

  it('reports the loss of an idle connection', async () => {
    await send();
    await world.crash();
    await until(world, () => lost.length > 0);
    expect(lost).toContainEqual(world.peer);
  });

  it('closes forgotten connections without reporting them, and reconnects on the next send', async () => {
    await send();
    world.transport.forget(world.peer);
    await world.settle();
    expect(lost).toEqual([]);
    expect(await send()).toEqual({ kind: 'ok' });
  });

  it('aborts the requests in flight on a forgotten connection', async () => {
    world.behave('silent');
    const sending = world.transport.send(world.peer, PUT, 5000);
    await until(world, () => world.bodies.length > 0);
    world.transport.forget(world.peer);
    expect(await world.passing(sending)).toEqual({ kind: 'aborted' });
  });

  it('aborts pending and later requests once it is closed', async () => {
    world.behave('silent');
    const sending = world.transport.send(world.peer, PUT, 5000);
    world.transport.close();
    expect(await world.passing(sending)).toEqual({ kind: 'aborted' });
    expect(await send()).toEqual({ kind: 'aborted' });
    expect(await join()).toMatchObject({ kind: 'failed' });
  });

  it('delivers the largest value', async () => {
    const data = new Uint8Array(MAX_VALUE_BYTES).fill(7);
    const put = putOf('self', 'large', { data });
    expect(await world.passing(world.transport.send(world.peer, put, 10_000))).toEqual({ kind: 'ok' });
    const decoded = decodeMessage(world.bodies[0] ?? new Uint8Array(0));
    const arrived = decoded.ok && decoded.message.type === 'PUT' ? decoded.message.data : new Uint8Array(0);
    expect(Buffer.compare(arrived, data)).toBe(0);
  });

  it('returns the list of nodes after a successful bootstrap', async () => {
    const answer = { peers: [infoOf('a', { incarnation: 3 }), infoOf('b')] };
    world.behave({ status: 200, body: encodeBootstrapAnswer(answer) });
    expect(await join()).toEqual({ kind: 'joined', answer });
    const [body] = world.bodies;
    expect(body && decodeBootstrapRequest(body)).toEqual({
      ok: true,
      request: { ...REQUEST, clockMs: expect.any(Number) },
    });
  });

  it.each([
    ['a 404', { status: 404 }, 'status 404'],
    ['garbage', { status: 200, body: Buffer.from('<html>') }, 'Invalid JSON'],
    ['an empty body', { status: 200 }, 'Invalid JSON'],
    ['success: false', { status: 200, body: Buffer.from('{"success":false}') }, 'Invalid answer: success'],
  ])('fails a bootstrap that returns %s', async (_what, answer, reason) => {
    world.behave(answer);
    expect(await join()).toEqual({ kind: 'failed', reason, status: answer.status });
  });

  it('escapes the reason for a rejected bootstrap, so that it is safe to log', async () => {
    world.behave({ status: 403, body: Buffer.from('Invalid signature\u001b[2J\n') });
    expect(await join()).toEqual({ kind: 'turned-away', reason: '"Invalid signature\\x1b[2J"' });
  });

  it('shows the start of the text of a 400 to a bootstrap', async () => {
    world.behave({ status: 400, body: Buffer.from('x'.repeat(5000)) });
    expect(await join()).toEqual({ kind: 'turned-away', reason: `"${'x'.repeat(200)}…"` });
  });

  it('reports a vacant address if nothing is listening for a bootstrap', async () => {
    await world.crash();
    expect(await join()).toEqual({ kind: 'vacant', reason: 'refused' });
  });

  it('reuses the connection for later sends', async () => {
    for (let i = 0; i < 3; i++) {
      await world.passing(world.transport.send(world.peer, PING, 5000));
      await world.settle();
    }
    expect([world.bodies.length, world.connections]).toEqual([3, 1]);
  });

  it('does not let writes in flight block a probe', async () => {
    await earnAllConnections(world);
    world.behave('silent');
    const writes = putMany(40, 3000);
    await until(world, () => world.bodies.length === LANE_CONNECTIONS.bulk);
    world.behave({ status: 200 });
    expect(await world.passing(world.transport.send(world.peer, PING, 1000))).toEqual({ kind: 'ok' });
    expect(world.bodies).toHaveLength(LANE_CONNECTIONS.bulk + 1);
    world.transport.close();
    for (const outcome of await world.passing(writes)) expect(outcome).toEqual({ kind: 'aborted' });
  });

  it('skips and counts malformed nodes in a bootstrap response', async () => {
    const peers = JSON.parse(Buffer.from(encodeBootstrapAnswer({ peers: [infoOf('a')] })).toString()).peers;
    world.behave({ status: 200, body: Buffer.from(JSON.stringify({ success: true, peers: [...peers, {}, null] })) });
    expect(await join()).toEqual({ kind: 'joined', answer: { peers: [infoOf('a')] } });
    expect(world.metrics.value('repram_bootstrap_peers_skipped_total')).toBe(2);
  });

  it('limits the number of queued requests', async () => {
    world.behave('silent');
    const kinds = await kindsOf(putMany(MAX_QUEUED_REQUESTS + 10, 300));
    expect(kinds.filter((kind) => kind === 'overflow')).toHaveLength(10);
    expect(kinds.filter((kind) => kind === 'timeout')).toHaveLength(MAX_QUEUED_REQUESTS);
  });

  it('discards timed-out requests from the queue without opening new connections', async () => {
    world.behave('silent');
    await world.passing(putMany(MAX_QUEUED_REQUESTS, 300));
    world.behave({ status: 200 });
    expect(await send()).toEqual({ kind: 'ok' });
    // Only requests that time out in flight lose their connection; the four thousand queued ones don't. The number of
    // requests that get sent depends on the speed of the machine.
    expect(world.connections).toBeLessThan(MAX_QUEUED_REQUESTS / 2);
  });

  it('never sends a request that timed out in the queue', async () => {
    await earnAllConnections(world);
    world.behave('silent');
    const underWay = putMany(LANE_CONNECTIONS.bulk, 400);
    const queued = putMany(4, 100);
    expect(await kindsOf(queued)).toEqual(['timeout', 'timeout', 'timeout', 'timeout']);
    await world.passing(underWay);
    world.behave({ status: 200 });
    expect(await send()).toEqual({ kind: 'ok' });
    expect(world.bodies).toHaveLength(LANE_CONNECTIONS.bulk + 1);
  });

  it('limits the queued bytes, but always accepts one message', async () => {
    world.behave('silent');
    const large = putOf('self', 'large', { data: new Uint8Array(MAX_VALUE_BYTES) });
    const sends = Promise.all(Array.from({ length: 8 }, () => world.transport.send(world.peer, large, 300)));
    const kinds = await kindsOf(sends);
    expect(kinds.slice(0, 4)).toEqual(['timeout', 'timeout', 'timeout', 'timeout']);
    expect(kinds.slice(4)).toEqual(['overflow', 'overflow', 'overflow', 'overflow']);
  });

  it('aborts a response far over the limit without reporting a lost connection', async () => {
    world.behave({ status: 200, body: new Uint8Array(1024 * 1024) });
    expect(await send()).toEqual({ kind: 'reset' });
    await world.settle();
    expect(lost).toEqual([]);
  });

  it('does not report Connection: close as a lost connection', async () => {
    world.behave({ status: 503, retryAfter: '1', headers: { connection: 'close' } });
    expect(await send()).toEqual({ kind: 'busy', retryAfterMs: 1000 });
    await world.settle();
    world.behave({ status: 200 });
    expect(await send()).toEqual({ kind: 'ok' });
    expect([lost, world.connections]).toEqual([[], 2]);
  });

  it('does not report a timeout on a reused connection as a loss, and reconnects on the next send', async () => {
    await send();
    await world.settle();
    world.behave('silent');
    expect(await send(50)).toEqual({ kind: 'timeout' });
    await world.settle();
    world.behave({ status: 200 });
    expect(await send()).toEqual({ kind: 'ok' });
    expect([lost, world.connections]).toEqual([[], 2]);
  });

  it('reports a reset of the first request as a lost connection', async () => {
    world.behave('reset');
    await send();
    await until(world, () => lost.length > 0);
    await world.settle();
    expect(lost).toEqual([world.peer]);
  });

  it('never reports refused connections as lost', async () => {
    await world.crash();
    expect(new Set(await kindsOf(putMany(40, 5000)))).toEqual(new Set(['refused']));
    expect(lost).toEqual([]);
  });

  it('after a crash, resets requests in flight, refuses queued ones and reports each connection as lost', async () => {
    await earnAllConnections(world);
    world.behave('silent');
    const { bulk } = LANE_CONNECTIONS;
    const sends = putMany(bulk + 4, 5000);
    await until(world, () => world.bodies.length === bulk);
    await world.crash();
    const kinds = await kindsOf(sends);
    expect(kinds).toEqual([...Array(bulk).fill('reset'), ...Array(4).fill('refused')]);
    await until(world, () => lost.length === bulk);
    await world.settle();
    expect(lost).toEqual(Array(bulk).fill(world.peer));
  });

  it('after a crash while idle, reports each connection as lost and further sends as refused', async () => {
    await world.passing(Promise.all([world.transport.send(world.peer, PUT, 5000), ask()]));
    await world.settle();
    await world.crash();
    await until(world, () => lost.length === 2);
    await world.settle();
    expect(await send()).toEqual({ kind: 'refused' });
    expect(lost).toEqual([world.peer, world.peer]);
  });
});

describe('HttpTransport over sockets', () => {
  let world: HttpWorld;

  beforeEach(async () => {
    world = await httpWorld();
  });

  afterEach(() => world.close());

  it('opens few connections to a peer that has never answered, or has stopped answering', async () => {
    const sentOf40 = async (): Promise<number> => {
      world.behave('silent');
      world.bodies.length = 0;
      await Promise.all(Array.from({ length: 40 }, () => world.transport.send(world.peer, PUT, 500)));
      return world.bodies.length;
    };
    expect(await sentOf40()).toBeLessThanOrEqual(LEAST_BULK_CONNECTIONS);
    await earnAllConnections(world);
    await sentOf40();
    expect(await sentOf40()).toBeLessThanOrEqual(LEAST_BULK_CONNECTIONS);
  });

  it('is not blocked by a peer that rejects a large message before reading it', async () => {
    world.handler = (req, res) => {
      req.pause();
      res.writeHead(413).end();
    };
    const data = new Uint8Array(MAX_VALUE_BYTES);
    const refused = Array.from({ length: LANE_CONNECTIONS.bulk }, (_, i) =>
      world.transport.send(world.peer, putOf('self', `large${i}`, { data }), 5000),
    );
    for (const outcome of await Promise.all(refused)) expect(outcome).not.toEqual({ kind: 'ok' });
    world.handler = undefined;
    expect(await world.transport.send(world.peer, PUT, 1000)).toEqual({ kind: 'ok' });
  });

  it('treats a 101 response as a reset', async () => {
    world.handler = (_req, res) =>
      void res.socket?.end('HTTP/1.1 101 Switching\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n');
    expect(await world.transport.send(world.peer, PUT, 5000)).toEqual({ kind: 'reset' });
  });

  it('aborts an endless response', async () => {
    world.handler = (_req, res) => {
      const pump = (): void => {
        while (res.write(Buffer.alloc(16_384)));
        res.once('drain', pump);
      };
      pump();
    };
    expect(await world.transport.send(world.peer, PUT, 5000)).toEqual({ kind: 'reset' });
    expect(await world.transport.send(world.peer, SYNC, 5000)).toEqual({ kind: 'reset' });
  });

  it('times out on a trickling response', async () => {
    world.handler = (_req, res) => {
      res.writeHead(200);
      const timer = setInterval(() => res.write('x'), 20);
      res.once('close', () => clearInterval(timer));
    };
    expect(await world.transport.send(world.peer, PUT, 200)).toEqual({ kind: 'timeout' });
  });

  it('reports an unknown host name as refused, or as a timeout if no resolver answers', async () => {
    const outcome = await world.transport.send({ host: 'no-such-host.invalid', port: 80 }, PUT, 1000);
    expect(['refused', 'timeout']).toContain(outcome.kind);
  });

  it('resolves and dials a host name', async () => {
    const outcome = await world.transport.send({ host: 'localhost', port: world.peer.port }, PUT, 5000);
    expect(outcome).toEqual({ kind: 'ok' });
    expect(world.requests[0]?.headers.host).toBe(`localhost:${world.peer.port}`);
  });

  it('does not report its own idle timeout as a lost connection', async () => {
    const lost: HostPort[] = [];
    world.transport.onConnectionLost = (address) => void lost.push(address);
    // The agent closes an idle connection a second before the time that the server announces.
    world.server.keepAliveTimeout = 2000;
    expect(await world.transport.send(world.peer, PUT, 5000)).toEqual({ kind: 'ok' });
    // Keep the server from closing first, even on a busy machine.
    const sockets = [...world.sockets].map((socket) => socket.setTimeout(0));
    await Promise.all(sockets.map((socket) => new Promise((resolve) => socket.once('close', resolve))));
    await world.settle();
    expect([sockets.length, lost]).toEqual([1, []]);
  });

  it('reconnects after the peer closes an idle connection', async () => {
    world.server.keepAliveTimeout = 1;
    await world.transport.send(world.peer, PUT, 5000);
    const [socket] = world.sockets;
    socket?.end();
    if (socket !== undefined) await once(socket, 'close');
    await world.settle();
    expect(await world.transport.send(world.peer, PUT, 5000)).toEqual({ kind: 'ok' });
  });

  it('gives a seed more time to answer once it has accepted the connection', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    let answer = (): void => undefined;
    world.handler = (_req, res) => {
      answer = () => res.writeHead(409).end();
    };
    const join = async () => {
      let outcome: Promise<BootstrapOutcome> | undefined;
      await new Promise<void>((onTaken) => {
        outcome = world.transport.bootstrap(world.peer, REQUEST, 1000, undefined, { answerMs: 5000, onTaken });
      });
      return outcome;
    };
    const inTime = join();
    await until(world, () => world.requests.length === 1);
    vi.advanceTimersByTime(4999);
    answer();
    expect(await inTime).toEqual({ kind: 'id-taken' });
    const tooLate = join();
    await until(world, () => world.requests.length === 2);
    vi.advanceTimersByTime(5000);
    expect(await tooLate).toEqual({ kind: 'failed', reason: 'timeout' });
  });

  it('sends wire v1 requests', async () => {
    await world.transport.send(world.peer, SYNC, 5000);
    await world.transport.bootstrap(world.peer, REQUEST, 5000);
    expect(world.requests.map((req) => [req.method, req.url, req.headers['content-type']])).toEqual([
      ['POST', '/v1/gossip/message', 'application/json'],
      ['POST', '/v1/bootstrap', 'application/json'],
    ]);
    expect(world.requests.every((req) => req.headers['x-repram-signature'] === undefined)).toBe(true);
  });
});

describe.each(WORLDS)('HttpTransport with a cluster secret over %s connections', (_name, open) => {
  const SECRET = 'a secret of the cluster';
  let world: TransportWorld;

  beforeEach(async () => {
    world = await open([SECRET]);
  });

  afterEach(() => world.close());

  const send = () => world.passing(world.transport.send(world.peer, PUT, 5000));
  const ask = () => world.passing(world.transport.send(world.peer, ASK, 5000));
  const answerSigned = (secret: string | undefined, body = encodeAnswer(ACK)) => {
    const headers = secret === undefined ? {} : { 'x-repram-signature': signBody(secret, body) };
    world.behave({ status: 200, headers, body });
  };

  it('signs every body', async () => {
    await send();
    await world.passing(world.transport.bootstrap(world.peer, REQUEST, 5000));
    const checks = world.bodies.map((body, i) => verifyBody(SECRET, body, world.signatures[i]));
    expect(checks).toEqual(['ok', 'ok']);
  });

  it('accepts a replica answer only with a valid signature', async () => {
    const question = () => world.passing(world.transport.ask(world.peer, QUESTION, 5000));
    const body = encodeReplicaAnswer(ANSWER);
    answerSigned(SECRET, body);
    expect(await question()).toEqual({ kind: 'ok', answer: ANSWER });
    for (const secret of [undefined, 'another secret']) {
      answerSigned(secret, body);
      expect(await question()).toEqual({ kind: 'unreadable' });
    }
    expect(verifyBody(SECRET, world.bodies[0] ?? new Uint8Array(0), world.signatures[0])).toBe('ok');
  });

  it('accepts a reply with a valid signature', async () => {
    answerSigned(SECRET);
    expect(await send()).toEqual({ kind: 'ok', reply: ACK });
    answerSigned(SECRET, encodeNodesAnswer(NODES));
    expect(await ask()).toEqual({ kind: 'ok', nodes: NODES });
  });

  it.each([
    ['unsigned', undefined],
    ['signed with another secret', 'another secret'],
  ])('ignores a reply that is %s', async (_how, secret) => {
    answerSigned(secret);
    expect(await send()).toEqual({ kind: 'ok' });
    answerSigned(secret, encodeNodesAnswer(NODES));
    expect(await ask()).toEqual({ kind: 'ok' });
  });

  it('accepts a reply signed with any configured secret', async () => {
    await world.close();
    world = await open(['new', SECRET]);
    answerSigned(SECRET);
    expect(await send()).toEqual({ kind: 'ok', reply: ACK });
    expect(world.metrics.value('repram_signatures_verified_total', { secret: '2' })).toBe(1);
    expect(verifyBody('new', world.bodies[0] ?? new Uint8Array(0), world.signatures[0])).toBe('ok');
  });

  it('ignores a stale reply', async () => {
    await world.close();
    world = await open([SECRET], 10_000);
    answerSigned(
      SECRET,
      encodeAnswer({
        type: 'PONG',
        from: 'peer',
        timestampS: 1,
        messageId: '',
        to: 'self',
        nodeInfo: infoOf('peer', { incarnation: 1 }),
      }),
    );
    expect(await send()).toEqual({ kind: 'stale' });
    expect(world.metrics.value('repram_stale_messages_total')).toBe(1);
    answerSigned(SECRET);
    expect(await send()).toEqual({ kind: 'ok', reply: ACK });
    for (const sentMs of [undefined, 1, Date.now() - 3_600_000]) {
      answerSigned(SECRET, encodeNodesAnswer(NODES, [], sentMs));
      expect(await ask()).toEqual({ kind: 'stale' });
    }
    answerSigned(SECRET, encodeNodesAnswer(NODES, [], Date.now()));
    expect(await ask()).toEqual({ kind: 'ok', nodes: NODES });
    answerSigned(SECRET, encodeReplicaAnswer({ ...ANSWER, clusterMs: 1 }));
    expect(await world.passing(world.transport.ask(world.peer, QUESTION, 5000))).toEqual({ kind: 'stale' });
  });

  it('accepts the time from a seed only if it is signed', async () => {
    const join = async () => {
      const outcome = await world.passing(world.transport.bootstrap(world.peer, REQUEST, 5000));
      return outcome.kind === 'joined' && outcome.answer.atMs;
    };
    answerSigned(undefined, encodeBootstrapAnswer({ peers: [], atMs: 7 }));
    expect(await join()).toBeUndefined();
    answerSigned(SECRET, encodeBootstrapAnswer({ peers: [], atMs: 7 }));
    expect(await join()).toBe(7);
  });

  it("treats a 403 that carries the peer's time as clock skew", async () => {
    world.behave({ status: 403, headers: { 'x-repram-time': '1' } });
    expect(await send()).toEqual({ kind: 'stale' });
    world.behave({ status: 403 });
    expect(await send()).toEqual({ kind: 'rejected', status: 403 });
  });
});

/** Each answer allows one more connection. */
async function earnAllConnections(world): Promise<void> {
  world.behave({ status: 200 });
  for (let i = 0; i < LANE_CONNECTIONS.bulk; i++) await world.passing(world.transport.send(world.peer, PUT, 5000));
  await world.settle();
  world.bodies.length = 0;
}
