import { formatHostPort } from '../../basics/address.js';
import { ceilingMs } from '../../ports/backoff.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { NodeState } from '../state/node-state.js';
import type { AddressCheck } from './address-check.js';
import { type AddressEvent, isAddressGone, nextAddressState, WORKING } from './address-state.js';
import type { Checkers } from './checkers.js';
import type { Reachability } from './reachability.js';

// The following times are in probe periods. A member gets a PING every second period.
/** A member that gets no PING for this long checks its address. */
export const SILENT_PERIODS = 8;
/** A new member waits for its first PING. A wait of up to this long is no outage. */
const FIRST_PING_PERIODS = 4;
/** The longest pause between two checks. */
const LONGEST_PAUSE_PERIODS = 8;
/** A member that has chosen its address attaches if every check fails for this long. */
export const UNREACHABLE_PERIODS = 30;

export const UNREACHED_WARNING =
  'other nodes cannot reach this node and consider it dead; check --address and make sure the port is open';

const WAITING = '; waiting for one that works (with TLS, the certificate must name it)';

export interface MemberAddressParts {
  readonly reachability: Reachability;
  readonly check: AddressCheck;
  readonly checkers: Checkers;
  readonly periodMs: number;
  /** Gives this node's vote away. Resolves with false if the voters need it, or if `isWanted` has turned false. */
  readonly giveUpVote: (signal: AbortSignal, isWanted: () => boolean) => Promise<boolean>;
  /** Called after each failed check of this member's address, and when the outage ends. */
  readonly onUnreachable: () => void;
  /** Called when `verdict` may have changed. */
  readonly report: () => void;
}

/**
 * Checks a member's address while it is in doubt, and runs the state machine in `address-state.ts` with the results.
 *
 * An address that is `gone` or `failing` is always in doubt. A `working` address is in doubt if no PING arrives any
 * more, if only this machine has reached it, or if the interfaces call for a new guess. A member attaches once it has
 * been `failing` for `UNREACHABLE_PERIODS`, unless the operator has fixed its address or its role.
 */
export class MemberAddress {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #parts: MemberAddressParts;
  #state = WORKING;
  #interfaces: readonly string[];
  /** Set by a change of the interfaces. If no peer answers the next check, this node guesses a new address. */
  #mayGuess = false;
  /** The monotonic time since which there have been members that should probe this node. */
  #awaitedMs: number;
  #nextCheckMs = Number.NEGATIVE_INFINITY;
  /** Number of checks in a row that confirmed nothing. */
  #unconfirmedChecks = 0;

