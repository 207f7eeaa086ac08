import { majorityOf } from '../../basics/majority.js';
import { isGone, type Member } from '../../gossip/peers/member.js';
import type { Operation } from '../../wire/message.js';
import { operationIdOf, type StepResult } from '../operation-runner.js';
import type { Parts } from '../parts.js';
import { type ClusterGroups, type GroupNow, type GroupsParts, START, startedSlot, targetOf } from './cluster-groups.js';
import { bySeniority, isLiveManager, logicalIdOf, type Manager, replacedIn } from './managers.js';
import type { ProvisionerAnswer } from './provisioner.js';

const DESTROY = 'destroy';
/** A well-formed start id that no provisioner has seen. */
const UNUSED_START = operationIdOf(START, '');

export interface CleanupParts extends GroupsParts, Pick<Parts, 'log' | 'healTimeoutMs'> {
  readonly groups: ClusterGroups;
}

type AskProvisioner = (verb: 'describe' | 'destroy', slot: number, start: string) => Promise<ProvisionerAnswer>;

/** A machine that may have to be destroyed. */
interface Leftover {
  /** Id of the operation that destroys it. */
  readonly id: string;
  readonly cleanUp: () => Promise<void> | void;
}

/**
 * Destroys the machines that a group doesn't need: surplus managers, and machines from failed starts.
 *
 * A provisioner may run one start several times. It can tell the machines apart by adding a suffix to the start id of
 * each, and `destroy` passes back the id that the manager announced. An id without a suffix means every machine of that
 * start, so it is never destroyed while one of them is a live member.
 *
 * The work is derived from the member table and the operation list, so another manager continues if this one dies.
 */
export class Cleanup {
  readonly #parts: CleanupParts;
  readonly #group: string;
  readonly #ask: AskProvisioner;
  readonly #createdMs: number;
  /**
   * The next attempt for each leftover. Bounded by the member table and the operation list, which keep a day's history.
   */
  readonly #retries = new Map<string, { atMs: number; waitMs: number }>();
  /** Ids of finished destroy operations, which a full operation list may drop. Bounded by the member table. */
  #done: ReadonlySet<string> = new Set();

  constructor(parts: CleanupParts, group: string, ask: AskProvisioner) {
    this.#parts = parts;
    this.#group = group;
    this.#ask = ask;
    this.#createdMs = parts.clock.monotonicMs();
  }

