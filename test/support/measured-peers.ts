import { Latency } from '../../src/gossip/peers/latency.js';
import { RoundTrips } from '../../src/gossip/peers/round-trips.js';

/** The parts of `Peers` that measure latency, for the node `ownId`. Every voter is a running member. */
export function measuredPeers(clock, ownId, list) {
  const self = { id: ownId, instance: ownId };
  const others = list.voters.filter(({ id }) => id !== ownId);
  const members = new Map(others.map(({ id }) => [id, { id, state: 'alive', verified: true, extension: {} }]));
  const voterTable = {
    list,
    nodesOf: (some) => some.map(({ id }) => members.get(id) ?? 'self'),
  };
  const roundTrips = new RoundTrips(clock);
  return { self, members, voterTable, roundTrips, latency: new Latency(self, members, voterTable, roundTrips) };
}
