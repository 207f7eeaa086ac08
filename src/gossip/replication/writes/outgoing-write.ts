import type { Member } from '../../peers/member.js';
import type { PutMessage, PutsMessage } from '../../wire/message.js';
import type { Remark } from '../../wire/remarks.js';
import type { Witness } from '../../wire/voter-list.js';

/** Waits for the ACKs of a write. */
export interface AckWaiter {
  /** Whether more ACKs are needed. */
  readonly isWaiting: boolean;
  /** Called with each member's result. `isTaken` is true if the member accepted the write. */
  settled(member: Member, isTaken: boolean, remark?: Remark, witness?: Witness): void;
  /** Set by `OlderNodes` while it keeps this waiter. The waiter must call it when it no longer takes ACKs. */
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
