import { isLive, type Member } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { GIVE_UP_MS } from '../../replication/repair/anti-entropy.js';
import { isIn, leaseLimitOf, type Voter, type VoterList } from '../../wire/voter-list.js';
import type { DecisionCopier } from './decision-copier.js';
import type { StandingEvent } from './standing.js';

/** Delay before asking a rival's voter again. */
const AGAIN_MS = 100;
/** Number of rival voters that this node remembers having learned from. */
const MAX_MERGED = 64;

export const TWO_LISTS_WARNING = 'two groups of nodes had separate voter lists; both may have granted the same lock';

/** Learns from the voters of the lists that lost to the current one, one voter after another. */
export class Rivals {
  /** Called with the longest TTL of the claims, and of the leases, that came from a rival list. */
  onClaims: ((seconds: number, leaseSeconds: number) => void) | undefined;
  /** Called if this node had no room for some of a rival's values. */
  onUnheld: (() => void) | undefined;
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #copier: DecisionCopier;
  readonly #hasExited: (voter: Voter) => boolean;
  readonly #report: (event: StandingEvent) => void;
  /** The rival voters that this node has learned from, oldest first. Bounded by `MAX_MERGED`. */
  readonly #merged = new Set<string>();
  #merging: Promise<void> = Promise.resolve();

  constructor(
    ports: GossipPorts,
    peers: Peers,
    copier: DecisionCopier,
    hasExited: (voter: Voter) => boolean,
    report: (event: StandingEvent) => void,
  ) {
    this.#hasExited = hasExited;
    this.#ports = ports;
    this.#peers = peers;
    this.#copier = copier;
    this.#report = report;
  }

  merge(rival: VoterList, signal: AbortSignal): void {
    for (const voter of rival.voters) {
      const name = `${voter.instance} ${rival.era.by} ${rival.era.losses}`;
      if (voter.instance === this.#peers.self.instance || this.#merged.has(name)) continue;
      this.#merged.add(name);
      const [oldest = name] = this.#merged;
      if (this.#merged.size > MAX_MERGED) this.#merged.delete(oldest);
      const sinceMs = this.#ports.clock.monotonicMs();
      this.#report({ kind: 'rival-met' });
      this.#merging = this.#merging.then(async () => {
        await this.#mergeFrom(voter, rival, sinceMs, signal);
        this.#report({ kind: 'rival-done' });
      });
    }
  }

  /** Gives up if the voter is dead, or if attempts have failed for too long. */
  async #mergeFrom(voter: Voter, rival: VoterList, sinceMs: number, signal: AbortSignal): Promise<void> {
    const [{ clock }, { id, instance }] = [this.#ports, voter];
    let endMs: number | undefined = sinceMs + GIVE_UP_MS;
    do {
      const member = this.#peers.members.get(id);
      // A node that started after the voter exited will never meet it.
      if (member === undefined && this.#hasExited(voter)) return;
      if (member !== undefined) {
        if (!isLive(member) || member.extension?.instance !== instance) return;
        endMs = this.#copier.attempted(member, await this.#copyFrom(member, rival, signal), sinceMs);
      }
      if (endMs === undefined) return;
      await clock.sleep(AGAIN_MS, signal);
    } while (!signal.aborted && clock.monotonicMs() < endMs);
  }

  /** Returns whether this node now has all of a rival voter's decisions, and the values that it has room for. */
  async #copyFrom(member: Member, rival: VoterList, signal: AbortSignal): Promise<boolean> {
    const { clock, log } = this.#ports;
    const { list } = this.#peers.voters;
    const lesson = list && (await this.#copier.decisions(member, list, true));
    if (list === undefined || lesson?.blocks === undefined) return false;
    const { instance, records, blocks } = lesson;
    this.#report({ kind: 'rival-taught', blocks });
    // The rival's blocks come from a third list, whose lease limit is unknown.
    if (blocks.endMs > clock.monotonicMs()) this.onClaims?.(rival.longestSeconds, rival.longestSeconds);
    else if (records > 0) this.onClaims?.(rival.longestSeconds, leaseLimitOf(rival));
    if (records > 0 && !isIn([...list.voters, ...list.former], lesson))
      log.warn(TWO_LISTS_WARNING, { peer: member.id });
    const outcome = await this.#copier.values(member, instance, signal);
    if (outcome === 'partial') this.onUnheld?.();
    return outcome !== 'failed';
  }
}
