import type { Entry } from '../../basics/entry.js';
import { textBytes } from '../../basics/text.js';
import { compareVersions, isDeletion, isLock } from '../../basics/version.js';
import type { ConditionalWriter } from '../../consensus/conditional-writer.js';
import { SEND_TIMEOUT_MS } from '../../gossip/peers/sender.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { countersBy } from '../../ports/ports.js';
import type { ListedKey, Weakness } from '../../ports/uplink.js';
import type { PageQuery } from '../../replication/member-lookups.js';
import type { ListOutcome } from '../../replication/quorum-lister.js';
import type { ReplicationOptions } from '../../replication/quorums.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import type { TtlRange } from '../../replication/ttl-limits.js';
import { PendingValues } from '../../replication/writes/pending-values.js';
import type { PlainValue, WriterOptions } from '../../replication/writes/writer.js';
import {
  type ChangeOutcome,
  type Condition,
  type ConditionalChange,
  KEEP_TTL,
  type NewValue,
} from '../../wire/conditional-change.js';
import type { RequestId } from '../../wire/request-id.js';
import { MIN_TOLERANT_VOTERS } from '../../wire/voter-list.js';
import type { Backend } from './backend.js';
import { Lookups, type LookupsParts, type Unsure } from './lookups.js';
import { type OnWritten, PlainWrites, type PlainWritesParts } from './plain-writes.js';
import { SharedReads } from './shared-reads.js';

/** Maximum number of concurrent quorum reads. A page of a listing counts as one. */
export const MAX_PENDING_READS = 10_000;
/** Maximum number of concurrent conditional writes. */
export const MAX_PENDING_CHANGES = 10_000;

interface CallsOptions extends WriterOptions, ReplicationOptions {
  readonly ttl: TtlRange;
}

interface CallsParts extends LookupsParts, PlainWritesParts {
  readonly conditional: Pick<ConditionalWriter, 'isBacklogged'>;
}

/**
 * The entry point for calls on values, from routes, sessions, jobs and children. It limits and counts them in the same
 * way on every node, and leaves the rest to the `Backend` for the node's role.
 */
export class Calls {
  /** Replaced when this node attaches or rejoins. */
  backend: Backend;
  /** Answers plain reads and listings while this node may lack values. */
  readonly lookups: Lookups;
  readonly #store: ClusterPorts['store'];
  readonly #options: CallsOptions;
  readonly #parts: CallsParts;
  readonly #writes: PlainWrites;
  readonly #sharedReads: SharedReads;
  readonly #changeBytes: PendingValues;
  readonly #readOutcomes;
  readonly #changeOutcomes;
  #reads = 0;
  #changes = 0;

