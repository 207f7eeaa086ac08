import { type Member, memberInfo } from '../../gossip/peers/member.js';
import { sample, type Timer } from '../../ports/ports.js';
import { candidateOf, MORE_ROOM_ELSEWHERE } from '../frame.js';
import type { ChildSocket } from './child-socket.js';
import type { ParentParts } from './cluster-for-parent.js';

/** A parent may have this many more children than another member, or this share of its children if that is more. */
const MIN_SLACK = 2;
const SLACK_SHARE = 1 / 3;
/**
 * The average pause between two suggestions, per member of the cluster. With more members, news of a member's room takes
 * longer to spread, and more parents may send it a child.
 */
const PAUSE_PER_MEMBER_MS = 1500;
/** A new child counts towards this node's load after this long. */
const SETTLED_MS = 5000;
/** How long a child is left alone after it has attached, and after each suggestion. Then it stays for good. */
const RESTS_MS: readonly number[] = [SETTLED_MS, 30_000, 120_000, 600_000];

interface Load {
  /** The number of children. */
  readonly size: number;
  readonly room: number;
}

/**
 * Whether a child should move. Each move brings the two members' free slots closer, so the moves come to an end. The
 * sizes keep a member with a higher `--max-children` from getting all the children.
 */
export function isWorthMoving(from: Load, to: Load): boolean {
  return Math.min(to.room - from.room, from.size - to.size) > Math.max(MIN_SLACK, from.size * SLACK_SHARE);
}

/**
 * Slowly evens out the children that are already attached, such as after a rolling restart. It sends one child at a time
 * a goodbye that suggests another member. The child remains attached, and stays if it can't move there.
 */
export class Rebalancer {
  readonly #parts: ParentParts;
  readonly #suggestions = new WeakMap<ChildSocket, { readonly count: number; readonly atMs: number }>();
  /** The most room that each live member's process has announced. It stands in for the limit, which isn't announced. */
  #limits = new Map<string | undefined, number>();
  #timer: Timer | undefined;

  constructor(parts: ParentParts) {
    this.#parts = parts;
  }

  /** Call this when a child has attached. No timer runs while there are too few children to move one. */
  wake(): void {
    if (this.#timer !== undefined || this.#parts.children.size <= MIN_SLACK) return;
    if (!this.#parts.children.attached().some((child) => this.#dueMs(child) < Number.POSITIVE_INFINITY)) return;
    const { clock, rng } = this.#parts;
    const pauseMs = (this.#parts.cluster.members.live().length + 1) * PAUSE_PER_MEMBER_MS * (0.75 + rng.next() / 2);
    this.#timer = clock.setTimer(Math.round(pauseMs), () => {
      this.#timer = undefined;
      this.#suggestMove();
      this.wake();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #suggestMove(): void {
    const { clock, rng } = this.#parts;
    const atMs = clock.monotonicMs();
    // After a member's crash, the others have new children too, and may not have announced that yet.
    const recent = this.#parts.children.attached().filter(({ info }) => atMs - info.sinceMs < SETTLED_MS).length;
    const own = { size: this.#parts.children.size - recent, room: this.#parts.children.room + recent };
    const lighter = this.#measure().filter((load) => this.#isFit(load.member) && isWorthMoving(own, load));
    const [target] = sample(rng, lighter, 1);
    if (target === undefined) return;
    const rested = this.#parts.children.attached().filter((child) => this.#dueMs(child) <= atMs);
    const [child] = sample(rng, rested, 1);
    if (child === undefined) return;
    this.#suggestions.set(child, { count: (this.#suggestions.get(child)?.count ?? 0) + 1, atMs });
    const alternatives = [candidateOf(memberInfo(target.member), target.room)];
    child.send({ type: 'goodbye', reason: MORE_ROOM_ELSEWHERE, alternatives });
  }

  /** Estimates the other members' loads, and updates their limits. */
  #measure(): readonly (Load & { readonly member: Member })[] {
    const { members, rooms } = this.#parts.cluster;
    const loads = members.live().map((member) => {
      const room = rooms.of(member.id) ?? 0;
      return { member, room, size: Math.max(0, (this.#limits.get(member.extension?.instance) ?? 0) - room) };
    });
    this.#limits = new Map(loads.map(({ member, room, size }) => [member.extension?.instance, room + size]));
    return loads;
  }

  /** A volunteer could attract children by lying about its room. */
  #isFit({ enclave, state, verified, address, extension }: Member): boolean {
    const isHealthy = state === 'alive' && verified && !extension?.stalls;
    if (enclave !== this.#parts.self.enclave || !isHealthy) return false;
    return (extension?.protocol ?? 0) >= this.#parts.self.protocol && this.#parts.cluster.members.roots.trusts(address);
  }

  /** When the child may get its next suggestion. Infinite if it gets no more. */
  #dueMs(child: ChildSocket): number {
    if (!child.rebalances || child.enclave !== this.#parts.self.enclave) return Number.POSITIVE_INFINITY;
    const { count, atMs } = this.#suggestions.get(child) ?? { count: 0, atMs: child.info.sinceMs };
    return atMs + (RESTS_MS[count] ?? Number.POSITIVE_INFINITY);
  }
}
