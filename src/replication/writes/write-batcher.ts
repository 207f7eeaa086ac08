import type { Member } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { Ports, Timer } from '../../ports/ports.js';
import type { SendOutcome } from '../../ports/transport.js';
import { lossWarningIn } from '../../wire/loss-warnings.js';
import type { AckMessage, Part, PutsMessage } from '../../wire/message.js';
import { MAX_BATCH_BYTES, type OutgoingWrite, sizeOf } from '../outgoing-write.js';
import { askTimeoutMs } from '../replica-client.js';

/**
 * How urgently a member needs a write.
 *
 * - `now`: a client is waiting for this copy. It is sent as soon as the pending events have been handled.
 * - `soon`: the copy is needed to reach the configured replication.
 * - `later`: the copy exceeds the configured replication.
 */
export type Urgency = 'now' | 'soon' | 'later';

/** Interval between messages to a member at urgency `soon`. */
const SOON_MS = 2;
/**
 * Interval between messages to a member at urgency `later`. A longer interval saves little, and the larger batches
 * would block the receiver long enough to delay its clients.
 */
const LATER_MS = 150;
/**
 * This many messages may skip their queue's pause, so that a client that writes a few values can read them on any node
 * immediately. The allowance refills whenever no queue is pausing.
 */
const PROMPT_MESSAGES = 32;
/** How long to wait for a member's ACK before resending a message. */
const PATIENCE_MS = 500;

/** Writes sent to one member in one message. */
export interface Batch {
  readonly member: Member;
  /** The part of the enclave that the member should relay the writes to. */
  readonly part: Part | undefined;
  readonly writes: readonly OutgoingWrite[];
}

interface Gathered extends Batch {
  readonly writes: OutgoingWrite[];
  bytes: number;
  /** Whether the batch goes out with the next send. */
  isDue: boolean;
}

/** The send queue for one member and one relay range (`Part`). */
interface SendQueue {
  /** The batch being filled. */
  gathered: Gathered | undefined;
  /** Whether the queue is waiting out the interval between two messages. */
  isPausing: boolean;
}

/** Receives notifications of delivery problems. */
export interface BatchListener {
  /** Called when the member didn't accept these writes on the first attempt. */
  late(batch: Batch): void;
  /** Called when delivery has failed. If the batch has a `part`, the writes must reach that part by another route. */
  missed(batch: Batch): void;
}

/**
 * Collects the writes for each member and sends them in batches. Each write's `Urgency` sets how long it may wait. ACKs
 * go to the write's `AckWaiter`, and failures to the `BatchListener`.
 */
export class WriteBatcher {
  readonly #ports: Pick<Ports, 'clock' | 'rng'>;
  readonly #peers: Peers;
  readonly #writeTimeoutMs: number;
  readonly #listener: BatchListener;
  /**
   * Keyed by member and part. Idle queues are dropped only when the membership changes. Adding and deleting an entry
   * for every message would leave old hash tables behind, and V8 keeps their entries alive until a full garbage
   * collection.
   */
  readonly #lines = new Map<string, SendQueue>();
  /** Number of queues with `isPausing` set. */
  #pauses = 0;
  #prompt = PROMPT_MESSAGES;
  /** Full batches waiting to be sent on the next turn of the event loop. */
  #full: Gathered[] = [];
  /** Set while a send is scheduled. */
  #departure: Timer | undefined;

  constructor(ports: Pick<Ports, 'clock' | 'rng'>, peers: Peers, writeTimeoutMs: number, listener: BatchListener) {
    this.#ports = ports;
    this.#peers = peers;
    this.#writeTimeoutMs = writeTimeoutMs;
    this.#listener = listener;
    peers.members.subscribe(() => this.#dropUnused());
  }

  /**
   * Queues writes for a member. They are sent on the next event loop turn, or when the pause after the previous message
   * ends.
   */
  add(member: Member, part: Part | undefined, writes: readonly OutgoingWrite[], urgency: Urgency): void {
    const line = this.#lineOf(part === undefined ? member.id : `${member.id} ${part.from} ${part.until}`);
    for (const write of writes) this.#gather(line, member, part, write);
    if (urgency === 'now') {
      this.#depart(line);
    } else if (!line.isPausing) {
      this.#depart(line);
      this.#pause(line, urgency);
    } else if (this.#prompt > 0) {
      this.#prompt--;
      this.#depart(line);
    }
  }

  /** Sends all queued writes immediately. */
  flush(): void {
    this.#sendFull();
    for (const line of this.#lines.values()) this.#sendNow(line);
  }

  #lineOf(name: string): SendQueue {
    const known = this.#lines.get(name);
    if (known !== undefined) return known;
    const line: SendQueue = { gathered: undefined, isPausing: false };
    this.#lines.set(name, line);
    return line;
  }

  #dropUnused(): void {
    for (const [name, { gathered, isPausing }] of this.#lines) {
      if (gathered === undefined && !isPausing) this.#lines.delete(name);
    }
  }

