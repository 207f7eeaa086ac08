import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { OwnState } from '../state/own-state.js';
import { Composer } from './composer.js';
import { Identity } from './identity.js';
import type { JoinGate } from './join-gate.js';
import { Latency } from './latency.js';
import { LoopLag } from './loop-lag.js';
import { MemberTable } from './member-table.js';
import type { Roots } from './roots.js';
import { RoundTrips } from './round-trips.js';
import type { Self } from './self.js';
import { Sender } from './sender.js';
import { SilentPeers } from './silent-peers.js';
import { Stalls } from './stalls.js';
import { VolunteerFilter } from './volunteer-filter.js';
import { VoterTable } from './voter-table.js';

/**
 * Bundles what most gossip components need: this node's identity and state, the member table, the voter list, and the objects
 * that build and send messages.
 */
export class Peers {
  readonly self: Self;
  readonly identity: Identity;
  readonly state: OwnState;
  readonly members: MemberTable;
  readonly voterTable: VoterTable;
  readonly filter: VolunteerFilter;
  readonly composer: Composer;
  readonly sender: Sender;
  readonly stalls: Stalls;
  readonly silent: SilentPeers;
  readonly roundTrips: RoundTrips;
  readonly latency: Latency;
  readonly lag: LoopLag;

  constructor(ports: Omit<ClusterPorts, 'store'>, self: Self, gate?: JoinGate, roots?: Roots) {
    this.self = self;
    this.identity = new Identity(ports.log, self);
    this.state = new OwnState(ports.log);
    this.members = new MemberTable(ports, self, gate, this.identity, roots, this.state);
    this.voterTable = new VoterTable(ports.log, self, this.members);
    this.voterTable.changes.subscribe(() => this.state.reconcilers.wake());
    this.filter = new VolunteerFilter(ports, self, this.members);
    this.composer = new Composer(ports.clock, self);
    this.stalls = new Stalls(ports);
    this.silent = new SilentPeers(ports, self.enclave, this.voterTable, this.state);
    this.roundTrips = new RoundTrips(ports.clock);
    this.latency = new Latency(self, this.members, this.voterTable, this.roundTrips);
    this.lag = new LoopLag(ports);
    this.sender = new Sender(ports, this);
  }
}
