import { versionOf } from '../../gossip/basics/version.js';
import type { Gossip } from '../../gossip/gossip.js';
import type { Composer } from '../../gossip/peers/composer.js';
import type { Self } from '../../gossip/peers/self.js';
import {
  type Clock,
  type Counter,
  counters,
  countersBy,
  type Metrics,
  type Ports,
  type Timer,
} from '../../gossip/ports/ports.js';
import { Dedup } from '../../gossip/replication/writes/dedup.js';
import { latestInPuts } from '../../gossip/wire/latest-time.js';
import type { AckMessage, PutMessage } from '../../gossip/wire/message.js';
import { withRemark } from '../../gossip/wire/remarks.js';
import { costOf, MAX_QUEUED_UP_BYTES, type PutFrame } from '../frame.js';
import type { FrameAge, TreePorts } from '../ports.js';
import { childAge, isAliveMember } from './child-admission.js';
import type { ChildSocket } from './child-socket.js';
import type { Children } from './children.js';
import type { ClusterView } from './cluster-view.js';

/**
 * - `held`: this node has stored the write, or has a newer version of the key.
 * - `passed`: the write was forwarded but not stored, because it belongs to another enclave or the store is full.
 * - `dropped`: the write has expired, is too old or too new to accept, or exceeds the room that the child may use.
 * - `misplaced`: the write was dropped because its enclave differs from the child's.
 */
type ChildWriteResult = 'held' | 'passed' | 'dropped' | 'misplaced';

/** Forwards children's writes to the cluster, and the cluster's writes to the children. */
export class ChildWrites {
  readonly #self: Self;
  readonly #age: FrameAge;
  readonly #gossip: Gossip;
  readonly #children: Children;
  readonly #view: ClusterView;
  readonly #composer: Composer;
  /**
   * Prevents duplicates. A child that reconnects resends its unacknowledged writes, which its siblings may already
   * have.
   */
  readonly #sent: Dedup;
  readonly #rounds: WriteRounds;
  readonly #outcomes: Readonly<Record<ChildWriteResult, Counter>>;

  constructor(
    ports: Pick<TreePorts, 'clock' | 'metrics' | 'age'>,
    self: Self,
    gossip: Gossip,
    children: Children,
    view: ClusterView,
    composer: Composer,
  ) {
    this.#self = self;
    this.#age = ports.age;
    this.#gossip = gossip;
    this.#children = children;
    this.#view = view;
    this.#composer = composer;
    this.#sent = new Dedup(ports, 'repram_tree_sent_down', 'Ids of writes sent down to attached nodes');
    this.#rounds = new WriteRounds(ports, gossip, children);
    this.#outcomes = outcomeCounters(ports.metrics);
  }

  /** Handles a write from a child. */
  receive(child: ChildSocket, put: PutMessage): void {
    this.#outcomes[this.#proxy(child, put)].inc();
  }

