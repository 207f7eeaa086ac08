import { formatHostPort, formatSeed, type Seed, seedIsAt } from '../../basics/address.js';
import type { Clock } from '../../ports/ports.js';
import type { NodeInfo, OtherCluster } from '../../wire/message.js';
import type { MemberTable } from '../peers/member-table.js';
import type { Self } from '../peers/self.js';

/** Why a running seed rejects this node. `token` means that this node is unknown and has no valid join token. */
export interface SeedRefusal {
  readonly cause: 'id-taken' | 'secret' | 'tls' | 'cluster' | 'token' | 'too-old' | 'refused';
  /** Human-readable explanation. The word "it" in this text refers to the seed. */
  readonly detail: string;
}

/** The seeds from `--peers`, from a join token, or from the source that `label` describes. */
export interface SeedGroup {
  readonly label?: string | undefined;
  readonly seeds: readonly Seed[];
  /**
   * Whether the seeds come from a signed list. Such a list expires, so its addresses are current, unlike those in a
   * configuration file.
   */
  readonly isSigned?: boolean | undefined;
}

/** The seeds in this node's configuration, with every name expanded to its addresses. */
export interface ConfiguredSeeds {
  current(): readonly Seed[];
  bySource(): readonly SeedGroup[];
  /** The seed options, separated by commas. It changes only when the operator changes them. */
  readonly options: string;
  readonly areConfigured: boolean;
  /** Whether every source and name has been looked up once. */
  readonly areComplete: boolean;
  /** Describes a seed source that returned an empty list. An empty list doesn't prove that there are no other nodes. */
  readonly unnamed: string | undefined;
}

/**
 * The result of the last request to a seed.
 *
 * - `itself`: the seed is this node.
 * - `vacant`: its machine refused the connection, so no process holds data there.
 * - `silent`: there was no usable answer. `status` is the HTTP status, if something answered at all.
 * - `met`: it admitted this node.
 * - `closed`: it rejected this node.
 * - `other`: it belongs to a cluster with another identity. `members` is a sample of that cluster.
 */
export type SeedFinding =
  | { readonly state: 'itself' | 'vacant' | 'met' }
  | { readonly state: 'silent'; readonly status?: number }
  | { readonly state: 'closed'; readonly refusal: SeedRefusal }
  | { readonly state: 'other'; readonly cluster: OtherCluster; readonly members: readonly NodeInfo[] };

export type SeedState = SeedFinding['state'];

/** Ranks the states by how much they reveal about the seed's machine. */
const CERTAINTY: Readonly<Record<SeedState, number>> = { silent: 0, vacant: 1, itself: 2, met: 2, closed: 2, other: 2 };

/**
 * If a DNS name has both IPv4 and IPv6 addresses, only one family is counted (see `onePerMachine`). The other family is
 * contacted at this interval.
 */
const OTHER_FAMILY_MS = 10_000;

/** A member asks a seed that is attached to it at least every five minutes. */
const LISTED_MS = 6 * 60 * 1000;

/** Matches a volunteer's refusal of a join request. */
const NOT_A_ROOT = /not a root/i;

interface SeedRecord {
  readonly seed: Seed;
  readonly finding: SeedFinding;
  readonly notedMs: number;
  /** Monotonic time before which the seed isn't asked again. */
  restsUntilMs: number;
}

/**
 * Tracks the result of the latest request to each seed. Each result replaces the previous one, so a rejection is
 * forgotten once the rejecting node is gone.
 */
export class SeedBook {
  readonly #clock: Clock;
  readonly #self: Self;
  readonly #members: MemberTable;
  readonly #isCutOff: (id: string) => boolean;
  /** The latest result for each seed, keyed by `formatSeed`. `keepOnly` limits the size. */
  readonly #pages = new Map<string, SeedRecord>();
  readonly #listeners: (() => void)[] = [];
  #listedMs = Number.NEGATIVE_INFINITY;

  /** @param isCutOff whether a removed member may still be running in a cluster of its own */
  constructor(clock: Clock, self: Self, members: MemberTable, isCutOff: (id: string) => boolean = () => false) {
    this.#isCutOff = isCutOff;
    this.#clock = clock;
    this.#self = self;
    this.#members = members;
  }

