import type { ClusterClock } from '../../gossip/cluster-clock.js';
import type { Gossip } from '../../gossip/gossip.js';
import type { Member } from '../../gossip/membership/member.js';
import { type Clock, type Log, type Rng, randomInt } from '../../gossip/ports/ports.js';
import type { Self } from '../../gossip/self.js';
import { Ticker } from '../../gossip/timers.js';
import type { ConsentMessage, Seat } from '../../gossip/wire/message.js';
import type { TreeManager } from '../../tree/tree-manager.js';
import type { RemovalAnswer } from '../operations.js';
import { ASK_MS, type AskNode } from '../removal.js';
import type { GroupNow } from './cluster-groups.js';
import { handedOver, isLiveManager, logicalIdOf, type Manager, type Replaced, replacedIn } from './managers.js';
import { type Act, quorumOf } from './plan.js';
import { type Place, Provisioning, type ProvisioningParts, SPARE } from './provisioning.js';

const TICK_MS = 500;
/** How long it may take to find out whether a manager is there, in milliseconds. */
const CONFIRM_MS = 1000;
/** How long the consent of others may be used, in milliseconds: this process may have stood still meanwhile. */
const CONSENT_MS = 2000;

export interface HealerParts extends ProvisioningParts, FormerManagersParts {
  readonly rng: Rng;
  readonly tree: Pick<TreeManager, 'role'>;
  /** Ends this node in order. */
  readonly stepDown: (why: string) => void;
}

/**
 * A manager: it holds a place of its group, starts other managers as planned, and steps down where another node has held
 * its place for longer.
 */
export class Healer {
  readonly #parts: HealerParts;
  #own: Place;
  readonly #provisioning: Provisioning;
  readonly #former: FormerManagers;
  readonly #consents: Consents;
  readonly #ticker: Ticker;
  #isLooking = false;
  #isLeaving = false;
  #sizesAgree = true;
  /** Nothing is started before: others did not consent, or one answered that was thought to be dead. */
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(parts: HealerParts, own: Place) {
    this.#parts = parts;
    this.#own = own;
    this.#provisioning = new Provisioning(parts, own);
    this.#former = new FormerManagers(parts);
    this.#consents = new Consents(parts.clock, parts.healAfterMs);
    this.#ticker = new Ticker(parts.clock, TICK_MS, () => this.#tick());
    parts.gossip.onConsent = (message) => this.#consentsTo(message);
    const { metrics } = parts;
    metrics.gauge('repram_group_size', 'Managers that the group of this node is to have.', () => own.size);
    metrics.gauge('repram_group_managers', 'Live managers of the group.', () => this.#group?.holders.size ?? 0);
  }

  /** Takes its place once this node is in its cluster, and the place is free. */
  start(): void {
    const { clock, gossip } = this.#parts;
    const { group, size, place } = this.#own;
    if (place === SPARE) gossip.become({ seat: { group, size, place, since: clock.clusterMs() } });
    this.#ticker.start();
  }

  /** This node is stopped. It says at once that its place is free, or a later holder might still step down for it. */
  stop(): void {
    if (!this.#isLeaving) this.giveUp();
    this.#end();
  }

  #end(): void {
    this.#isLeaving = true;
    this.#ticker.stop();
    this.#provisioning.stop();
  }

  /** Takes the place that another node has given up. `seat` is as that one had it. */
  takeOver(seat: Seat): void {
    this.#own = { ...this.#own, place: seat.place };
    this.#parts.gossip.become({ seat: handedOver(seat) });
  }

  /** Goes for a place that it held before a restart. */
  hold(place: number): void {
    this.#own = { ...this.#own, place };
  }

  /** Holds no place any more, and takes none. */
  giveUp(): void {
    this.#own = { ...this.#own, place: SPARE };
    const { gossip, self } = this.#parts;
    if (self.seat !== undefined) gossip.become({ seat: { ...self.seat, place: SPARE } });
  }

  get #group(): GroupNow | undefined {
    return this.#parts.groups.now(this.#own.group);
  }

