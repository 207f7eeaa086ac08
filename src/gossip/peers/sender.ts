import { type HostPort, sameHostPort } from '../../basics/address.js';
import { textBytes } from '../../basics/text.js';
import { backoffMs } from '../../ports/backoff.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { EventQueue } from '../../ports/event-queue.js';
import { type Counter, counters, countersBy, type Metrics, type Rng } from '../../ports/ports.js';
import type { SendOutcome } from '../../ports/transport.js';
import type { Message, NodeInfo } from '../../wire/message.js';
import { isGone, isUpstream, type Member } from './member.js';
import type { MemberTable } from './member-table.js';
import type { RoundTrips } from './round-trips.js';
import type { SilentPeers } from './silent-peers.js';
import { hasStalled, type Stalls } from './stalls.js';
import { isUpstreamTransient } from './upstream-transients.js';
import type { VolunteerFilter } from './volunteer-filter.js';

export type MessageCounters = Readonly<Record<Message['type'], Counter>>;

/** Creates one counter per message type. */
export function countMessages(metrics: Metrics, name: string, help: string): MessageCounters {
  return countersBy(metrics, {
    name,
    help,
    label: 'type',
    values: ['PUT', 'PUTS', 'ACK', 'PING', 'PONG', 'SYNC', 'LEAVE', 'NEWS', 'PINGREQ', 'PINGACK', 'CONSENT', 'MOVE'],
  });
}

/** Maximum number of messages waiting for a retry, per member. */
export const MAX_WAITING_MESSAGES = 1024;

interface SendBacklog {
  messages: number;
  bytes: number;
}

/**
 * Limits the messages waiting for a retry to each busy member. Otherwise a member that stays busy could exhaust this
 * node's memory. Only members with waiting messages have an entry.
 */
class RetryBudget {
  readonly #waiting = new Map<string, SendBacklog>();
  readonly #maxBytes: number;

  /** @param maxBytes maximum total size of the waiting writes, per member */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /**
   * Returns true if the message fits in the member's budget. The caller must then call `release` when the wait is over.
   */
  take(memberId: string, message: Message): boolean {
    const waiting = this.#waiting.get(memberId) ?? { messages: 0, bytes: 0 };
    const bytes = waiting.bytes + memoryOf(message);
    const fits = waiting.messages === 0 || (waiting.messages < MAX_WAITING_MESSAGES && bytes <= this.#maxBytes);
    if (fits) this.#waiting.set(memberId, { messages: waiting.messages + 1, bytes });
    return fits;
  }

  release(memberId: string, message: Message): void {
    const waiting = this.#waiting.get(memberId);
    if (waiting === undefined) return;
    if (waiting.messages === 1) this.#waiting.delete(memberId);
    else this.#waiting.set(memberId, { messages: waiting.messages - 1, bytes: waiting.bytes - memoryOf(message) });
  }
}

/** The size of the keys, message ids and values in a message. */
function memoryOf(message: Message): number {
  if (message.type === 'PUTS') return message.puts.reduce((sum, put) => sum + memoryOf(put), 0);
  return message.type === 'PUT' ? textBytes(message.key) + textBytes(message.messageId) + message.data.byteLength : 0;
}

/** The size of the values in a message. */
function sizeOf(message: Message): number {
  if (message.type === 'PUTS') return message.puts.reduce((sum, put) => sum + sizeOf(put), 0);
  return message.type === 'PUT' ? message.data.byteLength : 0;
}

/** The request timeout of wire v1, in milliseconds. */
export const SEND_TIMEOUT_MS = 5000;

const BUSY_BACKOFF = { baseMs: 100, capMs: 2000 } as const;
const RESET_BACKOFF_MS = 20;

/** The timeout for the first attempt, and a callback for when that attempt fails. */
export interface FirstAttemptTimeout {
  readonly ms: number;
  readonly onLate: () => void;
}

interface SenderParts {
  readonly members: MemberTable;
  readonly stalls: Stalls;
  readonly silent: SilentPeers;
  readonly roundTrips: RoundTrips;
  readonly filter: VolunteerFilter;
}

type Taken = Extract<SendOutcome, { readonly kind: 'ok' }>;

/**
 * Sends messages to members. Until the deadline, it retries with backoff if the peer is busy, and retries once on a new
 * connection after a reset. Retries are safe because receivers deduplicate by message id.
 */
export class Sender {
  /** Emits the replies found in HTTP responses. Listeners see a reply before the corresponding send resolves. */
  readonly replies: EventQueue<Message>;
  /** Set by the tree. Returns true if the member is attached to this node, and its socket has taken the message. */
  sendToChild: ((id: string, message: Message) => boolean) | undefined;
  readonly #ports: Omit<ClusterPorts, 'store'>;
  readonly #parts: SenderParts;
  readonly #sent: MessageCounters;
  readonly #retries: RetryBudget;
  readonly #counters;

