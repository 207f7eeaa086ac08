import type { Gossip } from '../../gossip/gossip.js';
import type { Clock, Counter, Ports, Timer } from '../../gossip/ports/ports.js';
import { costOf, type PutFrame } from '../frame.js';
import { isAliveMember } from './child-admission.js';
import type { ChildSocket } from './child-socket.js';
import type { Children } from './children.js';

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
export interface WriteDown {
  readonly frame: PutFrame;
  readonly enclave: string;
  /** The nodes that already have the write. */
  readonly holders: readonly (string | undefined)[];
}

/**
 * Sends writes to the children in rounds. Each round sends every child one batch with the writes queued since the
 * previous round. A batch costs little more than a single write, so the cost per write falls as the load rises.
 */
export class WriteRounds {
  readonly #clock: Clock;
  readonly #gossip: Gossip;
  readonly #children: Children;
  readonly #copies: Counter;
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
    this.#copies = metrics.counter('repram_tree_writes_down_total', 'Copies of writes sent to children.');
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
      const round = new Round(this.#waiting);
      this.#waiting = [];
      this.#waitingBytes = 0;
      for (const child of this.#children.all()) {
        const frames = isAliveMember(this.#gossip, child.id) ? [] : round.framesFor(child);
        if (frames.length > 0) child.sendAll(frames);
        this.#copies.inc(frames.length);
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
class Round {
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
