import type { HostPort, Seed } from '../../src/basics/address.js';
import type { ClusterFile, ClusterRecord } from '../../src/gossip/formation/memory.js';
import type { RosterEntry } from '../../src/gossip/formation/roster.js';
import type { ConfiguredSeeds, SeedFinding, SeedRefusal } from '../../src/gossip/formation/seed-book.js';
import type { MemberTable } from '../../src/gossip/peers/member-table.js';
import type { FormationState } from '../../src/gossip/state/formation-states.js';
import type { NodeInfo, OtherCluster } from '../../src/wire/message.js';

/** The address that `infoOf` gives to the node with this id. */
export const seedOf = (id: string): HostPort => ({ host: `${id}.test`, port: 8080 });

export const entryOf = (id: string, enclave = 'default'): RosterEntry => ({ id, address: seedOf(id), enclave });

/** A single seed source that a test can change at any time. */
export class FakeSeeds implements ConfiguredSeeds {
  list: readonly Seed[];
  options = '';
  areComplete = true;
  unnamed: string | undefined;

  constructor(...ids: readonly string[]) {
    this.list = ids.map(seedOf);
  }

  get areConfigured(): boolean {
    return this.list.length > 0 || this.unnamed !== undefined;
  }

  current(): readonly Seed[] {
    return this.list;
  }

  bySource(): ReturnType<ConfiguredSeeds['bySource']> {
    return [{ seeds: this.list }];
  }
}

/** An in-memory `cluster.json`. */
export class FakeClusterFile implements ClusterFile {
  readonly former: ClusterRecord | undefined;
  /** All attempted writes, including the failed ones. */
  readonly writes: ClusterRecord[] = [];
  /** While this is set, writes fail with this reason. */
  fault: string | undefined;

  constructor(former?: ClusterRecord) {
    this.former = former;
  }

  async write(record: ClusterRecord): Promise<string | undefined> {
    this.writes.push(record);
    return this.fault;
  }
}

export function otherCluster(id: string, parts: Partial<OtherCluster> = {}): OtherCluster {
  return { identity: { id, epoch: 0 }, isProvisional: false, knowsYou: false, wantsYou: false, ...parts };
}

export function foundOther(cluster: OtherCluster, members: readonly NodeInfo[] = []): SeedFinding {
  return { state: 'other', cluster, members };
}

export function foundClosed(cause: SeedRefusal['cause'], detail = 'why'): SeedFinding {
  return { state: 'closed', refusal: { cause, detail } };
}

/** Makes each node a verified member without sending messages. Resolves after the listeners have run. */
export async function meet(members: MemberTable, ...infos: readonly NodeInfo[]): Promise<void> {
  for (const info of infos) {
    members.admit(info);
    members.answered(info.id);
  }
}

/** Evicts each member by recording three refused probes. Resolves after the listeners have run. */
export async function evict(members: MemberTable, ...ids: readonly string[]): Promise<void> {
  for (const id of ids) for (let probe = 0; probe < 3; probe++) members.probeFailed(id, true);
}

export const FORMATION_STATES: readonly FormationState[] = [
  'seeking',
  'returning',
  'provisional',
  'member',
  'minority',
  'unattached',
  'transient',
];
