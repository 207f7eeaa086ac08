import type { Clock } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';

/** The next round starts after this long even if the last one is still running, so that no read waits for two timeouts. */
const MAX_WAIT_MS = 10;

const NOW = Promise.resolve();

interface Round {
  hasStarted: boolean;
  readonly outcome: Promise<ReadOutcome>;
}

/**
 * Lets the reads of one key share a round of questions to the voters. A round that has started may miss a write that is
 * confirmed later, so a read that arrives during a round waits for the next.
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
    const last = this.#rounds.get(key);
    if (last?.hasStarted === false) return last.outcome;
    const run = async (): Promise<ReadOutcome> => {
      // Even a first round waits for a moment, so that it includes the other reads of the client's message.
      await (last ? within(this.#clock, last.outcome, MAX_WAIT_MS) : NOW);
      round.hasStarted = true;
      const outcome = await this.#ask(key);
      if (this.#rounds.get(key) === round) this.#rounds.delete(key);
      return outcome;
    };
    const round: Round = { hasStarted: false, outcome: run() };
    this.#rounds.set(key, round);
    return round.outcome;
  }
}
