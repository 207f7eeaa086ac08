import type { Formation } from '../../gossip/formation/formation.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Repair } from '../../replication/repair/repair.js';
import type { ReplicaClient } from '../../replication/replica-client.js';
import type { KeyHash } from '../memory/blocks.js';
import type { ClaimsMemory } from '../memory/claims-memory.js';
import type { Registers } from '../memory/registers.js';

/** What the classes that learn past decisions and maintain the voter list share. */
export interface VoterParts extends ClusterPorts {
  readonly peers: Peers;
  readonly client: ReplicaClient;
  readonly formation: Pick<Formation, 'mayResume' | 'isFirstRun'>;
  readonly repair: Pick<Repair, 'isStopping' | 'takeFrom' | 'purges'>;
  readonly registers: Registers;
  readonly memory: ClaimsMemory;
  readonly hashOf: KeyHash;
}