  #gather(line: SendQueue, member: Member, part: Part | undefined, write: OutgoingWrite): void {
    write.waiter?.queued?.(1);
    const bytes = sizeOf(write.message);
    const { gathered } = line;
    if (gathered !== undefined && gathered.bytes + bytes <= MAX_BATCH_BYTES) {
      gathered.writes.push(write);
      gathered.bytes += bytes;
      return;
    }
    if (gathered !== undefined) {
      this.#full.push(gathered);
      this.#departSoon();
    }
    line.gathered = { member, part, writes: [write], bytes, isDue: false };
  }

  #depart({ gathered }: SendQueue): void {
    if (gathered !== undefined) gathered.isDue = true;
    this.#departSoon();
  }

  /** Defers sending until the pending events are handled, so that all messages to a member go out together. */
  #departSoon(): void {
    this.#departure ??= this.#ports.clock.setTimer(0, () => {
      this.#departure = undefined;
      this.#sendFull();
      for (const line of this.#lines.values()) if (line.gathered?.isDue) this.#sendNow(line);
    });
  }

  /**
   * Starts the interval before the next message. It is jittered, so that members don't all get their messages at the
   * same moment.
   */
  #pause(line: SendQueue, urgency: Urgency): void {
    const { clock, rng } = this.#ports;
    const pauseMs = urgency === 'soon' ? SOON_MS : LATER_MS;
    const end = (): void => {
      line.isPausing = false;
      this.#pauses--;
      if (line.gathered !== undefined) {
        this.#sendNow(line);
        this.#pause(line, urgency);
      } else if (this.#pauses === 0) {
        this.#prompt = PROMPT_MESSAGES;
      }
    };
    this.#pauses++;
    line.isPausing = true;
    clock.setTimer(pauseMs * (0.5 + rng.next()), end);
  }

  #sendFull(): void {
    const full = this.#full;
    this.#full = [];
    for (const batch of full) this.#sendOnce(batch);
  }

  #sendNow(line: SendQueue): void {
    const batch = line.gathered;
    line.gathered = undefined;
    if (batch !== undefined) this.#sendOnce(batch);
  }

  /**
   * Skips a large write that is already on its way to the member. The second copy might not fit into the queue, and its
   * failure would fail the write.
   */
  #sendOnce(batch: Gathered): void {
    const { member, part, writes, bytes } = batch;
    const large = bytes > MAX_BATCH_BYTES && part === undefined ? writes[0] : undefined;
    if (large === undefined) return void this.#send(batch);
    large.underWay ??= new Set();
    const { underWay } = large;
    if (underWay.has(member.id)) return large.waiter?.queued?.(-1);
    underWay.add(member.id);
    void this.#send(batch, () => underWay.delete(member.id));
  }

  async #send(batch: Gathered, onAnswer?: () => void): Promise<void> {
    const { member, part, writes, bytes } = batch;
    const patienceMs = askTimeoutMs(PATIENCE_MS, bytes);
    const isAwaited = part === undefined && writes.some(({ waiter }) => waiter?.isWaiting);
    const withinMs = isAwaited ? Math.max(this.#writeTimeoutMs, patienceMs) : 2 * patienceMs;
    const onLate = (): void => this.#listener.late(batch);
    // Resending is safe, because receivers detect duplicates by id.
    const patience = { ms: patienceMs, onLate };
    // A large write doesn't time out while it makes progress, but its client shouldn't wait for a slow member.
    const slow = bytes > MAX_BATCH_BYTES ? this.#ports.clock.setTimer(patienceMs, onLate) : undefined;
    const outcome = await this.#peers.sender.send(member, this.#messageOf(batch), withinMs, patience);
    slow?.cancel();
    onAnswer?.();
    const ack = ackOf(member, outcome);
    const lacking = new Set(ack === undefined ? writes.keys() : ack.lacking);
    if (outcome.kind === 'ok' && lacking.size > 0) onLate();
    for (let at = 0; at < writes.length; at++)
      writes[at]?.waiter?.settled(member, !lacking.has(at), ack && lossWarningIn(ack, at), ack?.witness);
    if (lacking.size === 0) return;
    const missed = writes.filter((_, at) => lacking.has(at));
    this.#listener.missed({ member, part: ack === undefined ? part : undefined, writes: missed });
  }

  #messageOf({ part, writes }: Batch): PutsMessage {
    const { composer } = this.#peers;
    const [first] = writes;
    if (part === undefined && writes.length === 1 && first !== undefined) {
      first.alone ??= composer.puts([first.message]);
      return first.alone;
    }
    return composer.puts(
      writes.map(({ message }) => message),
      part,
    );
  }
}

/** Returns the member's ACK, if any. Ignores a reply from a different node that has started at the same address. */
function ackOf(member: Member, outcome: SendOutcome): AckMessage | undefined {
  const reply = outcome.kind === 'ok' ? outcome.reply : undefined;
  return reply?.type === 'ACK' && reply.from === member.id ? reply : undefined;
}
