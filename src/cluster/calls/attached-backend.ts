import { compareVersions, type Version } from '../../basics/version.js';
import type { OwnState } from '../../gossip/state/own-state.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { KeyPage } from '../../ports/store.js';
import type { Lineage, OnUplinkWrite, Uplink, Weakness } from '../../ports/uplink.js';
import type { NewestCopy, PageQuery } from '../../replication/member-lookups.js';
import { sizeOf } from '../../replication/outgoing-write.js';
import type { ListOutcome } from '../../replication/quorum-lister.js';
import { type ReadOutcome, versionIn } from '../../replication/read-outcome.js';
import type { Applier } from '../../replication/receiving/receiver.js';
import {
  MAX_PENDING_WRITES,
  type OnAttempt,
  type PlainValue,
  restamped,
  type Writer,
} from '../../replication/writes/writer.js';
import type { ChangeOutcome, ConditionalChange } from '../../wire/conditional-change.js';
import type { PutMessage } from '../../wire/message.js';
import type { KeyVersion } from '../../wire/requests.js';
import type { Backend } from './backend.js';

const NO_PARENT = 'this node has no parent, or its parent cannot reach enough replicas';

/** An attached node sends every call to its parent, and keeps a copy of the result. */
export class AttachedBackend implements Backend {
  readonly whyUnsure = 'this node may lack values, and has no parent that can tell';
  readonly parent: Uplink;
  readonly #ports: Pick<ClusterPorts, 'clock' | 'store'>;
  readonly #writer: Pick<Writer, 'draft'>;
  readonly #applier: Pick<Applier, 'merge' | 'apply' | 'purges'>;
  readonly #state: OwnState;

  constructor(
    ports: Pick<ClusterPorts, 'clock' | 'store'>,
    parent: Uplink,
    writer: Pick<Writer, 'draft'>,
    applier: Pick<Applier, 'merge' | 'apply' | 'purges'>,
    state: OwnState,
  ) {
    this.#state = state;
    this.#ports = ports;
    this.parent = parent;
    this.#writer = writer;
    this.#applier = applier;
  }

  /**
   * Stores the value only after the parent's answer, so that a refusal leaves no copy. If the write needs room on this
   * node, that room is reserved meanwhile.
   */
  write(value: PlainValue, done: OnAttempt): void {
    const { clock, store } = this.#ports;
    const needsRoom = !this.parent.passesWritesOn;
    if (needsRoom && !store.hasRoomForNew(value.key, value.bytes.byteLength)) return done('full', undefined);
    const write = this.#writer.draft(value);
    if (typeof write === 'string') return done(write, undefined);
    const { restamp } = clock;
    // Fair share charges an address only for stored values.
    const isDraft = this.parent.mayRefuse && !store.hasFairShare;
    const reservedBytes = isDraft && needsRoom ? this.#growthFor(write.message) : 0;
    store.countBeside(reservedBytes);
    if (!isDraft) this.#applier.apply(write.entry);
    const onEnd: OnUplinkWrite = (outcome, lossWarning, wasSent = false) => {
      store.countBeside(-reservedBytes);
      if (outcome !== 'quorum' && outcome !== 'pending') return done(outcome, undefined);
      const entry = restamped(clock, write.entry, restamp);
      if (isDraft) this.#applier.apply(entry);
      if (outcome === 'pending')
        this.#applier.purges.unconfirmed.add(entry, write.replaced, wasSent || value.mayFailOver === true);
      done(outcome, entry, lossWarning);
    };
    this.parent.write(
      value.isForced ? { ...write.message, isForced: true } : write.message,
      write.entry,
      onEnd,
      isDraft,
    );
  }

  #growthFor(put: PutMessage): number {
    const stored = this.#ports.store.entry(put.key);
    return stored === undefined ? sizeOf(put) : Math.max(0, put.data.byteLength - stored.bytes.byteLength);
  }

  /** Ignores a newer local copy, because no majority may have that write yet. */
  async read(key: string): Promise<ReadOutcome> {
    const outcome = await this.parent.read(key);
    if (outcome.kind === 'unreached') return { ...outcome, why: NO_PARENT };
    if (outcome.kind === 'overloaded') return outcome;
    if (this.#state.now.isCache) this.#refreshCache(key, outcome);
    else if (outcome.kind === 'found') this.#applier.merge(outcome.entry);
    return outcome;
  }

  async list(query: PageQuery): Promise<ListOutcome> {
    return (await this.parent.list(query)) ?? { kind: 'unreached', answered: 0, needed: 1, why: NO_PARENT };
  }

  async find(key: string): Promise<NewestCopy | 'overloaded' | undefined> {
    const outcome = await this.parent.read(key);
    if (outcome.kind === 'overloaded') return 'overloaded';
    if (outcome.kind === 'unreached') return undefined;
    if (this.#state.now.isCache) this.#refreshCache(key, outcome);
    return { version: versionIn(outcome), entry: outcome.kind === 'found' ? outcome.entry : undefined };
  }

  /** Keeps what a client has read, so that it doesn't get an older value once this node is offline. */
  #refreshCache(key: string, outcome: ReadOutcome & { readonly kind: 'found' | 'absent' }): void {
    const { store } = this.#ports;
    const known = store.lastVersion(key);
    if (outcome.kind === 'found') {
      // A watcher would mistake the return of an evicted value for a write.
      if (known === undefined && store.isObserved) return;
      if (this.#applier.merge(outcome.entry) === 'full') store.evict(key);
    } else if (known && this.#isOutdated({ key, version: known }, outcome.version)) {
      store.evict(key);
    }
  }

  /** @param theirs `undefined` if the members know nothing of the key, perhaps because they have purged its deletion */
  #isOutdated(copy: KeyVersion, theirs: Version | undefined): boolean {
    return theirs ? compareVersions(theirs, copy.version) > 0 : this.#applier.purges.mayBeDeleted(copy);
  }

  async keys(query: PageQuery): Promise<readonly KeyPage[] | undefined> {
    const page = await this.parent.keys(query);
    return page && [page];
  }

  async decide(change: ConditionalChange): Promise<ChangeOutcome> {
    const outcome = await this.parent.change(change);
    if ('entry' in outcome && !outcome.isReplay) this.#ports.store.put(outcome.entry);
    return outcome;
  }

  readonly lineage: Lineage = (key) => this.parent.lineage(key);

  get weakness(): Weakness | undefined {
    return this.parent.weakness;
  }

  hasCapacity(held: number): boolean {
    return held < MAX_PENDING_WRITES && this.parent.hasCapacity;
  }
}
