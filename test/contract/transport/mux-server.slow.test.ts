import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { WebSocket } from 'ws';
import { MuxServer, UNUSED_MS } from '../../../src/api/peers/mux-server.js';
import { formatMessageId } from '../../../src/basics/version.js';
import { signBody } from '../../../src/network/envelope/authentication.js';
import { MUX_PATH, REPLICA_PATH } from '../../../src/network/envelope/paths.js';
import { HttpServer } from '../../../src/network/http/http-server.js';
import { type PeerReply, rawResponse } from '../../../src/network/http/replies.js';
import {
  decodeFrames,
  type Frame,
  MAX_MESSAGE_BYTES,
  MAX_MUXES,
  QUESTION,
} from '../../../src/network/transport/mux.js';
import type { RunningNode } from '../../../src/node/node.js';
import { encodeMessage } from '../../../src/wire/message-codec.js';
import { decodeAckCbor, encodePutsCbor } from '../../../src/wire/puts-cbor.js';
import { putOf } from '../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { encodeFrames, waitUntil } from '../support/mux-world.js';
import { startTestNode } from '../support/test-node.js';

const NONE = { status: 0, headers: {}, body: new Uint8Array(0) };
const clients: WebSocket[] = [];

/** Connects a client and collects the answers it receives. */
async function connect(port: number) {
  const ws = new WebSocket(`ws://127.0.0.1:${port}${MUX_PATH}`);
  clients.push(ws);
  const answers: Frame[] = [];
  ws.on('message', (data) => answers.push(...(decodeFrames(data as Buffer) ?? [])));
  const closed = once(ws, 'close').then(([code]: number[]) => code);
  await once(ws, 'open');
  return { ws, answers, closed };
}

afterEach(() => {
  vi.useRealTimers();
  for (const ws of clients.splice(0)) ws.terminate();
});