  /** @param interfaces the addresses of this machine */
  constructor(ports: ClusterPorts, peers: Peers, parts: MemberAddressParts, interfaces: readonly string[]) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    this.#interfaces = interfaces;
    this.#awaitedMs = ports.clock.monotonicMs();
    parts.reachability.beforeReached = () => this.#reached();
  }

  get verdict(): NodeState['address'] {
    if (this.#isUnreachable) return 'unreachable';
    return this.problem === undefined ? 'works' : 'broken';
  }

  /** Says why the address doesn't work, if it doesn't. */
  get problem(): string | undefined {
    const { reachability, check, checkers } = this.#parts;
    const state = this.#state;
    const address = formatHostPort(this.#peers.self.address);
    if (isAddressGone(state) && checkers.remote.length > 0)
      return `this machine no longer has the address ${address}${check.mayMove ? WAITING : ''}`;
    if (state.name === 'failing') return failureText(address, check.mayMove, state.works);
    if (reachability.isUnreached)
      return `no peer has reached this node at ${address}${check.mayMove ? ' yet' : ': check --address'}`;
    return undefined;
  }

  /** Whether this peer could prove the address. Peers on this machine can reach addresses that no other machine can. */
  isUnprovenFor(member: Member): boolean {
    return !this.#parts.reachability.wasReachedFromElsewhere && this.#parts.checkers.isRemote(member);
  }

  /** Takes the current addresses of this machine, and returns whether they have changed. */
  updateInterfaces(interfaces: readonly string[]): boolean {
    const before = this.#interfaces;
    if (before.join() === interfaces.join()) return false;
    const nowMs = this.#ports.clock.monotonicMs();
    this.#interfaces = interfaces;
    this.#unconfirmedChecks = 0;
    this.#nextCheckMs = nowMs;
    const { host } = this.#peers.self.address;
    const hadHost = before.includes(host);
    const hasHost = interfaces.includes(host);
    const isBehindNat = !hadHost && !isAddressGone(this.#state) && this.#parts.reachability.wasReached;
    this.#mayGuess = !hasHost && !isBehindNat;
    if (hadHost && !hasHost) this.#leftInterfaces(nowMs);
    return true;
  }

  /** Runs a check if the address is in doubt, and the pause after the previous check is over. */
  async checkIfDue(nowMs: number, signal: AbortSignal): Promise<void> {
    const { reachability, check, checkers, periodMs } = this.#parts;
    if (!reachability.isAwaited) this.#awaitedMs = nowMs;
    if (!this.#isInDoubt(nowMs) || nowMs < this.#nextCheckMs) return;
    const result = await check.ask(checkers.nextMembers(), signal);
    const pause = { baseMs: periodMs, capMs: LONGEST_PAUSE_PERIODS * periodMs };
    this.#nextCheckMs = nowMs + ceilingMs(this.#unconfirmedChecks, pause);
    this.#unconfirmedChecks = result.kind === 'confirmed' ? 0 : this.#unconfirmedChecks + 1;
    if (signal.aborted) return;
    if (result.kind === 'unanswered') await this.#checkUnanswered();
    this.#mayGuess = false;
    // A PING that has arrived during the check outweighs its failure.
    if (result.kind === 'failed' && reachability.reachedMs < nowMs)
      await this.#checkFailed(nowMs, result.works, signal);
  }

  #isInDoubt(nowMs: number): boolean {
    const { reachability, periodMs } = this.#parts;
    if (this.#state.name !== 'working' || this.#mayGuess) return true;
    const isSilent = nowMs - Math.max(reachability.reachedMs, this.#awaitedMs) >= SILENT_PERIODS * periodMs;
    return isSilent || this.#peers.members.live().some((member) => this.isUnprovenFor(member));
  }

  /** Whether peers can't reach this member, so that it receives none of their writes. */
  get #isUnreachable(): boolean {
    const { reachability } = this.#parts;
    return reachability.isUnreached || (this.#state.name === 'failing' && reachability.isAwaited);
  }

  #leftInterfaces(nowMs: number): void {
    const { reachability, checkers, report } = this.#parts;
    if (reachability.reachedMs < nowMs) this.#handle({ kind: 'left-interfaces' });
    report();
    // A connection from an address that is gone stays silent until it times out.
    for (const { address } of checkers.remote) this.#ports.transport.forget(address);
  }

  async #checkUnanswered(): Promise<void> {
    const { check, report } = this.#parts;
    if (this.#mayGuess) await check.guess();
    if (this.#interfaces.includes(this.#peers.self.address.host)) this.#handle({ kind: 'found-on-interfaces' });
    report();
  }

  async #checkFailed(askedMs: number, works: string | undefined, signal: AbortSignal): Promise<void> {
    const { reachability, check, periodMs, giveUpVote, onUnreachable, report } = this.#parts;
    const before = this.#state;
    this.#handle({ kind: 'check-failed', askedMs, works });
    report();
    onUnreachable();
    if (before.name !== 'failing') {
      this.#ports.log.warn(UNREACHED_WARNING, { address: formatHostPort(this.#peers.self.address) });
      return;
    }
    const hasFailedLong = askedMs - before.sinceMs >= UNREACHABLE_PERIODS * periodMs;
    if (!hasFailedLong || !reachability.isChecked || !check.mayMove) return;
    const isStillFailing = (): boolean => this.#state.name === 'failing' && !signal.aborted;
    if (await giveUpVote(signal, isStillFailing)) reachability.giveUp('inbound');
  }

  /** Ends an outage. This member may have missed writes until now, even if it ran a repair during the outage. */
  #reached(): void {
    const { state } = this.#peers;
    const { periodMs, onUnreachable } = this.#parts;
    if (state.now.address !== 'works') state.reconcilers.wake();
    const isLate = this.#ports.clock.monotonicMs() - this.#awaitedMs > FIRST_PING_PERIODS * periodMs;
    if (this.#isUnreachable && (isLate || this.#state.name === 'failing')) onUnreachable();
    this.#handle({ kind: 'reached' });
  }

  #handle(event: AddressEvent): void {
    this.#state = nextAddressState(this.#state, event);
  }
}

function failureText(address: string, mayMove: boolean, works: string | undefined): string {
  if (mayMove)
    return `peers cannot reach this node at ${address} or any other of its addresses: open its port, or set --address`;
  const hint = works === undefined ? '' : ` (${works} works)`;
  return `peers cannot reach this node at ${address}: open its port, or correct --address${hint}`;
}
