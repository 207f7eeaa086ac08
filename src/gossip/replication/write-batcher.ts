import type { Member } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { Ports, Timer } from '../ports/ports.js';
import type { SendOutcome } from '../ports/transport.js';
import type { AckMessage, Part, PutMessage, PutsMessage } from '../wire/message.js';
import { type Remark, remarkIn } from './remarks.js';
import { askTimeoutMs } from './replica-client.js';

/**
 * - `now`: a client waits for the copy. It goes with all that the node does until it next waits for something.
 * - `soon`: the copy is one of those that the operator wants.
 * - `later`: it is a further one.
 */
export type Pace = 'now' | 'soon' | 'later';

/** Pause between two messages to a member that gets its copies soon, in milliseconds. */
const SOON_MS = 2;
/**
 * Pause between two messages to any other member, in milliseconds. A longer one saves nothing to speak of: the writes
 * gathered in it then keep their receiver busy at once, and clients wait.
 */
const LATER_MS = 150;
/** After a rest, so many messages go without a pause: who writes a few values can read them everywhere at once. */
const PROMPT_MESSAGES = 32;
/** Most bytes of writes in one message, unless a single write is longer: such a message travels with others. */
const MAX_BATCH_BYTES: number = 48 * 1024;
/** How long a member has to take a message, in milliseconds, before it is sent again. */
const PATIENCE_MS = 500;

/** Who waits for a write to be acknowledged. */
export interface Waiter {
  /** Whether more acknowledgements are wanted. */
  readonly isWaiting: boolean;
  /** The member has taken the write from this node, or has not. */
  settled(member: Member, isTaken: boolean, remark?: Remark): void;
}

/** A write on its way to others. */
export interface Write {
  readonly message: PutMessage;
  readonly waiter?: Waiter;
  /** Ids of the members that were asked for an acknowledgement. Bounded by the enclave. */
  asked?: string[];
  /** The message that brings this write alone. One for all members, as it may be long. */
  alone?: PutsMessage;
}

/** Writes that go to one member in one message. */
export interface Batch {
  readonly member: Member;
  /** What the member is to pass them on to. */
  readonly part: Part | undefined;
  readonly writes: readonly Write[];
}

interface Gathered extends Batch {
  readonly writes: Write[];
  bytes: number;
  /** Whether it goes out with the next ones that do. */
  isDue: boolean;
}

/** What goes to one member, for one part. */
interface Line {
  /** What goes out next. */
  gathered: Gathered | undefined;
  /** Whether a pause is under way. */
  isPausing: boolean;
}

/** Told of what goes wrong. */
export interface BatchListener {
  /** The member has not taken these writes at the first attempt. */
  late(batch: Batch): void;
  /** The member has not taken these writes. With a `part`, they have to reach that another way. */
  missed(batch: Batch): void;
}

/** Gathers writes for each member, and sends them as one message. */
export class WriteBatcher {
  readonly #ports: Pick<Ports, 'clock' | 'rng'>;
  readonly #peers: Peers;
  readonly #writeTimeoutMs: number;
  readonly #listener: BatchListener;
  /**
   * By member and part. Bounded by the members: once they change, lines that are not in use are dropped. A `Map` that is filled
   * and emptied with every message leaves tables behind, which keep their former entries alive until V8 collects the whole heap.
   */
  readonly #lines = new Map<string, Line>();
  /** Lines with a pause under way. */
  #pauses = 0;
  #prompt = PROMPT_MESSAGES;
  /** Full messages, which go out next. Bounded by the writes of one turn of the event loop. */
  #full: Gathered[] = [];
  /** Set while something is due. */
  #departure: Timer | undefined;

