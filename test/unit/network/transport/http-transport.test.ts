import { afterEach, beforeEach, describe, expect, type MockInstance, test, vi } from 'vitest';
import { formatMessageId } from '../../../../src/basics/version.js';
import { signBody } from '../../../../src/network/envelope/authentication.js';
import { HttpTransport } from '../../../../src/network/transport/http-transport.js';
import { dialPeer } from '../../../../src/network/transport/mux.js';
import type { PeerLink, PeerResult } from '../../../../src/network/transport/peer-link.js';
import type { Message } from '../../../../src/wire/message.js';
import { encodeAnswer } from '../../../../src/wire/message-codec.js';
import { encodeAckCbor, isPutsCbor } from '../../../../src/wire/puts-cbor.js';
import { forbidConnections } from '../../../support/no-connections.js';
import { peerGuards } from '../../../support/peer-guards.js';
import { ReadableMetrics } from '../../../support/ports.js';

const PING: Message = { type: 'PING', from: 'a', timestampS: 1, messageId: '', to: '' };
const REQUEST = { nodeId: 'a', address: 'a', gossipPort: 0, httpPort: 1, enclave: 'default' };

class CountingLink implements PeerLink {
  posts = 0;
  closed = false;

  async post(): Promise<PeerResult> {
    if (this.closed) return { failure: { kind: 'aborted' } };
    this.posts++;
    return { answer: { status: 200, headers: {}, body: new Uint8Array() } };
  }

  close(): void {
    this.closed = true;
  }
}

let transport: HttpTransport;
let connect: MockInstance;
beforeEach(() => {
  connect = forbidConnections();
  transport = new HttpTransport(new ReadableMetrics(), dialPeer, peerGuards());
});
afterEach(() => transport.close());

/** Newer versions of Node.js accept these in a URL, so a node treats them like any other name. */
const BAD_PUNYCODE = [
  ['an invalid punycode label', 'xn--a'],
  ['a name with an invalid punycode label', 'node.xn--0.example'],
].filter(([, host]) => !URL.canParse(`http://${host}`));

test.each([
  ...BAD_PUNYCODE,
  ['a name that ends in a number', 'invalid.1'],
  ['link-local metadata', '169.254.169.254'],
  ['link-local metadata as IPv6', '::ffff:169.254.169.254'],
])('rejects %s learned by gossip, without throwing', async (_, host) => {
  expect(await transport.send({ host, port: 80 }, PING, 1000)).toEqual({ kind: 'refused', unreachable: true });
  expect(await transport.bootstrap({ host, port: 80 }, REQUEST, 1000)).toEqual({ kind: 'failed', reason: 'refused' });
  transport.forget({ host, port: 80 });
  expect(connect).not.toHaveBeenCalled();
});

test('sends all messages to a peer over one link', async () => {
  const link = new CountingLink();
  const dial = vi.fn(() => link);
  const dialling = new HttpTransport(new ReadableMetrics(), dial, peerGuards());
  const peer = { host: 'peer.test', port: 80 };
  const outcomes = await Promise.all([1, 2, 3].map(() => dialling.send(peer, PING, 1000)));
  dialling.close();
  expect(outcomes).toEqual([{ kind: 'ok' }, { kind: 'ok' }, { kind: 'ok' }]);
  expect([dial.mock.calls.length, link.posts]).toEqual([1, 3]);
});

describe('writes to a peer', () => {
  const PEER = { host: 'peer.test', port: 80 };
  const id = formatMessageId({ ms: 5000, logical: 0, origin: 'a' }, 'f');
  const PUT = {
    type: 'PUT',
    from: 'a',
    timestampS: 5,
    messageId: id,
    key: 'k',
    data: Buffer.of(1),
    ttlSeconds: 60,
    sentMs: 5000,
  };
  const PUTS = {
    type: 'PUTS',
    from: 'a',
    timestampS: 5,
    messageId: 'm',
    sentMs: 5000,
    puts: [PUT, PUT],
    wantsReply: true,
  };
  const ACK = encodeAckCbor({ from: 'peer', lacking: [1] }, 2);
  let link: { takesCbor: boolean; bodies: Uint8Array[]; headers: Record<string, string> };
  let sender: HttpTransport;

  const connect = async (secrets: string[] = []) => {
    link = { takesCbor: true, bodies: [], headers: {} };
    const dial = () => ({
      get takesCbor() {
        return link.takesCbor;
      },
      post: async ({ body }) => {
        link.bodies.push(body);
        const isCbor = isPutsCbor(body);
        return { answer: { status: 200, headers: link.headers, body: isCbor ? ACK : encodeAnswer() } };
      },
      close: () => undefined,
    });
    sender = new HttpTransport(new ReadableMetrics(), dial, peerGuards(secrets));
    await sender.send(PEER, PING, 1000);
    link.bodies = [];
  };
  const forms = () => link.bodies.map((body) => (isPutsCbor(body) ? 'cbor' : 'json'));
  afterEach(() => sender.close());

  test('use CBOR if the peer supports it, and are acknowledged in ranges', async () => {
    await connect();
    const outcome = await sender.send(PEER, PUTS, 1000);
    expect(outcome).toMatchObject({ kind: 'ok', reply: { type: 'ACK', from: 'peer', messageId: 'm', lacking: [1] } });
    expect(forms()).toEqual(['cbor']);
  });

  test('use JSON if the link has not announced CBOR support', async () => {
    await connect();
    link.takesCbor = false;
    expect(await sender.send(PEER, PUTS, 1000)).toEqual({ kind: 'ok' });
    expect(forms()).toEqual(['json']);
  });

  test('need a signed acknowledgement if the cluster has a secret', async () => {
    await connect(['secret']);
    expect(await sender.send(PEER, PUTS, 1000)).toEqual({ kind: 'ok' });
    link.headers = { 'x-repram-signature': signBody('secret', ACK) };
    expect(await sender.send(PEER, PUTS, 1000)).toMatchObject({ kind: 'ok', reply: { from: 'peer' } });
  });
});
