import { Identity } from './belonging/identity.js';
import { Composer } from './composer.js';
import { EventQueue } from './event-queue.js';
import type { JoinGate } from './membership/kept-out.js';
import { isGone, type Member, speaksExtension } from './membership/member.js';
import { MemberTable } from './membership/member-table.js';
import type { TaskBook } from './membership/task-book.js';
import { wordToRemoved } from './membership/tombstones.js';
import type { UpdateSender } from './membership/update-sender.js';
import type { GossipPorts } from './ports/gossip-ports.js';
import { type Counter, type Metrics, type Rng, sample } from './ports/ports.js';
import type { SendOutcome } from './ports/transport.js';
import type { Self } from './self.js';
import { Serving } from './serving.js';
import { backoffMs } from './timers.js';
import type { Message, MoveAsk, Seat, Task, Tombstone } from './wire/message.js';

/** This node among its peers: who it is, which members it knows, and how it writes and sends messages to them. */
export class Peers {
  readonly self: Self;
  readonly identity: Identity;
  readonly serving: Serving;
  readonly members: MemberTable;
  readonly composer: Composer;
  readonly sender: Sender;

  constructor(ports: Omit<GossipPorts, 'store'>, self: Self, gate?: JoinGate) {
    this.self = self;
    this.identity = new Identity(ports.log, self);
    this.serving = new Serving(ports.log);
    this.members = new MemberTable(ports, self, gate, this.identity);
    this.composer = new Composer(ports.clock, self);
    this.sender = new Sender(ports, this.members);
  }
}

export type MessageCounters = Readonly<Record<Message['type'], Counter>>;

/** One series for each type of message. */
export function countMessages(metrics: Metrics, name: string, help: string): MessageCounters {
  const counter = (type: Message['type']) => metrics.counter(name, help, { type });
  return {
    PUT: counter('PUT'),
    PUTS: counter('PUTS'),
    ACK: counter('ACK'),
    PING: counter('PING'),
    PONG: counter('PONG'),
    SYNC: counter('SYNC'),
    LEAVE: counter('LEAVE'),
    NEWS: counter('NEWS'),
    PINGREQ: counter('PINGREQ'),
    PINGACK: counter('PINGACK'),
    CONSENT: counter('CONSENT'),
    MOVE: counter('MOVE'),
  };
}

/** Most messages that wait to be sent to one member again. */
export const MAX_WAITING_MESSAGES = 1024;

/** Most bytes of values in them: a few of the largest. */
const MAX_WAITING_BYTES: number = 64 * 1024 * 1024;

interface Waiting {
  messages: number;
  bytes: number;
}

/**
 * Bounds what waits for busy members: a member that asks all to slow down must not make its peers hoard messages. Has
 * an entry only for members that something waits for.
 */
class RetryBudget {
  readonly #waiting = new Map<string, Waiting>();

  /** Whether the message may wait for the member. If so, call `release` afterwards. */
  take(memberId: string, message: Message): boolean {
    const waiting = this.#waiting.get(memberId) ?? { messages: 0, bytes: 0 };
    const bytes = waiting.bytes + sizeOf(message);
    const fits = waiting.messages === 0 || (waiting.messages < MAX_WAITING_MESSAGES && bytes <= MAX_WAITING_BYTES);
    if (fits) this.#waiting.set(memberId, { messages: waiting.messages + 1, bytes });
    return fits;
  }

  release(memberId: string, message: Message): void {
    const waiting = this.#waiting.get(memberId);
    if (waiting === undefined) return;
    if (waiting.messages === 1) this.#waiting.delete(memberId);
    else this.#waiting.set(memberId, { messages: waiting.messages - 1, bytes: waiting.bytes - sizeOf(message) });
  }
}

function sizeOf(message: Message): number {
  if (message.type === 'PUTS') return message.puts.reduce((sum, put) => sum + sizeOf(put), 0);
  return message.type === 'PUT' ? message.data.byteLength : 0;
}

/** A sender gives a request this long (wire v1), in milliseconds. */
export const SEND_TIMEOUT_MS = 5000;

const BUSY_BACKOFF = { baseMs: 100, capMs: 2000 } as const;
const RESET_BACKOFF_MS = 20;

/** How long a first attempt may take, and who is told that it has failed. */
export interface Patience {
  readonly ms: number;
  readonly onLate: () => void;
}

type Taken = Extract<SendOutcome, { readonly kind: 'ok' }>;

