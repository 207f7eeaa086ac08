// Changes this node's role if its connections call for that. Every two periods, it looks at the node:
//
// | role     | finding                                         | decided in          | next role                      |
// | -------- | ----------------------------------------------- | ------------------- | ------------------------------ |
// | member   | it is new, and can't dial most of the members   | `probation.ts`      | attached (`outbound` obstacle) |
// | member   | for a while, no peer has been able to dial it   | `member-address.ts` | attached (`inbound` obstacle)  |
// | attached | a check is due, and a peer has reached the node | `comeback.ts`       | member                         |
//
// The role itself is part of `NodeState`. This class asks for a change through `Reachability.giveUp` and
// `Formation.dialable`.

import { distinctHostPorts } from '../../basics/address.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { OwnAddresses } from '../../ports/own-addresses.js';
import type { Clock, Timer } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { Peers } from '../peers/peers.js';
import type { NodeState } from '../state/node-state.js';
import { Checkers } from './checkers.js';
import { Comeback } from './comeback.js';
import type { Formation, FormationNotice } from './formation.js';
import { MemberAddress, type MemberAddressParts } from './member-address.js';
import { Probation } from './probation.js';

/** The time between two looks, in probe periods. */
export const LOOK_PERIODS = 2;

export interface AddressWatchParts extends Omit<MemberAddressParts, 'checkers' | 'report'> {
  readonly formation: Pick<
    Formation,
    'actions' | 'isSettled' | 'isOnTrial' | 'hasMetCluster' | 'attachment' | 'dialable'
  >;
  /** `undefined` if the address is fixed. */
  readonly addresses: OwnAddresses | undefined;
  /** See `FormationStart.hasOwnAddress`. */
  readonly hasOwnAddress: boolean;
}

export class AddressWatch {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #parts: AddressWatchParts;
  readonly #checkers: Checkers;
  readonly #address: MemberAddress;
  readonly #probation: Probation;
  readonly #comeback = new Comeback();
  readonly #ticker: Ticker;
  /** Aborted while the watch is stopped. */
  #running = new AbortController();
  #earlyLook: Timer | undefined;
  #isLooking = false;
  #hasBeenMember = false;

  constructor(ports: ClusterPorts, peers: Peers, parts: AddressWatchParts) {
    const checkers = new Checkers(peers.members, parts.addresses);
    const report = (): void => peers.state.apply({ kind: 'address', address: this.#verdict });
    this.#clock = ports.clock;
    this.#peers = peers;
    this.#parts = parts;
    this.#checkers = checkers;
    this.#address = new MemberAddress(ports, peers, { ...parts, checkers, report }, this.#readInterfaces());
    this.#probation = new Probation(ports.clock, peers, parts);
    this.#ticker = new Ticker(ports.clock, LOOK_PERIODS * parts.periodMs, () => void this.#look());
    this.#running.abort();
    peers.state.reconcilers.add(report);
    peers.members.subscribe(({ kind, member }) => {
      if (kind === 'verified' && this.#address.isUnprovenFor(member)) this.#lookEarly();
    });
    parts.formation.actions.subscribe((notice) => this.#formationChanged(notice));
  }

  start(): void {
    if (this.#running.signal.aborted) this.#running = new AbortController();
    this.#ticker.start();
  }

  stop(): void {
    this.#running.abort();
    this.#ticker.stop();
    this.#earlyLook?.cancel();
    this.#earlyLook = undefined;
  }

  /** Whether this node has entered a cluster, but may still attach because connections may work only one way. */
  get isOnProbation(): boolean {
    return this.#probation.review();
  }

  /** Says why this member's address doesn't work, if it doesn't. */
  get problem(): string | undefined {
    return this.#address.problem;
  }

  get #isAttached(): boolean {
    return this.#peers.state.now.role === 'attached';
  }

  get #verdict(): NodeState['address'] {
    if (!this.#isAttached) return this.#address.verdict;
    // Copies on attached nodes don't count, so a wrong `--address` on every node would leave no replicas.
    return this.#parts.hasOwnAddress ? 'broken' : 'works';
  }

  #formationChanged(notice: FormationNotice): void {
    const { reconcilers } = this.#peers.state;
    if (notice === 'attach') {
      this.#comeback.attached(this.#clock.monotonicMs(), this.#hasBeenMember);
    } else if (notice === 'prove') {
      this.#probation.merged();
      reconcilers.wake();
    } else if (notice === 'rejoin') {
      this.#probation.rejoined();
      reconcilers.wake();
    }
  }

  /** The first node of a cluster has only guessed its address, and its first joiner is waiting to dial it. */
  #lookEarly(): void {
    if (this.#running.signal.aborted) return;
    this.#earlyLook ??= this.#clock.setTimer(this.#parts.periodMs / 4, () => {
      this.#earlyLook = undefined;
      void this.#look();
    });
  }

  async #look(): Promise<void> {
    if (this.#isLooking || this.#peers.state.now.isDraining) return;
    this.#isLooking = true;
    const haveChanged = this.#address.updateInterfaces(this.#readInterfaces());
    if (haveChanged) this.#comeback.interfacesChanged(this.#clock.monotonicMs());
    if (this.#isAttached) await this.#lookAsAttached();
    else await this.#lookAsMember();
    this.#isLooking = false;
  }

  #readInterfaces(): readonly string[] {
    return this.#parts.addresses?.read() ?? [];
  }

  async #lookAsMember(): Promise<void> {
    const { formation, reachability } = this.#parts;
    const nowMs = this.#clock.monotonicMs();
    if (formation.isSettled && !reachability.isOpen) this.#hasBeenMember = true;
    if (this.#probation.hasFailedToDial(nowMs)) reachability.giveUp('outbound');
    else await this.#address.checkIfDue(nowMs, this.#running.signal);
  }

  async #lookAsAttached(): Promise<void> {
    const { formation, check, reachability } = this.#parts;
    // With `--inbound false`, the node stays attached.
    if (!reachability.isUndialable) return this.stop();
    const isCutOff = this.#peers.state.now.majority === 'lost';
    const { parentAt, checkers = [] } = formation.attachment() ?? {};
    if (!this.#comeback.isDue(this.#clock.monotonicMs(), isCutOff)) return;
    // The parent may lack `addressChecks`, and then can't tell this node its public address.
    const other = this.#checkers.nextOf(checkers);
    const peers = [parentAt, isCutOff ? undefined : other, ...check.judges].filter((peer) => peer !== undefined);
    const result = await check.ask(distinctHostPorts(peers), this.#running.signal);
    if (result.kind !== 'confirmed' || this.#peers.state.now.isDraining) return;
    // If only attached nodes answer, they may start a first cluster together, but not a second one.
    if (formation.hasMetCluster && !result.byMember) return;
    this.#hasBeenMember = true;
    this.#probation.forgetFailedDials();
    formation.dialable(parentAt);
  }
}