  constructor(ports: Omit<ClusterPorts, 'store'>, parts: SenderParts) {
    this.#ports = ports;
    this.#parts = parts;
    this.#retries = new RetryBudget(budgetsOf(ports).peerQueue);
    this.replies = new EventQueue(ports.log, 'replies');
    this.#sent = countMessages(ports.metrics, 'repram_messages_sent_total', 'Gossip messages sent, by type.');
    this.#counters = counters(ports.metrics, {
      repram_sends_busy_total: 'Sends that a peer answered with 429 or 503.',
      repram_peer_queue_overflows_total: 'Messages dropped because the queue for the peer was full.',
      repram_sends_failed_total: 'Sends that failed to reach the peer.',
    });
  }

  /**
   * Retries until the member accepts the message, rejects it permanently, or `withinMs` has passed. Never rejects.
   *
   * @param patience a first attempt that exceeds this timeout counts as lost and is retried
   */
  send(
    member: Member,
    message: Message,
    withinMs: number = SEND_TIMEOUT_MS,
    patience?: FirstAttemptTimeout,
  ): Promise<SendOutcome> {
    // Only its parent can reach an upstream transient behind NAT.
    const isSent = isUpstreamTransient(member) && !member.reachable && this.sendToChild?.(member.id, message);
    return isSent ? Promise.resolve({ kind: 'ok' }) : this.#sendWithRetries(member, message, withinMs, patience);
  }

  async #sendWithRetries(
    member: Member,
    message: Message,
    withinMs: number,
    patience: FirstAttemptTimeout | undefined,
  ): Promise<SendOutcome> {
    const { clock, rng } = this.#ports;
    const deadlineMs = clock.monotonicMs() + withinMs;
    let first = patience && (await this.#sendFirst(member, message, patience));
    let remainingMs = deadlineMs - clock.monotonicMs();
    if (patience && first?.kind === 'timeout') {
      // This process was paused past the deadline. Don't retry, because the message's age field doesn't include the
      // pause.
      if (remainingMs <= 0) return this.#conclude(first);
      first = await this.#sendSecond(member, message, remainingMs, 2 * patience.ms);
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

  async #sendFirst(member: Member, message: Message, { ms, onLate }: FirstAttemptTimeout): Promise<SendOutcome> {
    const outcome = await this.once(member, message, ms);
    if (outcome.kind !== 'ok') onLate();
    return outcome;
  }

  /** This attempt may last until the deadline. That is too late to tell clients of a partition, so silence counts earlier. */
  async #sendSecond(member: Member, message: Message, timeoutMs: number, silentMs: number): Promise<SendOutcome> {
    const { clock } = this.#ports;
    const { silent } = this.#parts;
    const sentMs = clock.monotonicMs();
    const silence = clock.setTimer(silentMs, () => silent.record(member, { kind: 'timeout' }, sentMs, silentMs));
    const outcome = await this.once(member, message, timeoutMs);
    silence.cancel();
    return outcome;
  }

  /** Sends once. Never rejects. */
  async once(member: Member, message: Message, timeoutMs: number): Promise<SendOutcome> {
    const { address } = member;
    const { members, stalls, silent, roundTrips, filter } = this.#parts;
    this.#sent[message.type].inc();
    const sentMs = this.#ports.clock.monotonicMs();
    const sending = this.#ports.transport.send(address, message, timeoutMs, isUpstream(member));
    const outcome = filter.outcome(address, await sending);
    silent.record(member, outcome, sentMs, timeoutMs);
    if (message.type === 'PING') stalls.probed(member.id, this.#ports.clock.monotonicMs() - sentMs, timeoutMs);
    // Clock skew must not make a member look dead, so a `stale` response to a PING counts as a sign of life. Other
    // messages don't name their receiver, so the response could come from any process at that address.
    const isThere = outcome.kind === 'stale' && message.type === 'PING';
    if (isThere && member.address === address) members.answered(member.id);
    if (hasStalled(outcome)) stalls.timedOut(member, sizeOf(message));
    if (outcome.kind === 'rejected') this.#dialAnew(address);
    if (outcome.kind !== 'ok') return outcome;
    if (message.type === 'PING') roundTrips.record(member, sentMs);
    stalls.succeeded(member.id, sizeOf(message));
    const isForeign = outcome.reply?.type === 'PONG' && this.#isForeign(outcome.reply.nodeInfo);
    if (!isForeign && member.address === address && vouchesFor(member, message, outcome)) members.answered(member.id);
    // Emit the reply even if another process sent it, since the reply names its author. Node lists and batch ACKs
    // aren't emitted, only returned to the caller.
    if (outcome.reply !== undefined && message.type !== 'PUTS') this.replies.add(outcome.reply);
    return isForeign ? { kind: 'foreign' } : outcome;
  }

  #isForeign(author: NodeInfo | undefined): boolean {
    if (author === undefined) return false;
    return this.#parts.members.refusesAsTooOld(author, 'direct') || this.#parts.members.hasOtherIdentity(author);
  }

  /**
   * Closes the connection unless a live member uses it. The next request then resolves the host name again, in case the
   * name pointed to the wrong machine.
   */
  #dialAnew(address: HostPort): void {
    const isUsed = this.#parts.members.live().some((member) => sameHostPort(member.address, address));
    if (!isUsed) this.#ports.transport.forget(address);
  }

  #pauseBeforeRetry(outcome: SendOutcome, attempt: number, resets: number, rng: Rng): number | undefined {
    if (outcome.kind === 'reset') return resets === 0 ? RESET_BACKOFF_MS : undefined;
    if (outcome.kind !== 'busy') return undefined;
    this.#counters.repram_sends_busy_total.inc();
    return Math.max(backoffMs(rng, attempt, BUSY_BACKOFF), outcome.retryAfterMs ?? 0);
  }

  #conclude(outcome: SendOutcome): SendOutcome {
    if (outcome.kind !== 'ok') this.#counters.repram_sends_failed_total.inc();
    if (outcome.kind === 'overflow') this.#counters.repram_peer_queue_overflows_total.inc();
    return outcome;
  }
}

/**
 * Returns true if a 200 response came from the member itself rather than another process at its address. A reply
 * identifies its author, a node list starts with its author, and only the addressee accepts a PING. Any process would
 * accept other messages, such as a SYNC that requests no reply.
 */
function vouchesFor(member: Member, message: Message, { reply, nodes }: Taken): boolean {
  const author = reply?.from ?? nodes?.[0]?.id;
  return author === undefined ? message.type === 'PING' : author === member.id;
}
