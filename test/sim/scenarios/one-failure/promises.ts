import { allOf } from '../../oracle/invariant.js';
import { InvariantViolated } from '../../world/observer.js';
import type { World } from '../../world/world.js';
import { NO_THROW } from '../programs/history.js';
import { MODELS } from '../programs/subject.js';

export const PROMISES = {
  kept: 'a confirmed value is never dropped',
  gone: 'a deleted value never returns',
  order: "a client's delete outranks its own unconfirmed write",
  arrives: 'an offline write without a conflict arrives',
  cache: 'a cache that has been online serves no deleted value',
  listing: 'a listing is complete, or says that it is partial',
  oneHolder: 'no lock has two holders',
  fences: 'fencing numbers rise',
  runsOnce: 'a finished task never runs again',
  tasksKept: 'no confirmed task is lost',
  room: 'the majority has room while few values are live',
  purges: 'the members purge',
  service: 'every node serves after the failure',
  noAlarm: 'no member reports lost values',
  errors: 'calls throw only passing errors',
  noThrow: NO_THROW,
  values: MODELS.values,
  counters: MODELS.counters,
} as const;

/** Collects the broken promises of a run, so that a known fault hides no other. */
export class Findings {
  /** Names the current failure. */
  failure = 'no failure';
  readonly #world: World;
  readonly #broken = new Set<string>();
  /** The first violation for each failure, promise and first word of the detail, which names the kind of note. */
  readonly #lines = new Map<string, string>();

  constructor(world: World) {
    this.#world = world;
    for (const promise of Object.values(PROMISES)) world.defer(promise, (detail) => this.#add(promise, detail));
  }

  /** @throws InvariantViolated with all broken promises, including a violation that has ended `play` early */
  async collect(play: () => Promise<void>): Promise<void> {
    try {
      await play();
    } catch (error) {
      if (!(error instanceof InvariantViolated)) throw error;
      this.#add(error.violation.invariant, error.violation.detail);
    }
    if (this.#broken.size === 0) return;
    const { elapsedMs: atMs, seed } = this.#world;
    const detail = ['', ...this.#lines.values()].join('\n  ');
    throw new InvariantViolated({ invariant: allOf(...this.#broken), atMs, detail }, seed);
  }

  #add(promise: string, detail: string): void {
    const title = `${this.failure}: ${promise}`;
    this.#broken.add(promise);
    this.#world.note('fault', `BROKEN: ${promise}: ${detail}`);
    const kind = `${title} ${/^[a-z]*/i.exec(detail)}`;
    if (!this.#lines.has(kind))
      this.#lines.set(kind, `${(this.#world.elapsedMs / 1000).toFixed(3)} s, ${title}: ${detail}`);
  }
}
