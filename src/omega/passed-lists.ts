import { formatHostPort } from '../basics/address.js';
import { setNewest } from '../basics/bounded.js';
import type { ListSender, RootListKeeper } from '../gossip/membership/root-list-gossip.js';
import type { MemberTable } from '../gossip/peers/member-table.js';
import { countersBy, type Ports } from '../ports/ports.js';
import { fullBucket, type TokenBucket, takeToken } from '../ports/timers.js';
import { formatRootList, isNewer, parseRootList, type RootList, rootsOf } from './root-list.js';
import type { RootSource } from './seeds.js';

/** How long a node's lists are skipped after one of them failed verification, in milliseconds. */
const PENALTY_MS = 10_000;
/** How many lists all volunteers and children together may have verified. They can make up any number of ids. */
const SHARED_LIMIT = { perSecond: 1, burst: 16 } as const;
/** More than can fail within `PENALTY_MS`, given 1,000 roots and `SHARED_LIMIT`. */
const MAX_PENALTIES = 2048;

const OUTCOMES = ['accepted', 'known', 'invalid', 'unrelated', 'skipped'] as const;
type Outcome = (typeof OUTCOMES)[number];

type Members = Pick<MemberTable, 'live' | 'roots'>;

/**
 * Decides which of the lists that other nodes pass on are worth a signature check. A list that passes the check is
 * used like a list from a source. Skipping a genuine list does no harm, because the next probe brings it again.
 */
export class PassedLists implements RootListKeeper {
  readonly #ports: Omit<Ports, 'rng'>;
  readonly #roots: RootSource;
  readonly #members: Members;
  readonly #shared: TokenBucket;
  /** Until when each sender is skipped, in monotonic time. */
  readonly #penalties = new Map<string, number>();
  readonly #outcomes;

  constructor(ports: Omit<Ports, 'rng'>, roots: RootSource, members: Members) {
    this.#ports = ports;
    this.#roots = roots;
    this.#members = members;
    this.#shared = fullBucket(SHARED_LIMIT, ports.clock.monotonicMs());
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_omega_passed_lists_total',
      help: 'Root lists that other nodes passed on to this node, by outcome.',
      label: 'outcome',
      values: OUTCOMES,
    });
  }

  get line(): string | undefined {
    const list = this.#roots.current();
    return list && list.expiresS * 1000 > this.#ports.clock.nowMs() ? formatRootList(list) : undefined;
  }

  offer(line: string, sender: ListSender): void {
    this.#outcomes[this.#judge(line, sender)].inc();
  }

  #judge(line: string, sender: ListSender): Outcome {
    const nowMs = this.#ports.clock.monotonicMs();
    // A child may use a root's id, and must not get the root skipped.
    const key = `${sender.kind} ${sender.id}`;
    if (nowMs < (this.#penalties.get(key) ?? nowMs)) return 'skipped';
    const parsed = parseRootList(line);
    const current = this.#roots.current();
    if (parsed.ok && current !== undefined && !isNewer(parsed.list, current)) return 'known';
    if (sender.kind === 'other') {
      if (parsed.ok && !this.#isRelated(parsed.list)) return 'unrelated';
      if (!takeToken(this.#shared, SHARED_LIMIT, nowMs)) return 'skipped';
    }
    const code = this.#roots.offer(line, `node ${sender.id}`);
    if (code === undefined) return 'accepted';
    setNewest(this.#penalties, key, nowMs + PENALTY_MS, MAX_PENALTIES);
    this.#ports.log.debug('ignoring a root list from another node', { peer: sender.id, code });
    return 'invalid';
  }

  /**
   * A list doesn't name its network, and one key may sign for several. A volunteer could otherwise depose the roots with
   * another network's list. So its list must name a current root, or a member that has answered this node.
   */
  #isRelated(list: RootList): boolean {
    const { roots } = this.#members;
    if (roots.list === undefined) return true;
    const listed = rootsOf(list);
    const names = new Set(listed.map(formatHostPort));
    return (
      listed.some((root) => roots.has(root)) ||
      this.#members.live().some(({ verified, address }) => verified && names.has(formatHostPort(address)))
    );
  }
}
