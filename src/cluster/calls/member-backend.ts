import type { Version } from '../../basics/version.js';
import type { ConditionalWriter } from '../../consensus/conditional-writer.js';
import type { OwnState } from '../../gossip/state/own-state.js';
import type { KeyPage } from '../../ports/store.js';
import type { Lineage, Weakness } from '../../ports/uplink.js';
import type { MemberLookups, NewestCopy, PageQuery } from '../../replication/member-lookups.js';
import type { ListOutcome } from '../../replication/quorum-lister.js';
import type { QuorumReader } from '../../replication/quorum-reader.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import { MAX_PENDING_WRITES, type OnAttempt, type PlainValue, type Writer } from '../../replication/writes/writer.js';
import type { ChangeOutcome, ConditionalChange } from '../../wire/conditional-change.js';
import type { Backend } from './backend.js';

interface MemberParts {
  readonly state: OwnState;
  readonly voterTable: { readonly isMixed: boolean };
  readonly writer: Writer;
  readonly reader: QuorumReader;
  readonly lookups: MemberLookups;
  readonly conditional: ConditionalWriter;
}

/** A member talks to the other replicas and the voters itself. */
export class MemberBackend implements Backend {
  readonly #parts: MemberParts;

  constructor(parts: MemberParts) {
    this.#parts = parts;
  }

  write(value: PlainValue, done: OnAttempt): void {
    this.#parts.writer.write(value, done);
  }

  read(key: string): Promise<ReadOutcome> {
    return this.#parts.reader.read(key);
  }

  list(query: PageQuery): Promise<ListOutcome | undefined> {
    return this.#parts.reader.list(query);
  }

  find(key: string, newer?: Version): Promise<NewestCopy | undefined> {
    return this.#parts.lookups.find(key, newer);
  }

  keys(query: PageQuery): Promise<readonly KeyPage[] | undefined> {
    return this.#parts.lookups.keys(query);
  }

  decide(change: ConditionalChange): Promise<ChangeOutcome> {
    return this.#parts.conditional.decide(change);
  }

  readonly lineage: Lineage = (key) => this.#parts.conditional.lineage(key);

  hasCapacity(held: number): boolean {
    return this.#parts.writer.pending + held < MAX_PENDING_WRITES;
  }

  get weakness(): Weakness | undefined {
    return this.#parts.voterTable.isMixed ? 'upstream' : undefined;
  }

  get whyUnsure(): string {
    const { address, hasMissedWrites } = this.#parts.state.now;
    if (address === 'unreachable') return 'this node misses writes because its peers cannot reach it; check --address';
    const lack = hasMissedWrites ? 'was full or unreachable' : 'has not caught up';
    return `this node ${lack}, and cannot reach a node that has all values`;
  }
}
