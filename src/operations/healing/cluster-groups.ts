import { majorityOf } from '../../basics/majority.js';
import { isLive, type Member, type MemberState } from '../../gossip/peers/member.js';
import type { Operation } from '../../wire/message.js';
import { PREVIOUS_PROTOCOL } from '../../wire/protocol.js';
import type { Healing } from '../node-facts.js';
import { operationIdOf } from '../operation-runner.js';
import type { Parts } from '../parts.js';
import {
  bySeniority,
  holdersOf,
  isLiveManager,
  logicalIdOf,
  type Manager,
  managersOf,
  replacedIn,
} from './managers.js';
import { type Act, HOUR_MS, mostStartsAnHour, plan, type Start } from './plan.js';

/** The operation kinds used by healing. */
export const START = 'start';
export const PAUSE = 'pause-healing';
const RESUME = 'resume-healing';

/** Ample time for the probes and the consent that precede a start. */
const CONFIRMING_MS = 30_000;

export type GroupsParts = Pick<Parts, 'clock' | 'self' | 'cluster' | 'runner' | 'healAfterMs'>;

/** This node's current view of a group. */
export interface GroupNow {
  readonly name: string;
  /** `undefined` if the managers disagree about the size. */
  readonly size: number | undefined;
  readonly managers: readonly Manager[];
  /** The live managers, by slot. */
  readonly holders: ReadonlyMap<number, Manager>;
}

/**
 * Derives the state of the manager groups from the member table and the operation list, so any node can report on them.
 * `Healer` uses it to find out which managers to start.
 */
export class ClusterGroups {
  readonly #parts: GroupsParts;
  /** Each group's set of live slots, and when it last changed. Bounded by the number of groups. */
  readonly #lineups = new Map<string, { readonly live: string; readonly sinceMs: number }>();

  #hasMetOthers = false;

  constructor(parts: GroupsParts) {
    this.#parts = parts;
    // Track changes from the start, so that a later plan knows how long the group has been stable.
    parts.cluster.members.subscribe(({ member }) => {
      this.#hasMetOthers ||= member.verified;
      const name = member.extension?.heldSlot?.group;
      const group = name === undefined ? undefined : this.now(name);
      if (group !== undefined) this.#sinceMs(group.name, liveSlots(group));
    });
  }

