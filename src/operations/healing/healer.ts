import { holdsForMajority, majorityOf } from '../../basics/majority.js';
import type { Member } from '../../gossip/peers/member.js';
import { type Counted, isAlive } from '../../gossip/peers/voter-table.js';
import { type Clock, type Rng, randomInt } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { ConsentMessage, HeldSlot } from '../../wire/message.js';
import { mayRemove } from '../authority.js';
import type { RemovalAnswer } from '../operations.js';
import type { Parts } from '../parts.js';
import { ASK_MS } from '../removal.js';
import type { GroupNow } from './cluster-groups.js';
import { handedOver, isLiveManager, logicalIdOf, type Manager, type Replaced, replacedIn } from './managers.js';
import type { Act } from './plan.js';
import { type ConfiguredSlot, Provisioning, type ProvisioningParts, SPARE } from './provisioning.js';

const TICK_MS = 500;
/** Timeout for checking whether a manager is up. */
const CONFIRM_MS = 1000;
/** How long consent stays valid. It expires because this process may have been paused after asking. */
const CONSENT_MS = 2000;

export interface HealerParts extends ProvisioningParts, FormerManagersParts {
  readonly rng: Rng;
  /** Stops this node gracefully. */
  readonly stepDown: (why: string) => void;
}

/**
 * Makes this node a manager. The node takes a slot in its group, and steps down if another node took that slot first.
 *
 * The healer checks the plan from `ClusterGroups` after a change, unless a check is running. It also checks on every
 * tick, because the plan has deadlines. If it is this node's turn to start a missing manager, the healer calls
 * `Provisioning`. Some starts first need the consent of a majority.
 */
export class Healer {
  readonly #parts: HealerParts;
  #own: ConfiguredSlot;
  readonly #provisioning: Provisioning;
  readonly #former: FormerManagers;
  readonly #consents: Consents;
  readonly #ticker: Ticker;
  #isRunning = false;
  #isLooking = false;
  #isLeaving = false;
  #sizesAgree = true;
  #wasComplete = false;
  /**
   * The earliest time at which this node may start a manager. It is pushed back if other managers refuse their consent,
   * or if a supposedly dead manager answers.
   */
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(parts: HealerParts, own: ConfiguredSlot) {
    this.#parts = parts;
    this.#own = own;
    this.#provisioning = new Provisioning(parts, own);
    this.#former = new FormerManagers(parts);
    this.#consents = new Consents(parts.clock, parts.healAfterMs);
    this.#ticker = new Ticker(parts.clock, TICK_MS, () => this.#reconcile());
    parts.cluster.state.reconcilers.add(() => this.#reconcile());
    parts.cluster.inbox.onConsent = (message) => this.#consentsTo(message);
    // The first save of the cluster record must not erase what the previous process knew.
    this.#noteCompletion();
    const { metrics } = parts;
    metrics.gauge('repram_group_size', "Target number of managers in this node's group.", () => own.size);
    metrics.gauge('repram_group_managers', "Live managers in this node's group.", () => this.#group?.holders.size ?? 0);
  }

  /** Starts the loop that takes this node's slot once the node has joined its cluster. */
  start(): void {
    const { clock, cluster } = this.#parts;
    const { group, size, slot } = this.#own;
    if (slot === SPARE) cluster.roster.become({ heldSlot: { group, size, slot, since: clock.clusterMs() } });
    this.#isRunning = true;
    this.#ticker.start();
  }

  /**
   * Releases the slot immediately on shutdown. Otherwise this node's successor might still see it as the holder and
   * step down.
   */
  stop(): void {
    if (!this.#isLeaving) this.giveUp();
    this.#end();
  }

  #end(): void {
    this.#isLeaving = true;
    this.#isRunning = false;
    this.#ticker.stop();
    this.#provisioning.stop();
  }

  /** Takes a slot that another node has released. `heldSlot` is that node's. */
  takeOver(heldSlot: HeldSlot): void {
    this.#own = { ...this.#own, slot: heldSlot.slot };
    this.#parts.cluster.roster.become({ heldSlot: handedOver(heldSlot) });
  }

  /** Reclaims the slot that this node held before a restart. */
  hold(slot: number): void {
    this.#own = { ...this.#own, slot };
  }

  /** Releases the slot and becomes a spare. */
  giveUp(): void {
    this.#own = { ...this.#own, slot: SPARE };
    const { cluster, self } = this.#parts;
    if (self.heldSlot !== undefined) cluster.roster.become({ heldSlot: { ...self.heldSlot, slot: SPARE } });
  }

  get #group(): GroupNow | undefined {
    return this.#parts.groups.now(this.#own.group);
  }

  /** Saves and announces that the group has been complete, so that any manager can heal it as the last survivor. */
  #noteCompletion(): void {
    const { cluster, groups, self } = this.#parts;
    const { group, start } = this.#own;
    if (!this.#wasComplete) {
      const wasStartedByGroup = start !== undefined;
      this.#wasComplete =
        wasStartedByGroup || cluster.formation.formerCompleteGroup === group || groups.wasComplete(group);
      if (!this.#wasComplete) return;
      cluster.formation.saveCompleteGroup(group);
    }
    if (self.heldSlot === undefined || self.heldSlot.wasComplete) return;
    cluster.roster.become({ heldSlot: { ...self.heldSlot, wasComplete: true } });
  }

  #reconcile(): void {
    if (this.#isRunning) this.#noteCompletion();
    const { role, removal } = this.#parts.cluster.state.now;
    const isManaging = this.#isRunning && this.#own.slot !== SPARE && role === 'member';
    if (!isManaging || this.#isLooking) return;
    if (removal !== undefined) return this.#wasRemoved(removal.by);
    this.#isLooking = true;
    void this.#look().finally(() => {
      this.#isLooking = false;
    });
  }

