import { createServer, type Server, type ServerResponse } from 'node:http';
import { expect } from 'vitest';
import { encodeAnswer } from '../../../src/wire/message-codec.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import { decodeReplicaRequest, encodeReplicaAnswer } from '../../../src/wire/replica-codec.js';
import type { ReplicaReply, ReplicaRequest } from '../../../src/wire/requests.js';
import { listening } from '../../support/listening.js';
import { timeOf } from '../../support/virtual-clock.js';
import { ask } from './ask.js';

type GossipBody = Readonly<Record<string, unknown>>;

/**
 * A member that accepts every message, but acknowledges a write only when the test says so. It pretends to store the
 * same values as the node under test.
 */
export class FakePeer {
  readonly id = 'fake-peer';
  readonly received: GossipBody[] = [];
  /** If true, replica requests get no response. */
  isMute = false;
  readonly #server: Server;
  /** The open response to each batch of writes. */
  readonly #responses = new WeakMap<GossipBody, ServerResponse>();
  #port = 0;
  #onMessage: () => void = () => undefined;

  private constructor() {
    this.#server = createServer((req, res) => {
      const chunks: Buffer[] = [];
      req.on('data', (chunk: Buffer) => chunks.push(chunk));
      req.on('end', () => {
        if (req.url === '/v1/replica') return this.#replica(Buffer.concat(chunks), res);
        // A node may also try to open a WebSocket here.
        if (req.method !== 'POST') return void res.writeHead(404).end();
        const message = JSON.parse(Buffer.concat(chunks).toString()) as GossipBody;
        if (message['type'] === 'PUTS') this.#responses.set(message, res);
        else res.end('{"success":true}');
        this.received.push(message);
        this.#onMessage();
      });
    });
  }

  static async start(): Promise<FakePeer> {
    const peer = new FakePeer();
    peer.#port = await listening(peer.#server);
    return peer;
  }

  /** Joins the node at `port` and waits for its first PING. */
  async join(port: number, { isUpstream = false } = {}): Promise<void> {
    const body = JSON.stringify({
      node_id: this.id,
      address: '127.0.0.1',
      gossip_port: 1,
      http_port: this.#port,
      x: isUpstream ? undefined : { incarnation: 1, instance: 'fake', protocol: PROTOCOL },
    });
    expect((await ask(port, 'POST', '/v1/bootstrap', { body })).status).toBe(200);
    await this.message('PING');
  }

  /** Returns the first message of this type, waiting for it if necessary. */
  async message(type: string, text = ''): Promise<GossipBody> {
    for (;;) {
      const found = this.received.find((message) => message['type'] === type && JSON.stringify(message).includes(text));
      if (found !== undefined) return found;
      await new Promise<void>((resolve) => {
        this.#onMessage = resolve;
      });
    }
  }

  /** Answers a PUTS message with an ACK, and the copies that the node has resent. */
  acknowledge(puts: GossipBody): void {
    const sent = { from: this.id, to: String(puts['from']), timestampS: Math.floor(Date.now() / 1000) };
    const ack = encodeAnswer({ type: 'ACK', ...sent, messageId: String(puts['message_id']), key: '' });
    for (const copy of this.received)
      if (copy['message_id'] === puts['message_id']) this.#responses.get(copy)?.end(ack);
  }

  #replica(body: Uint8Array, res: ServerResponse): void {
    const asked = decodeReplicaRequest(body, timeOf(Date.now()));
    if (this.isMute || !asked.ok) return;
    const reply = replyTo(asked.request, this.id);
    res.end(
      encodeReplicaAnswer({ ...reply, from: this.id, instance: 'fake', sentMs: Date.now(), clusterMs: Date.now() }),
    );
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

/** The peer is ready to vote only when a stopping node hands it the only seat. It gives no usable answer to a read. */
function replyTo(request: ReplicaRequest, id: string): ReplicaReply {
  if (request.op === 'give') return { op: 'give', taken: request.entries.length };
  if (request.op !== 'voters') return { op: 'digest' };
  return { op: 'voters', isReady: request.list?.voters.every((voter) => voter.id === id) ?? false, gone: [] };
}