  constructor(ports: ClusterPorts, options: CallsOptions, parts: CallsParts, backend: Backend) {
    const { metrics } = ports;
    this.backend = backend;
    this.lookups = new Lookups(ports, parts, this);
    this.#store = ports.store;
    this.#options = options;
    this.#parts = parts;
    this.#writes = new PlainWrites(ports, options, parts, this);
    this.#sharedReads = new SharedReads(ports.clock, (key) => this.backend.read(key));
    this.#changeBytes = new PendingValues(ports);
    this.#readOutcomes = countersBy(metrics, {
      name: 'repram_quorum_reads_total',
      help: 'Quorum reads by clients, by outcome.',
      label: 'outcome',
      values: ['found', 'absent', 'unreached', 'overloaded'],
    });
    this.#changeOutcomes = countersBy(metrics, {
      name: 'repram_conditional_writes_total',
      help: 'Conditional writes and deletes by clients, by outcome.',
      label: 'outcome',
      values: [
        'written',
        'deleted',
        'absent',
        'unmet',
        'undecided',
        'unknown',
        'full',
        'overloaded',
        'late',
        'locked',
        'reused',
      ],
    });
    metrics.gauge('repram_quorum_reads_pending', 'Quorum reads in progress.', () => this.#reads);
  }

  /**
   * Set if this node can't promise current reads and confirmed writes. The clients' default reads then use its own
   * copy.
   */
  get weakness(): Weakness | undefined {
    const { replication, writeTimeoutMs } = this.#options;
    if (replication < MIN_TOLERANT_VOTERS) return 'replication';
    return writeTimeoutMs === 0 ? 'write-timeout' : this.backend.weakness;
  }

  /** Set if the clients' default writes accept a 202, because an operator has chosen that. */
  get weaknessOfWrites(): Weakness | undefined {
    const { weakness } = this;
    return weakness === 'upstream' ? undefined : weakness;
  }

  /** Whether this node's copy of the key is a lock. */
  storesLock(key: string): boolean {
    const version = this.#store.lastVersion(key);
    return version !== undefined && isLock(version) && this.#store.get(key) !== undefined;
  }

  /** Starts a plain write. See `PlainWrites.begin`. */
  begin(value: PlainValue, onDone: OnWritten): void {
    this.#writes.begin(value, onDone);
  }

  /** Reads from a quorum. Never rejects. */
  async read(key: string): Promise<ReadOutcome> {
    if (this.#reads >= MAX_PENDING_READS) {
      this.#readOutcomes.overloaded.inc();
      return { kind: 'overloaded' };
    }
    this.#reads++;
    const arrival = this.#arrival();
    if (arrival !== undefined) await arrival;
    const outcome = await this.#sharedReads.read(key);
    this.#reads--;
    this.#readOutcomes[outcome.kind].inc();
    return outcome;
  }

  /** Lists one page of keys through a quorum. Never rejects. */
  async list(query: PageQuery): Promise<ListOutcome | Unsure> {
    if (this.#reads >= MAX_PENDING_READS) return { kind: 'overloaded' };
    this.#reads++;
    await this.#arrival();
    const outcome = (await this.backend.list(query)) ?? (await this.lookups.keys(query));
    this.#reads--;
    if (!('keys' in outcome)) return outcome;
    return { kind: 'listed', items: outcome.keys.map((key) => ({ key })), nextCursor: outcome.nextCursor };
  }

  #arrival(): Promise<unknown> | undefined {
    return this.#parts.formation.arrival(this.#options.writeTimeoutMs || SEND_TIMEOUT_MS);
  }

  /** Returns this node's copy of a listed key, if it has the listed version. Otherwise, call `read`. */
  copyOf({ key, version }: ListedKey): Entry | undefined {
    const entry = version && this.#store.get(key);
    return entry && version && compareVersions(entry.version, version) === 0 ? entry : undefined;
  }

  /**
   * Writes a value if the condition holds. The caller must not modify `bytes` afterwards. Never rejects.
   *
   * @param ttlSeconds clamped between one second and this node's maximum TTL
   */
  writeIf(
    key: string,
    bytes: Uint8Array,
    ttlSeconds: NewValue['ttlSeconds'],
    condition: Condition,
    untilMs?: number,
    requestId?: RequestId,
  ): Promise<ChangeOutcome> {
    const lifetime =
      ttlSeconds === KEEP_TTL ? ttlSeconds : Math.min(Math.max(1, ttlSeconds), this.#options.ttl.maxSeconds);
    return this.change({ key, condition, value: { bytes, ttlSeconds: lifetime }, untilMs, requestId });
  }

  /** Deletes the value if the condition holds. Never rejects. See `change` for `admitsDeletion`. */
  delete(
    key: string,
    condition: Condition = {},
    untilMs?: number,
    requestId?: RequestId,
    admitsDeletion?: () => boolean,
  ): Promise<ChangeOutcome> {
    return this.change({ key, condition, untilMs, requestId }, admitsDeletion);
  }

  /**
   * Applies a write or delete if its condition holds.
   *
   * @param admitsDeletion says whether the caller's fair share has room for a deletion of an absent key
   */
  async change(asked: ConditionalChange, admitsDeletion?: () => boolean): Promise<ChangeOutcome> {
    const change = this.#bounded(asked);
    const { key, condition, value } = change;
    const valueBytes = value?.bytes.byteLength ?? 0;
    const bytes =
      textBytes(key) + textBytes(condition.ifMatch ?? '') + textBytes(condition.ifNoneMatch ?? '') + valueBytes;
    const isBehind = valueBytes > LARGE_VALUE_BYTES && this.#parts.conditional.isBacklogged;
    if (isBehind || this.#changes >= MAX_PENDING_CHANGES || !this.#changeBytes.take(bytes, valueBytes)) {
      this.#changeOutcomes.overloaded.inc();
      return { kind: 'overloaded' };
    }
    this.#changes++;
    try {
      const lacksRoom = mayAddDeletion(change) && !this.#hasRoomForDeletion(key, admitsDeletion);
      const outcome = await (lacksRoom ? this.#deleteWithoutRoom(change) : this.backend.decide(change));
      this.#changeOutcomes[outcome.kind].inc();
      return outcome;
    } finally {
      this.#changes--;
      this.#changeBytes.release(bytes);
    }
  }

  /** An attached node needn't store the deletion, so its parent checks the storage cap. */
  #hasRoomForDeletion(key: string, admitsDeletion: (() => boolean) | undefined): boolean {
    return admitsDeletion?.() !== false && (this.backend.parent !== undefined || this.#store.hasRoomForNew(key, 0));
  }

  /** A full node may lack an entry that the other replicas have. Replacing that entry takes no room. */
  async #deleteWithoutRoom(change: ConditionalChange): Promise<ChangeOutcome> {
    const read = await this.backend.read(change.key);
    if (read.kind === 'overloaded') return read;
    if (read.kind === 'unreached') return { kind: 'undecided', why: read.why ?? 'too few replicas are answering' };
    const hasEntry = read.kind === 'found' || (read.version !== undefined && isDeletion(read.version));
    return hasEntry ? this.backend.decide(change) : { kind: 'full' };
  }

  /** No write outlives the maximum TTL. With `--write-timeout 0` none is confirmed, so no deletion could be purged. */
  #bounded(change: ConditionalChange): ConditionalChange {
    const { condition } = change;
    const { ttl, writeTimeoutMs } = this.#options;
    const maxSeconds = writeTimeoutMs === 0 ? 0 : ttl.maxSeconds;
    const isWithin = (condition.unconfirmedSeconds ?? 0) <= maxSeconds;
    return isWithin ? change : { ...change, condition: { ...condition, unconfirmedSeconds: maxSeconds } };
  }
}

/** Whether the change leaves a deletion even if its key is absent. */
function mayAddDeletion({ value, condition }: ConditionalChange): boolean {
  return value === undefined && Boolean(condition.unconfirmedSeconds) && condition.ifMatch === undefined;
}
