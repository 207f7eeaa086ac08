import type { ClusterClock } from '../cluster-clock.js';
import type { Counter, Metrics, Uplink } from '../ports/ports.js';
import type { Entry, Store } from '../ports/store.js';
import { compareVersions, isDeletion, type Version } from '../version.js';
import { CONCLUDE, type Decider, type Plan, type Present, type Proposal, RECALL, type Verdict } from './decider.js';
import type { Change, ChangeOutcome, Condition, PresentValue } from './outcomes.js';
import { entryOf, isLive } from './register.js';
import type { VoterKeeper } from './voter-keeper.js';
import type { Voters } from './voters.js';

/** Most conditional writes under way at a time. */
export const MAX_PENDING_CHANGES = 10_000;

export interface ConditionalOptions {
  /** The longest lifetime, in seconds. */
  readonly maxSeconds: number;
  /** The entity tag of a value. Its bytes are given where its version does not tell it from others. */
  readonly tagOf: (entry: Entry) => string;
}

/** What voters know of a key: the version of what is there or was, and the value where there is one. */
export interface Recalled {
  readonly version: Version | undefined;
  readonly entry?: Entry | undefined;
}

/** Writes and deletes values under a condition: of all that name the same state of a key, at most one succeeds. */
export class ConditionalWriter {
  readonly #ports: { readonly clock: ClusterClock; readonly store: Store };
  readonly #options: ConditionalOptions;
  readonly #voters: Pick<Voters, 'list' | 'isLost' | 'waitsMs'>;
  readonly #keeper: Pick<VoterKeeper, 'allow' | 'search'>;
  readonly #decider: Decider;
  readonly #outcomes: Readonly<Record<ChangeOutcome['kind'], Counter>>;
  /** Ends when the last proposal of this node for the key does, by key. Bounded by `MAX_PENDING_CHANGES`. */
  readonly #turns = new Map<string, Promise<unknown>>();
  /** The `CONCLUDE` that waits for its turn, by key. Bounded by `MAX_PENDING_WRITES`. */
  readonly #conclusions = new Map<string, Promise<Verdict>>();
  #pending = 0;
  #uplink: Uplink | undefined;

