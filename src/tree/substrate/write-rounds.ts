import { isReservedKey } from '../../basics/reserved-keys.js';
import type { Composer } from '../../gossip/peers/composer.js';
import { counters, type Timer } from '../../ports/ports.js';
import type { PutMessage } from '../../wire/message.js';
import { costOf, type Frame, type PutFrame } from '../frame.js';
import { inBatches } from '../messages/batches.js';
import { isAliveMember } from './child-admission.js';
import type { ChildSocket } from './child-socket.js';
import type { ParentParts } from './cluster-for-parent.js';
import { fitsPeerChild, isPeerChild } from './peer-children.js';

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
 * previous round. A batch costs little more than a single write, so the cost per write falls as the load rises. The
 * first write after a pause is sent at once.
 */
export class WriteRounds {
  readonly #parts: ParentParts;
  readonly #counters;
  /**
   * The writes for the next batch. The queue can exceed its limits, but only by the writes that arrive in one turn of
   * the event loop.
   */
  #waiting: WriteDown[] = [];
  #waitingBytes = 0;
  #sending: Iterator<void> | undefined;
  #timer: Timer | undefined;

  constructor(parts: ParentParts) {
    this.#parts = parts;
    this.#counters = counters(parts.metrics, {
      repram_tree_writes_down_total: 'Copies of writes sent to attached nodes.',
    });
  }

  add(write: WriteDown): void {
    this.#waiting.push(write);
    this.#waitingBytes += costOf(write.frame.message);
    this.#timer ??= this.#parts.clock.setTimer(0, this.#takeTurn);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#waiting = [];
    this.#sending = undefined;
  }

  readonly #takeTurn = (): void => {
    this.#timer = undefined;
    if (this.#sending === undefined && this.#waiting.length === 0) return;
    const isTooMuch = this.#waiting.length > MAX_WAITING_WRITES || this.#waitingBytes > MAX_WAITING_BYTES;
    const endMs = isTooMuch ? Number.POSITIVE_INFINITY : this.#parts.clock.monotonicMs() + TURN_MS;
    this.#sending ??= this.#rounds();
    let isDone = this.#sending.next().done;
    while (!isDone && this.#parts.clock.monotonicMs() < endMs) isDone = this.#sending.next().done;
    if (isDone) this.#sending = undefined;
    this.#timer = this.#parts.clock.setTimer(PAUSE_MS, this.#takeTurn);
  };

  /** Runs rounds until the queue is empty, yielding after each child. */
  *#rounds(): Generator<void, void, undefined> {
    while (this.#waiting.length > 0) {
      const round = new FanOutRound(this.#parts.composer, this.#waiting);
      this.#waiting = [];
      this.#waitingBytes = 0;
      for (const child of this.#parts.children.all()) {
        const { frames, writes } = this.#shareOf(child, round);
        if (writes > 0) child.sendAll(frames);
        this.#counters.repram_tree_writes_down_total.inc(writes);
        yield;
      }
      this.#parts.children.dropSlowest();
    }
  }

  /**
   * A child that is also a member gets the writes from their authors. Sopholeth's transients get them here too, because
   * some members may be unable to dial a laptop. They ignore the second copy.
   */
  #shareOf(child: ChildSocket, round: FanOutRound): Share {
    const { cluster } = this.#parts;
    if (isPeerChild(cluster, child)) return only(fitsPeerChild, round.shareOf(child, false));
    if (isAliveMember(cluster, child.id)) return NOTHING;
    const share = round.shareOf(child, child.takesBatches);
    return child.isOurs ? share : only(({ key }) => !isReservedKey(key), share);
  }
}

/** Leaves out the single writes that an upstream child doesn't take. Keeps the shared array if it takes all. */
function only(takes: (put: PutMessage) => boolean, share: Share): Share {
  const frames = share.frames.filter((frame) => frame.type !== 'put' || takes(frame.message));
  return frames.length === share.frames.length ? share : { frames, writes: frames.length };
}

/** What one child gets in a round. */
interface Share {
  readonly frames: readonly Frame[];
  readonly writes: number;
}

const NOTHING: Share = { frames: [], writes: 0 };

/**
 * The writes of one round. Children with the same enclave and format share one array of frames, so it is encoded only
 * once. A child that already has some of the writes gets its own array.
 */
class FanOutRound {
  readonly #composer: Composer;
  readonly #writes: readonly WriteDown[];
  readonly #holders = new Set<string | undefined>();
  /** Keyed by enclave. Bounded by the number of enclaves that the children belong to. */
  readonly #shared = { single: new Map<string, Share>(), batched: new Map<string, Share>() };

  constructor(composer: Composer, writes: readonly WriteDown[]) {
    this.#composer = composer;
    this.#writes = writes;
    for (const { holders } of writes) for (const id of holders) this.#holders.add(id);
  }

  shareOf({ id, enclave }: ChildSocket, isBatched: boolean): Share {
    if (this.#holders.has(id))
      return this.#select((write) => write.enclave === enclave && !write.holders.includes(id), isBatched);
    const shared = isBatched ? this.#shared.batched : this.#shared.single;
    const share = shared.get(enclave) ?? this.#select((write) => write.enclave === enclave, isBatched);
    shared.set(enclave, share);
    return share;
  }

  #select(isWanted: (write: WriteDown) => boolean, isBatched: boolean): Share {
    const singles = this.#writes.filter(isWanted).map(({ frame }) => frame);
    const puts = singles.map(({ message }) => message);
    return { frames: isBatched ? inBatches(this.#composer, puts) : singles, writes: puts.length };
  }
}
