import type { HostPort } from '../../../src/basics/address.js';
import type { UpstreamParts } from './parts.js';
import type { UpstreamMessage, UpstreamNodeInfo } from './wire.js';

/** Interval between two rounds of pings, and between two topology syncs. */
export const ROUND_MS = 30_000;

/** How a node finds its peers and evicts them. REPRAM and Sopholeth do that differently. */
export interface Membership {
  /** Starts the rounds, and joins through the seeds. */
  start(seeds: readonly HostPort[]): void;
  /** Handles a join request. Returns false if it is rejected. */
  admit(joiner: UpstreamNodeInfo): boolean;
  /** Handles any message except a PUT or an ACK, and ignores unknown types. Returns an error text if it failed. */
  receive(message: UpstreamMessage): string | undefined;
}

/** Sends all other peers a SYNC about a new member. Retries a failed SYNC after each of the pauses. */
export function announce(parts: UpstreamParts, joiner: UpstreamNodeInfo, pausesMs: readonly number[]): void {
  const { timers, peers, sender, composer } = parts;
  const tell = async (peer: UpstreamNodeInfo): Promise<void> => {
    const hearsay = composer.sync(joiner);
    if (await sender.send(peer, hearsay)) return;
    for (const pauseMs of pausesMs) {
      await timers.pause(pauseMs);
      if (await sender.send(peer, hearsay)) return;
    }
  };
  for (const peer of peers.infos) if (peer.id !== joiner.id) void tell(peer);
}
