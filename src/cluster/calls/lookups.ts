import { type Entry, expiredEntry } from '../../basics/entry.js';
import { compareKeys } from '../../basics/text.js';
import { compareVersions, isDeletion } from '../../basics/version.js';
import { maySayAbsent, trustsOwnCopies } from '../../gossip/state/node-state.js';
import type { OwnState } from '../../gossip/state/own-state.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { countersBy } from '../../ports/ports.js';
import type { KeyPage } from '../../ports/store.js';
import { type NewestCopy, ownKeys, type PageQuery } from '../../replication/member-lookups.js';
import type { Purges } from '../../replication/purge/purges.js';
import type { MissedWrites } from '../../replication/receiving/missed-writes.js';
import type { Absence } from './absence.js';
import type { Backend, HasBackend } from './backend.js';

/** Maximum number of concurrent lookups. */
export const MAX_PENDING_LOOKUPS = 1000;
/** For this long after the start, a lookup waits for the node to find its cluster. A lone node needs 3 s for that. */
const STARTING_MS = 5000;
const AGAIN_MS = 50;
/** How many keys a listing checks at once. */
const READS_AT_A_TIME = 8;

/** This node may lack values, and no other node could answer for it. */
export interface Unsure {
  readonly kind: 'unsure';
  readonly why: string;
  /** Set if this node has a copy of the key, but must not serve it. */
  readonly isOutdated?: true;
}

/** Only a cache reports the `deletion`. Other nodes get it through repair. */
export type Lookup =
  | { readonly kind: 'found'; readonly entry: Entry }
  | { readonly kind: 'absent'; readonly deletion?: Entry }
  | Unsure;

export type Listing = ({ readonly kind: 'listed' } & KeyPage) | Unsure;

export interface LookupsParts {
  readonly state: OwnState;
  readonly missedWrites: MissedWrites;
  readonly absence: Pick<Absence, 'isReturning'>;
  readonly purges: Pick<Purges, 'mayBeDeleted'>;
}

const ABSENT: Lookup = { kind: 'absent' };
const OVERLOADED: Unsure = { kind: 'unsure', why: 'too many reads are waiting for other nodes' };

/**
 * Answers plain reads and listings for a node that may lack values, because it is catching up, full, unreachable,
 * back from an absence or a cache. It merges the backend's answer with the store. Only a cache keeps the answer; other nodes leave that to repair.
 */
export class Lookups {
  readonly #ports: ClusterPorts;
  readonly #parts: LookupsParts;
  readonly #node: HasBackend;
  readonly #startedMs: number;
  readonly #outcomes;
  #pending = 0;