  async #look(): Promise<void> {
    const { clock, self } = this.#parts;
    const group = this.#group;
    // Advance the clock past the times at which all known managers took their slots. A later manager then always ranks
    // below earlier ones, even if its wall clock is behind.
    for (const { heldSlot } of group?.managers ?? []) clock.follow({ ms: heldSlot.since, logical: 0 });
    // Announce our slot even if another node already holds it, so that other managers learn which operation started
    // this node.
    if (self.heldSlot === undefined) return this.#isLetIn ? this.#takeSlot() : undefined;
    const elder = group && this.#elderIn(group);
    const isHeld = elder?.member !== undefined && (await this.#isThere(elder.member));
    if (this.#isLeaving || isHeld === undefined) return;
    if (elder !== undefined && isHeld) return this.#stepDown(`${elder.nodeId} already holds slot ${this.#title}`);
    if (group === undefined) return;
    this.#compareSizes(group);
    this.#provisioning.cleanUp(group);
    this.#former.look(group);
    await this.#heal(group);
  }

  /**
   * Whether this node has joined its cluster. An isolated new manager would assume that all others are dead and start
   * replacements, which would be isolated too.
   */
  get #isLetIn(): boolean {
    const { cluster, seeds } = this.#parts;
    return !seeds.areConfigured || cluster.members.live().some(({ verified }) => verified);
  }

  /** Returns the other node that took this node's slot first, if any. */
  #elderIn({ holders }: GroupNow): Manager | undefined {
    const holder = holders.get(this.#own.slot);
    return holder?.member === undefined ? undefined : holder;
  }

  async #takeSlot(): Promise<void> {
    const { clock, cluster, log } = this.#parts;
    const { group, size, slot, start } = this.#own;
    const since = clock.clusterMs();
    const known = { ...(start !== undefined && { start }), ...(this.#wasComplete && { wasComplete: true as const }) };
    cluster.roster.become({ heldSlot: { group, size, slot, since, ...known } });
    log.info('this node became a manager', { group, size, logicalId: logicalIdOf(slot) });
    // A surplus manager must not step down before the others have heard this, or nobody would destroy its machine.
    await clock.sleep(TICK_MS);
  }

  /**
   * This manager was removed while it was cut off, so it has been or will be replaced. It stops after handing off its
   * data.
   */
  #wasRemoved(by: string): void {
    if (!this.#parts.cluster.repair.removalHandOver?.isDone) return;
    this.#stepDown(`${by} removed this node so that another can take slot ${this.#title}`);
  }

  #stepDown(why: string): void {
    if (this.#isLeaving) return;
    this.#end();
    this.#parts.log.warn('stepping down as manager', { why });
    this.#parts.stepDown(why);
  }

  get #title(): string {
    return `${logicalIdOf(this.#own.slot)} of ${this.#own.group}`;
  }

