import fc from 'fast-check';
import { describe, expect } from 'vitest';
import type { Entry } from '../../src/basics/entry.js';
import { compareVersions, DELETED, isDeletion } from '../../src/basics/version.js';
import type { KeyPage, PutOutcome } from '../../src/ports/store.js';
import { EXPIRED_MEMORY_MS } from '../../src/store/expiry.js';
import { MemoryStore } from '../../src/store/memory-store.js';
import { footprint } from '../../src/store/storage-use.js';
import { entry } from '../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../support/ports.js';
import { forAll } from '../support/property.js';
import { VirtualClock } from '../support/virtual-clock.js';

const CAP = 4 * footprint(1, 200);
/** A longer TTL would make the store remember expired versions for longer than the model does. */
const TTL_SECONDS = EXPIRED_MEMORY_MS / 1000;

/** A reference implementation of the store's contract: a plain list with no index. */
class NaiveStore {
  entries: Entry[] = [];
  /** The newest write of each key, even if it had already expired on arrival. */
  readonly newest = new Map<string, Entry>();

  put(written: Entry, nowMs: number): PutOutcome {
    const newest = this.newest.get(written.key);
    const counts = newest !== undefined && nowMs < newest.expiresAtMs + EXPIRED_MEMORY_MS;
    if (counts && compareVersions(written.version, newest.version) < 0) return 'stale';
    const others = this.entries.filter((other) => other.key !== written.key);
    if (nowMs >= written.expiresAtMs) {
      this.entries = others;
      this.newest.set(written.key, written);
      return 'expired';
    }
    // Space is reclaimed at the end of the second in which a value expires.
    const inTheWay = others.filter((other) => (Math.floor(other.expiresAtMs / 1000) + 1) * 1000 > nowMs);
    if (size(inTheWay) + size([written]) > CAP) return 'full';
    this.entries = [...others, written];
    this.newest.set(written.key, written);
    return 'stored';
  }

  /**
   * Whether the older version would outlive the newer one, in which case the store needs a marker. This model has no
   * markers; unit tests cover them.
   */
  needsMarker(written: Entry, nowMs: number): boolean {
    const known = this.newest.get(written.key);
    if (known === undefined) return false;
    const [older, newer] = compareVersions(written.version, known.version) < 0 ? [written, known] : [known, written];
    return older.expiresAtMs > Math.max(newer.expiresAtMs, nowMs);
  }

  entry(key: string, nowMs: number): Entry | undefined {
    return this.entries.find((held) => held.key === key && nowMs < held.expiresAtMs);
  }

  get(key: string, nowMs: number): Entry | undefined {
    const held = this.entry(key, nowMs);
    return held === undefined || isDeletion(held.version) ? undefined : held;
  }

  keys(query: { prefix?: string; cursor?: string; limit?: number }, nowMs: number): KeyPage {
    const bytes = (text: string) => Buffer.from(text);
    const { prefix = '', cursor, limit = Number.POSITIVE_INFINITY } = query;
    const matching = this.entries
      .map((held) => held.key)
      .filter((key) => key.startsWith(prefix) && this.get(key, nowMs) !== undefined)
      .filter((key) => cursor === undefined || bytes(key).compare(bytes(cursor)) > 0)
      .sort((a, b) => bytes(a).compare(bytes(b)));
    const keys = matching.slice(0, limit);
    const last = keys.at(-1);
    return matching.length > keys.length && last !== undefined ? { keys, nextCursor: last } : { keys };
  }
}

function size(entries: readonly Entry[]): number {
  return entries.reduce((sum, held) => sum + footprint(Buffer.byteLength(held.key), held.bytes.byteLength), 0);
}

interface Model {
  readonly naive: NaiveStore;
}

interface Real {
  readonly clock: VirtualClock;
  readonly metrics: ReadableMetrics;
  readonly store: MemoryStore;
}

type StoreCommand = fc.Command<Model, Real>;

