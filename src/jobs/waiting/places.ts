import type { Entry } from '../../basics/entry.js';
import { PLACE_PREFIX } from '../../basics/reserved-keys.js';
import { isShareable, readingAfter, type Version } from '../../basics/version.js';
import { isAnotherProcess, type MemberEventKind } from '../../gossip/peers/member.js';
import { forwards } from '../../gossip/peers/quorum.js';
import type { StoreObserver } from '../../ports/store.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { textOf } from '../../wire/fields.js';
import type { Place } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { markOf } from '../tasks/receipts.js';

/** As long as the longest wait. */
export const PLACE_TTL_S = 300;
/** A line's name is one of these, followed by the claim's key or the queue's name. */
export const CLAIM_LINE = 'k';
export const QUEUE_LINE = 'q';
const DEPARTURES: ReadonlySet<MemberEventKind> = new Set(['evicted', 'left', 'removed']);
const VALUE = /^place1 (\d{1,16}) (.+)$/s;

/**
 * Tells the enclave since when this node's first waiter has been waiting, and reports the same of other nodes. A place
 * is a plain write to a reserved key, so it reaches attached nodes and newcomers like any value.
 */
export class Places implements StoreObserver {
  /** Called during a write to the store. `origin` is the member that has published the place. */
  onPlace: ((place: Place, origin: string) => void) | undefined;
  /** Called if this node's place has been withdrawn or has expired, although it still has a waiter. */
  onLost: ((line: string) => void) | undefined;
  readonly #parts: JobParts;
  readonly #hasChildren: () => boolean;
  /** The other nodes' places, by key. Bounded by the waits that each node allows. */
  readonly #known = new Map<string, Place & { readonly version: Version }>();
  /** The lines in which this node has a place, by key. */
  readonly #own = new Map<string, string>();
  /** How many of those places each member has published. */
  readonly #origins = new Map<string, number>();

  constructor(parts: JobParts, hasChildren: () => boolean) {
    this.#parts = parts;
    this.#hasChildren = hasChildren;
    // Every member sees the event, so each tells only its own children.
    parts.cluster.members.subscribe((event) => {
      if (!DEPARTURES.has(event.kind) && !isAnotherProcess(event)) return;
      for (const entry of this.#withdrawals(event.member.id)) parts.cluster.writer.keep(entry);
    });
    // A cache doesn't hear of a withdrawal while it is between two parents.
    parts.cluster.repair.missedWrites.gaps.subscribe(() => {
      for (const [key, line] of [...this.#own]) this.#lose(key, line);
    });
  }

  #lose(key: string, line: string): void {
    this.#own.delete(key);
    this.onLost?.(line);
  }

  /**
   * Publishes a place of this node or of an attached node.
   *
   * @param source the attached node's address, if `Store.admitsFrom` applies to it
   */
  publish({ line, by, sinceMs }: Place, source?: string): void {
    const { calls, members } = this.#parts.cluster;
    const { parent } = calls.backend;
    const key = `${PLACE_PREFIX}${by}/${markOf(line)}`;
    if (sinceMs === undefined) this.#own.delete(key);
    else if (by === this.#parts.self.instance) this.#own.set(key, line);
    if (parent) return void parent.job({ op: 'job', call: { kind: 'place', line, by, sinceMs } });
    if (members.enclavePeers().length === 0 && !this.#hasChildren()) return;
    const { clock, store } = this.#parts;
    const text = sinceMs === undefined ? '' : `place1 ${sinceMs} ${line}`;
    if (source !== undefined && !store.admitsFrom(source, key, Buffer.byteLength(text))) return;
    const version = clock.version(this.#parts.self.id, store.lastVersion(key));
    // A node must not learn that it is next before it learns that the claim is taken. So the claim takes the same routes.
    const claim = line.startsWith(CLAIM_LINE) ? store.get(line.slice(CLAIM_LINE.length)) : undefined;
    if (claim && !isShareable(claim.version) && claim.bytes.byteLength <= LARGE_VALUE_BYTES)
      this.#parts.cluster.writer.rush(claim, (id) => this.#origins.has(id), forwards(members.enclavePeers().length));
    this.#spread(this.#entryOf(key, text, version));
  }

  /** Withdraws the places of a child that has left this node. */
  withdrawChild(instance: string): void {
    for (const entry of this.#withdrawals(this.#parts.self.id, instance)) this.#spread(entry);
  }

  /** Each withdrawal has the lowest version that beats its place. So it loses if the place has been published again. */
  #withdrawals(origin: string, by?: string): readonly Entry[] {
    if (!this.#origins.has(origin)) return [];
    return [...this.#known]
      .filter(([, place]) => place.version.origin === origin && (by === undefined || place.by === by))
      .map(([key, { version }]) => this.#entryOf(key, '', { ...readingAfter(version), origin: this.#parts.self.id }));
  }

  #entryOf(key: string, text: string, version: Version): Entry {
    const createdMs = this.#parts.clock.nowMs();
    const ttlSeconds = text === '' ? 1 : PLACE_TTL_S;
    return {
      key,
      bytes: Buffer.from(text),
      createdMs,
      ttlSeconds,
      expiresAtMs: createdMs + ttlSeconds * 1000,
      version,
    };
  }

  #spread(entry: Entry): void {
    this.#parts.cluster.writer.rush(entry, (id) => this.#origins.has(id), true);
  }

  /** Sends the commit of the decision that is being stored, because another node has a waiter for it. */
  hurry(): void {
    void Promise.resolve().then(() => this.#parts.cluster.polls.hurryCommits());
  }

  /** Brings a claim's deletion at once to the members that have waiters. Voters get it with its commit. */
  rush(entry: Entry): void {
    const { polls, writer, voterTable } = this.#parts.cluster;
    polls.hurryCommits();
    const isVoter = (id: string): boolean => voterTable.list?.voters.some((voter) => voter.id === id) ?? false;
    writer.rush(entry, (id) => this.#origins.has(id) && !isVoter(id), false);
  }

  stored({ key, bytes, version }: Entry): void {
    if (!key.startsWith(PLACE_PREFIX)) return;
    const by = key.slice(PLACE_PREFIX.length, key.lastIndexOf('/'));
    const [, since, line] = VALUE.exec(textOf(bytes) ?? '') ?? [];
    this.removed(key, line === undefined ? 'expired' : 'deleted');
    if (line === undefined || by === this.#parts.self.instance) return;
    const place = { line, by, sinceMs: Number(since), version };
    const { origin } = version;
    this.#origins.set(origin, (this.#origins.get(origin) ?? 0) + 1);
    this.#known.set(key, place);
    this.onPlace?.(place, origin);
  }

  /** @param why `deleted` if the place was only replaced, or if a cache has evicted its copy */
  removed(key: string, why: 'expired' | 'deleted'): void {
    const ownLine = this.#own.get(key);
    const place = this.#known.get(key);
    if (ownLine !== undefined && why === 'expired') this.#lose(key, ownLine);
    if (place === undefined) return;
    this.#known.delete(key);
    const { origin } = place.version;
    const left = (this.#origins.get(origin) ?? 0) - 1;
    if (left > 0) this.#origins.set(origin, left);
    else this.#origins.delete(origin);
    this.onPlace?.({ line: place.line, by: place.by }, origin);
  }
}
