import type { Member } from '../gossip/peers/member.js';
import type { LossWarning } from '../wire/loss-warnings.js';
import type { PutMessage, PutsMessage } from '../wire/message.js';
import type { Witness } from '../wire/voter-list.js';

/** Waits for the ACKs of a write. */
export interface AckWaiter {
  /** Whether more ACKs are needed. */
  readonly isWaiting: boolean;
  /** Whether ACKs are still of use after the write has ended. */
  readonly takesLateAcks?: boolean;
  /** Called with 1 when the write is queued for a member, and with -1 if that send is skipped. */
  queued?(count: number): void;
  /** Called with each member's result. `isTaken` is true if the member accepted the write. */
  settled(member: Member, isTaken: boolean, lossWarning?: LossWarning, witness?: Witness): void;
  /** Called if an upstream node can't take the write. */
  excuse?(member: Member): void;
  /** Set by `UpstreamNodes` while it keeps this waiter. The waiter must call it when it no longer takes ACKs. */
  onEnd?: (() => void) | undefined;
}

/** A write being sent to other members. */
export interface OutgoingWrite {
  readonly message: PutMessage;
  readonly waiter?: AckWaiter;
  /** Ids of the members that were asked for an ACK. Bounded by the size of the enclave. */
  asked?: string[];
  /** A cached message that contains only this write. It may be large, so it is built once for all members. */
  alone?: PutsMessage;
  /** For a large write, the ids of the members that it is on its way to. */
  underWay?: Set<string>;
}

/**
 * Maximum size of the writes in one message, unless a single write is larger. Much larger messages need their own
 * connection.
 */
export const MAX_BATCH_BYTES: number = 48 * 1024;

/** Approximate encoded size of a write, in bytes. */
export function sizeOf({ key, data, from }: PutMessage): number {
  return 320 + 2 * from.length + key.length + Math.ceil(data.byteLength / 3) * 4;
}

type PutDraft = { -readonly [Field in keyof PutMessage]: PutMessage[Field] };

/**
 * Copies a write for its next hop, without `wantsReply`. A spread would be several times slower, because V8 builds a new
 * hidden class for each object that is spread and then extended.
 */
export function forwarded(
  put: PutMessage,
  from: string = put.from,
  enclave: string | undefined = put.enclave,
): PutDraft {
  const { timestampS, messageId, key, data, ttlSeconds } = put;
  const copy: PutDraft = { type: 'PUT', from, timestampS, messageId, key, data, ttlSeconds };
  if (put.writeId !== undefined) copy.writeId = put.writeId;
  if (enclave !== undefined) copy.enclave = enclave;
  if (put.cluster !== undefined) copy.cluster = put.cluster;
  if (put.sentMs !== undefined) copy.sentMs = put.sentMs;
  if (put.ageMs !== undefined) copy.ageMs = put.ageMs;
  return copy;
}
