// Makes requests wait while a starting node looks for its peers. Otherwise their quorum could leave out nodes that are
// already running.
//
// | state   | what waits                                | ends when                                                     |
// | ------- | ----------------------------------------- | ------------------------------------------------------------- |
// | holding | writes, quorum reads and attach requests  | the node has found its cluster, or after `MAX_HOLD_MS`        |
// | meeting | writes and quorum reads, each for a while | the node has found its cluster, or a replica has answered     |
// | open    | nothing                                   |                                                               |
//
// A node with seeds starts `holding`, and holds again when it leaves its parent to rejoin. If a dial-back has failed, the
// hold also lasts until `Reachability` has decided. After the hold, the node is `meeting` whenever it has no cluster yet
// and knows only replicas that haven't answered. Otherwise it is `open`. A node without seeds is always `open`.

import { resolvable } from '../../basics/promises.js';
import type { Clock } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { MemberTable } from '../peers/member-table.js';
import type { Reachability } from './reachability.js';

const MAX_HOLD_MS = 1000;

type HoldState = 'holding' | 'meeting' | 'open';

interface HoldParts {
  /** `settled` resolves when this node has found or started its cluster. */
  readonly formation: { readonly isSettled: boolean; readonly settled: Promise<void> };
  readonly members: MemberTable;
  readonly reachability: Reachability;
  /** Whether this node had anybody to contact at its start. */
  readonly hadSeeds: boolean;
}

export class RequestHold {
  readonly #clock: Clock;
  readonly #parts: HoldParts;
  readonly #metReplica = resolvable();
  /** Set while the state is `holding`, and resolves at its end. */
  #release: Promise<void> | undefined;

  constructor(clock: Clock, parts: HoldParts) {
    this.#clock = clock;
    this.#parts = parts;
  }

  get state(): HoldState {
    if (this.#release !== undefined) return 'holding';
    return this.#isMeeting ? 'meeting' : 'open';
  }

  /** Resolves when the state is no longer `holding`. */
  get released(): Promise<void> {
    return this.#release ?? Promise.resolve();
  }

  /** Whether nodes may be running that this node hasn't found yet. */
  get mayLackOthers(): boolean {
    return this.#parts.hadSeeds && !this.#parts.formation.isSettled;
  }

  /** Called when this node starts to look for its cluster. */
  start(): void {
    if (this.#parts.hadSeeds) this.#release = this.#hold();
  }

  replicaAnswered(): void {
    this.#metReplica.resolve();
  }

  /**
   * Returns a promise if a write or quorum read must wait.
   *
   * @param patienceMs how long it waits in the state `meeting`
   */
  arrival(patienceMs: number): Promise<unknown> | undefined {
    if (this.state === 'open') return undefined;
    return this.released.then(() => (this.#isMeeting ? this.#meet(patienceMs) : undefined));
  }

  async #hold(): Promise<void> {
    const { formation, reachability } = this.#parts;
    await within(this.#clock, formation.settled, MAX_HOLD_MS);
    await reachability.settled();
    this.#release = undefined;
  }

  #meet(patienceMs: number): Promise<unknown> {
    const met = Promise.race([this.#metReplica.promise, this.#parts.formation.settled]);
    return within(this.#clock, met, patienceMs);
  }

  get #isMeeting(): boolean {
    const { members } = this.#parts;
    return this.mayLackOthers && members.otherReplicas === 0 && members.votingPeers().length > 0;
  }
}
