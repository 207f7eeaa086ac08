import type { HostPort } from '../../basics/address.js';
import { formatMessageId, type Version } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type {
  AckMessage,
  AckNotes,
  ConsentMessage,
  LeaveMessage,
  MembershipUpdate,
  MigrationAsk,
  MigrationMessage,
  NewsMessage,
  NodeInfo,
  OperationUpdate,
  Part,
  PingAckMessage,
  PingMessage,
  PingReqMessage,
  PongMessage,
  PutMessage,
  PutsMessage,
  SyncMessage,
  ViewDigest,
} from '../../wire/message.js';
import type { Member } from './member.js';
import { type Self, selfInfo } from './self.js';

/** Extracts the sender's instance from a message id created by `Composer`. Returns `undefined` for other ids. */
export function instanceIn(messageId: string): string | undefined {
  return /^([\da-f]{16})-\d+-\d+$/.exec(messageId)?.[1];
}

type Addressee = Pick<Member, 'id' | 'address'>;

/** Builds the messages that originate from this node. */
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

  /**
   * Gives a write a message id that no node has seen, but the same version. Sopholeth remembers the id of a write that
   * it had no room for, and answers 200 to a repeat without storing it.
   */
  underNewId({ writeId, ...put }: PutMessage): PutMessage {
    if (writeId === undefined) return put;
    const instance = this.#self.instance + (++this.#sequence).toString(16);
    return { ...put, messageId: formatMessageId(writeId.version, instance) };
  }

  /** @param part the range of nodes that the receiver should forward the writes to */
  puts(puts: readonly PutMessage[], part?: Part): PutsMessage {
    const sentMs = this.#clock.clusterMs();
    return { type: 'PUTS', ...this.#envelope(), puts, sentMs, ...(part && { part }), wantsReply: true };
  }

  /** Acknowledges a batch of writes, reusing the batch's message id. */
  ackAll({ from: to, messageId }: PutsMessage, notes: AckNotes): AckMessage {
    return { type: 'ACK', from: this.#self.id, timestampS: this.#nowS(), messageId, to, key: '', ...notes };
  }

  /** Acknowledges a single write, reusing its message id. */
  ack({ from: to, messageId, key }: PutMessage): AckMessage {
    return { type: 'ACK', from: this.#self.id, timestampS: this.#nowS(), messageId, to, key };
  }

  /**
   * @param along extra fields that upstream nodes don't support, such as the suspected incarnation and piggybacked
   * updates
   */
  ping(to: Addressee, along: Pick<PingMessage, 'accused' | 'room' | 'rootList' | 'updates'> = {}): PingMessage {
    return { ...this.barePing(to.id), dialed: to.address, nodeInfo: selfInfo(this.#self), wantsReply: true, ...along };
  }

  /** Builds a PING in the format of upstream nodes, which doesn't introduce this node to the receiver. */
  barePing(to: string): PingMessage {
    return { type: 'PING', ...this.#envelope(), to };
  }

  /** Builds a PING that asks the process at `dialed` to name itself. Neither node introduces itself. */
  dialBack(to: string, dialed: HostPort): PingMessage {
    return { ...this.barePing(to), dialed, wantsReply: true };
  }

  /** Answers a `dialBack`. The message id names this process. */
  barePong(to: string): PongMessage {
    return { type: 'PONG', ...this.#envelope(), to };
  }

  /**
   * @param along extra fields, such as piggybacked updates or a conflicting process that has the same id as the PING's
   * sender
   */
  pong(
    to: string,
    along: Pick<PongMessage, 'known' | 'knownIsGone' | 'room' | 'rootList' | 'updates'> = {},
  ): PongMessage {
    return { type: 'PONG', ...this.#envelope(), to, nodeInfo: selfInfo(this.#self), ...along };
  }

  /** Builds a request to probe the member `to` on this node's behalf. */
  pingReq(to: string, timeoutMs: number): PingReqMessage {
    return { type: 'PINGREQ', ...this.#envelope(), to, timeoutMs };
  }

  /** Reports the result of an indirect probe, reusing the request's message id. */
  pingAck(request: PingReqMessage, acked: boolean): PingAckMessage {
    return { type: 'PINGACK', ...this.#envelope(), messageId: request.messageId, to: request.from, acked };
  }

  /** Builds a request for a manager's consent to start a new manager. */
  consent(group: string, slot: number): ConsentMessage {
    return { type: 'CONSENT', ...this.#envelope(), group, slot };
  }

  move(ask: MigrationAsk, move: string, source: string): MigrationMessage {
    return { type: 'MOVE', ...this.#envelope(), ask, move, source };
  }

  news(updates: readonly MembershipUpdate[]): NewsMessage {
    return { type: 'NEWS', ...this.#envelope(), updates };
  }

  /** Introduces this node, or passes on what it knows about another node. */
  sync(nodeInfo: NodeInfo = selfInfo(this.#self)): SyncMessage {
    return { type: 'SYNC', ...this.#envelope(), nodeInfo };
  }

  /** Introduces this node and requests the receiver's member list. Upstream nodes don't support this. */
  ask(digest: ViewDigest, operations: number): SyncMessage {
    return { ...this.sync(), wantsReply: true, digest, tasks: operations };
  }

  /** @param updates the operations that stop with this node. This is its last chance to report their progress. */
  leave(updates: readonly OperationUpdate[] = []): LeaveMessage {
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