  /** Returns all groups, sorted by name. */
  all(): readonly GroupReport[] {
    return this.#names().flatMap((name) => {
      const group = this.now(name);
      return group === undefined ? [] : [this.#reportOf(group)];
    });
  }

  /** Returns the next healing steps, or `undefined` if the group is unknown. */
  plan(name: string): GroupPlan | undefined {
    const group = this.now(name);
    if (group === undefined) return undefined;
    const nowMs = this.#parts.clock.monotonicMs();
    const acts = this.acts(group);
    const starts = acts.map(({ by, slot, needsConsent, atMs }) => ({
      logicalId: logicalIdOf(slot),
      by: logicalIdOf(by),
      nodeId: group.holders.get(by)?.nodeId ?? '',
      needsConsent,
      inMs: Math.max(0, Math.round(atMs - nowMs)),
    }));
    return { name, detail: this.#detailOf(group, acts), starts };
  }

  /** Says how the replacement of a missing node is going. Returns `undefined` if no group has anything to do. */
  healingOf(nodeId: string): Healing | undefined {
    const { clock, cluster, healAfterMs } = this.#parts;
    const heldSlot = cluster.members.get(nodeId)?.extension?.heldSlot;
    const group = heldSlot?.slot ? this.now(heldSlot.group) : undefined;
    if (group === undefined) return undefined;
    const { name, size, holders } = group;
    const nowMs = clock.monotonicMs();
    const sinceMs = this.#lineups.get(name)?.sinceMs ?? Number.NEGATIVE_INFINITY;
    // A complete group needs a moment to remove the replaced managers. It leaves those that may only be cut off.
    if (holders.size === size) return nowMs - sinceMs < healAfterMs ? 'under way' : undefined;
    if (!this.wasComplete(name)) return undefined;
    if (this.isPaused(name)) return 'paused';
    if (size === undefined || this.#mayBeLost(name)) return 'stuck';
    const starts = this.#starts(name);
    const hasFailed = starts.some(({ state, changedMs }) => state === 'failed' && changedMs >= sinceMs);
    const isCapped = starts.filter(({ beganMs }) => beganMs > nowMs - HOUR_MS).length >= mostStartsAnHour(size);
    // No start begins if the managers can't confirm the death, or get no consent.
    const lastMs = Math.max(
      sinceMs,
      ...starts.map(({ state, changedMs }) => (state === 'running' ? nowMs : changedMs)),
    );
    const isIdle = nowMs - lastMs > 2 * healAfterMs + CONFIRMING_MS;
    return hasFailed || isCapped || isIdle ? 'stuck' : 'under way';
  }

  /** Stops starting managers for one day, or until `resume`. Returns false if the group is unknown. */
  pause(name: string): Promise<boolean> {
    return this.#order(name, PAUSE, 'no managers will be started for one day, or until healing is resumed');
  }

  /** Resumes healing, also in a new group, and resets the backoff from earlier failures. */
  resume(name: string): Promise<boolean> {
    return this.#order(name, RESUME, 'missing managers will be started again');
  }

  /** Returns `undefined` if the group has no known live manager. */
  now(name: string): GroupNow | undefined {
    const { self, cluster } = this.#parts;
    const managers = managersOf(self, cluster.members.all()).filter(({ heldSlot }) => heldSlot.group === name);
    const live = managers.filter(isLiveManager);
    const sizes = new Set(live.map(({ heldSlot }) => heldSlot.size));
    if (sizes.size === 0) {
      this.#lineups.delete(name);
      return undefined;
    }
    const [size] = sizes;
    return { name, size: sizes.size === 1 ? size : undefined, managers, holders: holdersOf(managers) };
  }

  /** Returns the next starts, and which manager performs each. */
  acts(group: GroupNow): readonly Act[] {
    const { clock, healAfterMs } = this.#parts;
    if (group.size === undefined || this.isPaused(group.name) || this.#mayBeLost(group.name)) return [];
    if (!this.wasComplete(group.name)) return [];
    const live = liveSlots(group);
    const view = { live, sinceMs: this.#sinceMs(group.name, live) };
    return plan(view, { size: group.size, healAfterMs }, this.#starts(group.name), clock.monotonicMs());
  }

  /**
   * Whether the group has had all its managers, at any size, or was resumed. A new group starts no managers, because its
   * empty slots belong to nodes that the operator has yet to start.
   */
  wasComplete(name: string): boolean {
    const { self, cluster } = this.#parts;
    if (self.heldSlot?.group === name && self.heldSlot.wasComplete) return true;
    if ([...cluster.members.all()].some((member) => reportsComplete(member, name))) return true;
    const group = this.now(name);
    return group !== undefined && (group.holders.size === group.size || this.#wasResumed(group));
  }

  /** An order that is older than all managers was meant for an earlier group with the same name. */
  #wasResumed({ name, holders }: GroupNow): boolean {
    const order = this.#orderOf(name);
    return order?.kind === RESUME && [...holders.values()].some(({ heldSlot }) => heldSlot.since <= order.changedMs);
  }

  /**
   * Whether this node may be isolated: it has met no other node since it started, and no operator has resumed healing.
   * Any managers it started could be isolated too and start more managers, in an endless chain.
   */
  #mayBeLost(name: string): boolean {
    return !this.#hasMetOthers && this.#orderOf(name)?.kind !== RESUME;
  }

  isPaused(name: string): boolean {
    return this.#orderOf(name)?.kind === PAUSE;
  }

  /** Returns the group's start operations that are running, or that started since healing was last resumed. */
  #startOperations(name: string): readonly Operation[] {
    const order = this.#orderOf(name);
    const sinceMs = order?.kind === RESUME ? order.changedMs : 0;
    const isCounted = ({ state, beganMs }: Operation): boolean => state === 'running' || beganMs >= sinceMs;
    return this.#parts.cluster.operations
      .all()
      .filter((operation) => startedSlot(operation)?.group === name && isCounted(operation));
  }

  /** Returns when this node last saw the set of live slots change. */
  #sinceMs(name: string, slots: readonly number[]): number {
    const live = slots.join();
    const known = this.#lineups.get(name);
    if (known?.live === live) return known.sinceMs;
    const sinceMs = this.#parts.clock.monotonicMs();
    const names = this.#names();
    for (const other of this.#lineups.keys()) if (!names.includes(other)) this.#lineups.delete(other);
    this.#lineups.set(name, { live, sinceMs });
    return sinceMs;
  }

  /**
   * Returns the group's attempts to start a manager. A running attempt counts as failed as soon as the node performing
   * it is dead or gone, even before the operation is updated.
   */
  #starts(name: string): readonly Start[] {
    const { clock, self, cluster } = this.#parts;
    const nowMs = clock.monotonicMs();
    return this.#startOperations(name).map(({ target, by, state, beganMs, changedMs }) => {
      const member = cluster.members.get(by);
      const isStarterDown = by !== self.id && (member === undefined || !isLive(member));
      return {
        slot: slotIn(target),
        by: (by === self.id ? self.heldSlot : member?.extension?.heldSlot)?.slot,
        state: state === 'running' && isStarterDown ? 'failed' : state,
        beganMs: nowMs - clock.sinceMs(beganMs),
        changedMs: nowMs - clock.sinceMs(changedMs),
      };
    });
  }

  #names(): readonly string[] {
    const { self, cluster } = this.#parts;
    return [...new Set(managersOf(self, cluster.members.live()).map(({ heldSlot }) => heldSlot.group))].sort();
  }

  #reportOf(group: GroupNow): GroupReport {
    const { name, holders } = group;
    const size = group.size ?? Math.max(...[...holders.values()].map(({ heldSlot }) => heldSlot.size));
    const quorum = majorityOf(size);
    const leader = holders.size < quorum ? undefined : logicalIdOf(Math.min(...holders.keys()));
    const members = Array.from({ length: size }, (_, i) => this.#slotReport(group, i + 1));
    return { name, size, quorum, leader, isPaused: this.isPaused(name), isNew: !this.wasComplete(name), members };
  }

  #slotReport({ name, managers, holders }: GroupNow, slot: number): SlotReport {
    const logicalId = logicalIdOf(slot);
    const former = managers.filter(({ heldSlot }) => heldSlot.slot === slot).sort(bySeniority);
    const manager = holders.get(slot) ?? former.at(-1);
    const isHeld = holders.has(slot);
    const isStarting = !isHeld && this.#starts(name).some((start) => start.slot === slot && start.state === 'running');
    if (isStarting) return { logicalId, nodeId: undefined, state: 'starting' };
    if (manager === undefined) return { logicalId, nodeId: undefined, state: 'missing' };
    return { logicalId, nodeId: manager.nodeId, state: manager.member?.state ?? 'alive' };
  }

  #detailOf(group: GroupNow, acts: readonly Act[]): string {
    const { name, size, holders } = group;
    const former = replacedIn(group, this.#parts.self.enclave).map(({ former }) => former.id);
    if (size === undefined) return 'healing is suspended because the managers disagree about the group size';
    if (holders.size === size) {
      if (former.length === 0) return 'the group is complete';
      return `the group is complete; these replaced managers stay members until they are removed: ${former.join(', ')}`;
    }
    const live = `${holders.size} of ${size} managers alive`;
    if (this.isPaused(name)) return `${live}; healing is paused`;
    if (!this.wasComplete(name))
      return `${live}; the group is new, so it starts no managers until all have joined, or until healing is resumed`;
    if (this.#mayBeLost(name))
      return `${live}; this node has not met any other node, so it starts no managers until healing is resumed`;
    if (acts.length === 0) return `${live}; a manager is being started`;
    const hourAgoMs = this.#parts.clock.monotonicMs() - HOUR_MS;
    const hourly = this.#starts(name).filter(({ beganMs }) => beganMs > hourAgoMs);
    const isCapped = hourly.length >= mostStartsAnHour(size);
    const cap = isCapped ? `; hourly limit reached with ${hourly.length} starts` : '';
    return live + cap + this.#lastFailureOf(name);
  }

  #lastFailureOf(name: string): string {
    const [last] = this.#startOperations(name);
    if (last?.state !== 'failed') return '';
    const reason = last.steps.find(({ state }) => state === 'failed')?.detail;
    return `; the last attempt to start ${logicalIdOf(slotIn(last.target))} failed${reason ? `: ${reason}` : ''}`;
  }

  /**
   * Records a pause or a resume as an operation. A pause stays in the `running` state, because running operations are
   * evicted last when the operation list is full.
   */
  async #order(name: string, kind: typeof PAUSE | typeof RESUME, detail: string): Promise<boolean> {
    const { clock, cluster, runner } = this.#parts;
    const group = this.now(name);
    if (group === undefined) return false;
    // The order must be later than the managers' slots, even if this node's wall clock is behind.
    for (const { heldSlot } of group.holders.values()) clock.follow({ ms: heldSlot.since, logical: 0 });
    const state = kind === PAUSE ? 'running' : 'done';
    const steps = [{ name: kind, state, detail }] as const;
    await cluster.notices.share(runner.note(runner.blank({ id: orderIdOf(name), kind, target: name }), steps, state));
    return true;
  }

  #orderOf(name: string): Operation | undefined {
    return this.#parts.cluster.operations.get(orderIdOf(name));
  }
}