  constructor(
    ports: { readonly clock: ClusterClock; readonly store: Store; readonly metrics: Metrics },
    options: ConditionalOptions,
    voters: Pick<Voters, 'list' | 'isLost' | 'waitsMs'>,
    keeper: Pick<VoterKeeper, 'allow' | 'search'>,
    decider: Decider,
  ) {
    this.#ports = ports;
    this.#options = options;
    this.#voters = voters;
    this.#keeper = keeper;
    this.#decider = decider;
    const outcome = (name: ChangeOutcome['kind']): Counter =>
      ports.metrics.counter(
        'repram_conditional_writes_total',
        'Conditional writes and deletions of clients, by outcome.',
        {
          outcome: name,
        },
      );
    this.#outcomes = {
      written: outcome('written'),
      deleted: outcome('deleted'),
      absent: outcome('absent'),
      unmet: outcome('unmet'),
      undecided: outcome('undecided'),
      unknown: outcome('unknown'),
      full: outcome('full'),
      overloaded: outcome('overloaded'),
    };
  }

  /**
   * Writes a value if the condition holds. Nobody may write over `bytes` from now on. Never rejects.
   *
   * @param ttlSeconds from one second on; cut to the longest lifetime of this node
   */
  write(key: string, bytes: Uint8Array, ttlSeconds: number, condition: Condition): Promise<ChangeOutcome> {
    const lifetime = Math.min(Math.max(1, ttlSeconds), this.#options.maxSeconds);
    return this.make({ key, condition, value: { bytes, ttlSeconds: lifetime } });
  }

  /** Deletes the value, if the condition holds. Never rejects. */
  delete(key: string, condition: Condition = {}): Promise<ChangeOutcome> {
    return this.make({ key, condition });
  }

  /** The same for a change of any kind. */
  async make(change: Change): Promise<ChangeOutcome> {
    const isTooMuch = this.#pending >= MAX_PENDING_CHANGES;
    this.#pending++;
    const outcome = isTooMuch ? ({ kind: 'overloaded' } as const) : await this.#make(change);
    this.#pending--;
    this.#outcomes[outcome.kind].inc();
    return outcome;
  }

  /** This node is no member any more. From now on the voters are asked through the uplink. */
  goThrough(uplink: Uplink): void {
    this.#uplink = uplink;
  }

  /**
   * The newest that the voters know of a key, for a read on quorum. `undefined`: there are no voters, or most have gone
   * for good. `undecided`: too few answer, or this node doesn't know them yet. Never rejects.
   */
  async recall(key: string): Promise<Recalled | 'undecided' | undefined> {
    const voters = await this.#keeper.search();
    if (voters !== 'found') return voters === 'none' ? undefined : 'undecided';
    const seen = await this.#decider.look(key);
    const isAbsent = seen && !(seen.newest && isLive(seen.newest, this.#ports.clock.nowMs()));
    if (isAbsent) return { version: seen.newest?.version };
    const held = this.#ports.store.get(key);
    if (held && seen?.newest && compareVersions(held.version, seen.newest.version) >= 0)
      return { version: held.version, entry: held };
    const verdict = await this.#inTurn(key, RECALL);
    return verdict.kind === 'kept' ? { version: verdict.version, entry: verdict.present } : 'undecided';
  }

  /** See `Lineage`. Conditional writes that are under way are decided or void afterwards. Never rejects. */
  async lineage(key: string): Promise<readonly Version[] | undefined> {
    if (this.#uplink !== undefined) return this.#uplink.lineage(key);
    const voters = await this.#keeper.search();
    if (voters !== 'found') return voters === 'none' ? [] : undefined;
    const verdict = await (this.#conclusions.get(key) ?? this.#conclude(key));
    return verdict.kind === 'kept' ? verdict.lineage : undefined;
  }

  /** One proposal serves all writes that have asked before it starts. */
  #conclude(key: string): Promise<Verdict> {
    const concluded = (this.#turns.get(key) ?? Promise.resolve()).then(() => {
      this.#conclusions.delete(key);
      return this.#inTurn(key, CONCLUDE);
    });
    this.#conclusions.set(key, concluded);
    return concluded;
  }

  #make(change: Change): Promise<ChangeOutcome> {
    return this.#uplink === undefined ? this.#decide(change) : this.#askUplink(this.#uplink, change);
  }

  async #askUplink(uplink: Uplink, change: Change): Promise<ChangeOutcome> {
    const outcome = await uplink.change(change);
    if ('entry' in outcome) this.#ports.store.put(outcome.entry);
    return outcome;
  }

  async #decide({ key, condition, value }: Change): Promise<ChangeOutcome> {
    const { list } = this.#voters;
    if (list === undefined) {
      const isWaiting = this.#voters.waitsMs > 0;
      return undecided(isWaiting ? 'what was granted before a restart has to end first' : 'there are no voters yet');
    }
    if (this.#voters.isLost) return undecided('most voters are gone for good, and what they granted has to end first');
    const isLonger = value !== undefined && value.ttlSeconds > list.longestSeconds;
    if (isLonger && !(await this.#keeper.allow(value.ttlSeconds))) {
      return undecided('no majority of the voters answers');
    }
    const held = this.#ports.store.get(key);
    const unmet = held && !this.#holds(condition, held) ? await this.#unmetNow(key, condition) : undefined;
    if (unmet !== undefined) return unmet;
    const plan = (present: Present): Plan => (this.#holds(condition, present) ? (value ?? 'nothing') : 'keep');
    return this.#outcomeOf(await this.#inTurn(key, { plan }), value === undefined && isEmpty(condition));
  }

  /** Many may want the same key. Those who come too late are told so without a vote, which would hold up the others. */
  async #unmetNow(key: string, condition: Condition): Promise<ChangeOutcome | undefined> {
    const seen = await this.#decider.look(key);
    if (seen === undefined) return undefined;
    const { newest } = seen;
    const present = newest && isLive(newest, this.#ports.clock.nowMs()) ? entryOf(key, newest) : undefined;
    return this.#holds(condition, present) ? undefined : { kind: 'unmet', present: this.#factsOf(present) };
  }

  /** One at a time for each key. */
  async #inTurn(key: string, proposal: Proposal): Promise<Verdict> {
    const before = this.#turns.get(key);
    const turn =
      before === undefined
        ? this.#decider.decide(key, proposal)
        : before.then(() => this.#decider.decide(key, proposal));
    this.#turns.set(key, turn);
    const verdict = await turn;
    if (this.#turns.get(key) === turn) this.#turns.delete(key);
    return verdict;
  }

  #outcomeOf(verdict: Verdict, isPlainDeletion: boolean): ChangeOutcome {
    switch (verdict.kind) {
      case 'changed':
        if (isDeletion(verdict.entry.version)) return { kind: 'deleted', entry: verdict.entry };
        return { kind: 'written', entry: verdict.entry, isNew: verdict.former === undefined };
      case 'kept':
        return isPlainDeletion ? { kind: 'absent' } : { kind: 'unmet', present: this.#factsOf(verdict.present) };
      case 'undecided':
        return undecided('no majority of the voters answers');
      default:
        return { kind: verdict.kind };
    }
  }

  #holds({ ifMatch, ifNoneMatch }: Condition, present: Present): boolean {
    const tag = present && this.#options.tagOf(present);
    return (ifMatch === undefined || names(ifMatch, tag)) && (ifNoneMatch === undefined || !names(ifNoneMatch, tag));
  }

  #factsOf(present: Present): PresentValue | undefined {
    if (present === undefined) return undefined;
    const { createdMs, ttlSeconds, expiresAtMs } = present;
    return { tag: this.#options.tagOf(present), createdMs, ttlSeconds, expiresAtMs };
  }
}

function undecided(why: string): ChangeOutcome {
  return { kind: 'undecided', why };
}

function isEmpty({ ifMatch, ifNoneMatch }: Condition): boolean {
  return ifMatch === undefined && ifNoneMatch === undefined;
}

/** Whether a field names what has this tag; `undefined`: nothing is there. Tags of ours hold no comma. */
function names(field: string, tag: string | undefined): boolean {
  return tag !== undefined && (field.trim() === '*' || field.split(',').some((each) => each.trim() === tag));
}
