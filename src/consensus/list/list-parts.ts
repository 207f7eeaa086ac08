import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { CandidatePicker } from './candidate-picker.js';
import type { ListAdopter } from './list-adopter.js';

/** What the helpers of `ListChanger` share. */
export interface ListParts extends ClusterPorts {
  readonly peers: Peers;
  readonly adopter: ListAdopter;
  readonly picker: CandidatePicker;
}
