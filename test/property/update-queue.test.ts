import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { MAX_UPDATE_BYTES } from '../../src/basics/limits.js';
import {
  DEATH_FACTOR,
  RETRANSMIT_MULTIPLIER,
  retransmitLimit,
  UpdateQueue,
} from '../../src/gossip/membership/update-sender.js';
import type { MembershipUpdate } from '../../src/wire/message.js';
import { subjectOf, updateBytes } from '../../src/wire/update-codec.js';
import { infoOf } from '../support/cluster-bench.js';
import { ReadableMetrics } from '../support/ports.js';
import { forAll } from '../support/property.js';
import { VirtualClock } from '../support/virtual-clock.js';

const LIVE = 10;
const LIMIT = retransmitLimit(LIVE);
const DEATH_LIMIT = retransmitLimit(LIVE, RETRANSMIT_MULTIPLIER * DEATH_FACTOR);
const ids = fc.constantFrom('a', 'b', 'c');
const incarnations = fc.nat(2);
const signs = fc.constantFrom(0, 100, 249, 250, 1000);

/** Generates updates from only a few nodes, incarnations and accusers, so that the updates often collide. */
const items: fc.Arbitrary<MembershipUpdate> = fc.oneof(
  fc
    .tuple(ids, incarnations)
    .map(([id, incarnation]) => ({ kind: 'alive', info: infoOf(id, { incarnation }) }) as const),
  fc.record({
    kind: fc.constantFrom('suspect' as const, 'dead' as const),
    id: ids,
    incarnation: incarnations,
    by: fc.constantFrom('x', 'y', 'z'),
    silentMs: fc.constant(500),
  }),
  fc.record({ kind: fc.constant('heard' as const), id: ids, incarnation: incarnations, silentMs: signs }),
  fc.record({ kind: fc.constant('left' as const), id: ids, incarnation: incarnations }),
  fc.record({
    kind: fc.constant('removed' as const),
    tombstone: fc.record({
      id: ids,
      incarnation: incarnations,
      removedAtMs: fc.constant(0),
      expiresAtMs: fc.nat(1),
      leftMs: fc.constant(0),
      by: fc.constant('x'),
    }),
  }),
);

type QueueStep =
  | { readonly do: 'add'; readonly update: MembershipUpdate }
  | { readonly do: 'take'; readonly items: number; readonly bytes: number }
  | { readonly do: 'wait'; readonly ms: number };

const steps: fc.Arbitrary<readonly QueueStep[]> = fc.array(
  fc.oneof(
    { weight: 3, arbitrary: fc.record({ do: fc.constant('add' as const), update: items }) },
    fc.record({ do: fc.constant('take' as const), items: fc.nat(4), bytes: fc.constantFrom(0, 60, 130, 2048) }),
    fc.record({ do: fc.constant('wait' as const), ms: fc.constantFrom(1, 100, 250) }),
  ),
  { maxLength: 60 },
);

/** Identifies an update, ignoring `silentMs`. */
const nameOf = (update: MembershipUpdate): string => JSON.stringify({ ...update, silentMs: 0 });
const standing = (update: MembershipUpdate): string => `${update.kind} ${subjectOf(update).incarnation}`;

/** Wraps a queue and checks its invariants. */
class CheckedQueue {
  readonly clock: VirtualClock = new VirtualClock();
  readonly queue: UpdateQueue = new UpdateQueue(
    { clock: this.clock, metrics: new ReadableMetrics() },
    { liveCount: () => LIVE },
  );
  /** How often each update has been sent since it was last queued. */
  readonly #told = new Map<string, number>();
  /** The latest status queued for each node. */
  readonly #latest = new Map<string, MembershipUpdate>();
  readonly #untold = new Map<string, MembershipUpdate>();

  add(update: MembershipUpdate): void {
    if (!this.queue.add(update)) return;
    this.#told.set(nameOf(update), 0);
    if (update.kind === 'heard') return;
    this.#latest.set(subjectOf(update).id, update);
    this.#untold.set(subjectOf(update).id, update);
  }

  take(maxItems: number, maxBytes: number): void {
    const taken = this.queue.take(maxItems, maxBytes);
    expect(taken.length).toBeLessThanOrEqual(maxItems);
    expect(taken.reduce((sum, update) => sum + updateBytes(update) + 1, 0)).toBeLessThanOrEqual(maxBytes);
    expect(new Set(taken.map(nameOf)).size, 'a message contains no duplicates').toBe(taken.length);
    for (const update of taken) this.#tell(update);
  }

  checkAllTold(): void {
    expect([...this.#untold.values()]).toEqual([]);
  }

  #tell(update: MembershipUpdate): void {
    const limit = update.kind === 'dead' ? DEATH_LIMIT : LIMIT;
    const told = (this.#told.get(nameOf(update)) ?? limit) + 1;
    expect(told).toBeLessThanOrEqual(limit);
    this.#told.set(nameOf(update), told);
    const { id } = subjectOf(update);
    const latest = this.#latest.get(id);
    if (update.kind === 'heard' || latest === undefined) return;
    expect(standing(update), 'a superseded update is not sent').toBe(standing(latest));
    const untold = this.#untold.get(id);
    if (untold !== undefined && nameOf(untold) === nameOf(update)) this.#untold.delete(id);
  }
}

describe('the update queue', () => {
  forAll([steps], { numRuns: 125 })(
    "respects the retransmit limit, drops superseded updates, and eventually sends each node's latest status",
    (sequence) => {
      const watched = new CheckedQueue();
      for (const step of sequence) {
        if (step.do === 'add') watched.add(step.update);
        else if (step.do === 'wait') watched.clock.advance(step.ms);
        else watched.take(step.items, step.bytes);
      }
      for (let left = watched.queue.size * DEATH_LIMIT; left > 0; left--) watched.take(1, MAX_UPDATE_BYTES);
      expect(watched.queue.size).toBe(0);
      watched.checkAllTold();
    },
  );

  forAll([
    fc
      .array(items, { maxLength: 25 })
      .chain((all) => fc.tuple(fc.constant(all), fc.shuffledSubarray(all, { minLength: all.length }))),
  ])('has the same contents regardless of arrival order', ([all, other]) => {
    expect(held(other)).toEqual(held(all));
  });
});

function held(updates: readonly MembershipUpdate[]): ReadonlySet<string> {
  const { queue } = new CheckedQueue();
  for (const update of updates) queue.add(update);
  return new Set(queue.take(1000, 1_000_000).map((item) => JSON.stringify(item)));
}