describe('the mux server', () => {
  const refuse = { upgrade: undefined as string | undefined, peer: undefined as PeerReply | undefined };
  let draining: boolean;
  let answer: (body: Uint8Array) => PeerReply;
  /** Each of these sends the answer to one question, oldest first. */
  let questions: (() => void)[];
  let server: HttpServer;
  let muxes: MuxServer;
  let metrics: ReadableMetrics;
  let log: RecordingLog;
  let port: number;

  beforeEach(async () => {
    metrics = new ReadableMetrics();
    log = new RecordingLog();
    server = new HttpServer();
    Object.assign(refuse, { upgrade: undefined, peer: undefined });
    draining = false;
    answer = (body) => ({ status: 200, headers: { 'content-type': 'application/json' }, body });
    const gate = {
      refusalOfUpgrade: (_req: IncomingMessage) => refuse.upgrade,
      refusalOfPeer: () => refuse.peer,
      get state() {
        return { now: { isDraining: draining } };
      },
    };
    questions = [];
    const question = (body: Uint8Array) =>
      new Promise<PeerReply>((resolve) => questions.push(() => resolve(answer(body))));
    muxes = new MuxServer(
      { metrics, log },
      { answer: (path, body, signature) => (path === REPLICA_PATH ? question(body, signature) : answer(body)) },
      gate,
      { trustProxy: false },
    );
    const handlers = { request: () => undefined, expectation: () => undefined, unknownExpectation: () => undefined };
    port = await server.listen(0, '127.0.0.1', () => ({ ...handlers, upgrade: muxes.upgrade }));
  });

  afterEach(() => server.destroy());

  const post = (id: number, text = `${id}`): Frame => ({ ...NONE, id, body: Buffer.from(text) });
  const open = () => metrics.value('repram_muxes_open');
  /** Opens the maximum number of connections. The first two are opened one at a time, so their order is known. */
  const connectAll = async (): Promise<void> => {
    await connect(port);
    await connect(port);
    await Promise.all(Array.from({ length: MAX_MUXES - 2 }, () => connect(port)));
  };

  it('answers each post under its id', async () => {
    const { ws, answers } = await connect(port);
    ws.send(encodeFrames([post(7), post(0), post(2 ** 32 - 1)]));
    await waitUntil(() => answers.length === 3);
    expect(answers).toEqual([7, 0, 2 ** 32 - 1].map((id) => ({ ...post(id), status: 200 })));
  });

  it('sends a late answer under its id, without delaying the other posts', async () => {
    const { ws, answers } = await connect(port);
    ws.send(encodeFrames([{ ...post(1), status: QUESTION }, post(2)]));
    await once(ws, 'message');
    expect(answers.map(({ id }) => id)).toEqual([2]);
    questions[0]?.();
    await once(ws, 'message');
    expect(answers).toEqual([2, 1].map((id) => ({ ...post(id), status: 200 })));
  });

  it('drops a late answer whose connection has closed', async () => {
    const { ws, answers, closed } = await connect(port);
    const other = await connect(port);
    ws.send(encodeFrames([{ ...post(1), status: QUESTION }]));
    ws.close();
    await closed;
    await waitUntil(() => open() === 1);
    expect(questions).toHaveLength(1);
    questions[0]?.();
    other.ws.send(encodeFrames([post(2)]));
    await once(other.ws, 'message');
    expect([answers, other.answers.map(({ id }) => id), log.messages('error')]).toEqual([[], [2], []]);
  });

  it('rejects posts from a rate-limited address, and accepts them again later', async () => {
    const { ws, answers } = await connect(port);
    refuse.peer = { status: 429, headers: { 'retry-after': '1' }, body: Buffer.from('Rate limit exceeded') };
    ws.send(encodeFrames([post(1)]));
    await waitUntil(() => answers.length === 1);
    refuse.peer = undefined;
    ws.send(encodeFrames([post(2)]));
    await waitUntil(() => answers.length === 2);
    expect(answers.map(({ status, headers }) => [status, headers])).toEqual([
      [429, { 'retry-after': '1' }],
      [200, {}],
    ]);
  });

  it('fails only the post whose handler throws', async () => {
    answer = (body) => {
      if (Buffer.from(body).toString() === '1') throw new Error('a defect');
      return { ...NONE, status: 200 };
    };
    const { ws, answers } = await connect(port);
    ws.send(encodeFrames([post(1), post(2)]));
    await waitUntil(() => answers.length === 2);
    expect(answers.map(({ status }) => status)).toEqual([500, 200]);
    expect(log.messages('error')).toEqual(['failed to handle a peer message']);
  });

  it.each([
    ['garbage', Buffer.from('rubbish'), 1008],
    ['text', '{"type":"PING"}', 1008],
    ['half a frame', encodeFrames([post(1, 'x'.repeat(100))]).subarray(0, 50), 1008],
    ['an oversized message', Buffer.alloc(MAX_MESSAGE_BYTES + 1), 1009],
  ])('closes only the connection that sends %s', async (_what, bytes, code) => {
    const other = await connect(port);
    const { ws, answers, closed } = await connect(port);
    ws.send(bytes);
    ws.send(encodeFrames([post(1)]));
    expect([await closed, answers]).toEqual([code, []]);
    other.ws.send(encodeFrames([post(1)]));
    await waitUntil(() => other.answers.length === 1 && open() === 1);
    expect(metrics.value('repram_mux_faults_total')).toBeGreaterThan(0);
  });

  it('closes a connection whose answers are not read', async () => {
    answer = () => ({ ...NONE, status: 200, body: Buffer.alloc(64 * 1024) });
    const { ws } = await connect(port);
    ws.pause();
    const many = encodeFrames(Array.from({ length: 100 }, (_, i) => post(i)));
    while (ws.readyState === ws.OPEN && open() === 1 && metrics.value('repram_mux_faults_total') === 0) {
      await new Promise((resolve) => ws.send(many, resolve));
    }
    await waitUntil(() => open() === 0);
  });

  it.each([
    ['fragments', [], [0x02, 0x81, 0, 0, 0, 0, 0]],
    ['single bytes', [0x82, 0xff, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0], [0]],
  ])(
    'closes a connection if an unfinished message arrives in too many %s, since each costs extra memory',
    async (_what, begin, go) => {
      const { ws } = await connect(port);
      const socket = Reflect.get(ws, '_socket') as Socket;
      socket.setNoDelay(true).write(Buffer.from(begin));
      for (let sent = 0; open() > 0; sent++) {
        expect(sent).toBeLessThan(10_000);
        socket.write(Buffer.from(go));
        await new Promise((resolve) => setImmediate(resolve));
      }
    },
  );

  it('evicts an idle connection to make room for a new one', async () => {
    await connectAll();
    const laterMs = performance.now() + UNUSED_MS;
    vi.useFakeTimers({ toFake: ['performance'] });
    vi.advanceTimersByTime(laterMs);
    const [first, second] = clients;
    if (first === undefined || second === undefined) throw new Error('no client');
    first.send(encodeFrames([post(1)]));
    await once(first, 'message');
    const gone = once(second, 'close');
    await connect(port);
    await gone;
    expect([first.readyState, open()]).toEqual([WebSocket.OPEN, MAX_MUXES]);
  });

  it('rejects an upgrade if the peer is rate-limited, all slots are in use or the node is stopping', async () => {
    const status = async (): Promise<number | undefined> => {
      const ws = new WebSocket(`ws://127.0.0.1:${port}${MUX_PATH}`).on('error', () => undefined);
      const [, res] = (await once(ws, 'unexpected-response')) as [unknown, IncomingMessage];
      ws.terminate();
      return res.statusCode;
    };
    refuse.upgrade = rawResponse(429, 'Rate limit exceeded');
    expect(await status()).toBe(429);
    refuse.upgrade = undefined;
    await connectAll();
    expect(await status()).toBe(503);
    const closing = clients.map((ws) => once(ws, 'close'));
    draining = true;
    muxes.close();
    expect(new Set((await Promise.all(closing)).map(([code]) => code))).toEqual(new Set([1001]));
    expect([await status(), metrics.value('repram_muxes_refused_total')]).toEqual([503, 3]);
  });
});

