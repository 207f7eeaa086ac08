import { type Entry, NO_BYTES } from '../../basics/entry.js';
import { compareVersions } from '../../basics/version.js';
import { counters, countersBy } from '../../ports/ports.js';
import { Turns } from '../../ports/timers.js';
import type { ListedKey } from '../../ports/uplink.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import type { ConditionalChange } from '../../wire/conditional-change.js';
import { holdsLongByDefault } from '../../wire/protocol.js';
import { decodeReplicaRequest, encodeReplicaAnswer } from '../../wire/replica-codec.js';
import type { QuestionOf, ReplicaReply, ReplicaRequest } from '../../wire/requests.js';
import {
  ANSWER_STATUSES,
  type AnswerStatus,
  type AskFrame,
  type Frame,
  type KeyRead,
  MAX_QUESTIONS,
  type ReadResult,
} from '../frame.js';
import { childAge } from './child-admission.js';
import { type ChildSocket, MAX_QUEUED_BYTES } from './child-socket.js';
import type { ParentParts } from './cluster-for-parent.js';
import { ReadResults } from './read-results.js';

/** Maximum bytes of all children's requests that wait for their turn. Further requests are answered at once. */
export const MAX_WAITING_QUESTION_BYTES: number = 4 * 1024 * 1024;

/** A read waits while more than this is buffered for the child. Otherwise a few large values would get it dropped. */
const BUSY_BYTES = 2 * 1024 * 1024;
/** Values up to this size never wait. All of a child's requests together add at most 1 MiB of them. */
const SMALL_VALUE_BYTES = 16 * 1024;
/** A read that still waits after this long gets `overloaded`, before the child's default timeout. */
const MAX_READ_DELAY_MS = 4000;
const DRAIN_CHECK_MS = 10;

interface QuestionAnswer {
  readonly status: AnswerStatus;
  readonly body: Uint8Array;
}

type OnRead = (read: KeyRead, outcome: ReadOutcome) => void;

const REFUSED: QuestionAnswer = { status: 'refused', body: NO_BYTES };
const OVERLOADED: QuestionAnswer = { status: 'overloaded', body: NO_BYTES };

/**
 * Handles children's requests: replica queries, quorum reads, conditional writes, counters and queues. Every request
 * gets exactly one response.
 */
export class QuestionHandler {
  readonly #parts: ParentParts;
  readonly #turns: Turns;
  /** Each child's last delayed read. They run in order, and count as requests in flight. */
  readonly #delayedReads = new WeakMap<ChildSocket, Promise<void>>();
  readonly #results = new WeakMap<ChildSocket, ReadResults>();
  readonly #answered;
  readonly #counters;
  #waitingBytes = 0;