  note(seed: Seed, finding: SeedFinding, restMs = 0): void {
    const notedMs = this.#clock.monotonicMs();
    this.#pages.set(formatSeed(seed), { seed, finding, notedMs, restsUntilMs: notedMs + restMs });
    for (const listener of this.#listeners) listener();
  }

  /** Calls `listener` after each result. */
  subscribe(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Returns `undefined` until the first request has finished. */
  findingOf(seed: Seed): SeedFinding | undefined {
    if (seedIsAt(seed, this.#self.address)) return { state: 'itself' };
    const isMember = this.#members.live().some(({ verified, address }) => verified && seedIsAt(seed, address));
    return isMember ? { state: 'met' } : this.#pages.get(formatSeed(seed))?.finding;
  }

  stateOf(seed: Seed): SeedState | undefined {
    return this.findingOf(seed)?.state;
  }

  whyRejectedBy(seed: Seed): SeedRefusal | undefined {
    const finding = this.findingOf(seed);
    return finding?.state === 'closed' ? finding.refusal : undefined;
  }

  /** A seed or former member that has said that a running node has this node's id. */
  get objectorToId(): Seed | undefined {
    return [...this.#pages.values()].find(({ seed }) => this.whyRejectedBy(seed)?.cause === 'id-taken')?.seed;
  }

  /** Describes what the seed answered, if that was neither an admission nor a rejection. The text follows its name. */
  oddAnswerOf(seed: Seed): string | undefined {
    const finding = this.findingOf(seed);
    if (finding?.state !== 'silent' || finding.status === undefined) return undefined;
    return `answers with HTTP ${finding.status} (${likelySender(finding.status)})`;
  }

  /** Called on an attached node when its parent contacts it as a seed. */
  noteListed(): void {
    this.#listedMs = this.#clock.monotonicMs();
  }

  /** Whether a parent recently contacted this node as one of its seeds. */
  get isListed(): boolean {
    return this.#clock.monotonicMs() - this.#listedMs < LISTED_MS;
  }

  /** Whether this node has no members and a running seed has rejected it. */
  get isTurnedAway(): boolean {
    if (this.#members.live().length > 0) return false;
    for (const { finding } of this.#pages.values()) if (finding.state === 'closed') return true;
    return false;
  }

  /** Whether every seed has failed to admit this node, and at least one said that only roots admit nodes. */
  isReferredToRoots(seeds: readonly Seed[]): boolean {
    const mayAdmit = (seed: Seed): boolean => [undefined, 'met', 'other'].includes(this.stateOf(seed));
    return !seeds.some(mayAdmit) && seeds.some((seed) => NOT_A_ROOT.test(this.whyRejectedBy(seed)?.detail ?? ''));
  }

  /**
   * Returns the seeds that aren't members and are due for another request. A new node at such an address may not know
   * this cluster, and would start its own unless it is contacted. Removed nodes that need a join token are skipped,
   * because they must initiate the join.
   */
  unmet(seeds: readonly Seed[]): readonly Seed[] {
    const nowMs = this.#clock.monotonicMs();
    const members = this.#members;
    const shutOut =
      members.gate === undefined
        ? []
        : [...members.all()].filter(({ id }) => members.isShutOut(id) && !this.#isCutOff(id));
    const known = [this.#self, ...members.live(), ...shutOut];
    const counted = new Set(this.onePerMachine(seeds));
    return seeds.filter((seed) => {
      const page = this.#pages.get(formatSeed(seed));
      const pauseMs = counted.has(seed) ? 0 : OTHER_FAMILY_MS;
      const isResting = page !== undefined && nowMs < Math.max(page.restsUntilMs, page.notedMs + pauseMs);
      return !isResting && !known.some(({ address }) => seedIsAt(seed, address));
    });
  }

  /**
   * Returns the seeds that count towards a majority of seeds. A name with IPv4 and IPv6 addresses lists each machine
   * twice, and nodes often listen on only one family. Only the family with the better answers is counted.
   */
  onePerMachine(seeds: readonly Seed[]): readonly Seed[] {
    const leads = new Map<string, { v4: number; v6: number }>();
    for (const seed of seeds) {
      if (seed.ip === undefined) continue;
      const lead = leads.get(formatHostPort(seed)) ?? { v4: -1, v6: -1 };
      const family = familyOf(seed.ip);
      lead[family] = Math.max(lead[family], CERTAINTY[this.stateOf(seed) ?? 'silent']);
      leads.set(formatHostPort(seed), lead);
    }
    return seeds.filter((seed) => {
      const lead = leads.get(formatHostPort(seed));
      if (seed.ip === undefined || lead === undefined) return true;
      const betterFamily = lead.v6 > lead.v4 ? 'v6' : 'v4';
      return familyOf(seed.ip) === betterFamily;
    });
  }

  /**
   * Called when a member is gone. Forgets all `met` results, because any seed that admitted this node could be that
   * member under another name.
   */
  memberGone(address: Seed): void {
    for (const [name, page] of this.#pages) {
      page.restsUntilMs = 0;
      if (page.finding.state === 'met' || seedIsAt(page.seed, address)) this.#pages.delete(name);
    }
  }

  /** Clears all backoffs. Called when the seeds change, since a name may resolve to a different node. */
  endRests(): void {
    for (const page of this.#pages.values()) page.restsUntilMs = 0;
  }

  keepOnly(seeds: readonly Seed[]): void {
    const names = new Set(seeds.map(formatSeed));
    for (const name of this.#pages.keys()) if (!names.has(name)) this.#pages.delete(name);
  }
}

function familyOf(ip: string): 'v4' | 'v6' {
  return ip.includes(':') ? 'v6' : 'v4';
}

/** Guesses what sent a response that neither admits nor rejects this node. */
function likelySender(status: number): string {
  if (status === 502 || status === 504) return 'probably a proxy that cannot reach the node';
  if (status === 429 || status === 503) return 'the node is busy or unavailable, or a proxy cannot reach it';
  return 'not a list of nodes: check the address, and any proxy or login page in front of it';
}