/**
 * Sends messages to members. A busy peer is sent the message again with backoff, and one whose connection broke once
 * more over a new one, both within the deadline. Repetitions are safe: gossip is idempotent by message id.
 */
export class Sender {
  /**
   * Replies that came in the answers to messages. Listeners hear of one before the caller has the outcome of its
   * send.
   */
  readonly replies: EventQueue<Message>;
  readonly #ports: Omit<GossipPorts, 'store'>;
  readonly #members: MemberTable;
  readonly #sent: MessageCounters;
  readonly #retries = new RetryBudget();
  readonly #busy: Counter;
  readonly #failed: Counter;
  readonly #overflows: Counter;

  constructor(ports: Omit<GossipPorts, 'store'>, members: MemberTable) {
    this.#ports = ports;
    this.replies = new EventQueue(ports.log, 'replies');
    this.#sent = countMessages(ports.metrics, 'repram_messages_sent_total', 'Gossip messages sent, by type.');
    this.#members = members;
    this.#busy = ports.metrics.counter('repram_sends_busy_total', 'Sends that a peer answered with 429 or 503.');
    this.#overflows = ports.metrics.counter(
      'repram_peer_queue_overflows_total',
      'Messages not sent, because too much waits for the peer.',
    );
    this.#failed = ports.metrics.counter('repram_sends_failed_total', 'Sends that ended without reaching the peer.');
  }

  /**
   * Sends until the member takes it, refuses it for good, or `withinMs` is over. Never rejects.
   *
   * @param patience a first attempt that takes longer counts as lost, and is repeated
   */
  async send(
    member: Member,
    message: Message,
    withinMs: number = SEND_TIMEOUT_MS,
    patience?: Patience,
  ): Promise<SendOutcome> {
    const { clock, rng } = this.#ports;
    const deadlineMs = clock.monotonicMs() + withinMs;
    let first = patience && (await this.#sendFirst(member, message, patience));
    let remainingMs = deadlineMs - clock.monotonicMs();
    if (first?.kind === 'timeout') {
      // This process stood still: what the message says of the age of its data may be long past.
      if (remainingMs <= 0) return this.#conclude(first);
      first = undefined;
    }
    let resets = 0;
    for (let attempt = 0; ; attempt++) {
      const outcome = first ?? (await this.once(member, message, remainingMs));
      first = undefined;
      const pauseMs = this.#pauseBeforeRetry(outcome, attempt, resets, rng);
      remainingMs = deadlineMs - clock.monotonicMs() - (pauseMs ?? 0);
      if (pauseMs === undefined || remainingMs <= 0 || isGone(member)) return this.#conclude(outcome);
      if (!this.#retries.take(member.id, message)) return this.#conclude({ kind: 'overflow' });
      if (outcome.kind === 'reset') resets++;
      await clock.sleep(pauseMs);
      this.#retries.release(member.id, message);
    }
  }

  async #sendFirst(member: Member, message: Message, { ms, onLate }: Patience): Promise<SendOutcome> {
    const outcome = await this.once(member, message, ms);
    if (outcome.kind !== 'ok') onLate();
    return outcome;
  }

  /** Sends once. Never rejects. */
  async once(member: Member, message: Message, timeoutMs: number): Promise<SendOutcome> {
    const { address } = member;
    this.#sent[message.type].inc();
    const outcome = await this.#ports.transport.send(address, message, timeoutMs);
    // Clocks that differ do not make a member dead. Only for a PING does `stale` name the member: another process at
    // its address refuses all other messages likewise.
    const isThere = outcome.kind === 'stale' && message.type === 'PING';
    if (isThere && member.address === address) this.#members.answered(member.id);
    if (outcome.kind !== 'ok') return outcome;
    const author = outcome.reply?.type === 'PONG' ? outcome.reply.nodeInfo : undefined;
    const isForeign = author !== undefined && this.#members.hasOtherIdentity(author);
    if (!isForeign && member.address === address && vouchesFor(member, message, outcome))
      this.#members.answered(member.id);
    // A reply names its author, wherever it comes from. A list of nodes is for the caller, and so is the ACK of several
    // writes.
    if (outcome.reply !== undefined && message.type !== 'PUTS') this.replies.add(outcome.reply);
    return isForeign ? { kind: 'foreign' } : outcome;
  }

  #pauseBeforeRetry(outcome: SendOutcome, attempt: number, resets: number, rng: Rng): number | undefined {
    if (outcome.kind === 'reset') return resets === 0 ? RESET_BACKOFF_MS : undefined;
    if (outcome.kind !== 'busy') return undefined;
    this.#busy.inc();
    return Math.max(backoffMs(rng, attempt, BUSY_BACKOFF), outcome.retryAfterMs ?? 0);
  }

  #conclude(outcome: SendOutcome): SendOutcome {
    if (outcome.kind !== 'ok') this.#failed.inc();
    if (outcome.kind === 'overflow') this.#overflows.inc();
    return outcome;
  }
}

