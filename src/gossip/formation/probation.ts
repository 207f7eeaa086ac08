// With `--inbound auto`, a node that has entered a cluster may still have to attach, because connections may work only
// one way. It is on probation until that is ruled out, and its port admits clients as if it were attached.
//
// | state       | event                                                       | next state |
// | ----------- | ----------------------------------------------------------- | ---------- |
// | new         | it has a vote, or has dialled half of the members           | passed     |
// | merged      | the same, and a peer has reached it since the merge         | passed     |
// | any         | merged: it leaves a provisional cluster for another cluster | merged     |
// | any         | rejoined: it leaves its parent to be a member again         | new        |
//
// Only a node that has found its cluster can pass. Once it has passed, failing peers don't put it on probation again.

import type { Clock } from '../../ports/ports.js';
import { isIn } from '../../wire/voter-list.js';
import { isLive, isOurs, type Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { Formation } from './formation.js';
import { SILENT_PERIODS } from './member-address.js';
import type { Reachability } from './reachability.js';

// The following times are in probe periods.
/** A member that has been dead and silent for this long doesn't keep a newcomer on probation. */
const PROBATION_PERIODS = 60;
/** A newcomer attaches if it can't dial the members for this long. Their addresses may be about to be corrected. */
const UNDIALABLE_PERIODS = 4;

type ProbationState =
  | { readonly name: 'new' }
  | { readonly name: 'merged'; readonly sinceMs: number }
  | { readonly name: 'passed' };

interface ProbationParts {
  readonly formation: Pick<Formation, 'isSettled' | 'isOnTrial'>;
  readonly reachability: Reachability;
  readonly periodMs: number;
}

/** Says whether a newcomer may still have to attach, and when it must. All times are monotonic. */
export class Probation {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #parts: ProbationParts;
  #state: ProbationState = { name: 'new' };
  /** Since when this node has been unable to dial most of the members that contact it. */
  #undialableMs: number | undefined;

  constructor(clock: Clock, peers: Peers, parts: ProbationParts) {
    this.#clock = clock;
    this.#peers = peers;
    this.#parts = parts;
  }

  merged(): void {
    this.#state = { name: 'merged', sinceMs: this.#clock.monotonicMs() };
  }

  rejoined(): void {
    this.#state = { name: 'new' };
  }

  /** Lets the node pass if it can, and returns whether it is still on probation. */
  review(): boolean {
    const { formation, reachability } = this.#parts;
    if (this.#state.name === 'passed' || !reachability.isChecked) return false;
    // A starting node has entered a cluster once it knows a member that isn't starting too.
    if (!formation.isSettled) return this.#peers.members.live().some(({ extension }) => !extension?.seeking);
    if (this.#mustStillDial || this.#mustStillBeReached) return true;
    this.#state = { name: 'passed' };
    return false;
  }

  /**
   * Whether this node has no vote, and for a while has been unable to dial most of the members that contact it. Call this
   * regularly. If it returns true, the node must attach.
   */
  hasFailedToDial(nowMs: number): boolean {
    const { self, voterTable } = this.#peers;
    const { formation, reachability, periodMs } = this.#parts;
    const isNewcomer = formation.isOnTrial || (voterTable.list !== undefined && !isIn(voterTable.list.voters, self));
    const isUndialable = (member: Member): boolean =>
      nowMs - member.heardMs < SILENT_PERIODS * periodMs && (member.strikes > 0 || !isLive(member));
    if (!isNewcomer || !reachability.isChecked || !this.#missesMost(isUndialable)) {
      this.forgetFailedDials();
      return false;
    }
    this.#undialableMs ??= nowMs;
    return nowMs - this.#undialableMs >= UNDIALABLE_PERIODS * periodMs;
  }

  forgetFailedDials(): void {
    this.#undialableMs = undefined;
  }

  get #mustStillDial(): boolean {
    const { formation, periodMs } = this.#parts;
    const { isVoter, hasCaughtUp } = this.#peers.state.now;
    const hasVote = isVoter && hasCaughtUp && !formation.isOnTrial;
    const recentMs = this.#clock.monotonicMs() - PROBATION_PERIODS * periodMs;
    return !hasVote && this.#missesMost(({ heardMs, sinceMs }) => Math.max(heardMs, sinceMs) > recentMs);
  }

  get #mustStillBeReached(): boolean {
    const { reachability } = this.#parts;
    return this.#state.name === 'merged' && reachability.isAwaited && reachability.reachedMs < this.#state.sinceMs;
  }

  /** Whether the members that have never answered this node, and that `counts` selects, outnumber those that have. */
  #missesMost(counts: (member: Member) => boolean): boolean {
    const { members } = this.#peers;
    const settled = [...members.all()].filter(
      (member) => isOurs(member) && !member.extension.seeking && members.roots.decides(member),
    );
    const missed = settled.filter((member) => !member.verified && !member.saidGoodbye && counts(member));
    const answered = settled.filter(({ verified }) => verified);
    return missed.length > answered.length;
  }
}
