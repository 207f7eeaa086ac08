import { distinctHostPorts, formatHostPort, type HostPort } from '../../basics/address.js';
import { ceilingMs } from '../../ports/backoff.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { OwnAddresses } from '../../ports/own-addresses.js';
import type { Timer } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import { isIn } from '../../wire/voter-list.js';
import { isGone, isLive, isOurs, type Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { NodeState } from '../state/node-state.js';
import type { AddressCheck } from './address-check.js';
import { Comeback } from './comeback.js';
import type { Formation } from './formation.js';
import type { Reachability } from './reachability.js';

/** The following times are in probe periods. A member gets a PING every second period. */
export const LOOK_PERIODS = 2;
/** A member that gets no PING for this long checks its address. */
export const SILENT_PERIODS = 8;
/** The longest pause between two checks of a member. */
const LONGEST_PAUSE_PERIODS = 8;
/** A member that has been dead and silent for this long doesn't keep a newcomer on probation. */
const PROBATION_PERIODS = 60;
/** A member that has chosen its address attaches if every check fails for this long. */
export const UNREACHABLE_PERIODS = 30;
/** A newcomer attaches if it can't dial the members for this long. Their addresses may be about to be corrected. */
export const UNDIALABLE_PERIODS = 4;

export const UNREACHED_WARNING =
  'other nodes cannot reach this node and consider it dead; check --address and make sure the port is open';

const WAITING = '; waiting for one that works (with TLS, the certificate must name it)';

/** A run of failed checks. See `CheckResult` for `works`. */
interface Failure {
  readonly sinceMs: number;
  readonly works: string | undefined;
}

export interface AddressWatchParts {
  readonly formation: Pick<
    Formation,
    'actions' | 'isSettled' | 'isOnTrial' | 'hasMetCluster' | 'attachment' | 'dialable'
  >;
  readonly reachability: Reachability;
  readonly check: AddressCheck;
  /** `undefined` if the address is fixed. */
  readonly addresses: OwnAddresses | undefined;
  /** See `FormationStart.hasOwnAddress`. */
  readonly hasOwnAddress: boolean;
  readonly periodMs: number;
  /** Gives this node's vote away. Resolves with false if the voters need it, or if `isWanted` has turned false. */
  readonly giveUpVote: (signal: AbortSignal, isWanted: () => boolean) => Promise<boolean>;
  /** Called after each failed check of this member's address, and when the outage ends. */
  readonly onUnreachable: () => void;
}

/**
 * Decides when this node checks its address, and changes its role if the result calls for that.
 *
 * - A member checks if its address leaves the interfaces, if no PING arrives any more, or if only its own machine has
 *   reached it so far. It attaches if no address works.
 * - A newcomer attaches if it can't dial the members.
 * - An attached node checks when `Comeback` says so, and then joins again.
 */
export class AddressWatch {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #parts: AddressWatchParts;
  readonly #ticker: Ticker;
  readonly #comeback = new Comeback();
  #running = new AbortController();
  #soon: Timer | undefined;
  #interfaces: readonly string[];
  #isLooking = false;
  #hasBeenMember = false;
  /** Set by a change of the interfaces that calls for a new guess. */
  #mayGuess = false;
  /** Monotonic times. `#lostMs` and `#failure` count only until a peer reaches this node. */
  #lostMs = Number.NEGATIVE_INFINITY;
  #failure: Failure | undefined;
  #awaitedMs: number;
  #nextCheckMs = Number.NEGATIVE_INFINITY;
  #undialableMs: number | undefined;
  /** A peer must reach this node after this monotonic time. `undefined` once the probation is over. */
  #probationMs: number | undefined = Number.NEGATIVE_INFINITY;
  /** Number of checks in a row that confirmed nothing. */
  #checks = 0;
  #turn = 0;

  constructor(ports: ClusterPorts, peers: Peers, parts: AddressWatchParts) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    this.#awaitedMs = ports.clock.monotonicMs();
    this.#interfaces = parts.addresses?.read() ?? [];
    this.#ticker = new Ticker(ports.clock, LOOK_PERIODS * parts.periodMs, () => void this.#look());
    this.#running.abort();
    parts.reachability.beforeReached = () => this.#endOutage();
    peers.state.reconcilers.add(() => this.#report());
    peers.members.subscribe(({ kind, member }) => {
      if (kind === 'verified' && this.#isUnprovenFor(member)) this.#lookSoon();
    });
    parts.formation.actions.subscribe((action) => {
      if (action === 'attach') this.#comeback.attached(ports.clock.monotonicMs(), this.#hasBeenMember);
      if (action !== 'prove' && action !== 'rejoin') return;
      this.#probationMs = action === 'prove' ? ports.clock.monotonicMs() : Number.NEGATIVE_INFINITY;
      peers.state.reconcilers.wake();
    });
  }

  start(): void {
    if (this.#running.signal.aborted) this.#running = new AbortController();
    this.#ticker.start();
  }

  stop(): void {
    this.#running.abort();
    this.#ticker.stop();
    this.#soon?.cancel();
    this.#soon = undefined;
  }

  /**
   * Whether this node has entered a cluster, but may still attach because connections may work only one way. Once it
   * has passed, failing peers don't put it on probation again.
   */
  get isOnProbation(): boolean {
    const { formation, reachability } = this.#parts;
    if (this.#probationMs === undefined || !reachability.isChecked) return false;
    if (!formation.isSettled) return this.#peers.members.live().some(({ extension }) => !extension?.seeking);
    const { isVoter, hasCaughtUp } = this.#peers.state.now;
    const hasVote = isVoter && hasCaughtUp && !formation.isOnTrial;
    const recentMs = this.#ports.clock.monotonicMs() - PROBATION_PERIODS * this.#parts.periodMs;
    const missesMost = !hasVote && this.#missesMost(({ heardMs, sinceMs }) => Math.max(heardMs, sinceMs) > recentMs);
    if (missesMost || (reachability.isAwaited && reachability.reachedMs < this.#probationMs)) return true;
    this.#probationMs = undefined;
    return false;
  }

  /** Whether peers can't reach this member, so that it receives none of their writes. */
  get #isUnreachable(): boolean {
    const { reachability } = this.#parts;
    return reachability.isUnreached || (this.#currentFailure !== undefined && reachability.isAwaited);
  }

  /** Says why this member's address doesn't work, if it doesn't. */
  get problem(): string | undefined {
    const { reachability, check } = this.#parts;
    const address = formatHostPort(this.#peers.self.address);
    const failure = this.#currentFailure;
    if (this.#isLost && this.#askable.some((member) => this.#isElsewhere(member)))
      return `this machine no longer has the address ${address}${check.mayMove ? WAITING : ''}`;
    const unreached = `no peer has reached this node at ${address}${check.mayMove ? ' yet' : ': check --address'}`;
    if (failure === undefined) return reachability.isUnreached ? unreached : undefined;
    if (check.mayMove)
      return `peers cannot reach this node at ${address} or any other of its addresses: open its port, or set --address`;
    const hint = failure.works === undefined ? '' : ` (${failure.works} works)`;
    return `peers cannot reach this node at ${address}: open its port, or correct --address${hint}`;
  }

  #report(): void {
    this.#peers.state.apply({ kind: 'address', address: this.#verdict });
  }

  /** Copies on attached nodes don't count, so a wrong `--address` on every node would leave no replicas. */
  get #verdict(): NodeState['address'] {
    if (this.#peers.state.now.role === 'attached') return this.#parts.hasOwnAddress ? 'broken' : 'works';
    if (this.#isUnreachable) return 'unreachable';
    return this.problem === undefined ? 'works' : 'broken';
  }

  /** This member may have missed writes until now, even if it ran a repair during the outage. */
  #endOutage(): void {
    const { state } = this.#peers;
    if (state.now.address !== 'works') state.reconcilers.wake();
    // Every new member waits briefly for its first PING.
    const isLate = this.#ports.clock.monotonicMs() - this.#awaitedMs > 2 * LOOK_PERIODS * this.#parts.periodMs;
    if (this.#isUnreachable && (isLate || this.#currentFailure !== undefined)) this.#parts.onUnreachable();
  }

  /** The first node of a cluster has only guessed its address, and its first joiner is waiting to dial it. */
  #lookSoon(): void {
    if (this.#running.signal.aborted) return;
    this.#soon ??= this.#ports.clock.setTimer(this.#parts.periodMs / 4, () => {
      this.#soon = undefined;
      void this.#look();
    });
  }

  async #look(): Promise<void> {
    if (this.#isLooking || this.#peers.state.now.isDraining) return;
    this.#isLooking = true;
    this.#readInterfaces();
    await (this.#peers.state.now.role === 'attached' ? this.#lookAsAttached() : this.#lookAsMember());
    this.#isLooking = false;
  }

  #readInterfaces(): void {
    const { addresses, reachability } = this.#parts;
    const before = this.#interfaces;
    const now = addresses?.read() ?? [];
    if (before.join() === now.join()) return;
    const nowMs = this.#ports.clock.monotonicMs();
    const { host } = this.#peers.self.address;
    this.#interfaces = now;
    this.#checks = 0;
    this.#nextCheckMs = nowMs;
    this.#comeback.interfacesChanged(nowMs);
    const hadHost = before.includes(host);
    const hasHost = now.includes(host);
    const isBehindNat = !hadHost && !this.#isLost && reachability.wasReached;
    this.#mayGuess = !hasHost && !isBehindNat;
    if (hasHost || !hadHost) return;
    this.#lostMs = nowMs;
    this.#report();
    // A connection from an address that is gone stays silent until it times out.
    for (const member of this.#askable) if (this.#isElsewhere(member)) this.#ports.transport.forget(member.address);
  }

  async #lookAsMember(): Promise<void> {
    const { formation, reachability, check, periodMs } = this.#parts;
    const { signal } = this.#running;
    const nowMs = this.#ports.clock.monotonicMs();
    this.#hasBeenMember ||= formation.isSettled && !reachability.isOpen;
    if (this.#hasFailedToDial(nowMs)) return reachability.giveUp('outbound');
    if (!this.#isInDoubt(nowMs) || nowMs < this.#nextCheckMs) return;
    const result = await check.ask(this.#nextPeers(), signal);
    this.#nextCheckMs = nowMs + ceilingMs(this.#checks, { baseMs: periodMs, capMs: LONGEST_PAUSE_PERIODS * periodMs });
    this.#checks = result.kind === 'confirmed' ? 0 : this.#checks + 1;
    if (signal.aborted) return;
    if (result.kind === 'unanswered') await this.#guess();
    this.#mayGuess = false;
    if (result.kind === 'failed' && reachability.reachedMs < nowMs) await this.#failed(nowMs, result.works, signal);
  }

  async #guess(): Promise<void> {
    if (this.#mayGuess) await this.#parts.check.guess();
    if (this.#interfaces.includes(this.#peers.self.address.host)) this.#lostMs = Number.NEGATIVE_INFINITY;
    this.#report();
  }

  async #failed(askedMs: number, works: string | undefined, signal: AbortSignal): Promise<void> {
    const { reachability, check, periodMs, giveUpVote } = this.#parts;
    const known = this.#currentFailure;
    const sinceMs = known?.sinceMs ?? askedMs;
    this.#failure = { sinceMs, works };
    this.#report();
    this.#parts.onUnreachable();
    if (known === undefined)
      this.#ports.log.warn(UNREACHED_WARNING, { address: formatHostPort(this.#peers.self.address) });
    const mayAttach = reachability.isChecked && check.mayMove && askedMs - sinceMs >= UNREACHABLE_PERIODS * periodMs;
    const isStillFailing = (): boolean => this.#currentFailure !== undefined && !signal.aborted;
    if (mayAttach && (await giveUpVote(signal, isStillFailing))) reachability.giveUp('inbound');
  }

  async #lookAsAttached(): Promise<void> {
    const { formation, check, reachability } = this.#parts;
    // With `--inbound false`, the node stays attached.
    if (!reachability.isUndialable) return this.stop();
    const { signal } = this.#running;
    const isCutOff = this.#peers.state.now.majority === 'lost';
    const { parentAt, checkers = [] } = formation.attachment() ?? {};
    if (!this.#comeback.isDue(this.#ports.clock.monotonicMs(), isCutOff)) return;
    // The parent may lack `addressChecks`, and then can't tell this node its public address.
    const [other] = this.#inTurn(checkers.filter((address) => this.#peers.members.roots.trusts(address)));
    const peers = [parentAt, isCutOff ? undefined : other, ...check.judges].filter((peer) => peer !== undefined);
    const result = await check.ask(distinctHostPorts(peers), signal);
    // If only attached nodes answer, they may start a first cluster together, but not a second one.
    if (result.kind !== 'confirmed' || (formation.hasMetCluster && !result.byMember)) return;
    if (this.#peers.state.now.isDraining) return;
    this.#hasBeenMember = true;
    this.#undialableMs = undefined;
    formation.dialable(parentAt);
  }

  #isInDoubt(nowMs: number): boolean {
    const { reachability, periodMs } = this.#parts;
    if (!reachability.isAwaited) this.#awaitedMs = nowMs;
    const isSilent = nowMs - Math.max(reachability.reachedMs, this.#awaitedMs) >= SILENT_PERIODS * periodMs;
    const isUnproven = this.#peers.members.live().some((member) => this.#isUnprovenFor(member));
    const isTroubled = this.#mayGuess || this.#isLost || this.#currentFailure !== undefined;
    return isSilent || isUnproven || isTroubled;
  }

  /** A peer on this machine can reach addresses that no other machine can. */
  #isUnprovenFor(member: Member): boolean {
    return !this.#parts.reachability.wasReachedFromElsewhere && this.#mayAsk(member) && this.#isElsewhere(member);
  }

  /** Whether this node has no vote, and for a while has been unable to dial most of the members that contact it. */
  #hasFailedToDial(nowMs: number): boolean {
    const { self, voterTable } = this.#peers;
    const { formation, reachability, periodMs } = this.#parts;
    const isNewcomer = formation.isOnTrial || (voterTable.list !== undefined && !isIn(voterTable.list.voters, self));
    const isUndialable = (member: Member): boolean =>
      nowMs - member.heardMs < SILENT_PERIODS * periodMs && (member.strikes > 0 || !isLive(member));
    const isFailing = isNewcomer && reachability.isChecked && this.#missesMost(isUndialable);
    this.#undialableMs = isFailing ? (this.#undialableMs ?? nowMs) : undefined;
    return nowMs - (this.#undialableMs ?? nowMs) >= UNDIALABLE_PERIODS * periodMs;
  }

  /** Whether the members that have never answered this node, and that `counts` selects, outnumber those that have. */
  #missesMost(counts: (member: Member) => boolean): boolean {
    const { members } = this.#peers;
    const all = [...members.all()].filter(
      (each) => isOurs(each) && !each.extension.seeking && members.roots.decides(each),
    );
    const missed = all.filter((each) => !each.verified && !each.saidGoodbye && counts(each));
    return missed.length > all.filter(({ verified }) => verified).length;
  }

  /** Prefers members on other machines, and then those that are alive. */
  #nextPeers(): readonly HostPort[] {
    const all = this.#askable;
    const far = all.filter((member) => this.#isElsewhere(member));
    const rank = (member: Member): number => Number(member.state !== 'alive');
    return this.#inTurn(far.length > 0 ? far : all)
      .sort((a, b) => rank(a) - rank(b))
      .map(({ address }) => address);
  }

  /** Starts the list with another item at each call. */
  #inTurn<Item>(items: readonly Item[]): Item[] {
    const start = this.#turn++ % Math.max(1, items.length);
    return [...items.slice(start), ...items.slice(0, start)];
  }

  get #askable(): readonly Member[] {
    return [...this.#peers.members.all()].filter((member) => this.#mayAsk(member));
  }

  /** Upstream nodes run no checks, and volunteers answer no join requests. */
  #mayAsk(member: Member): boolean {
    const isRunner = isOurs(member) && this.#peers.members.roots.trusts(member.address);
    return isRunner && member.verified && !isGone(member);
  }

  #isElsewhere({ address }: Member): boolean {
    return this.#parts.addresses?.isElsewhere(address.host) === true;
  }

  get #isLost(): boolean {
    return this.#lostMs > this.#parts.reachability.reachedMs;
  }

  get #currentFailure(): Failure | undefined {
    const failure = this.#failure;
    return failure && failure.sinceMs > this.#parts.reachability.reachedMs ? failure : undefined;
  }
}
