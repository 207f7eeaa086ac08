/** A register's state: the index of the step that wrote its value, or one of the constants below. */
export type State = number;
export const EMPTY: State = -1;
/** A value that no step wrote. */
export const UNHEARD_OF: State = -2;
/** Matches every value. Only valid in a `Look`. */
export const ANY_VALUE: State = -3;

/** A step takes effect at one instant between `fromMs` and `untilMs`, inclusive. */
interface Moment {
  readonly fromMs: number;
  /** Infinity means that the step may take effect at any later time, or never. */
  readonly untilMs: number;
}

/** A step that observes `state` without changing it, such as a read. */
export interface Look extends Moment {
  readonly kind: 'look';
  readonly state: State;
}

/** A write or deletion. It takes effect only if the state matches `needs`. */
export interface SearchChange extends Moment {
  readonly kind: 'change';
  readonly needs: State | 'anything' | 'whatever';
  /** Changes with a fencing number must take effect in ascending order of that number. */
  readonly fence?: number | undefined;
  /** False for a deletion. */
  readonly isWrite: boolean;
  /** The earliest time at which the value may expire. */
  readonly mayEndMs: number;
  /** The time by which the value must have expired. */
  readonly endsMs: number;
}

export type SearchStep = Look | SearchChange;

/** One possible outcome of the steps so far. */
interface Way {
  readonly state: State;
  /** Steps that are still open but have already taken effect, in ascending order. */
  readonly done: readonly number[];
}

/**
 * Describes a failed search. `step` fits nowhere in the order. If `isEnd` is set, the problem is that its value didn't
 * expire in time. `states` lists the possible states before the failure.
 */
export interface DeadEnd {
  readonly kind: 'dead end';
  readonly step: number;
  readonly isEnd: boolean;
  readonly atMs: number;
  readonly states: readonly State[];
}

export type SearchResult =
  | DeadEnd
  | { readonly kind: 'in order' }
  | { readonly kind: 'given up'; readonly atMs: number };

/** Breaks ties between simultaneous events, so that steps whose intervals touch count as concurrent. */
const ORDER = { begins: 0, isOver: 1, ends: 2 } as const;

interface SearchEvent {
  readonly atMs: number;
  readonly what: keyof typeof ORDER;
  readonly step: number;
}

/**
 * Searches for an order in which each step takes effect within its interval and sees the state it requires (Wing &
 * Gong, "Testing and Verifying Concurrent Objects", 1993). Makes one pass over the history and tracks every possible
 * outcome, or "way" (Lowe, "Testing for linearizability", 2017). A step is only forced to take effect when it finishes,
 * and equivalent ways are merged.
 *
 * @param mostWays the maximum number of ways to examine before giving up
 */
export function findOrder(steps: readonly SearchStep[], mostWays: number): SearchResult {
  return new Search(steps, mostWays).run();
}

class Search {
  readonly #steps: readonly SearchStep[];
  readonly #mostWays: number;
  /** Steps that have started but not finished, in ascending order. */
  #open: readonly number[] = [];
  readonly #isOver: boolean[];
  /**
   * Each step's signature. Interchangeable steps share a signature, and the search only tries the first of them that
   * applies.
   */
  readonly #twins: readonly (string | undefined)[];
  #ways: readonly Way[] = [{ state: EMPTY, done: [] }];
  #looked = 0;

