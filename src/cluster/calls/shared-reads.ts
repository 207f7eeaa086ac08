import type { Clock } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';

/** The next round starts after this long even if the last one is still running, so that no read waits for two timeouts. */
const MAX_WAIT_MS = 10;

interface Round {
  readonly outcome: Promise<ReadOutcome>;
  /** What the reads that have arrived during this round wait for. */
  next: Promise<ReadOutcome> | undefined;
}

/**
 * Lets the reads of one key share a round of questions to the voters. A running round may have missed a write that has
 * been confirmed since, so a read that arrives during a round waits for the next.
 */
export class SharedReads {
  readonly #clock: Clock;
  readonly #ask: (key: string) => Promise<ReadOutcome>;
  /** The latest round of each key. Bounded by `MAX_PENDING_READS`. */
  readonly #rounds = new Map<string, Round>();

  /** @param ask must not reject */
  constructor(clock: Clock, ask: (key: string) => Promise<ReadOutcome>) {
    this.#clock = clock;
    this.#ask = ask;
  }

  read(key: string): Promise<ReadOutcome> {
    const round = this.#rounds.get(key);
    if (round === undefined) return this.#start(key);
    round.next ??= within(this.#clock, round.outcome, MAX_WAIT_MS).then(() => this.#start(key));
    return round.next;
  }

  #start(key: string): Promise<ReadOutcome> {
    const round: Round = { outcome: this.#ask(key), next: undefined };
    this.#rounds.set(key, round);
    void round.outcome.then(() => round.next === undefined && this.#rounds.delete(key));
    return round.outcome;
  }
}
