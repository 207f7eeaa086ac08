import type { ClusterClock } from './cluster-clock.js';
import { type Self, selfInfo } from './self.js';
import { formatMessageId, type Version } from './version.js';
import type {
  AckMessage,
  AckNotes,
  ConsentMessage,
  LeaveMessage,
  MembershipUpdate,
  MoveAsk,
  MoveMessage,
  NodeInfo,
  Part,
  PingAckMessage,
  PingMessage,
  PingReqMessage,
  PongMessage,
  PutMessage,
  PutsMessage,
  SyncMessage,
  Task,
  UpdatesMessage,
  ViewDigest,
} from './wire/message.js';

/** The sender's process, which every message id from `Composer` starts with. `undefined` for other ids. */
export function instanceIn(messageId: string): string | undefined {
  return /^([\da-f]{16})-\d+-\d+$/.exec(messageId)?.[1];
}

/** Writes the messages this node sends in its own name. */
export class Composer {
  readonly #clock: Pick<ClusterClock, 'clusterMs'>;
  readonly #self: Self;
  #sequence = 0;

  constructor(clock: Pick<ClusterClock, 'clusterMs'>, self: Self) {
    this.#clock = clock;
    this.#self = self;
  }

  put(key: string, data: Uint8Array, ttlSeconds: number, version: Version): PutMessage {
    return {
      type: 'PUT',
      from: this.#self.id,
      timestampS: Math.floor(version.ms / 1000),
      messageId: formatMessageId(version, this.#self.instance),
      writeId: { version, instance: this.#self.instance },
      key,
      data,
      ttlSeconds,
      enclave: this.#self.enclave,
      ...(this.#self.cluster !== undefined && { cluster: this.#self.cluster }),
      sentMs: this.#clock.clusterMs(),
    };
  }

  /** @param part what the receiver passes the writes on to */
  puts(puts: readonly PutMessage[], part?: Part): PutsMessage {
    const sentMs = this.#clock.clusterMs();
    return { type: 'PUTS', ...this.#envelope(), puts, sentMs, ...(part && { part }), wantsReply: true };
  }

  /** Answers several writes under the id of their message. */
  ackAll({ from: to, messageId }: PutsMessage, notes: AckNotes): AckMessage {
    return { type: 'ACK', from: this.#self.id, timestampS: this.#nowS(), messageId, to, key: '', ...notes };
  }

  /** Answers a write under the write's own id. */
  ack(put: PutMessage): AckMessage {
    return {
      type: 'ACK',
      from: this.#self.id,
      timestampS: this.#nowS(),
      messageId: put.messageId,
      to: put.from,
      key: put.key,
    };
  }

  /** @param along the incarnation in which the member is suspected, and updates for it: nothing to an older node */
  ping(to: string, along: Pick<PingMessage, 'accused' | 'capacity' | 'updates'> = {}): PingMessage {
    return { type: 'PING', ...this.#envelope(), to, nodeInfo: selfInfo(this.#self), wantsReply: true, ...along };
  }

  /** A PING as older nodes send it: the receiver learns nothing of this node. */
  barePing(to: string): PingMessage {
    return { type: 'PING', ...this.#envelope(), to };
  }

  /** @param along the process that conflicts with the asker's incarnation, and updates to tell it */
  pong(to: string, along: Pick<PongMessage, 'known' | 'knownIsGone' | 'capacity' | 'updates'> = {}): PongMessage {
    return { type: 'PONG', ...this.#envelope(), to, nodeInfo: selfInfo(this.#self), ...along };
  }

  /** Asks a member to probe another one. */
  pingReq(to: string, timeoutMs: number): PingReqMessage {
    return { type: 'PINGREQ', ...this.#envelope(), to, timeoutMs };
  }

  /** Reports an indirect probe, under the id of the request. */
  pingAck(request: PingReqMessage, acked: boolean): PingAckMessage {
    return { type: 'PINGACK', ...this.#envelope(), messageId: request.messageId, to: request.from, acked };
  }

  /** Asks for the word of a manager. */
  consent(group: string, place: number): ConsentMessage {
    return { type: 'CONSENT', ...this.#envelope(), group, place };
  }

  move(ask: MoveAsk, move: string, source: string): MoveMessage {
    return { type: 'MOVE', ...this.#envelope(), ask, move, source };
  }

  updates(updates: readonly MembershipUpdate[]): UpdatesMessage {
    return { type: 'NEWS', ...this.#envelope(), updates };
  }

  /** Introduces this node, or tells of another one by hearsay. */
  sync(nodeInfo: NodeInfo = selfInfo(this.#self)): SyncMessage {
    return { type: 'SYNC', ...this.#envelope(), nodeInfo };
  }

  /** Introduces this node and asks what the receiver knows. Only for nodes that know the extension. */
  ask(digest: ViewDigest, tasks: number): SyncMessage {
    return { ...this.sync(), wantsReply: true, digest, tasks };
  }

  /** @param tasks those that end with this node: nobody can ask it later how far they came */
  leave(tasks: readonly Task[] = []): LeaveMessage {
    const updates = tasks.map((task) => ({ kind: 'task', task }) as const);
    const { incarnation } = this.#self;
    return { type: 'LEAVE', ...this.#envelope(), incarnation, ...(updates.length > 0 && { updates }) };
  }

  #envelope(): { readonly from: string; readonly timestampS: number; readonly messageId: string } {
    const messageId = `${this.#self.instance}-${this.#clock.clusterMs()}-${++this.#sequence}`;
    return { from: this.#self.id, timestampS: this.#nowS(), messageId };
  }

  #nowS(): number {
    return Math.floor(this.#clock.clusterMs() / 1000);
  }
}