  constructor(steps: readonly SearchStep[], mostWays: number) {
    this.#steps = steps;
    this.#mostWays = mostWays;
    this.#isOver = steps.map(() => false);
    const named = new Set(steps.map((step) => (step.kind === 'look' ? step.state : step.needs)));
    this.#twins = steps.map((step, index) => {
      if (step.kind === 'look' || !isOptional(step) || named.has(index)) return undefined;
      return step.isWrite ? `write ${step.needs} ${step.mayEndMs - step.fromMs}` : `deletion ${step.needs}`;
    });
  }

  run(): SearchResult {
    for (const event of eventsOf(this.#steps)) {
      const { atMs, what, step } = event;
      if (what === 'begins') {
        this.#begin(step);
        continue;
      }
      const isReached = what === 'isOver' ? (way: Way) => way.done.includes(step) : (way: Way) => way.state !== step;
      const ways = this.#reach(isReached, atMs);
      if (this.#looked > this.#mostWays) return { kind: 'given up', atMs };
      if (ways.length === 0) {
        const states = [...new Set(this.#ways.map(({ state }) => state))];
        return { kind: 'dead end', step, isEnd: what === 'ends', atMs, states };
      }
      this.#ways = ways;
      if (what === 'isOver') this.#end(step);
    }
    return { kind: 'in order' };
  }

  #begin(step: number): void {
    this.#open = with_(this.#open, step);
    this.#ways = this.#ways.map(({ state, done }) => this.#way(state, done));
  }

  #end(step: number): void {
    this.#isOver[step] = true;
    this.#open = this.#open.filter((each) => each !== step);
    const ways = new Ways(this.#steps);
    for (const { state, done } of this.#ways)
      ways.add(
        this.#way(
          state,
          done.filter((each) => each !== step),
        ),
      );
    this.#ways = ways.all;
  }

  /** Applies more steps to each candidate order until it satisfies `isReached`. */
  #reach(isReached: (way: Way) => boolean, nowMs: number): readonly Way[] {
    const reached = new Ways(this.#steps);
    const seen = new Ways(this.#steps);
    const queue = [...this.#ways];
    for (const way of queue) {
      if (++this.#looked > this.#mostWays) return [];
      if (isReached(way)) reached.add(way);
      else for (const next of this.#next(way, nowMs)) if (seen.add(next)) queue.push(next);
    }
    return reached.all;
  }

  *#next({ state, done }: Way, nowMs: number): Generator<Way> {
    const held = this.#steps[state];
    if (held?.kind === 'change' && held.mayEndMs <= nowMs) yield this.#way(EMPTY, done);
    const nextFence = this.#nextFence(done);
    const twins = new Set<string>();
    for (const index of this.#open) {
      const step = this.#steps[index];
      if (step?.kind !== 'change' || done.includes(index) || !passes(step, state, nextFence)) continue;
      const twin = this.#twins[index] ?? String(index);
      if (!twins.has(twin)) yield this.#way(step.isWrite ? index : EMPTY, with_(done, index));
      twins.add(twin);
    }
  }

  /** Returns the lowest fencing number among the open steps that haven't taken effect. */
  #nextFence(done: readonly number[]): number {
    const fences = this.#open.map((index) => {
      const step = this.#steps[index];
      return step?.kind === 'change' && step.fence !== undefined && !done.includes(index) ? step.fence : Infinity;
    });
    return Math.min(...fences);
  }

  /**
   * Builds a `Way` in normal form. Marks every open read that matches `state` as done, and drops steps that can't be
   * applied any more.
   */
  #way(state: State, done: readonly number[]): Way {
    const seen = this.#open.filter((index) => {
      const step = this.#steps[index];
      return step?.kind === 'look' && isSeen(step, state) && !done.includes(index);
    });
    const all = seen.length === 0 ? done : [...done, ...seen].sort((a, b) => a - b);
    const kept = all.filter((index) => !this.#isPointless(index, state, all));
    return { state, done: kept.length === all.length ? all : kept };
  }

  /** Whether an optional step has become impossible because the value it needs is gone for good. */
  #isPointless(index: number, state: State, done: readonly number[]): boolean {
    const step = this.#steps[index];
    if (step?.kind !== 'change' || !isOptional(step) || typeof step.needs === 'string' || step.needs === EMPTY)
      return false;
    return step.needs !== state && this.#isSpent(step.needs, state, done);
  }

  /** Whether the step's value can never appear again. */
  #isSpent(index: State, state: State, done: readonly number[]): boolean {
    if (index < 0 || this.#isOver[index] || done.includes(index)) return true;
    return this.#isPointless(index, state, done);
  }
}

function eventsOf(steps: readonly SearchStep[]): readonly SearchEvent[] {
  const events = steps.flatMap((each, step): SearchEvent[] => {
    const begins = { atMs: each.fromMs, what: 'begins', step } as const;
    const isOver = { atMs: each.untilMs, what: 'isOver', step } as const;
    const ends = each.kind === 'change' && each.isWrite ? each.endsMs : Number.POSITIVE_INFINITY;
    return [begins, isOver, { atMs: ends, what: 'ends', step } as const];
  });
  return events
    .filter(({ atMs }) => atMs < Number.POSITIVE_INFINITY)
    .sort((a, b) => a.atMs - b.atMs || ORDER[a.what] - ORDER[b.what] || a.step - b.step);
}

function passes({ needs, fence = 0 }: SearchChange, state: State, nextFence: number): boolean {
  if (fence > nextFence) return false;
  if (needs === 'whatever') return true;
  return needs === 'anything' ? state !== EMPTY : state === needs;
}

function isSeen(look: Look, state: State): boolean {
  return look.state === state || (look.state === ANY_VALUE && state !== EMPTY);
}

function isOptional({ untilMs }: Moment): boolean {
  return untilMs === Number.POSITIVE_INFINITY;
}

function with_(sorted: readonly number[], added: number): readonly number[] {
  const at = sorted.findIndex((each) => each > added);
  return at < 0 ? [...sorted, added] : sorted.toSpliced(at, 0, added);
}

/**
 * A set of `Way`s that drops redundant entries. An entry is redundant if another has the same state and required steps,
 * but uses only a subset of its optional steps.
 */
class Ways {
  readonly #steps: readonly SearchStep[];
  /** Entries grouped by their state and required steps. Bounded by `mostWays`. */
  readonly #groups = new Map<string, { readonly way: Way; readonly optional: readonly number[] }[]>();

  constructor(steps: readonly SearchStep[]) {
    this.#steps = steps;
  }

  get all(): readonly Way[] {
    return [...this.#groups.values()].flatMap((group) => group.map(({ way }) => way));
  }

  /** Adds the entry and returns true, or returns false if it is redundant. */
  add(way: Way): boolean {
    const isFree = (index: number): boolean => this.#steps[index]?.untilMs === Number.POSITIVE_INFINITY;
    const optional = way.done.filter(isFree);
    const name = `${way.state}:${way.done.filter((index) => !isFree(index)).join()}`;
    const group = this.#groups.get(name) ?? [];
    if (group.some((other) => other.optional.every((index) => optional.includes(index)))) return false;
    const others = group.filter((other) => !optional.every((index) => other.optional.includes(index)));
    this.#groups.set(name, [...others, { way, optional }]);
    return true;
  }
}