  /** Handles the leftovers that are due. The wait doubles after each attempt. */
  look(group: GroupNow): void {
    const { clock, cluster, healAfterMs } = this.#parts;
    const leftovers = [...this.#surplus(group), ...this.#strays(group)];
    for (const id of this.#retries.keys()) if (!leftovers.some((other) => other.id === id)) this.#retries.delete(id);
    for (const { id, cleanUp } of leftovers) {
      const { atMs, waitMs } = this.#retries.get(id) ?? { atMs: Number.NEGATIVE_INFINITY, waitMs: healAfterMs };
      if (clock.monotonicMs() < atMs || cluster.operations.get(id)?.state === 'running') continue;
      const retry = { atMs: Number.POSITIVE_INFINITY, waitMs: 2 * waitMs };
      this.#retries.set(id, retry);
      void Promise.resolve(cleanUp()).then(() => {
        retry.atMs = clock.monotonicMs() + waitMs;
      });
    }
  }

  /** Destroys every machine of a start, unless one of them is a live member. */
  abandon(slot: number, start: string): void {
    if (!this.#hits(start, this.#parts.cluster.members.live()))
      this.#destroy(operationIdOf(DESTROY, start), slot, start);
  }

  /**
   * A surplus manager found its slot already taken, and has since left or died. The manager that started it cleans up,
   * or the slot's holder if that manager is gone. Both are sure to know about the surplus node.
   */
  #surplus(group: GroupNow): readonly Leftover[] {
    const { cluster, self } = this.#parts;
    const isDone = (id: string): boolean => this.#done.has(id) || cluster.operations.get(id)?.state === 'done';
    this.#done = new Set(group.managers.map(destroyIdOf).filter(isDone));
    return group.managers.flatMap((manager) => {
      const { slot, start } = manager.heldSlot;
      const holder = group.holders.get(slot);
      if (start === undefined || isLiveManager(manager) || holder === undefined) return [];
      const id = destroyIdOf(manager);
      if (this.#done.has(id) || (cluster.operations.get(id) === undefined && bySeniority(holder, manager) > 0))
        return [];
      const by = cluster.operations.get(startOperationOf(start))?.by;
      const starter = group.managers.find((other) => other.nodeId === by && isLiveManager(other));
      if ((starter ?? holder).nodeId !== self.id) return [];
      const needed = [...cluster.members.live(), ...deadElders(group, holder)];
      if (!this.#hits(start, needed)) return [{ id, cleanUp: () => this.#destroy(id, slot, start) }];
      return holder.heldSlot.start === start ? [{ id, cleanUp: () => this.#reportShared(manager, holder) }] : [];
    });
  }

  /** Tells the operator, once, about a machine that can't be destroyed without the slot's holder. */
  #reportShared({ nodeId, address, heldSlot }: Manager, holder: Manager): void {
    const { cluster, log } = this.#parts;
    // One operation per machine, because a machine may restart its surplus manager again and again.
    const id = operationIdOf(DESTROY, `${heldSlot.start} on ${address.host}`);
    if (cluster.operations.get(id) !== undefined) return;
    const detail = `remove the machine of ${nodeId} by hand: it has the same start id as the slot's holder`;
    log.warn('not destroying a surplus manager; the provisioner must give each machine its own start id', {
      peer: nodeId,
      holder: holder.nodeId,
      start: heldSlot.start,
    });
    this.#begin(id, heldSlot.slot, () => Promise.resolve({ state: 'failed', detail }));
  }

  /** A failed start may still create a machine. If that machine never joins, only the provisioner knows about it. */
  #strays(group: GroupNow): readonly Leftover[] {
    return this.#parts.cluster.operations.all().flatMap((operation) => {
      const slot = this.#straySlot(operation, group);
      if (slot === undefined) return [];
      return [{ id: operationIdOf(DESTROY, operation.id), cleanUp: () => this.#destroyIfRunning(operation, slot) }];
    });
  }

  /** Returns the slot of a failed start, if this node is responsible for it and is sure that no manager came of it. */
  #straySlot(operation: Operation, group: GroupNow): number | undefined {
    const { clock, cluster, self } = this.#parts;
    const { size, holders } = group;
    const started = operation.state === 'failed' ? startedSlot(operation) : undefined;
    if (started?.group !== this.#group || this.#hits(operation.id, cluster.members.all())) return undefined;
    // A minority, or a node that is younger than the start, may have missed the manager.
    if (size === undefined || holders.size < majorityOf(size)) return undefined;
    if (clock.sinceMs(operation.beganMs) > clock.monotonicMs() - this.#createdMs) return undefined;
    // A cut-off minority fills its empty slots too, but it can't remove the managers that it replaced.
    if (replacedIn(group, self.enclave).length > 0) return undefined;
    const slot = Number(started.logicalId.slice(1));
    // The provisioner may not pass the start id on, so a holder without one could be that manager.
    if (holders.has(slot) && holders.get(slot)?.heldSlot.start === undefined) return undefined;
    // A starter that is only marked dead may be cut off together with its new manager.
    const starter = cluster.members.get(operation.by);
    const by =
      starter !== undefined && isGone(starter) ? [...holders.values()].sort(bySeniority)[0]?.nodeId : operation.by;
    return by === self.id ? slot : undefined;
  }

  async #destroyIfRunning(operation: Operation, slot: number): Promise<void> {
    const { clock, groups, healTimeoutMs } = this.#parts;
    const isStray = (): boolean => {
      const group = groups.now(this.#group);
      return group !== undefined && this.#straySlot(operation, group) !== undefined;
    };
    const describe = async (start: string) => (await this.#ask('describe', slot, start)).kind;
    if ((await describe(operation.id)) !== 'done') return;
    // Like any new manager, it gets time to take its slot.
    await clock.sleep(healTimeoutMs);
    if (!isStray() || (await describe(operation.id)) !== 'done') return;
    // A provisioner that ignores the start id is describing the slot's holder, and would destroy it.
    if ((await describe(UNUSED_START)) === 'absent' && isStray()) this.abandon(slot, operation.id);
  }

  /** Whether `destroy` with this start id would hit this node or one of `members`. */
  #hits(start: string, members: Iterable<Member>): boolean {
    const heldSlots = [this.#parts.self.heldSlot, ...[...members].map(({ extension }) => extension?.heldSlot)];
    return heldSlots.some((heldSlot) => heldSlot?.start !== undefined && `${heldSlot.start}-`.startsWith(`${start}-`));
  }

  #destroy(id: string, slot: number, start: string): void {
    this.#begin(id, slot, async () => {
      const { kind, detail } = await this.#ask('destroy', slot, start);
      return { state: kind === 'failed' ? 'failed' : 'done', detail };
    });
  }

  #begin(id: string, slot: number, run: () => Promise<StepResult>): void {
    const target = targetOf(this.#group, logicalIdOf(slot));
    this.#parts.runner.begin({ id, kind: DESTROY, target }, [{ name: DESTROY, run }]);
  }
}

/** There is one operation per process, because a machine can appear after its start was destroyed. */
function destroyIdOf({ heldSlot, member }: Manager): string {
  return operationIdOf(DESTROY, `${heldSlot.start} ${member?.extension?.instance}`);
}

/** Returns the dead managers that would get the holder's slot back if they were only cut off. */
function deadElders({ managers }: GroupNow, holder: Manager): readonly Member[] {
  const elders = managers.filter(
    (other) => other.heldSlot.slot === holder.heldSlot.slot && bySeniority(other, holder) < 0,
  );
  return elders.flatMap(({ member }) => (member?.state === 'dead' ? [member] : []));
}

/** Strips the provisioner's suffix from a start id. Operation ids have the form `kind-hash`. */
function startOperationOf(start: string): string {
  return start.split('-', 2).join('-');
}
