import { formatHostPort } from '../../basics/address.js';
import type { Log } from '../../ports/ports.js';
import type { ClusterIdentity } from '../../wire/message.js';
import type { Self } from '../peers/self.js';
import type { RosterEntry } from './roster.js';

/** The cluster details that a node keeps across restarts. */
export interface ClusterRecord {
  readonly identity: ClusterIdentity;
  /** The value of `--cluster` when the record was saved. */
  readonly name?: string | undefined;
  /** The value of `--network` when the record was saved. */
  readonly network: string;
  /** The seed options when the record was saved. See `ConfiguredSeeds`. */
  readonly seeds: string;
  /** This node's enclave when the record was saved. */
  readonly enclave: string;
  /** The other members. This node isn't listed. */
  readonly members: readonly RosterEntry[];
  /** Set unless the node was an ordinary member. Only 0.10.0 writes `stand-in`. */
  readonly role?: 'stand-in' | 'attached' | undefined;
  /** This manager's group, if it has been complete. */
  readonly completeGroup?: string | undefined;
}

export interface ClusterFile {
  /** The record written by the previous process. */
  readonly former: ClusterRecord | undefined;
  /** Resolves with an error message if the write failed. Never rejects. */
  write(record: ClusterRecord): Promise<string | undefined>;
}

type RememberedSettings = Pick<ClusterRecord, 'network' | 'seeds'>;

/**
 * Returns a saved record, unless the cluster name or the network has changed since. A lone stand-in of 0.10.0 has only
 * waited for its seeds, so it has no cluster to resume.
 */
export function ifApplicable(
  record: ClusterRecord | undefined,
  name: string | undefined,
  network: string,
): ClusterRecord | undefined {
  if (record?.role === 'stand-in' && record.members.length === 0) return undefined;
  const isRenamed = record?.name !== undefined && name !== undefined && record.name !== name;
  return isRenamed || record?.network !== network ? undefined : record;
}

/** Keeps the cluster record in the data directory up to date, one write at a time. */
export class ClusterMemory {
  /**
   * The record saved by the previous process. `undefined` if there is none, or if the cluster name or network has
   * changed.
   */
  readonly former: ClusterRecord | undefined;
  /** Goes into every record that is saved from now on. */
  completeGroup: string | undefined;
  readonly #log: Log;
  readonly #self: Self;
  readonly #settings: RememberedSettings;
  readonly #file: ClusterFile | undefined;
  #written: string | undefined;
  #next: ClusterRecord | undefined;
  #isWriting = false;
  #saved: Promise<void> = Promise.resolve();
  #fault: string | undefined;

  constructor(log: Log, self: Self, file: ClusterFile | undefined, settings: RememberedSettings) {
    this.#settings = settings;
    this.#log = log;
    this.#self = self;
    this.#file = file;
    this.former = ifApplicable(file?.former, self.cluster, settings.network);
  }

  get saved(): Promise<void> {
    return this.#saved;
  }

  /** The former record, if it describes this node's current cluster. */
  get record(): ClusterRecord | undefined {
    return this.former?.identity.id === this.#self.identity.id ? this.former : undefined;
  }

  /**
   * Whether the voter list in the data directory still applies. It does if the directory has this node's cluster id,
   * cluster name and enclave. But an attached node saves its parent's cluster id and gets no new list, so its list must
   * name one of that cluster's members.
   */
  mayResume(voters: readonly { readonly id: string }[]): boolean {
    const { record } = this;
    const self = this.#self;
    if (record?.enclave !== self.enclave || record.name !== self.cluster) return false;
    if (record.role !== 'attached') return true;
    return record.members.some(({ id }) => id !== self.id && voters.some((voter) => voter.id === id));
  }

  /** Whether the seeds are unchanged, or still name another seed or a member of the saved cluster. */
  get hasKnownSeed(): boolean {
    const { former } = this;
    if (former === undefined) return false;
    const { seeds } = this.#settings;
    const known = [...former.seeds.split(','), ...former.members.map(({ address }) => formatHostPort(address))];
    const others = seeds.split(',').filter((seed) => seed !== formatHostPort(this.#self.address));
    return former.seeds === seeds || others.some((seed) => known.includes(seed));
  }

  /** Writes the record if it has changed, or if the last write failed. */
  save(members: () => readonly RosterEntry[], role?: 'attached'): void {
    const { identity, cluster: name, enclave } = this.#self;
    if (this.#file === undefined || identity.id === '') return;
    this.#next = {
      identity,
      name,
      ...this.#settings,
      enclave,
      members: members(),
      role,
      completeGroup: this.completeGroup,
    };
    if (!this.#isWriting) this.#saved = this.#write(this.#file);
  }

  async #write(file: ClusterFile): Promise<void> {
    this.#isWriting = true;
    for (let record = this.#next; record !== undefined; record = this.#next) {
      this.#next = undefined;
      const text = JSON.stringify(record);
      if (text === this.#written) continue;
      const reason = await file.write(record);
      this.#written = reason === undefined ? text : undefined;
      if (reason !== undefined && reason !== this.#fault) {
        this.#log.warn('cannot save the member list; this node may not find its cluster after a restart', { reason });
      }
      this.#fault = reason;
    }
    this.#isWriting = false;
  }
}