  constructor(parts: ParentParts) {
    this.#parts = parts;
    this.#turns = new Turns(parts);
    this.#answered = countersBy(parts.metrics, {
      name: 'repram_tree_questions_total',
      help: 'Requests from attached nodes, by response status.',
      label: 'status',
      values: ANSWER_STATUSES,
    });
    this.#counters = counters(parts.metrics, {
      repram_tree_questions_excessive_total: 'Requests rejected because an attached node had too many in flight.',
    });
  }

  receive(child: ChildSocket, ask: AskFrame): void {
    const asked = this.#admits(child) ? this.#requestIn(child, ask) : undefined;
    const request = asked && this.#parts.cluster.volunteers.ofAttached(asked, child.clientAddress);
    if (request === undefined) return this.#reply(child, ask.id, REFUSED);
    // A repeated call must get a later version than its earlier attempts, whose deadlines are on the child's clock.
    if (request.op === 'change' || request.op === 'job')
      this.#parts.clock.follow({ ms: request.clusterMs, logical: 0 });
    if (ask.kind === 'replica') this.#answerInTurn(child, ask.id, request, ask.body.byteLength);
    else if (request.op === 'read' && request.lineage) void this.#lineage(child, ask.id, request.key);
    else if (request.op === 'read') void this.#readAlone(child, ask.id, request.key);
    else if (request.op === 'keys') void this.#keys(child, ask.id, request);
    else if (request.op === 'change') void this.#change(child, ask.id, request);
    else if (request.op === 'job') void this.#job(child, ask.id, request);
    else this.#reply(child, ask.id, REFUSED);
  }

  receiveReads(child: ChildSocket, reads: readonly KeyRead[]): void {
    const results = this.#results.get(child) ?? new ReadResults((ended) => this.#sendResults(child, ended));
    this.#results.set(child, results);
    const respond: OnRead = (read, outcome) => results.add(resultOf(read, outcome));
    for (const read of reads) {
      if (this.#admits(child)) void this.#read(child, read, respond);
      else results.add({ id: read.id, status: 'refused' });
    }
  }

  /** Upstream nodes never send requests. */
  #admits(child: ChildSocket): boolean {
    if (child.questionsUnderWay < MAX_QUESTIONS) return child.isOurs && child.enclave === this.#parts.self.enclave;
    this.#counters.repram_tree_questions_excessive_total.inc();
    return false;
  }

  /** A child may only send requests under its own id and for its own enclave. */
  #requestIn(child: ChildSocket, { body }: AskFrame): ReplicaRequest | undefined {
    const result = decodeReplicaRequest(body, this.#parts.clock);
    if (!result.ok) return undefined;
    const { request } = result;
    const isItsOwn = request.from === child.id && request.enclave === child.enclave;
    return isItsOwn && this.#isRecent(request, body, child.arrivingMs) ? request : undefined;
  }

  /**
   * Rejects a request that carries entries if its timestamp is too old. The child's cluster clock may be behind, which
   * would make the entries expire too early. Other requests are allowed, because their responses correct the child's
   * clock.
   */
  #isRecent({ op, from, clusterMs }: ReplicaRequest, body: Uint8Array, arrivingMs: number): boolean {
    return op !== 'give' || childAge(this.#parts).admitsData(from, clusterMs, body.byteLength, arrivingMs);
  }

  /** A response can take several milliseconds to compute, so each gets its own turn of the event loop. */
  #answerInTurn(child: ChildSocket, id: number, request: ReplicaRequest, bytes: number): void {
    if (this.#waitingBytes + bytes > MAX_WAITING_QUESTION_BYTES) return this.#answer(child, id, request);
    child.questionsUnderWay++;
    this.#waitingBytes += bytes;
    this.#turns.take(() => {
      child.questionsUnderWay--;
      this.#waitingBytes -= bytes;
      this.#answer(child, id, request);
    });
  }

  #answer(child: ChildSocket, id: number, request: ReplicaRequest): void {
    const receipt = this.#parts.cluster.replica.receiveOfAttached(request);
    if (receipt.kind !== 'ok') return this.#reply(child, id, REFUSED);
    const body = encodeReplicaAnswer(receipt.answer);
    // An overfull send buffer would get the child dropped. Its next repair session asks again.
    const fits = child.bytesQueued + body.byteLength <= MAX_QUEUED_BYTES;
    this.#reply(child, id, fits ? { status: 'ok', body } : OVERLOADED);
  }

  async #read(child: ChildSocket, read: KeyRead, respond: OnRead): Promise<void> {
    const untilMs = this.#parts.clock.monotonicMs() + MAX_READ_DELAY_MS;
    child.questionsUnderWay++;
    if (!(await this.#tryRead(child, read, respond))) {
      const earlier = this.#delayedReads.get(child) ?? Promise.resolve();
      const answered = earlier.then(() => this.#readWhenDrained(child, read, respond, untilMs));
      this.#delayedReads.set(child, answered);
      await answered;
    }
    child.questionsUnderWay--;
  }

  /** Reads the key again, so that no value has to stay in memory during the wait. */
  async #readWhenDrained(child: ChildSocket, read: KeyRead, respond: OnRead, untilMs: number): Promise<void> {
    while (child.state !== 'closed' && this.#parts.clock.monotonicMs() < untilMs) {
      if (child.bytesQueued <= BUSY_BYTES && (await this.#tryRead(child, read, respond))) return;
      await this.#parts.clock.sleep(DRAIN_CHECK_MS);
    }
    respond(read, { kind: 'overloaded' });
  }

  /** Returns false, without responding, if the value has to wait for the child's send buffer. */
  async #tryRead(child: ChildSocket, read: KeyRead, respond: OnRead): Promise<boolean> {
    const outcome = await this.#parts.cluster.calls.read(read.key);
    const bytes = outcome.kind === 'found' ? bytesFor(read, outcome.entry) : undefined;
    if (bytes !== undefined && bytes.byteLength > SMALL_VALUE_BYTES && child.bytesQueued > BUSY_BYTES) return false;
    respond(read, outcome);
    return true;
  }

  /** Responds with an `answer` frame, which always has the value. */
  #readAlone(child: ChildSocket, id: number, key: string): Promise<void> {
    return this.#read(child, { id, key }, (_, outcome) => this.#reply(child, id, this.#readAnswer(outcome)));
  }

  #readAnswer(outcome: ReadOutcome): QuestionAnswer {
    if (outcome.kind === 'unreached' || outcome.kind === 'overloaded') return { status: outcome.kind, body: NO_BYTES };
    const reply: ReplicaReply<'read'> =
      outcome.kind === 'found'
        ? { op: 'read', entry: outcome.entry }
        : { op: 'read', ...(outcome.version && { version: outcome.version }) };
    return {
      status: 'ok',
      body: this.#encoded<'read'>({ ...reply, purges: this.#parts.cluster.applier.purges.stamp }),
    };
  }

  async #keys(child: ChildSocket, id: number, question: QuestionOf<'keys'>): Promise<void> {
    const { calls } = this.#parts.cluster;
    const { prefix, cursor, limit, isCurrent, onlyLocks } = question;
    const query = { prefix, limit, ...(cursor !== undefined && { cursor }), ...(onlyLocks && { onlyLocks }) };
    child.questionsUnderWay++;
    const page = await (isCurrent ? calls.list(query) : calls.lookups.keys(query));
    child.questionsUnderWay--;
    if (page.kind !== 'listed') return this.#reply(child, id, { status: 'unreached', body: NO_BYTES });
    const listed = 'items' in page ? columnsOf(page.items) : { keys: page.keys };
    const reply = { op: 'keys', ...listed, ...(page.nextCursor && { cursor: page.nextCursor }) } as const;
    this.#reply(child, id, { status: 'ok', body: this.#encoded<'keys'>(reply) });
  }

  async #lineage(child: ChildSocket, id: number, key: string): Promise<void> {
    child.questionsUnderWay++;
    const lineage = await this.#parts.cluster.calls.backend.lineage(key);
    child.questionsUnderWay--;
    this.#reply(child, id, { status: 'ok', body: this.#encoded<'read'>({ op: 'read', ...(lineage && { lineage }) }) });
  }

  async #change(child: ChildSocket, id: number, change: ConditionalChange): Promise<void> {
    child.questionsUnderWay++;
    const { calls, volunteers } = this.#parts.cluster;
    const fits =
      change.value === undefined || volunteers.hasRoomFor(child.clientAddress, change.key, change.value.bytes);
    const admitsDeletion = (): boolean => volunteers.hasRoomFor(child.clientAddress, change.key, NO_BYTES);
    const isLongHeld = change.condition.isLongHeld || holdsLongByDefault(child.protocol);
    const asked = isLongHeld ? { ...change, condition: { ...change.condition, isLongHeld } } : change;
    const outcome = fits ? await calls.change(asked, admitsDeletion) : ({ kind: 'full' } as const);
    child.questionsUnderWay--;
    this.#reply(child, id, { status: 'ok', body: this.#encoded<'change'>({ op: 'change', outcome }) });
  }

  async #job(child: ChildSocket, id: number, request: ReplicaRequest<'job'>): Promise<void> {
    child.questionsUnderWay++;
    const reply = await this.#parts.cluster.replica.onJob?.(request, { isAttached: true, protocol: child.protocol });
    child.questionsUnderWay--;
    this.#reply(child, id, reply ? { status: 'ok', body: this.#encoded<'job'>(reply) } : REFUSED);
  }

  #encoded<Op extends 'read' | 'keys' | 'change' | 'job'>(reply: ReplicaReply<Op>): Uint8Array {
    const { id: from, instance } = this.#parts.self;
    return encodeReplicaAnswer<Op>({ ...reply, from, instance, ...this.#parts.clock.sent() });
  }

  #reply(child: ChildSocket, id: number, { status, body }: QuestionAnswer): void {
    this.#answered[status].inc();
    this.#send(child, { type: 'answer', id, status, body });
  }

  #sendResults(child: ChildSocket, results: readonly ReadResult[]): void {
    for (const { status } of results) this.#answered[status].inc();
    this.#send(child, {
      type: 'results',
      ...this.#parts.clock.sent(),
      purges: this.#parts.cluster.applier.purges.stamp,
      results,
    });
  }

  #send(child: ChildSocket, frame: Frame): void {
    child.send(frame);
    // Scanning all children costs more than the response itself. Skip the scan if this child is keeping up.
    if (child.bytesQueued > 0) this.#parts.children.dropSlowest();
  }
}

/** Returns `undefined` if the child has the bytes already. */
function bytesFor({ held }: KeyRead, { version, bytes }: Entry): Uint8Array | undefined {
  return held !== undefined && compareVersions(held, version) === 0 ? undefined : bytes;
}

function resultOf(read: KeyRead, outcome: ReadOutcome): ReadResult {
  const { id } = read;
  if (outcome.kind === 'absent') return { id, status: 'ok', version: outcome.version };
  if (outcome.kind !== 'found') return { id, status: outcome.kind };
  const { version, ttlSeconds, expiresAtMs, keptUntilMs } = outcome.entry;
  const value = { ttlSeconds, expiresAtMs, keptUntilMs, bytes: bytesFor(read, outcome.entry) };
  return { id, status: 'ok', version, value };
}

/** Sends the versions only if all are known. */
function columnsOf(items: readonly ListedKey[]): Pick<ReplicaReply<'keys'>, 'keys' | 'versions'> {
  const versions = items.flatMap(({ version }) => version ?? []);
  return { keys: items.map(({ key }) => key), ...(versions.length === items.length && { versions }) };
}