/** Managers of 0.10.0 heal from their start, so their groups count as complete. */
function reportsComplete({ state, extension }: Member, group: string): boolean {
  if (state === 'removed' || extension?.heldSlot?.group !== group) return false;
  return extension.heldSlot.wasComplete === true || extension.protocol <= PREVIOUS_PROTOCOL;
}

function liveSlots({ holders }: GroupNow): readonly number[] {
  return [...holders.keys()].sort((a, b) => a - b);
}

function orderIdOf(group: string): string {
  return operationIdOf('healing', group);
}

/** Returns the `target` of a start operation. */
export function targetOf(group: string, logicalId: string): string {
  return `${group}/${logicalId}`;
}

/** Returns the slot that a start operation fills, or `undefined` for other operations. */
export function startedSlot({
  kind,
  target,
}: Pick<Operation, 'kind' | 'target'>): { readonly group: string; readonly logicalId: string } | undefined {
  const [, group, logicalId] = (kind === START && /^(.+)\/(L\d+)$/.exec(target)) || [];
  return group === undefined || logicalId === undefined ? undefined : { group, logicalId };
}

function slotIn(target: string): number {
  return Number(target.slice(target.lastIndexOf('/') + 2));
}

/**
 * The state of a slot. This is the member state of its current or last holder, `starting` while a new manager is being
 * started, or `missing` if no holder is known.
 */
