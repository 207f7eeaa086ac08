import type { Notices } from '../gossip/membership/notices.js';
import type { OperationBook } from '../gossip/membership/operation-book.js';
import type { Peers } from '../gossip/peers/peers.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import type { Uplink } from '../ports/uplink.js';
import type { Repair } from '../replication/repair/repair.js';
import { type LifeEffect, type LifeEvent, nextPhase, type Phase } from './phases.js';
import type { Roster } from './roster.js';

interface Runnable {
  start(): void;
  stop(): void;
}

// The parts start and stop in the order of these lists. The spreader stops first, and sends its last batch.
const WATCHERS = ['addressWatch', 'lag'] as const;
const MEMBER_PARTS = [
  'membership',
  'sync',
  'spreader',
  'upstream',
  'repair',
  'purger',
  'listChanger',
  'formation',
] as const;
const MEMBER_PARTS_TO_STOP = new Set(['spreader', ...MEMBER_PARTS] as const);
const UNNEEDED_ONCE_REMOVED = ['spreader', 'sync', 'purger', 'formation', 'addressWatch'] as const;

interface LifeParts extends Record<(typeof MEMBER_PARTS | typeof WATCHERS)[number], Runnable> {
  readonly repair: Repair;
  readonly formation: Runnable & { readonly isSettled: boolean };
  readonly roster: Roster;
  readonly notices: Notices;
  readonly operations: OperationBook;
  /** Sends calls to this parent, or to the replicas if there is none. */
  readonly routeCalls: (parent: Uplink | undefined) => void;
}

/** Starts and stops the cluster's parts. `phases.ts` decides what happens, and this class carries it out. */
export class LifeCycle {
  readonly #ports: Pick<ClusterPorts, 'clock' | 'log'>;
  readonly #peers: Peers;
  readonly #parts: LifeParts;
  #phase: Phase = 'new';

  constructor(ports: Pick<ClusterPorts, 'clock' | 'log'>, peers: Peers, parts: LifeParts) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    peers.state.removals.subscribe(() => this.#handle('removal'));
  }

  start(): void {
    this.#handle('start');
  }

  stop(): void {
    this.#handle('stop');
  }

  /** Gives up membership, and sends all further reads and writes to `parent`. */
  attach(parent: Uplink): void {
    this.#handle('attach', parent);
  }

  /** Undoes `attach`. This node keeps its values. */
  rejoin(): void {
    this.#handle('rejoin');
  }

  /**
   * Announces that this node is leaving for good, and returns how many members accepted the message. Upstream nodes
   * don't understand it and have to detect the departure themselves. Works in any phase, and doesn't change it.
   */
  async leave(): Promise<number> {
    const { self, composer } = this.#peers;
    const { operations, notices } = this.#parts;
    self.leaving = true;
    const { taken } = await notices.toAll(composer.leave(operations.updatesOf(operations.underWayAt(self.id))));
    return taken;
  }

  #handle(event: LifeEvent, parent?: Uplink): void {
    const { to, effects } = nextPhase(this.#phase, event);
    this.#phase = to;
    for (const effect of effects) this.#effects[effect](parent);
  }

  readonly #effects: Record<LifeEffect, (parent: Uplink | undefined) => void> = {
    'start-parts': () => {
      for (const name of ['roster', ...MEMBER_PARTS, ...WATCHERS] as const) this.#parts[name].start();
    },
    'stop-member-parts': () => {
      for (const name of MEMBER_PARTS_TO_STOP) this.#parts[name].stop();
    },
    'stop-watchers': () => {
      for (const name of [...WATCHERS, 'roster'] as const) this.#parts[name].stop();
    },
    'call-parent': (parent) => {
      const { state, members } = this.#peers;
      const { repair, formation, routeCalls } = this.#parts;
      // Only a comparison that starts from now on may show that no write is missing.
      if (state.now.hasMissedWrites) repair.missedWrites.open();
      // A member may have joined without a join request, because a root called it first.
      if (members.roots.isOpen && formation.isSettled && members.live().length > 0) this.#ports.clock.metRoots();
      routeCalls(parent);
    },
    'call-replicas': () => {
      this.#parts.routeCalls(undefined);
      this.#peers.self.leaving = undefined;
      this.#peers.members.forgetAbsent();
    },
    resign: async () => {
      const { state, members } = this.#peers;
      await this.leave();
      if (state.now.role === 'attached') for (const { id } of members.live()) members.leave(id);
    },
    'come-back': () => {
      this.#parts.repair.rejoined();
      this.#parts.roster.become({});
    },
    'hand-off': () => {
      for (const name of UNNEEDED_ONCE_REMOVED) this.#parts[name].stop();
      this.#logRemoval('warn', 'this node was removed from the cluster; handing off values that no other node has');
      void this.#parts.repair.giveAll().then((isDone) => isDone && this.#handle('handed-off'));
    },
    'report-handed-off': () =>
      this.#logRemoval(
        'error',
        'this node was removed from the cluster and has handed off its values; restart it to rejoin',
      ),
  };

  #logRemoval(level: 'warn' | 'error', message: string): void {
    this.#ports.log[level](message, { by: this.#peers.state.now.removal?.by });
  }
}
