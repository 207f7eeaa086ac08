import type { Entry } from '../basics/entry.js';
import { isReservedKey } from '../basics/reserved-keys.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import type { OpenVotes } from '../replication/quorum-lister.js';
import { PendingValues } from '../replication/writes/pending-values.js';
import type { Writer } from '../replication/writes/writer.js';
import { type ConditionalOptions, ConditionalWriter } from './conditional-writer.js';
import { Decider } from './deciding/decider.js';
import { Polls } from './deciding/polls.js';
import { RECALL, type WonVote } from './deciding/proposal.js';
import type { VoterParts } from './learning/voter-parts.js';
import { ListAdopter } from './list/list-adopter.js';
import { ListChanger } from './list/list-changer.js';
import type { KeyHash } from './memory/blocks.js';
import { ClaimsMemory } from './memory/claims-memory.js';
import type { ClaimsFile } from './memory/claims-record.js';
import { Registers } from './memory/registers.js';
import { deletesValue } from './memory/unshared-values.js';

/** The memory that a running recall takes besides its value. */
const RECALL_BYTES = 8192;
const OWN_RECALL = { ...RECALL, endsWithList: true } as const;

type OuterParts = Pick<VoterParts, 'peers' | 'client' | 'formation' | 'repair'>;

export interface VotingOptions extends ConditionalOptions {
  readonly timeoutMs: number;
  readonly claimsFile?: ClaimsFile | undefined;
  readonly hashOf: KeyHash;
  /** The operator vouches that voters which are missing for this long have stopped. */
  readonly removeDeadAfterMs?: number | undefined;
}

/**
 * Wires together the components that decide conditional writes. `ConditionalWriter` is the entry point, `Decider` and
 * `Registers` are the CASPaxos proposer and acceptor, and `ListAdopter` and `ListChanger` maintain the voter list.
 *
 * Each folder starts with an example: read `deciding/decider`, `memory/claims-memory`, `list/list-changer` and
 * `learning/right-to-vote`, in that order. `src/consensus/README.md` has the rules.
 * It also defines this folder's terms, such as offer, block and rival.
 */
export class Voting {
  readonly registers: Registers;
  readonly adopter: ListAdopter;
  readonly changer: ListChanger;
  readonly writer: ConditionalWriter;
  readonly decider: Decider;
  /** Stores decisions and sends them to the replicas. Set once the write path exists, which needs the voters too. */
  replicas: Pick<Writer, 'keep' | 'spread' | 'announce'> | undefined;
  readonly polls: Polls;
  /** Leaves out tasks, which clients can't list. */
  readonly openVotes: OpenVotes = (isSelected, listed) => {
    const { table } = this.registers;
    const unshared = table.unshared.keys((key) => isSelected(key) && !isReservedKey(key));
    const fenced = (listed ?? table.lockedKeys().filter(isSelected)).filter((key) => table.storesDataUnderFence(key));
    return [...new Set([...unshared, ...fenced])];
  };
  readonly #recalls: PendingValues;

  constructor(ports: ClusterPorts, outer: OuterParts, options: VotingOptions) {
    const { peers } = outer;
    const memory = new ClaimsMemory(ports, options.claimsFile, peers.self.instance, options.hashOf);
    this.#recalls = new PendingValues(ports);
    this.registers = new Registers(
      ports,
      {
        timeoutMs: options.timeoutMs,
        onUnshared: (key, valueBytes) => this.#recall(key, valueBytes),
        onForgotten: (key) => memory.release({ key }),
        onLockReplaced: (key) => void (this.adopter.mayRead && this.writer.lineage(key)),
        hasAllValues: () => this.adopter.cover === 'whole',
        countsLocks: () => this.adopter.countsLocks,
      },
      peers.self.instance,
    );
    const parts = { ...ports, ...outer, registers: this.registers, memory, hashOf: options.hashOf };
    this.adopter = new ListAdopter(parts);
    this.changer = new ListChanger(parts, this.adopter, options.removeDeadAfterMs);
    this.polls = new Polls(ports.clock, peers, this.adopter);
    const { table } = this.registers;
    const proposing = { ...ports, registers: this.registers };
    this.decider = new Decider(proposing, peers.self, this.polls, options.timeoutMs, (entry, vote) =>
      this.#share(entry, vote),
    );
    this.adopter.acceptor.onCommitted = (entry) => table.unshared.moveToStore(entry, () => this.replicas?.keep(entry));
    const { adopter, changer, decider } = this;
    this.writer = new ConditionalWriter(ports, options, { adopter, changer, decider, unshared: table.unshared });
  }

  /**
   * A value that doesn't reach the store may have lost its proposer, so this finishes its vote. That resends the value
   * to every voter. If there is no memory for it now, the registers report the key again later.
   */
  #recall(key: string, valueBytes: number): void {
    // This voter may have the only copy. A recall without its vote would abort the value, so it first learns.
    if (this.adopter.isLearning) return;
    const bytes = RECALL_BYTES + valueBytes;
    if (this.#recalls.take(bytes, valueBytes)) void this.#finishVote(key).finally(() => this.#recalls.release(bytes));
  }

  /** Repair brings a deletion that another voter has stored. A vote would leave its ballot behind for the key's TTL. */
  async #finishVote(key: string): Promise<void> {
    const { version } = this.registers.table.get(key)?.decided ?? {};
    const mayBeStored = version !== undefined && deletesValue(key, version);
    if (!(mayBeStored && (await this.decider.isStored({ key, version })))) await this.decider.decide(key, OWN_RECALL);
  }

  /**
   * Sends a decision to all replicas. A sole voter's decision would be lost with it, so its client waits for a copy.
   */
  #share(entry: Entry, vote: WonVote | undefined): Promise<unknown> | undefined {
    const { replicas } = this;
    if (replicas === undefined) return undefined;
    const message = this.registers.table.unshared.moveToStore(entry, () => replicas.keep(entry));
    if (this.adopter.list?.voters.length === 1) return replicas.spread(message);
    const resend = (missed: string): void => replicas.announce(message, (id) => id === missed);
    const told = vote ? this.polls.commit(vote.step, vote.holders, resend) : [];
    replicas.announce(message, (id) => !told.includes(id));
    return undefined;
  }
}
