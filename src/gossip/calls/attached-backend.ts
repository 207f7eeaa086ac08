import { compareVersions } from '../basics/version.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { KeyPage } from '../ports/store.js';
import type { Lineage, Uplink } from '../ports/uplink.js';
import type { NewestCopy, PageQuery } from '../replication/member-lookups.js';
import { outcomeOf, type ReadOutcome, versionIn } from '../replication/quorum-reader.js';
import type { Applier } from '../replication/writes/receiver.js';
import {
  MAX_PENDING_WRITES,
  type OnAttempt,
  type PlainValue,
  restamped,
  type Writer,
} from '../replication/writes/writer.js';
import type { ChangeOutcome, ConditionalChange } from '../wire/conditional-change.js';
import { bothRemarks, type Remark } from '../wire/remarks.js';
import type { Backend } from './backend.js';

const NO_PARENT = 'this node has no parent, or its parent cannot reach enough replicas';

/** An attached node sends every call to its parent, and keeps a copy of the result. */
export class AttachedBackend implements Backend {
  readonly whyUnsure = 'this node may lack values, and has no parent that can tell';
  readonly parent: Uplink;
  readonly #ports: Pick<GossipPorts, 'clock' | 'store'>;
  readonly #writer: Pick<Writer, 'store'>;
  readonly #applier: Pick<Applier, 'merge'>;

  constructor(
    ports: Pick<GossipPorts, 'clock' | 'store'>,
    parent: Uplink,
    writer: Pick<Writer, 'store'>,
    applier: Pick<Applier, 'merge'>,
  ) {
    this.#ports = ports;
    this.parent = parent;
    this.#writer = writer;
    this.#applier = applier;
  }

  write({ key, bytes, ttlSeconds, untilMs }: PlainValue, done: OnAttempt): void {
    // Copy the bytes, because the uplink keeps the write until a quorum is known to have it.
    const stored = this.#writer.store({ key, bytes: new Uint8Array(bytes), ttlSeconds, untilMs });
    if (typeof stored === 'string') return done(stored, undefined);
    const [{ entry, message }, { clock }] = [stored, this.#ports];
    const { restamp } = clock;
    let remarks: Remark | undefined;
    const onRemark = (remark: Remark): void => {
      remarks = bothRemarks(remarks, remark);
    };
    void this.parent
      .write(message, entry, onRemark)
      .then((outcome) => done(outcome, restamped(clock, entry, restamp), remarks));
  }

  /** The local copy wins if it is newer, because that write may not have reached the members yet. */
  async read(key: string): Promise<ReadOutcome> {
    const outcome = await this.parent.read(key);
    if (outcome.kind === 'unreached') return { ...outcome, why: NO_PARENT };
    if (outcome.kind === 'overloaded') return outcome;
    if (outcome.kind === 'found') this.#applier.merge(outcome.entry);
    const [held, version] = [this.#ports.store.entry(key), versionIn(outcome)];
    if (held && (version === undefined || compareVersions(held.version, version) > 0)) return outcomeOf(held);
    // A parent running an earlier release returns a deletion as if it were a value.
    return outcome.kind === 'found' ? outcomeOf(outcome.entry) : outcome;
  }

  async find(key: string): Promise<NewestCopy | 'overloaded' | undefined> {
    const outcome = await this.parent.read(key);
    if (outcome.kind === 'overloaded') return 'overloaded';
    if (outcome.kind === 'unreached') return undefined;
    return { version: versionIn(outcome), entry: outcome.kind === 'found' ? outcome.entry : undefined };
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

  hasCapacity(held: number): boolean {
    return held < MAX_PENDING_WRITES && this.parent.hasCapacity;
  }

  get knowsRepeats(): boolean {
    return this.parent.knowsRepeats;
  }
}