/**
 * Whether a 200 shows that the member itself is there, and not another process at its address. A reply names its
 * author, a list of nodes begins with it, and a PING is meant for one node. Other messages, such as a SYNC without a
 * reply, are taken by any process there.
 */
function vouchesFor(member: Member, message: Message, { reply, nodes }: Taken): boolean {
  const author = reply?.from ?? nodes?.[0]?.id;
  return author === undefined ? message.type === 'PING' : author === member.id;
}

/** How long a member has to take a notice, in milliseconds. */
const NOTICE_TIMEOUT_MS = 1000;
/** How many members are told of a new task before anybody is answered. */
const TOLD_AT_ONCE = 3;

/** Who has taken a notice. */
export interface Reach {
  readonly taken: number;
  /** Ids of the members that have not. */
  readonly lacking: readonly string[];
}

/** Tells and asks members what should not be left to hearsay. Older nodes understand none of it, and are told nothing. */
export class Notices {
  readonly #rng: Rng;
  readonly #peers: Peers;
  readonly #members: MemberTable;
  readonly #tasks: TaskBook;
  readonly #updates: UpdateSender;

  constructor(rng: Rng, peers: Peers, tasks: TaskBook, updates: UpdateSender) {
    this.#rng = rng;
    this.#peers = peers;
    this.#members = peers.members;
    this.#tasks = tasks;
    this.#updates = updates;
  }

  /** Sends a message to each live member itself. */
  async toAll(message: Message): Promise<Reach> {
    const members = this.#members.live().filter(speaksExtension);
    const told = members.map(async (member) => {
      const { kind } = await this.#peers.sender.once(member, message, NOTICE_TIMEOUT_MS);
      return kind === 'ok' ? [] : [member.id];
    });
    const lacking = (await Promise.all(told)).flat();
    return { taken: members.length - lacking.length, lacking };
  }

  /** Tells each live member itself of a removal, besides what they tell each other. */
  announce(tombstone: Tombstone): Promise<Reach> {
    return this.toAll(this.#peers.composer.updates([{ kind: 'removed', tombstone }]));
  }

  /** Resolves once another member knows of the task, or none can be told: it is not lost with this node then. */
  async share(task: Task): Promise<void> {
    const { composer, sender } = this.#peers;
    const members = this.#members.live().filter((member) => member.state === 'alive' && speaksExtension(member));
    const message = composer.updates([{ kind: 'task', task }]);
    const told = sample(this.#rng, members, TOLD_AT_ONCE).map(async (member) => {
      const { kind } = await sender.once(member, message, NOTICE_TIMEOUT_MS);
      if (kind !== 'ok') throw new Error(kind);
    });
    await Promise.any(told).catch(() => undefined);
  }

  /** Notes how a task stands, and has all members hear of it. */
  tell(task: Task): void {
    if (this.#tasks.set(task)) this.#updates.tell({ kind: 'task', task });
  }

  /** The node that was asked to remove a member tells the member. Whether it is up to this node, and done. */
  async tellRemoved(member: Member): Promise<boolean> {
    const { self, composer, sender } = this.#peers;
    const tombstone = this.#members.tombstones.get(member.id);
    if (!speaksExtension(member) || tombstone?.by !== self.id) return false;
    await sender.once(member, composer.updates(wordToRemoved(this.#members, tombstone)), NOTICE_TIMEOUT_MS);
    return true;
  }

  /** Asks a manager for its word. */
  async askConsent(manager: Member, { group, place }: Pick<Seat, 'group' | 'place'>): Promise<boolean> {
    const { composer, sender } = this.#peers;
    const { kind } = await sender.once(manager, composer.consent(group, place), NOTICE_TIMEOUT_MS);
    return kind === 'ok';
  }

  /** Asks a node for its part in a move. */
  async askMove(node: Member, ask: MoveAsk, move: string, source: string): Promise<SendOutcome> {
    const { composer, sender } = this.#peers;
    return sender.once(node, composer.move(ask, move, source), NOTICE_TIMEOUT_MS);
  }
}