  constructor(ports: ClusterPorts, parts: LookupsParts, node: HasBackend) {
    this.#ports = ports;
    this.#parts = parts;
    this.#node = node;
    this.#startedMs = ports.clock.monotonicMs();
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_lookups_total',
      help: 'Reads and listings that asked other nodes because this node may lack values.',
      label: 'outcome',
      values: ['found', 'absent', 'listed', 'unsure', 'overloaded'],
    });
  }

  /** See `maySayAbsent`. */
  get isSure(): boolean {
    return maySayAbsent(this.#parts.state.now) && !this.#parts.absence.isReturning;
  }

  /** Whether `trusts` holds for every key. */
  get trustsAll(): boolean {
    return this.isSure && !this.#parts.missedWrites.hasOutdated;
  }

  /** Whether any stored value may be outdated. See `trustsOwnCopies`. */
  get asksAlways(): boolean {
    return !trustsOwnCopies(this.#parts.state.now) || this.#parts.absence.isReturning;
  }

  get #isOffline(): boolean {
    return this.#parts.state.now.parent === 'offline';
  }

  /** Whether to answer a read with what the store has returned for the key. Otherwise, call `find`. */
  trusts(key: string, stored: Entry | undefined): boolean {
    return stored === undefined ? this.isSure : !this.asksAlways && !this.#parts.missedWrites.isOutdated(key);
  }

  /** Returns the key's value from the store, or from another node if this one can't trust its store. Never rejects. */
  async find(key: string): Promise<Lookup> {
    const outcome = await this.findCurrent(key);
    const entry = outcome.kind === 'unsure' ? this.#ports.store.get(key) : undefined;
    if (outcome.kind !== 'unsure' || entry === undefined) return outcome;
    if (this.#parts.missedWrites.isOutdated(key)) return { ...outcome, isOutdated: true };
    // A cache's copy may be very old, so it serves that copy only while its answers are marked as cut off.
    return !this.asksAlways || this.#parts.state.now.majority === 'lost' ? lookupOf(entry) : outcome;
  }

  /** Like `find`, but doesn't fall back to a cache's copy, which a waiting client would mistake for a change. */
  findCurrent(key: string): Promise<Lookup> {
    const { store } = this.#ports;
    const own = (): Lookup | undefined => {
      const entry = store.get(key);
      return this.trusts(key, entry) ? lookupOf(entry) : undefined;
    };
    return this.#run(own, async (backend) => {
      const newest = await backend.find(key, this.#parts.missedWrites.newerVersionOf(key));
      return newest === 'overloaded' ? OVERLOADED : newest && this.#newerOf(key, newest);
    });
  }

  /** Returns one page of the enclave's keys, and never a partial one. Never rejects. */
  keys(query: PageQuery): Promise<Listing> {
    const own = (): Listing | undefined =>
      this.isSure ? { kind: 'listed', ...ownKeys(this.#ports.store, query) } : undefined;
    return this.#run(own, async (backend) => {
      const pages = await backend.keys(query);
      return pages && this.#withoutDeleted(joined([...pages, ownKeys(this.#ports.store, query)], query.limit), pages);
    });
  }

  /** @param ask resolves with `undefined` if the other nodes couldn't tell */
  async #run<Outcome extends Lookup | Listing>(
    own: () => Outcome | undefined,
    ask: (backend: Backend) => Promise<Outcome | undefined>,
  ): Promise<Outcome | Unsure> {
    const { clock } = this.#ports;
    const known = own();
    if (known !== undefined) return known;
    if (this.#pending >= MAX_PENDING_LOOKUPS) {
      this.#outcomes.overloaded.inc();
      return OVERLOADED;
    }
    this.#pending++;
    let outcome = await ask(this.#node.backend);
    while (outcome === undefined && !this.#isOffline && clock.monotonicMs() - this.#startedMs < STARTING_MS) {
      await clock.sleep(AGAIN_MS);
      outcome = own() ?? (await ask(this.#node.backend));
    }
    this.#pending--;
    const result: Outcome | Unsure = outcome ?? own() ?? { kind: 'unsure', why: this.#node.backend.whyUnsure };
    this.#outcomes[result.kind].inc();
    return result;
  }

  /** A write may have arrived while this node was asking. */
  #newerOf(key: string, { version, entry: found }: NewestCopy): Lookup {
    const { store, clock } = this.#ports;
    const known = store.lastVersion(key);
    if (version === undefined && known && this.#parts.purges.mayBeDeleted({ key, version: known })) return ABSENT;
    const isNewer = version !== undefined && (known === undefined || compareVersions(version, known) > 0);
    const entry = isNewer ? found : store.get(key);
    if (entry && !isDeletion(entry.version) && clock.nowMs() < entry.expiresAtMs) return { kind: 'found', entry };
    if (!this.asksAlways || version === undefined || !isDeletion(version)) return ABSENT;
    return { kind: 'absent', deletion: expiredEntry(key, { version, expiresAtMs: clock.nowMs() }) };
  }

  /** Another node may still list a key that this node has just deleted, and a cache may have missed a deletion. */
  async #withoutDeleted({ keys, nextCursor }: KeyPage, theirs: readonly KeyPage[]): Promise<Listing> {
    const confirmed = this.asksAlways ? new Set(theirs.flatMap((page) => page.keys)) : undefined;
    const { store } = this.#ports;
    const isDoubtful = (key: string): boolean =>
      confirmed?.has(key) === false || (store.lastVersion(key) !== undefined && store.get(key) === undefined);
    const doubtful = keys.filter(isDoubtful);
    const absent = new Set<string>();
    while (doubtful.length > 0) {
      const reads = doubtful.splice(0, READS_AT_A_TIME).map(async (key) => ({ key, outcome: await this.find(key) }));
      for (const { key, outcome } of await Promise.all(reads)) {
        if (outcome.kind === 'unsure' && confirmed?.has(key) === false) return outcome;
        if (outcome.kind === 'absent') absent.add(key);
      }
    }
    const kept = keys.filter((key) => !absent.has(key));
    return { kind: 'listed', keys: kept, ...(nextCursor !== undefined && { nextCursor }) };
  }
}

function lookupOf(entry: Entry | undefined): Lookup {
  return entry ? { kind: 'found', entry } : ABSENT;
}

/** Merges pages that start at the same cursor. The result ends where the shortest page ends. */
function joined(pages: readonly KeyPage[], limit: number): KeyPage {
  const [end] = pages.flatMap(({ nextCursor }) => nextCursor ?? []).sort(compareKeys);
  const all = [...new Set(pages.flatMap(({ keys }) => keys))].sort(compareKeys);
  const keys = end === undefined ? all : all.filter((key) => compareKeys(key, end) <= 0);
  const nextCursor = keys.length > limit ? keys[limit - 1] : end;
  return { keys: keys.slice(0, limit), ...(nextCursor !== undefined && { nextCursor }) };
}
