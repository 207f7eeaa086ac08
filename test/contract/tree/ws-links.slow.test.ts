import { createServer as createHttpServer, type IncomingMessage } from 'node:http';
import { createServer, type Server, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { WebSocket, WebSocketServer } from 'ws';
import { frame, handshake, RawWebSocket } from '../../../scripts/lib/raw-websocket.js';
import { rawResponse } from '../../../src/network/http/replies.js';
import { MAX_FIRST_BYTES } from '../../../src/network/transport/tree-sockets.js';
import { MAX_FRAME_BYTES } from '../../../src/tree/messages/payloads.js';
import { CBOR_SUBPROTOCOL, CLOSE, type Link, type LinkCodec } from '../../../src/tree/ports.js';
import { listening } from '../../support/listening.js';
import { type LinkEvents, listenTo, type WsWorld, wsWorld } from '../support/links-world.js';
import { exchange, RawConnection, statusOf } from '../support/raw-connection.js';

const OFFER = `Sec-WebSocket-Protocol: ${CBOR_SUBPROTOCOL}`;
const TEXT = 1;
const BINARY = 2;
const CLOSING = 8;
const PING = 9;

let world: WsWorld;
let port: number;
const servers: Server[] = [];
const clients: RawWebSocket[] = [];

const heard = new WeakMap<Link, LinkEvents>();

async function open(...options: Parameters<typeof wsWorld>): Promise<void> {
  world = await wsWorld(...options);
  world.hearOf((link) => heard.set(link, listenTo(link)));
  port = world.address.port;
}

beforeEach(() => open());

afterEach(async () => {
  for (const { socket } of clients.splice(0)) socket.destroy();
  for (const server of servers.splice(0)) server.close();
  await world.close();
});

function raw(headers: readonly string[] = [OFFER], more?: Uint8Array): RawWebSocket {
  const client = RawWebSocket.open(new URL(`http://127.0.0.1:${port}`), headers, more);
  clients.push(client);
  return client;
}

/** Waits until a link has been accepted. Returns the latest link and all events it has received. */
async function accepted(): Promise<{ link: Link; told: LinkEvents }> {
  await world.until(() => world.accepted.length > 0);
  const link = world.accepted.at(-1);
  const told = link && heard.get(link);
  if (link === undefined || told === undefined) throw new Error('no link was accepted');
  return { link, told };
}

async function attached() {
  const outcome = await world.dial(world.address, 5000);
  if (outcome.kind !== 'open') throw new Error(`not open: ${outcome.kind}`);
  return { near: outcome.link, heardNear: listenTo(outcome.link), ...(await accepted()) };
}

describe('an upgrade', () => {
  it.each<readonly [readonly string[], string | undefined, LinkCodec]>([
    [[], undefined, 'json'],
    [['chat'], undefined, 'json'],
    [[CBOR_SUBPROTOCOL], CBOR_SUBPROTOCOL, 'cbor'],
    [['chat', CBOR_SUBPROTOCOL, 'repram.tree.2'], CBOR_SUBPROTOCOL, 'cbor'],
  ])('that offers %j selects %s', async (offered, selected, codec) => {
    const connection = await RawConnection.open(port);
    connection.send(handshake(offered.length === 0 ? [] : [`Sec-WebSocket-Protocol: ${offered.join(', ')}`]));
    const answer = await connection.answer();
    connection.close();
    if (typeof answer === 'string') throw new Error(answer);
    expect([answer.status, answer.headers['sec-websocket-protocol']]).toEqual([101, selected]);
    expect(world.accepted.map((link) => link.codec)).toEqual([codec]);
  });

  const without = (header: string): string => handshake().replace(new RegExp(`${header}:[^\\r]*\\r\\n`), '');

  it.each([
    ['with another method', handshake().replace('GET', 'POST'), 405],
    ['on another path', handshake([], '/v1/health'), 404],
    ['on a longer path', handshake([], '/v1/ws/'), 404],
    ['without a key', without('Sec-WebSocket-Key'), 400],
    ['with a key that is too short', handshake().replace('AAAA', ''), 400],
    ['without a version', without('Sec-WebSocket-Version'), 426],
    ['with an old version', handshake().replace('Version: 13', 'Version: 8'), 426],
    ['with a malformed subprotocol list', handshake(['Sec-WebSocket-Protocol: a,,b']), 400],
    ['without a host', without('Host'), 400],
    ['with two hosts', handshake(['Host: other']), 400],
    ['that is valid', handshake(), 101],
    ['with a query', handshake([], '/v1/ws?a=b'), 101],
    ['in absolute form', handshake([], 'http://node/v1/ws'), 101],
    ['with an unsupported extension', handshake(['Sec-WebSocket-Extensions: permessage-deflate; x=1']), 101],
  ])('%s gets the expected status', async (_what, bytes, status) => {
    const answer = await exchange(port, bytes);
    expect(statusOf(answer)).toBe(status);
    expect((await world.dial(world.address, 5000)).kind).toBe('open');
  });

  it('that is rejected gets the standard headers, and its connection is closed', async () => {
    const connection = await RawConnection.open(port);
    connection.send(handshake().replace('Version: 13', 'Version: 8'));
    const answer = await connection.answer();
    expect(typeof answer !== 'string' && answer.headers).toMatchObject({
      upgrade: 'websocket',
      'sec-websocket-version': '13',
      'x-content-type-options': 'nosniff',
      connection: 'close',
    });
    expect(await connection.ended()).toBe(true);
    expect(world.metrics.value('repram_links_refused_total')).toBe(1);
  });

  it('gets 429 if the client is rate-limited, and 503 if the node is full', async () => {
    world.gateSays(rawResponse(429, 'Rate limit exceeded', ['Retry-After', '1']));
    expect(statusOf(await exchange(port, handshake()))).toBe(429);
    world.gateSays(undefined);
    world.receive('full');
    expect(statusOf(await exchange(port, handshake()))).toBe(503);
    expect(world.accepted).toEqual([]);
  });

  it('waits until a starting node has looked for its cluster', async () => {
    let start = (): void => undefined;
    await world.close();
    await open({}, '127.0.0.1', new Promise((resolve) => (start = resolve)));
    world.receive('full');
    const connection = await RawConnection.open(port);
    connection.send(handshake());
    await expect.poll(() => world.sockets.size).toBe(1);
    world.receive('accepts');
    start();
    await expect.poll(() => world.accepted.length).toBe(1);
  });

  it('pipelined behind a pending request waits for its turn', async () => {
    let go = (): void => undefined;
    world.answerAfter(
      new Promise((resolve) => {
        go = resolve;
      }),
    );
    const connection = await RawConnection.open(port);
    connection.send(`GET / HTTP/1.1\r\nHost: node\r\n\r\n${handshake()}`);
    expect(await Promise.race([connection.answer(), world.wait(100).then(() => 'nothing yet')])).toBe('nothing yet');
    expect(world.accepted).toEqual([]);
    go();
    await world.until(() => world.accepted.length === 1);
    connection.close();
  });

  it('from a client that disconnects immediately does not affect others', async () => {
    for (let i = 0; i < 20; i++) {
      const connection = await RawConnection.open(port);
      connection.send(handshake());
      if (i % 2 === 0) connection.reset();
      else connection.close();
    }
    expect((await world.dial(world.address, 5000)).kind).toBe('open');
    await world.until(() => world.links.size === 1);
  });
});

describe('a client that violates the protocol', () => {
  it.each([
    ['a frame without a mask', frame(BINARY, Buffer.from('x'), { masked: false }), 1002],
    ['reserved bits', frame(BINARY, Buffer.from('x'), { reserved: 0x40 }), 1002],
    ['an unknown opcode', frame(3, Buffer.from('x')), 1002],
    ['a continuation without a start', frame(0, Buffer.from('x')), 1002],
    ['a fragmented ping', frame(PING, Buffer.from('x'), { fin: false }), 1002],
    ['an invalid close code', frame(CLOSING, Buffer.from([0, 1])), 1002],
    ['a length above 2^53', frame(BINARY, Buffer.alloc(0), { length: 2 ** 60 }), 1009],
    ['a frame over the size limit', frame(BINARY, Buffer.alloc(0), { length: MAX_FRAME_BYTES + 1 }), 1009],
    ['text on a binary link', frame(TEXT, Buffer.from('x')), CLOSE.policy],
    [
      'a first message that is too large for a hello',
      frame(BINARY, Buffer.alloc(MAX_FIRST_BYTES + 1), { length: 2 ** 20 }),
      1009,
    ],
    ['HTTP', Buffer.from(handshake()), 1002],
    ['zeroes', Buffer.alloc(1000), 1002],
  ])('gets a close code, and its later messages are ignored: %s', async (_what, bytes, code) => {
    const client = raw([OFFER], bytes);
    const { told } = await accepted();
    client.send(frame(BINARY, Buffer.from('after')));
    expect(await client.closeCode()).toBe(code);
    await world.until(() => told.closes.length === 1);
    expect(told.messages).toEqual([]);
    expect(world.metrics.value('repram_link_faults_total')).toBeGreaterThan(0);
    expect(world.links.size).toBe(0);
  });

  it.each([
    ['a binary frame', frame(BINARY, Buffer.from('x')), CLOSE.policy],
    ['invalid UTF-8', frame(TEXT, Buffer.from([0xff, 0xfe])), 1007],
  ])('gets a close code on a text link: %s', async (_what, bytes, code) => {
    const client = raw([], bytes);
    const { told } = await accepted();
    expect(await client.closeCode()).toBe(code);
    expect(told.messages).toEqual([]);
  });

  it('is disconnected if it sends endless small fragments', async () => {
    const fragment = frame(0, Buffer.alloc(0), { fin: false });
    const client = raw([OFFER], frame(BINARY, Buffer.from('x'), { fin: false }));
    for (let i = 0; i < 20; i++) client.send(Buffer.concat(Array<Buffer>(1000).fill(fragment)));
    expect(await client.closeCode()).not.toBe('none');
    await world.until(() => world.links.size === 0);
  });
});

describe('a message', () => {
  it('is reassembled from fragments with a ping between them', async () => {
    const client = raw();
    const { link, told } = await accepted();
    client.send(frame(BINARY, Buffer.from('one '), { fin: false }));
    client.send(frame(0, Buffer.from('two '), { fin: false }));
    client.send(frame(PING, Buffer.from('?')));
    client.send(frame(0, Buffer.from('three')));
    await world.until(() => told.messages.length === 1);
    expect(Buffer.from(told.messages[0] as Uint8Array).toString()).toBe('one two three');
    expect(link.bytesReceived).toBeGreaterThan(0);
  });

  it('is delivered if it directly follows the handshake', async () => {
    raw([OFFER], frame(BINARY, Buffer.from('early')));
    const { told } = await accepted();
    await world.until(() => told.messages.length === 1);
    expect(Buffer.from(told.messages[0] as Uint8Array).toString()).toBe('early');
  });

  it('counts as a sign of life while it is still incomplete', async () => {
    const client = raw();
    const { link, told } = await accepted();
    const before = link.bytesReceived;
    client.send(frame(BINARY, Buffer.alloc(1000), { length: 50_000 }));
    await world.until(() => link.bytesReceived >= before + 1000);
    expect(told.messages).toEqual([]);
    client.socket.resetAndDestroy();
    await world.until(() => told.closes.length === 1);
    expect(told.closes).toEqual([1006]);
  });

  it('with non-ASCII text passes over a text link unchanged', async () => {
    const client = new WebSocket(`ws://127.0.0.1:${port}/v1/ws`);
    const heard: unknown[] = [];
    client.on('message', (data, isBinary) => heard.push([data.toString(), isBinary]));
    client.on('open', () => client.send('grüße'));
    const { link, told } = await accepted();
    await world.until(() => told.messages.length === 1);
    link.send('{"ä":"😀"}');
    await world.until(() => heard.length === 1);
    expect([told.messages, heard]).toEqual([['grüße'], [['{"ä":"😀"}', false]]]);
    client.terminate();
  });

  it('whose handler throws closes only its own link', async () => {
    const { near, link, heardNear } = await attached();
    const other = await attached();
    link.onMessage = () => {
      throw new Error('a defect');
    };
    near.send(Buffer.from('x'));
    await world.until(() => heardNear.closes.length === 1);
    expect(world.log.messages('error')).toHaveLength(1);
    expect(world.metrics.value('repram_link_failures_total')).toBe(1);
    other.near.send(Buffer.from('y'));
    await world.until(() => other.told.messages.length === 1);
  });
});

describe('incomplete messages', () => {
  it('share a memory limit across links, and the link that uses the most is closed', async () => {
    await world.close();
    await open({ frames: 300_000 });
    const hold = async (bytes: number): Promise<LinkEvents> => {
      const count = world.accepted.length;
      const client = raw([OFFER], frame(BINARY, Buffer.from('hello')));
      await world.until(() => world.accepted.length > count);
      const { told, link } = await accepted();
      await world.until(() => told.messages.length === 1);
      const before = link.bytesReceived;
      client.send(frame(BINARY, Buffer.alloc(bytes), { length: 1_000_000 }));
      await world.until(() => link.bytesReceived >= before + bytes || told.closes.length === 1);
      return told;
    };
    const small = await hold(80_000);
    const large = await hold(150_000);
    expect(world.links.heldBytes).toBeGreaterThan(229_000);
    const last = await hold(100_000);
    await world.until(() => large.closes.length === 1);
    expect([small.closes, last.closes]).toEqual([[], []]);
    expect(world.metrics.value('repram_link_overflows_total')).toBe(1);
    expect(world.links.heldBytes).toBeLessThan(200_000);
  });

  it('stop counting once they are complete or their link closes', async () => {
    const client = raw([OFFER], frame(BINARY, Buffer.from('hello')));
    const { told } = await accepted();
    await world.until(() => told.messages.length === 1);
    client.send(frame(BINARY, Buffer.alloc(100_000), { length: 100_001 }));
    await world.until(() => world.links.heldBytes > 100_000);
    client.send(Buffer.alloc(1));
    await world.until(() => told.messages.length === 2);
    expect(world.links.heldBytes).toBe(0);
    client.send(frame(BINARY, Buffer.alloc(100_000), { length: 100_001 }));
    await world.until(() => world.links.heldBytes > 100_000);
    client.socket.destroy();
    await world.until(() => told.closes.length === 1);
    expect([world.links.heldBytes, world.links.size]).toEqual([0, 0]);
  });
});

describe('the dialler', () => {
  async function served(onConnection: (socket: Socket) => void): Promise<string> {
    const server = createServer((socket) => {
      socket.on('error', () => undefined);
      onConnection(socket);
    });
    servers.push(server);
    const outcome = await world.dial({ host: '127.0.0.1', port: await listening(server) }, 2000);
    return outcome.kind;
  }

  it.each([
    ['does not speak HTTP', 'SSH-2.0-OpenSSH_9.6\r\n', 'rejected'],
    ['returns an error status', rawResponse(404, 'Not found'), 'rejected'],
    ['redirects', rawResponse(302, 'Found', ['Location', 'http://127.0.0.1:1/v1/ws']), 'rejected'],
    ['returns the wrong accept key', UPGRADED(['Sec-WebSocket-Accept: AAAA']), 'rejected'],
    ['switches to another protocol', 'HTTP/1.1 101 OK\r\nUpgrade: h2c\r\nConnection: upgrade\r\n\r\n', 'rejected'],
    ['sends endless headers', `HTTP/1.1 101 OK\r\n${'a: b\r\n'.repeat(100_000)}`, 'rejected'],
  ])('reports a rejection if the other end %s', async (_what, answer, kind) => {
    expect(await served((socket) => void socket.write(answer))).toBe(kind);
  });

  it('reports refused if the connection closes before a response', async () => {
    expect(await served((socket) => socket.resetAndDestroy())).toBe('refused');
    expect(await served((socket) => socket.end())).toBe('refused');
  });

  it('fails if the host name does not resolve', async () => {
    expect((await world.dial({ host: 'nobody.invalid', port: 80 }, 5000)).kind).not.toBe('open');
    expect(await world.dial({ host: 'xn--a', port: 80 }, 5000)).toEqual({ kind: 'refused' });
  });

  it('connects to an IPv6 address', async () => {
    await world.close();
    await open({}, '::1');
    const { near, link } = await attached();
    expect(near.remote).toBe(`[::1]:${world.address.port}`);
    expect(link.remote).toMatch(/^\[::1]:\d+$/);
  });

  it.each<readonly [string, ((offered: Set<string>) => string | false) | undefined, string]>([
    ['selects no subprotocol', () => false, 'json'],
    ['selects the first offer, as libraries do by default', undefined, 'json'],
    ['supports CBOR frames', () => CBOR_SUBPROTOCOL, 'cbor'],
    ['selects a subprotocol that was not offered', () => 'chat', 'rejected'],
  ])('negotiates over a single connection with a server that %s', async (_what, handleProtocols, expected) => {
    let connections = 0;
    const server = createHttpServer().on('connection', () => connections++);
    const webSockets = new WebSocketServer({
      server,
      path: '/v1/ws',
      ...(handleProtocols !== undefined && { handleProtocols }),
    });
    const heard: string[] = [];
    webSockets.on('connection', (ws, req: IncomingMessage) => {
      ws.on('message', (data, isBinary) => heard.push(`${req.url} ${data.toString()} ${isBinary}`));
    });
    servers.push(server);
    const outcome = await world.dial({ host: '127.0.0.1', port: await listening(server) }, 2000);
    expect(outcome.kind === 'open' ? outcome.link.codec : outcome.kind).toBe(expected);
    expect(connections).toBe(1);
    if (outcome.kind !== 'open') return;
    outcome.link.send(expected === 'json' ? 'hello' : Buffer.from('hello'));
    await world.until(() => heard.length === 1);
    expect(heard).toEqual([`/v1/ws hello ${expected === 'cbor'}`]);
    outcome.link.terminate();
  });
});

function UPGRADED(headers: readonly string[]): string {
  return ['HTTP/1.1 101 Switching Protocols', 'Upgrade: websocket', 'Connection: Upgrade', ...headers, '', ''].join(
    '\r\n',
  );
}

describe('a stopping server', () => {
  it('waits for a link to close gracefully', async () => {
    const { link, heardNear } = await attached();
    link.send(Buffer.from('last words'));
    link.close(CLOSE.goingAway, 'shutdown');
    await world.server.close();
    await world.until(() => heardNear.closes.length === 1);
    expect([heardNear.messages.length, heardNear.closes]).toEqual([1, [CLOSE.goingAway]]);
  });

  it('terminates a link that is still open after one second', async () => {
    const { heardNear, told } = await attached();
    const startedMs = performance.now();
    await world.server.close();
    expect(performance.now() - startedMs).toBeGreaterThanOrEqual(990);
    await world.until(() => heardNear.closes.length === 1 && told.closes.length === 1);
    expect([heardNear.closes, told.closes]).toEqual([[1006], [1006]]);
  });

  it('terminates all links immediately if it is destroyed', async () => {
    const { heardNear, told } = await attached();
    world.server.destroy();
    await world.until(() => heardNear.closes.length === 1 && told.closes.length === 1);
    expect([heardNear.closes, told.closes]).toEqual([[1006], [1006]]);
  });
});

describe('a flood of frames on one link', () => {
  it('leaves the other sockets their turn, and loses nothing', async () => {
    const client = raw();
    const { link } = await accepted();
    const turns: number[] = [];
    let inTurn = 0;
    link.onMessage = () => {
      if (inTurn++ === 0) {
        setImmediate(() => {
          turns.push(inTurn);
          inTurn = 0;
        });
      }
    };
    const one = frame(BINARY, Buffer.alloc(120));
    client.socket.write(Buffer.concat(Array.from({ length: 30_000 }, () => one)));
    await world.until(() => turns.reduce((sum, count) => sum + count, 0) === 30_000);
    // A read of 64 KiB holds 520 of these frames. Without a pause, one turn has up to 32 reads.
    expect(Math.max(...turns)).toBeLessThan(2000);
  });
});
