import type { Clock, Timer } from '../../gossip/ports/ports.js';
import type { OnAck } from '../../gossip/ports/uplink.js';
import { bothRemarks, type Remark, remarkIn } from '../../gossip/wire/remarks.js';
import type { AckedWrite } from '../frame.js';

/** How long an ACK waits for the rest of its batch, in milliseconds. */
export const ACK_WAIT_MS = 50;

interface OpenWrite extends AckedWrite {
  /** Bounded by the size of the enclave. */
  readonly holders: string[];
  remark: Remark | undefined;
  hasNews: boolean;
}

/**
 * Collects the ACKs for a child's batch, and reports them together as soon as every write has enough. If a write is slow
 * or refused, the other ACKs are reported after `ACK_WAIT_MS`. This only saves frames: the child still counts the ACKs.
 */
export class BatchAcks {
  readonly #clock: Clock;
  readonly #quorum: number;
  readonly #report: (writes: readonly AckedWrite[]) => void;
  /** The writes with ACKs that haven't been reported yet. Bounded by the size of the batch. */
  #news: OpenWrite[] = [];
  /** The number of writes that have fewer ACKs than `#quorum`. */
  #open: number;
  #timer: Timer | undefined;

  constructor(clock: Clock, writes: number, quorum: number, report: (writes: readonly AckedWrite[]) => void) {
    this.#clock = clock;
    this.#open = writes;
    this.#quorum = quorum;
    this.#report = report;
  }

  /** Returns the receiver for the ACKs of one write. */
  expect(messageId: string): OnAck {
    const write: OpenWrite = { messageId, holders: [], remark: undefined, hasNews: false };
    return (ack) => {
      write.remark = bothRemarks(write.remark, remarkIn(ack));
      if (write.holders.push(ack.from) === this.#quorum) this.#open--;
      if (!write.hasNews) this.#news.push(write);
      write.hasNews = true;
      if (this.#open === 0) this.#flush();
      else this.#timer ??= this.#clock.setTimer(ACK_WAIT_MS, () => this.#flush());
    };
  }

  #flush(): void {
    const news = this.#news;
    this.#news = [];
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const write of news) write.hasNews = false;
    this.#report(news);
  }
}
