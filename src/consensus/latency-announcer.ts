import { NOTICEABLE_MS } from '../gossip/peers/latency.js';
import type { Peers } from '../gossip/peers/peers.js';
import type { Self } from '../gossip/peers/self.js';
import { ceilingMs } from '../ports/backoff.js';
import type { Ports } from '../ports/ports.js';
import { MAX_MAJORITY_MS } from '../wire/node-info.js';
import { isIn } from '../wire/voter-list.js';
import { hasOlderVoter } from './list/older-voters.js';
import type { DiskHealth } from './memory/disk-health.js';

/** How long a voter must have been quicker before it says so. That doubles with each relapse, so that it doesn't flap. */
const RECOVERY = { baseMs: 5000, capMs: 600_000 } as const;

/** A busy machine rarely delays several answers in a row by this much. */
const OBVIOUS_MS = 100;

type Announcement = Pick<Self, 'majorityMs' | 'stalls'>;
type Disk = Pick<DiskHealth, 'isFailing' | 'writeMs'>;

/** Tells the other nodes how long this voter needs for a round of votes, whenever that has doubled or halved. */
export class LatencyAnnouncer {
  readonly #ports: Pick<Ports, 'clock' | 'log'>;
  readonly #peers: Peers;
  readonly #disk: Disk;
  readonly #announce: (announcement: Announcement) => void;
  /** These two are Infinity for a stall. */
  #announcedMs = 0;
  #previousMs = 0;
  /** Monotonic times: when the announced figure was last about right, and when it last changed. */
  #confirmedAtMs = 0;
  #changedAtMs = 0;
  #recoveries = 0;

  constructor(
    ports: Pick<Ports, 'clock' | 'log'>,
    peers: Peers,
    disk: Disk,
    announce: (announcement: Announcement) => void,
  ) {
    this.#ports = ports;
    this.#peers = peers;
    this.#disk = disk;
    this.#announce = announce;
  }

  /** Call this about once a second. A small rise must last for two calls. */
  review(): void {
    const nowMs = this.#ports.clock.monotonicMs();
    const measuredMs = this.#measure();
    const lastingMs = measuredMs > OBVIOUS_MS ? measuredMs : Math.min(measuredMs, this.#previousMs);
    this.#previousMs = measuredMs;
    if (measuredMs >= this.#announcedMs / 2) this.#confirmedAtMs = nowMs;
    if (nowMs - this.#changedAtMs > 2 * RECOVERY.capMs) this.#recoveries = 0;
    if (lastingMs > 2 * this.#announcedMs + NOTICEABLE_MS) return this.#change(lastingMs, nowMs);
    if (nowMs - this.#confirmedAtMs < ceilingMs(this.#recoveries, RECOVERY)) return;
    this.#recoveries++;
    this.#change(measuredMs > NOTICEABLE_MS ? measuredMs : 0, nowMs);
  }

  #measure(): number {
    const { self, members, voterTable, latency, lag } = this.#peers;
    const { list } = voterTable;
    if (list === undefined || list.voters.length < 2 || !isIn(list.voters, self)) return 0;
    // Only for 0.10.0. If the new voters were slow, its nodes would ask an old voter, which calls every log empty.
    if (hasOlderVoter(list, members)) return 0;
    if (lag.isStalling || this.#disk.isFailing) return Number.POSITIVE_INFINITY;
    return Math.min(MAX_MAJORITY_MS, Math.ceil(lag.ms + Math.max(latency.leastMajorityMs, this.#disk.writeMs)));
  }

  #change(ms: number, nowMs: number): void {
    const { self, state } = this.#peers;
    // An announcement raises the incarnation, which would undo a goodbye.
    if (self.leaving || state.now.isDraining || state.now.removal !== undefined) return;
    this.#announcedMs = ms;
    this.#confirmedAtMs = nowMs;
    this.#changedAtMs = nowMs;
    const stalls = !Number.isFinite(ms) || undefined;
    this.#ports.log.debug('announcing the time to reach a majority', stalls ? { stalls } : { ms });
    this.#announce({ stalls, majorityMs: stalls || ms === 0 ? undefined : ms });
  }
}