  /**
   * Queues a write for the children in its enclave, unless it was sent before. Skips children that already have it: the
   * sender (`origin`), the author if it wrote through another parent, and children that are also members. Children that
   * were asked to leave still get the write, because they have no other source until they find a new parent.
   */
  sendDown(put: PutMessage, origin?: string): void {
    if (this.#children.size === 0 || !this.#sent.add(put.messageId)) return;
    const { enclave = this.#self.enclave } = put;
    const holders = [origin, versionOf(put).version.origin];
    this.#rounds.add({ frame: { type: 'put', message: withoutReply(put) }, enclave, holders });
  }

  stop(): void {
    this.#rounds.stop();
  }

  /**
   * Forwards the write with this node as the sender, keeping the child's message id. All nodes must see the same
   * sender. For a message id in an older node's format, the sender is used to derive the value's version.
   */
  #proxy(child: ChildSocket, put: PutMessage): ChildWriteResult {
    const { id, enclave } = child;
    if (put.enclave !== undefined && put.enclave !== enclave) return 'misplaced';
    const bytes = MAX_QUEUED_UP_BYTES + put.data.byteLength;
    if (
      put.sentMs !== undefined &&
      !childAge(this.#age, this.#gossip).admitsData(id, put.sentMs, bytes, child.arrivingMs)
    ) {
      // The pong carries the cluster time, so the child can correct its clock before it resends the write.
      child.send({ type: 'pong', message: this.#composer.pong(id) });
      return 'dropped';
    }
    if (!this.#isAllowed(child, put)) return 'dropped';
    const proxied = { ...put, from: this.#self.id, enclave };
    const outcome = this.#gossip.proxyWriter.write(proxied, enclave, (ack) => this.#acknowledge(id, ack));
    if (outcome === 'dropped') return outcome;
    this.sendDown(proxied, id);
    if (outcome === 'passed') return outcome;
    // A non-voting volunteer's copy doesn't count.
    if (!this.#gossip.members.isNonVoting)
      this.#acknowledge(id, withRemark(this.#composer.ack(proxied), this.#gossip.receiver.remarkOn(proxied)));
    return 'held';
  }

  /** This node forwards the write under its own name, so nobody else can check it. */
  #isAllowed({ enclave, clientAddress, info }: ChildSocket, put: PutMessage): boolean {
    const { members, filter, volunteers } = this.#gossip;
    if (members.roots.isOpen && !filter.admitsTime(latestInPuts([put]))) return false;
    if (enclave !== this.#self.enclave) return true;
    return volunteers.mayForward(put, info.id, true) && volunteers.takesPut(clientAddress, put, info.id);
  }

  /** The child may have reconnected since the write. If it is detached, it will resend the write when it reattaches. */
  #acknowledge(id: string, ack: AckMessage): void {
    const child = this.#children.get(id);
    if (child === undefined) return;
    this.#view.updateReplicas(child);
    child.send({ type: 'ack', message: { ...ack, to: id } });
  }
}

/** Clears `wantsReply`, because on a WebSocket the ACK is always a separate frame. */
function withoutReply(put: PutMessage): PutMessage {
  const { wantsReply: _, ...message } = put;
  return message;
}

function outcomeCounters(metrics: Metrics): Readonly<Record<ChildWriteResult, Counter>> {
  return countersBy(metrics, {
    name: 'repram_tree_child_writes_total',
    help: 'Writes received from attached nodes, by outcome.',
    label: 'outcome',
    values: ['held', 'passed', 'dropped', 'misplaced'],
  });
}

/** Sending runs for `TURN_MS`, then yields to other work for at least `PAUSE_MS`. */
const TURN_MS = 1;
const PAUSE_MS = 1;

/**
 * If the queue exceeds either limit, it is sent without yielding. This backpressure stops clients from writing faster
 * than the writes can be sent.
 */
export const MAX_WAITING_WRITES = 64;
export const MAX_WAITING_BYTES: number = 16 * 1024 * 1024;

/** A write to send to the children of an enclave. */
interface WriteDown {
  readonly frame: PutFrame;
  readonly enclave: string;
  /** The nodes that already have the write. */
  readonly holders: readonly (string | undefined)[];
}

/**
 * Sends writes to the children in rounds. Each round sends every child one batch with the writes queued since the
 * previous round. A batch costs little more than a single write, so the cost per write falls as the load rises.
 */
class WriteRounds {
  readonly #clock: Clock;
  readonly #gossip: Gossip;
  readonly #children: Children;
  readonly #counters;
  /**
   * The writes for the next batch. The queue can exceed its limits, but only by the writes that arrive in one turn of
   * the event loop.
   */
  #waiting: WriteDown[] = [];
  #waitingBytes = 0;
  #sending: Iterator<void> | undefined;
  #timer: Timer | undefined;

  constructor({ clock, metrics }: Pick<Ports, 'clock' | 'metrics'>, gossip: Gossip, children: Children) {
    this.#clock = clock;
    this.#gossip = gossip;
    this.#children = children;
    this.#counters = counters(metrics, {
      repram_tree_writes_down_total: 'Copies of writes sent to attached nodes.',
    });
  }

  add(write: WriteDown): void {
    this.#waiting.push(write);
    this.#waitingBytes += costOf(write.frame.message);
    this.#timer ??= this.#clock.setTimer(PAUSE_MS, this.#takeTurn);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#waiting = [];
    this.#sending = undefined;
  }

  readonly #takeTurn = (): void => {
    const isTooMuch = this.#waiting.length > MAX_WAITING_WRITES || this.#waitingBytes > MAX_WAITING_BYTES;
    const endMs = isTooMuch ? Number.POSITIVE_INFINITY : this.#clock.monotonicMs() + TURN_MS;
    this.#sending ??= this.#rounds();
    let isDone = this.#sending.next().done;
    while (!isDone && this.#clock.monotonicMs() < endMs) isDone = this.#sending.next().done;
    if (isDone) this.#sending = undefined;
    this.#timer = isDone ? undefined : this.#clock.setTimer(PAUSE_MS, this.#takeTurn);
  };

  /** Runs rounds until the queue is empty, yielding after each child. */
  *#rounds(): Generator<void, void, undefined> {
    while (this.#waiting.length > 0) {
      const round = new FanOutRound(this.#waiting);
      this.#waiting = [];
      this.#waitingBytes = 0;
      for (const child of this.#children.all()) {
        const frames = isAliveMember(this.#gossip, child.id) ? [] : round.framesFor(child);
        if (frames.length > 0) child.sendAll(frames);
        this.#counters.repram_tree_writes_down_total.inc(frames.length);
        yield;
      }
      this.#children.dropSlowest();
    }
  }
}

/**
 * The writes of one round. Children in the same enclave share one array of frames, so it is encoded only once. A child
 * that already has some of the writes gets its own array.
 */
class FanOutRound {
  readonly #writes: readonly WriteDown[];
  readonly #holders: ReadonlySet<string | undefined>;
  /** Keyed by enclave. Bounded by the number of enclaves that the children belong to. */
  readonly #shared = new Map<string, readonly PutFrame[]>();

  constructor(writes: readonly WriteDown[]) {
    this.#writes = writes;
    this.#holders = new Set(writes.flatMap(({ holders }) => holders));
  }

  framesFor({ id, enclave }: ChildSocket): readonly PutFrame[] {
    const shared = this.#shared.get(enclave) ?? this.#framesOf((write) => write.enclave === enclave);
    this.#shared.set(enclave, shared);
    if (!this.#holders.has(id)) return shared;
    return this.#framesOf((write) => write.enclave === enclave && !write.holders.includes(id));
  }

  #framesOf(isWanted: (write: WriteDown) => boolean): readonly PutFrame[] {
    return this.#writes.filter(isWanted).map(({ frame }) => frame);
  }
}