export type SlotState = MemberState | 'starting' | 'missing';

/** One slot of a group. */
export interface SlotReport {
  /** The slot's name, from `L1` to `L15`. */
  readonly logicalId: string;
  /** The current or last holder. */
  readonly nodeId: string | undefined;
  readonly state: SlotState;
}

export interface GroupReport {
  readonly name: string;
  readonly size: number;
  /** Number of live managers needed for a majority. */
  readonly quorum: number;
  /** Logical id of the leader, or `undefined` if there is no majority. */
  readonly leader: string | undefined;
  readonly isPaused: boolean;
  /** Whether the group has never been complete or resumed. It then starts no managers. */
  readonly isNew: boolean;
  /** The group's slots, sorted by logical id. */
  readonly members: readonly SlotReport[];
}

/** A manager that will be started unless something changes. */
export interface PlannedStart {
  readonly logicalId: string;
  /** Logical id of the manager that will start it. `nodeId` is that manager's node id. */
  readonly by: string;
  readonly nodeId: string;
  /** Whether a majority must consent first. */
  readonly needsConsent: boolean;
  /** Delay until the start. 0 means immediately. */
  readonly inMs: number;
}

export interface GroupPlan {
  readonly name: string;
  /** Human-readable status: whether the group is complete or paused, or what it is waiting for. */
  readonly detail: string;
  readonly starts: readonly PlannedStart[];
}

/** The cluster's manager groups, available on any node. The methods never throw or reject. */
export type Groups = Pick<ClusterGroups, 'all' | 'plan' | 'healingOf' | 'pause' | 'resume'>;