  #compareSizes({ size, managers }: GroupNow): void {
    const agree = size !== undefined;
    if (agree === this.#sizesAgree) return;
    this.#sizesAgree = agree;
    if (agree) return this.#parts.log.info('the managers agree on the group size again', { size });
    const sizes = managers.filter(isLiveManager).map(({ nodeId, heldSlot }) => `${nodeId}: ${heldSlot.size}`);
    const text = 'the managers disagree about the group size; healing is suspended until they agree';
    this.#parts.log.error(text, { group: this.#own.group, sizes: sizes.join(', ') });
  }

  async #heal(group: GroupNow): Promise<void> {
    const { clock, groups, self } = this.#parts;
    const { slot: own } = this.#own;
    const act = groups.acts(group).find(({ by }) => by === own);
    const nowMs = clock.monotonicMs();
    if (act === undefined || group.holders.get(own)?.nodeId !== self.id) return;
    if (nowMs < Math.max(act.atMs, this.#notBeforeMs)) return;
    const isAgreed = (await this.#areGone(group)) && (!act.needsConsent || (await this.#isAgreed(group, act.slot)));
    if (this.#isLeaving) return;
    if (isAgreed) return this.#isPlanned(act) ? this.#provisioning.start(act.slot) : undefined;
    const { healAfterMs, log, rng } = this.#parts;
    log.info('not starting a manager: could not confirm that it is missing', { logicalId: logicalIdOf(act.slot) });
    this.#notBeforeMs = clock.monotonicMs() + healAfterMs + randomInt(rng, Math.ceil(healAfterMs / 4));
  }

  /** Checks the plan again after asking for consent. Meanwhile, healing may have been paused or the slot filled. */
  #isPlanned({ by, slot }: Act): boolean {
    const group = this.#group;
    return group !== undefined && this.#parts.groups.acts(group).some((act) => act.by === by && act.slot === slot);
  }

  /** Probes the dead holders of the empty slots, and returns true if none of them answers. */
  async #areGone({ managers, holders }: GroupNow): Promise<boolean> {
    const dead = managers.flatMap(({ member, heldSlot }) =>
      member?.state === 'dead' && !holders.has(heldSlot.slot) ? [member] : [],
    );
    const found = await Promise.all(dead.map((member) => this.#isThere(member)));
    return !found.includes(true);
  }

  /**
   * Whether a manager is up. Returns `undefined` if that is unclear, or if the server at its address may not be a node.
   */
  async #isThere(member: Member): Promise<boolean | undefined> {
    const { presence, isRejected } = await this.#parts.cluster.presence.find(member, CONFIRM_MS);
    return presence === 'unknown' || isRejected ? undefined : presence !== 'unavailable';
  }

  async #isAgreed({ holders, size = 0 }: GroupNow, slot: number): Promise<boolean> {
    const { clock, cluster } = this.#parts;
    if (!this.#consents.give(slot)) return false;
    const askedMs = clock.monotonicMs();
    const others = [...holders.values()].flatMap(({ member }) => (member === undefined ? [] : [member]));
    const wish = { group: this.#own.group, slot };
    const answers = await Promise.all(others.map((member) => cluster.notices.askConsent(member, wish)));
    const consents = answers.filter((isGiven) => isGiven).length + 1;
    return consents >= majorityOf(size) && clock.monotonicMs() - askedMs <= CONSENT_MS;
  }

  #consentsTo({ from, group, slot }: ConsentMessage): boolean {
    const { groups, self } = this.#parts;
    const now = this.#group;
    const isInGroup = !this.#isLeaving && self.heldSlot !== undefined && group === this.#own.group;
    if (!isInGroup || now?.size === undefined) return false;
    const isOpen = slot >= 1 && slot <= now.size && !now.holders.has(slot);
    const isManager = [...now.holders.values()].some(({ nodeId }) => nodeId === from);
    return isOpen && isManager && !groups.isPaused(group) && this.#consents.give(slot);
  }
}

/**
 * Ensures that this manager consents to filling a slot at most once per cool-down period. Any two majorities overlap,
 * so two managers can't both get a majority for the same slot in that period. A restarted manager has forgotten its
 * earlier consent, so it refuses all requests during its first cool-down.
 */
export class Consents {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #coolDownMs: number;
  readonly #startedMs: number;
  /** When this manager last gave its consent, keyed by slot. Bounded by the group size. */
  readonly #givenMs = new Map<number, number>();

  constructor(clock: Pick<Clock, 'monotonicMs'>, coolDownMs: number) {
    this.#clock = clock;
    this.#coolDownMs = coolDownMs;
    this.#startedMs = clock.monotonicMs();
  }

  give(slot: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - (this.#givenMs.get(slot) ?? this.#startedMs) < this.#coolDownMs) return false;
    this.#givenMs.set(slot, nowMs);
    return true;
  }
}

/** Polling interval while waiting for a new manager to receive the data. */
const LOOK_MS = 2000;

export interface FormerManagersParts
  extends Pick<Parts, 'clock' | 'log' | 'self' | 'cluster' | 'askNode' | 'healAfterMs'> {
  /** Removes a node like an operator would, without force. */
  readonly remove: (id: string) => Promise<RemovalAnswer>;
}

/**
 * Removes dead managers that have been replaced, since they count towards quorums until they are removed.
 *
 * The replacement must be ready, which means it has the data. In addition, the old process must be known to have
 * exited, or a majority of nodes must still be alive. Without this rule, a cut-off minority could replace the other
 * managers and then remove the rest of the cluster.
 */
class FormerManagers {
  readonly #parts: FormerManagersParts;
  #isLooking = false;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(parts: FormerManagersParts) {
    this.#parts = parts;
  }

  look(group: GroupNow): void {
    const { clock, self, cluster } = this.#parts;
    const replaced = replacedIn(group, self.enclave).filter(({ former }) => mayRemove(cluster.members, former));
    cluster.listChanger.replace(replaced.map(({ former }) => former.id));
    if (this.#isLooking || replaced.length === 0 || clock.monotonicMs() < this.#notBeforeMs) return;
    this.#isLooking = true;
    void this.#removeAll(replaced).then((pauseMs) => {
      this.#notBeforeMs = clock.monotonicMs() + pauseMs;
      this.#isLooking = false;
    });
  }

  /** Returns the delay until the next check, in milliseconds. */
  async #removeAll(replaced: readonly Replaced[]): Promise<number> {
    const { healAfterMs, log, remove } = this.#parts;
    const areReady = await Promise.all(replaced.map(({ by }) => this.#isReady(by)));
    if (!areReady.includes(true)) return LOOK_MS;
    const hasMajority = this.#hasMajority(replaced);
    for (const { former, by } of replaced.filter((_, i) => areReady[i])) {
      const isGone = hasMajority || (await this.#parts.cluster.presence.find(former, CONFIRM_MS)).hasEnded;
      if (!isGone) continue;
      const { kind } = await remove(former.id);
      if (kind !== 'accepted') continue;
      const facts = { logicalId: logicalIdOf(by.heldSlot.slot), peer: former.id, replacedBy: by.nodeId };
      log.info('removing a manager that was replaced', facts);
    }
    return healAfterMs;
  }

  async #isReady({ address, member }: Manager): Promise<boolean> {
    if (member === undefined) return this.#parts.cluster.state.now.hasCaughtUp;
    const answer = await this.#parts.askNode(address, ASK_MS);
    return answer !== undefined && answer.waiting === undefined;
  }

  /**
   * Whether a majority of the enclave is still alive. The voter list can't tell, because healing starts a new list on
   * each side of a partition. Only nodes that joined before the first of these managers died are counted.
   */
  #hasMajority(replaced: readonly Replaced[]): boolean {
    const { cluster, self } = this.#parts;
    const diedMs = Math.min(...replaced.map(({ former }) => former.sinceMs));
    const wasThere = (node: Counted): boolean => typeof node !== 'object' || node.memberSinceMs < diedMs;
    return holdsForMajority(cluster.voterTable.replicasIn(self.enclave).filter(wasThere), isAlive);
  }
}