  constructor(ports: Pick<Ports, 'clock' | 'rng'>, peers: Peers, writeTimeoutMs: number, listener: BatchListener) {
    this.#ports = ports;
    this.#peers = peers;
    this.#writeTimeoutMs = writeTimeoutMs;
    this.#listener = listener;
    peers.members.subscribe(() => this.#dropUnused());
  }

  /** Sends writes to the member: soonest, or with those that come until the pause after the last message is over. */
  add(member: Member, part: Part | undefined, writes: readonly Write[], pace: Pace): void {
    const line = this.#lineOf(part === undefined ? member.id : `${member.id} ${part.from} ${part.until}`);
    for (const write of writes) this.#gather(line, member, part, write);
    if (pace === 'now') {
      this.#depart(line);
    } else if (!line.isPausing) {
      this.#depart(line);
      this.#pause(line, pace);
    } else if (this.#prompt > 0) {
      this.#prompt--;
      this.#depart(line);
    }
  }

  /** Sends at once what waits. */
  flush(): void {
    this.#sendFull();
    for (const line of this.#lines.values()) this.#sendNow(line);
  }

  #lineOf(name: string): Line {
    const known = this.#lines.get(name);
    if (known !== undefined) return known;
    const line: Line = { gathered: undefined, isPausing: false };
    this.#lines.set(name, line);
    return line;
  }

  #dropUnused(): void {
    for (const [name, { gathered, isPausing }] of this.#lines) {
      if (gathered === undefined && !isPausing) this.#lines.delete(name);
    }
  }

  #gather(line: Line, member: Member, part: Part | undefined, write: Write): void {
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

  #depart({ gathered }: Line): void {
    if (gathered !== undefined) gathered.isDue = true;
    this.#departSoon();
  }

  /** Has what is due go once the events at hand are dealt with: all messages to a member leave as one. */
  #departSoon(): void {
    this.#departure ??= this.#ports.clock.setTimer(0, () => {
      this.#departure = undefined;
      this.#sendFull();
      for (const line of this.#lines.values()) if (line.gathered?.isDue) this.#sendNow(line);
    });
  }

  /** Pauses differ, so that not all members get their messages at the same moment. */
  #pause(line: Line, pace: Pace): void {
    const { clock, rng } = this.#ports;
    const pauseMs = pace === 'soon' ? SOON_MS : LATER_MS;
    const end = (): void => {
      line.isPausing = false;
      this.#pauses--;
      if (line.gathered !== undefined) {
        this.#sendNow(line);
        this.#pause(line, pace);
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
    for (const batch of full) void this.#send(batch);
  }

  #sendNow(line: Line): void {
    const batch = line.gathered;
    line.gathered = undefined;
    if (batch !== undefined) void this.#send(batch);
  }

  async #send(batch: Gathered): Promise<void> {
    const { member, part, writes, bytes } = batch;
    const patienceMs = askTimeoutMs(PATIENCE_MS, bytes);
    const isAwaited = part === undefined && writes.some(({ waiter }) => waiter?.isWaiting);
    const withinMs = isAwaited ? Math.max(this.#writeTimeoutMs, patienceMs) : 2 * patienceMs;
    const onLate = (): void => this.#listener.late(batch);
    // A message that comes twice is known by its id.
    const patience = { ms: patienceMs, onLate };
    const outcome = await this.#peers.sender.send(member, this.#messageOf(batch), withinMs, patience);
    const ack = ackOf(member, outcome);
    const lacking = new Set(ack === undefined ? writes.keys() : ack.lacking);
    if (outcome.kind === 'ok' && lacking.size > 0) onLate();
    for (const [at, { waiter }] of writes.entries())
      waiter?.settled(member, !lacking.has(at), ack && remarkIn(ack, at));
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

/** Another process may have come up at the address of the member: its answer does not count. */
function ackOf(member: Member, outcome: SendOutcome): AckMessage | undefined {
  const reply = outcome.kind === 'ok' ? outcome.reply : undefined;
  return reply?.type === 'ACK' && reply.from === member.id ? reply : undefined;
}

/** About what a write takes in a message, in bytes. */
function sizeOf({ key, data, from }: PutMessage): number {
  return 320 + 2 * from.length + key.length + Math.ceil(data.byteLength / 3) * 4;
}