describe('a node with a cluster secret', () => {
  const SECRET = 'a secret of the cluster';
  let node: RunningNode;

  beforeEach(async () => {
    node = await startTestNode({ clusterSecrets: [SECRET] });
  });

  afterEach(() => node.stop());

  const body = encodeMessage(putOf('somebody', 'm', { data: Buffer.from('kept') }));
  const signed: Frame = { ...NONE, id: 1, headers: { 'x-repram-signature': signBody(SECRET, body) }, body };
  const held = async () => (await fetch(`${node.url}/v1/data/k`)).status;

  it('stores a batch of CBOR writes with one signature, and signs the ACK', async () => {
    const ws = new WebSocket(`ws://127.0.0.1:${node.port}${MUX_PATH}`);
    clients.push(ws);
    await once(ws, 'open');
    const ms = Date.now();
    const puts = ['a', 'b'].map((key, logical) => ({
      ...{ from: 'x', timestampS: Math.floor(ms / 1000), sentMs: ms, key, data: Buffer.from(key), ttlSeconds: 600 },
      messageId: formatMessageId({ ms, logical, origin: 'x' }, 'f'),
    }));
    const body = encodePutsCbor({ from: 'x', messageId: 'm', sentMs: ms, puts });
    ws.send(encodeFrames([{ id: 7, status: 0, headers: { 'x-repram-signature': signBody(SECRET, body) }, body }]));
    const [data] = await once(ws, 'message');
    const [answer] = decodeFrames(data);
    expect([answer.id, answer.status]).toEqual([7, 200]);
    expect(answer.headers['x-repram-signature']).toBe(signBody(SECRET, answer.body));
    expect(decodeAckCbor(answer.body, { puts, messageId: 'm' }).lacking).toBeUndefined();
    const texts = ['a', 'b'].map(async (key) => (await fetch(`${node.url}/v1/data/${key}`)).text());
    expect(await Promise.all(texts)).toEqual(['a', 'b']);
  });

  it('stores a signed write', async () => {
    const { ws, answers } = await connect(node.port);
    ws.send(encodeFrames([signed]));
    await waitUntil(() => answers.length === 1);
    expect([answers[0]?.status, await held()]).toEqual([200, 200]);
  });

  it('closes the connection at the first unsigned write, and stores nothing after it', async () => {
    const { ws, answers, closed } = await connect(node.port);
    ws.send(encodeFrames([{ ...signed, headers: {} }, signed]));
    ws.send(encodeFrames([signed]));
    expect([await closed, answers.map(({ status }) => status), await held()]).toEqual([1008, [403], 404]);
  });
});