  #tick(): void {
    const { tree, gossip } = this.#parts;
    if (this.#own.place === SPARE || this.#isLooking || tree.role !== 'substrate') return;
    if (gossip.serving.removal !== undefined) return this.#wasRemoved(gossip.serving.removal.by);
    this.#isLooking = true;
    void this.#look().finally(() => {
      this.#isLooking = false;
    });
  }

  async #look(): Promise<void> {
    const { clock, self } = this.#parts;
    const group = this.#group;
    // So a node that is started later takes its place later, whatever its wall clock shows.
    for (const { seat } of group?.managers ?? []) clock.follow({ ms: seat.since, logical: 0 });
    // It says that it is there before it yields: then others know what had it started.
    if (self.seat === undefined) return this.#isLetIn ? this.#takePlace() : undefined;
    const elder = group && this.#elderIn(group);
    const isHeld = elder?.member !== undefined && (await this.#isThere(elder.member));
    if (this.#isLeaving || isHeld === undefined) return;
    if (elder !== undefined && isHeld) return this.#yieldTo(elder);
    if (group === undefined) return;
    this.#compareSizes(group);
    this.#provisioning.destroySurplus(group);
    this.#former.look(group);
    await this.#heal(group);
  }

  /**
   * Whether this node is in the cluster that it is meant for. One that was started, and finds nobody, would take all others
   * for dead, and have them started, who find nobody either.
   */
  get #isLetIn(): boolean {
    const { gossip, seeds } = this.#parts;
    return !seeds.areConfigured || gossip.members.live().some(({ verified }) => verified);
  }

  /** Another node that has held the place of this one for longer. */
  #elderIn({ holders }: GroupNow): Manager | undefined {
    const holder = holders.get(this.#own.place);
    return holder?.member === undefined ? undefined : holder;
  }

  #takePlace(): void {
    const { clock, gossip, log } = this.#parts;
    const { group, size, place, start } = this.#own;
    const since = clock.clusterMs();
    gossip.become({ seat: { group, size, place, since, ...(start !== undefined && { start }) } });
    log.info('this node is a manager', { group, size, logicalId: logicalIdOf(place) });
  }

  #yieldTo({ nodeId }: Manager): void {
    this.#stepDown(`${this.#title} is held by ${nodeId}, which took it first`);
  }

  /** Others have replaced it while it was cut off, or will. It leaves once they hold what only it held. */
  #wasRemoved(by: string): void {
    if (!this.#parts.gossip.repair.lastDuty?.isDone) return;
    this.#stepDown(`${by} has removed it, so that another one is ${this.#title}`);
  }

  #stepDown(why: string): void {
    if (this.#isLeaving) return;
    this.#end();
    this.#parts.log.warn('this manager steps down', { why });
    this.#parts.stepDown(why);
  }

  get #title(): string {
    return `${logicalIdOf(this.#own.place)} of ${this.#own.group}`;
  }

  #compareSizes({ size, managers }: GroupNow): void {
    const agree = size !== undefined;
    if (agree === this.#sizesAgree) return;
    this.#sizesAgree = agree;
    if (agree) return this.#parts.log.info('the managers of the group name one size again', { size });
    const sizes = managers.filter(isLiveManager).map(({ nodeId, seat }) => `${nodeId}: ${seat.size}`);
    const text = 'the managers of the group name different sizes: none is started until they agree';
    this.#parts.log.error(text, { group: this.#own.group, sizes: sizes.join(', ') });
  }

  async #heal(group: GroupNow): Promise<void> {
    const { clock, groups, self } = this.#parts;
    const { place: own } = this.#own;
    const act = groups.acts(group).find(({ by }) => by === own);
    const nowMs = clock.monotonicMs();
    if (act === undefined || group.holders.get(own)?.nodeId !== self.id) return;
    if (nowMs < Math.max(act.atMs, this.#notBeforeMs)) return;
    const isAgreed = (await this.#areGone(group)) && (!act.needsConsent || (await this.#isAgreed(group, act.place)));
    if (this.#isLeaving) return;
    if (isAgreed) return this.#isPlanned(act) ? this.#provisioning.start(act.place) : undefined;
    const { healAfterMs, log, rng } = this.#parts;
    log.info('a manager is not started: others do not agree that it is missing', { logicalId: logicalIdOf(act.place) });
    this.#notBeforeMs = clock.monotonicMs() + healAfterMs + randomInt(rng, Math.ceil(healAfterMs / 4));
  }

  /** It took a while to ask the others: healing may have been paused, or the place taken. */
  #isPlanned({ by, place }: Act): boolean {
    const group = this.#group;
    return group !== undefined && this.#parts.groups.acts(group).some((act) => act.by === by && act.place === place);
  }

  /** Whether none of those answers that held the missing places. */
  async #areGone({ managers, holders }: GroupNow): Promise<boolean> {
    const dead = managers.flatMap(({ member, seat }) =>
      member?.state === 'dead' && !holders.has(seat.place) ? [member] : [],
    );
    const found = await Promise.all(dead.map((member) => this.#isThere(member)));
    return !found.includes(true);
  }

  /** Whether a manager is there; `undefined` where nobody can tell, or what answers at its address may be no node. */
  async #isThere(member: Member): Promise<boolean | undefined> {
    const { presence, isRejected } = await this.#parts.gossip.presence.find(member, CONFIRM_MS);
    return presence === 'unknown' || isRejected ? undefined : presence !== 'unavailable';
  }

  async #isAgreed({ holders, size = 0 }: GroupNow, place: number): Promise<boolean> {
    const { clock, gossip } = this.#parts;
    if (!this.#consents.give(place)) return false;
    const askedMs = clock.monotonicMs();
    const others = [...holders.values()].flatMap(({ member }) => (member === undefined ? [] : [member]));
    const wish = { group: this.#own.group, place };
    const answers = await Promise.all(others.map((member) => gossip.notices.askConsent(member, wish)));
    const consents = answers.filter((isGiven) => isGiven).length + 1;
    return consents >= quorumOf(size) && clock.monotonicMs() - askedMs <= CONSENT_MS;
  }

  #consentsTo({ from, group, place }: ConsentMessage): boolean {
    const { groups, self } = this.#parts;
    const now = this.#group;
    if (this.#isLeaving || self.seat === undefined || group !== this.#own.group || now?.size === undefined)
      return false;
    const isOpen = place >= 1 && place <= now.size && !now.holders.has(place);
    const isManager = [...now.holders.values()].some(({ nodeId }) => nodeId === from);
    return isOpen && isManager && !groups.isPaused(group) && this.#consents.give(place);
  }
}

/**
 * When this manager has consented to a start: for each place once in a cool-down. Any two majorities have a manager in
 * common, so a place has a majority's consent at most once in that time. A manager that has just started does not know
 * what it consented to before, and consents to nothing for as long.
 */
export class Consents {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #coolDownMs: number;
  readonly #startedMs: number;
  /** By place. Bounded by the size of the group. */
  readonly #givenMs = new Map<number, number>();

  constructor(clock: Pick<Clock, 'monotonicMs'>, coolDownMs: number) {
    this.#clock = clock;
    this.#coolDownMs = coolDownMs;
    this.#startedMs = clock.monotonicMs();
  }

  give(place: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - (this.#givenMs.get(place) ?? this.#startedMs) < this.#coolDownMs) return false;
    this.#givenMs.set(place, nowMs);
    return true;
  }
}

/** How often it is looked whether a new manager holds the data, in milliseconds. */
const LOOK_MS = 2000;

export interface FormerManagersParts {
  readonly clock: ClusterClock;
  readonly log: Log;
  readonly self: Self;
  readonly gossip: Gossip;
  readonly askNode: AskNode;
  readonly healAfterMs: number;
  /** Removes a node as operators do, without force. */
  readonly remove: (id: string) => Promise<RemovalAnswer>;
}

/**
 * Has managers removed that have died and were replaced: until then their copies count for quorums. It takes that the new
 * one is ready, and so holds the data; and that the former one has ended for certain, or that most nodes have outlived it.
 * Managers that are cut off replace the others, too, and must not remove the rest of the cluster.
 */
class FormerManagers {
  readonly #parts: FormerManagersParts;
  #isLooking = false;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(parts: FormerManagersParts) {
    this.#parts = parts;
  }

  look(group: GroupNow): void {
    const { clock, self } = this.#parts;
    const replaced = replacedIn(group, self.enclave);
    if (this.#isLooking || replaced.length === 0 || clock.monotonicMs() < this.#notBeforeMs) return;
    this.#isLooking = true;
    void this.#removeAll(replaced).then((pauseMs) => {
      this.#notBeforeMs = clock.monotonicMs() + pauseMs;
      this.#isLooking = false;
    });
  }

  /** Returns how long to wait before the next look, in milliseconds. */
  async #removeAll(replaced: readonly Replaced[]): Promise<number> {
    const { healAfterMs, log, remove } = this.#parts;
    const areReady = await Promise.all(replaced.map(({ by }) => this.#isReady(by)));
    if (!areReady.includes(true)) return LOOK_MS;
    const hasMajority = this.#hasMajority(replaced);
    for (const { former, by } of replaced.filter((_, i) => areReady[i])) {
      const isGone = hasMajority || (await this.#parts.gossip.presence.find(former, CONFIRM_MS)).hasEnded;
      if (!isGone) continue;
      const { kind } = await remove(former.id);
      if (kind !== 'accepted') continue;
      const facts = { logicalId: logicalIdOf(by.seat.place), peer: former.id, replacedBy: by.nodeId };
      log.info('a manager that was replaced is removed', facts);
    }
    return healAfterMs;
  }

  async #isReady({ address, member }: Manager): Promise<boolean> {
    if (member === undefined) return this.#parts.gossip.repair.catchUp.kind === 'over';
    const answer = await this.#parts.askNode(address, ASK_MS);
    return answer !== undefined && answer.waiting === undefined;
  }

  /**
   * Whether most nodes of the enclave have outlived those that were replaced. Who has come since the first of them died says
   * nothing about that: the other half of a split cluster gets new nodes as well.
   */
  #hasMajority(replaced: readonly Replaced[]): boolean {
    const { members } = this.#parts.gossip;
    const diedMs = Math.min(...replaced.map(({ former }) => former.sinceMs));
    const wereThere = [...members.all()].filter(
      ({ enclave, verified, memberSinceMs }) =>
        enclave === this.#parts.self.enclave && verified && memberSinceMs < diedMs,
    );
    const live = wereThere.filter(({ state }) => state === 'alive').length + 1;
    return 2 * live > wereThere.length + 1;
  }
}