function command(name: string, run: (model: Model, real: Real) => void): StoreCommand {
  const checked = (model: Model, real: Real): void => {
    run(model, real);
    expect(real.metrics.value('repram_store_bytes')).toBeLessThanOrEqual(CAP);
  };
  return { check: () => true, run: checked, toString: () => name };
}

const key = fc.constantFrom('a', 'ab', 'b', 'é', '\uffee', '\u{1f600}', 'ba');
const version = fc.record({ ms: fc.nat(3), logical: fc.nat(1), origin: fc.constantFrom('m', 'n', DELETED) });

const puts = fc
  .record({
    key,
    version,
    length: fc.constantFrom(0, 1, 64, 65, 200, 5000),
    lifeMs: fc.constantFrom(-1, 0, 1, 999, 1000, 2500, 60_000),
    seed: fc.nat(255),
  })
  .map(({ key, version, length, lifeMs, seed }) =>
    command(
      `put(${JSON.stringify(key)}, ${JSON.stringify(version)}, ${length} bytes, ${lifeMs} ms)`,
      ({ naive }, { clock, store }) => {
        const nowMs = clock.nowMs();
        const make = (): Entry =>
          entry(nowMs, {
            key,
            version,
            ttlSeconds: TTL_SECONDS,
            expiresAtMs: nowMs + lifeMs,
            bytes: new Uint8Array(length).fill(seed),
          });
        if (naive.needsMarker(make(), nowMs)) return;
        expect(store.put(make())).toBe(naive.put(make(), nowMs));
      },
    ),
  );

const reads = fc.tuple(fc.constantFrom('get', 'entry'), key).map(([read, key]) =>
  command(`${read}(${JSON.stringify(key)})`, ({ naive }, { clock, store }) => {
    const found = store[read](key);
    const expected = naive[read](key, clock.nowMs());
    expect(found && { bytes: [...found.bytes], version: found.version, expiresAtMs: found.expiresAtMs }).toEqual(
      expected && { bytes: [...expected.bytes], version: expected.version, expiresAtMs: expected.expiresAtMs },
    );
  }),
);

const lists = fc
  .record(
    {
      prefix: fc.constantFrom('', 'a', 'b', '\uffee', '\u{1f600}', 'x'),
      cursor: key,
      limit: fc.integer({ min: 1, max: 4 }),
    },
    { requiredKeys: [] },
  )
  .map((query) =>
    command(`keys(${JSON.stringify(query)})`, ({ naive }, { clock, store }) => {
      expect(store.keys(query)).toEqual(naive.keys(query, clock.nowMs()));
    }),
  );

const steps = fc
  .constantFrom(1, 500, 999, 1000, 2000, 10_000, 58_000)
  .map((ms) => command(`advance(${ms})`, (_model, { clock }) => clock.advance(ms)));

function setUp(sweeping: boolean): { model: Model; real: Real } {
  const clock = new VirtualClock();
  const metrics = new ReadableMetrics();
  const store = new MemoryStore({ clock, metrics, log: new RecordingLog() }, { maxBytes: CAP });
  if (sweeping) store.start();
  return { model: { naive: new NaiveStore() }, real: { clock, metrics, store } };
}

describe('MemoryStore', () => {
  forAll([fc.commands([puts, puts, reads, lists, steps], { maxCommands: 60 }), fc.boolean()], {
    numRuns: 100,
  })('behaves like the reference model, with or without the sweeper', (commands, sweeping) => {
    fc.modelRun(() => setUp(sweeping), commands);
  });

  forAll([fc.array(fc.tuple(puts, steps), { maxLength: 30 })])('is empty once everything has expired', (pairs) => {
    const { model, real } = setUp(true);
    for (const [write, step] of pairs) {
      write.run(model, real);
      step.run(model, real);
    }
    real.clock.advance(62_000);
    expect([real.metrics.value('repram_store_entries'), real.store.held]).toEqual([0, { values: 0, bytes: 0 }]);
  });
});
