import type { Call } from '../../world/contenders.js';
import type { SimNode } from '../../world/node.js';
import { type Fleet, nodesOf } from './fleet.js';
import { isVoter, type KnownList, type Lists, majorityOf } from './lists.js';

/** Nodes that decide together. All nodes are on the first side, unless the docs allow some to start a second list. */
export interface Side {
  /** Why the side may exist. Undefined for the first side. */
  readonly excuse: 'no-data-dir' | 'forced' | 'merge' | undefined;
  readonly sinceMs: number;
  /** False while its node is merely cut off and has no list. */
  hasBegun: boolean;
  /** When a process first moved between this side and another, and so could carry values across. */
  metMs?: number;
}

/** An operator's forced removal of `target`, or `begin` if there is no target. */
interface Force {
  readonly node: SimNode;
  readonly target: string | undefined;
}

/** Records which side each process was on, for the `no-data-dir`, `forced` and `merge` excuses. */
export class Sides {
  /** When the two clusters of the plan first had the same list. */
  mergedMs = Number.POSITIVE_INFINITY;
  /** Set once an operator has overruled a majority. */
  wasForced = false;
  readonly #fleet: Fleet;
  readonly #lists: Lists;
  readonly #first: Side = { excuse: undefined, sinceMs: 0, hasBegun: true };
  readonly #ofEra = new Map<string, Side>();
  /** Each process's sides, in order. */
  readonly #ofNode = new Map<SimNode, { readonly fromMs: number; readonly side: Side }[]>();
  readonly #eraOf = new Map<SimNode, string>();
  readonly #homeOfEra = new Map<string, number>();
  readonly #lastLists = new Map<string, KnownList>();
  /** The nodes that joined the other cluster on their own, in order. */
  readonly #defections: { readonly id: string; readonly ms: number; readonly home: number }[] = [];
  /** The eras that a process has left for another, taking its decisions along. */
  readonly #carried = new Set<string | undefined>();
  readonly #forgottenMs = new Map<string, number>();
  /** Forced removals that the list doesn't show yet. */
  #forces: Force[] = [];
  /** The latest forced side, until all nodes have the same list again. */
  #forced: Side | undefined;
  /** The list that was current when that side started. */
  #overruled: KnownList | undefined;
  #isWatching = false;
  /** Set while both clusters have the same list, but its voters may not know about the list that lost. */
  #isMerging = false;

  constructor(fleet: Fleet, lists: Lists) {
    this.#fleet = fleet;
    this.#lists = lists;
    lists.onAdopted.push((node, list, isNewEra) => this.#adopted(node, list, isNewEra));
    lists.onReview.push(() => this.#review());
    fleet.world.observe({
      stepped: (ran) => {
        for (const node of fleet.world.transients) if (ran.has(node.process)) this.#followParent(node);
        if (this.#isMerging) this.#reviewMerge();
      },
    });
  }

  /** Call this once the clusters have formed. Lists that started earlier belong to the first side. */
  start(): void {
    this.#isWatching = true;
  }

  force(node: SimNode, target?: string): void {
    this.#forces.push({ node, target });
    this.#review();
  }

  /** Returns the sides that served the call. There are several if the node changed sides in the meantime. */
  of({ via, invokedMs, completedMs = invokedMs }: Call): readonly Side[] {
    const changes = this.#ofNode.get(via) ?? [];
    const before = changes.findLast(({ fromMs }) => fromMs <= invokedMs)?.side ?? this.#first;
    const during = changes.filter(({ fromMs }) => fromMs > invokedMs && fromMs <= completedMs);
    const sides = [before, ...during.map(({ side }) => side)];
    return sides.filter((side, at) => side.hasBegun || at === sides.length - 1);
  }

  #sideOf(node: SimNode): Side {
    return this.#ofNode.get(node)?.at(-1)?.side ?? this.#first;
  }

  #move(node: SimNode, side: Side): void {
    if (side === this.#sideOf(node)) return;
    this.#ofNode.set(node, [...(this.#ofNode.get(node) ?? []), { fromMs: this.#fleet.world.elapsedMs, side }]);
  }

  /** Returns the cluster that the call's node belonged to, for the `merge` excuse. */
  homeOf({ node, invokedMs, completedMs = invokedMs }: Call): number {
    return this.#homeAt(node, completedMs);
  }

  /** Whether every process that knew the change's list had exited before the call, and none had a data directory. */
  isForgotten({ via }: Call, { invokedMs, completedMs = invokedMs }: Call): boolean {
    return (this.#forgottenMs.get(this.#eraOf.get(via) ?? '') ?? Number.POSITIVE_INFINITY) <= completedMs;
  }

  #homeAt(id: string, ms: number): number {
    return this.#defections.findLast((each) => each.id === id && each.ms <= ms)?.home ?? this.#fleet.server(id).home;
  }

  /** A node takes its cluster's values into a merge only if it reaches a majority of its voters. */
  #followHome(node: SimNode, list: KnownList): void {
    const fleet = this.#fleet;
    const ms = fleet.world.elapsedMs;
    const before = this.#lastLists.get(node.id);
    const own = this.#homeAt(node.id, ms);
    const home = this.#homeOfEra.get(list.era) ?? own;
    this.#homeOfEra.set(list.era, home);
    this.#lastLists.set(node.id, list);
    if (home === own || (before !== undefined && this.#homeOfEra.get(before.era) === home)) return;
    const near = nodesOf(fleet.members).filter((other) => other === node || fleet.areConnected(node, other));
    if (
      before !== undefined &&
      near.filter((other) => isVoter(before, other)).length >= majorityOf(before.voters.length)
    )
      return;
    fleet.log(`    excuse merge: ${node.id} joins the other cluster without a majority of its own`);
    this.#defections.push({ id: node.id, ms, home });
  }

  #adopted(node: SimNode, list: KnownList, isNewEra: boolean): void {
    const { era } = list;
    this.#followHome(node, list);
    if (isNewEra) {
      const own = this.#sideOf(node);
      const isForced = own.hasBegun && this.#forced !== undefined && own !== this.#forced;
      const side: Side = isForced ? { excuse: 'forced', sinceMs: this.#fleet.world.elapsedMs, hasBegun: true } : own;
      if (!side.hasBegun) this.#fleet.log(`    excuse ${side.excuse}: ${node.id} started cut off and began ${era}`);
      side.hasBegun = true;
      this.#ofEra.set(era, side);
    }
    const before = this.#sideOf(node);
    const after = this.#ofEra.get(era) ?? this.#first;
    if (this.#eraOf.get(node) === era) return;
    if (this.#eraOf.has(node) && before !== after)
      for (const side of [before, after]) side.metMs ??= this.#fleet.world.elapsedMs;
    this.#move(node, after);
    this.#carried.add(this.#eraOf.get(node));
    this.#eraOf.set(node, era);
  }

  #review(): void {
    if (!this.#isWatching) return;
    const { world, members } = this.#fleet;
    for (const node of nodesOf(members)) if (this.#lists.of(node) === undefined) this.#reviewStarting(node);
    for (const node of world.transients) this.#followParent(node);
    this.#isMerging = false;
    this.#reviewForgotten();
    this.#forces = this.#forces.filter((force) => this.#isPending(force));
    const { agreed } = this.#lists;
    if (agreed === undefined) return;
    const isIn = (home: number): boolean =>
      members.some((each) => each.home === home && this.#lists.lastAt(each.id)?.era === agreed.era);
    this.#isMerging = isIn(0) && isIn(1) && this.mergedMs === Number.POSITIVE_INFINITY;
    if (this.#isMerging) this.#reviewMerge();
    if (this.#forced === undefined || agreed === this.#overruled) return;
    if (this.#fleet.largestGroup(this.#lists.caughtUp(agreed)) < agreed.voters.length) return;
    this.#forced = undefined;
    for (const node of nodesOf(members)) this.#move(node, this.#ofEra.get(agreed.era) ?? this.#first);
  }

  /** This is the moment for which the `merge` command waits. */
  #reviewMerge(): void {
    const { world, members } = this.#fleet;
    if (!nodesOf(members).every(({ core }) => core.cluster.listChanger.mayUseList)) return;
    this.#isMerging = false;
    this.mergedMs = world.elapsedMs;
    this.#fleet.log('    the merge is complete');
  }

  #reviewForgotten(): void {
    const { world, members } = this.#fleet;
    if (members.some(({ disk }) => disk !== undefined)) return;
    const known = new Set([...this.#carried, ...nodesOf(members).map((node) => this.#eraOf.get(node))]);
    for (const era of this.#ofEra.keys()) {
      if (!known.has(era) && !this.#forgottenMs.has(era)) this.#forgottenMs.set(era, world.elapsedMs);
    }
  }

  /** A former parent may still list the transient, so the parent that the transient names comes first. */
  #followParent(transient: SimNode): void {
    const parents = nodesOf(this.#fleet.members).filter(({ core }) =>
      core.tree.substrate.children.some(({ id }) => id === transient.id),
    );
    const parent = parents.find(({ id }) => id === transient.core.tree.transient.status.parent?.id) ?? parents[0];
    if (parent !== undefined) this.#move(transient, this.#sideOf(parent));
  }

  /** A process that remembers nothing, and reaches no seed that does, can't know that its cluster exists. */
  #reviewStarting(node: SimNode): void {
    const fleet = this.#fleet;
    const remembered = this.#rememberedBy(node);
    if (remembered !== undefined) {
      if (!this.#ofNode.has(node)) this.#move(node, this.#ofEra.get(remembered.era) ?? this.#first);
      return;
    }
    if (!this.#sideOf(node).hasBegun || this.#sideOf(node) === this.#forced) return;
    const seeds = fleet.members.filter(({ address }) => node.config.peers.some(({ host }) => host === address.host));
    const guide = nodesOf(seeds).find(
      (seed) => this.#rememberedBy(seed) !== undefined && !seed.refusesClients && fleet.areConnected(node, seed),
    );
    if (guide !== undefined) return this.#move(node, this.#sideOf(guide));
    // With a data directory this really is a first start. The node starts its own cluster, which merges later.
    const excuse = fleet.server(node.id).disk === undefined ? 'no-data-dir' : 'merge';
    this.#move(node, { excuse, sinceMs: fleet.world.elapsedMs, hasBegun: false });
  }

  #rememberedBy(node: SimNode): KnownList | undefined {
    return this.#fleet.server(node.id).disk === undefined ? this.#lists.of(node) : this.#lists.lastAt(node.id);
  }

  /** Starts a forced side if the node has no majority. Returns true if that could still happen. */
  #isPending({ node, target }: Force): boolean {
    const fleet = this.#fleet;
    const list = this.#lists.of(node);
    const near = nodesOf(fleet.members).filter((other) => other === node || fleet.areConnected(node, other));
    const voters = near.filter((other) => list !== undefined && isVoter(list, other) && other.id !== target);
    // `begin` also ends the wait for old claims, so it counts even with a majority.
    if (target !== undefined && list !== undefined && fleet.largestGroup(voters) >= majorityOf(list.voters.length))
      return list.voters.some(({ id }) => id === target);
    fleet.log(`    excuse forced: ${node.id} ${target === undefined ? 'was told to begin' : 'has no majority'}`);
    this.wasForced = true;
    this.#overruled = list;
    this.#forced = { excuse: 'forced', sinceMs: fleet.world.elapsedMs, hasBegun: true };
    for (const other of near) if (other.id !== target) this.#move(other, this.#forced);
    return false;
  }
}
