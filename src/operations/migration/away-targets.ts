import { isLive } from '../../gossip/peers/member.js';
import type { Timer } from '../../ports/ports.js';
import type { Operation } from '../../wire/message.js';
import { mayMigrate } from '../authority.js';
import type { Parts } from '../parts.js';
import { MIGRATION } from './record.js';

/** Replaces the progress text while the target is down, since the remaining time is unknown. */
const AWAY = 'the new node is down; the migration will be aborted unless it comes back';

/** Whether a step's detail reports that the migration's target is down. */
export function saysTargetIsDown(detail: string | undefined): boolean {
  return detail === AWAY;
}

type AwayTargetsParts = Pick<Parts, 'clock' | 'self' | 'cluster' | 'runner' | 'abortAfterMs'>;

/**
 * Aborts migrations whose target doesn't come back. Every node does this independently, since any other node may be
 * down too.
 */
export class AwayTargets {
  readonly #parts: AwayTargetsParts;
  #timer: Timer | undefined;

  constructor(parts: AwayTargetsParts) {
    this.#parts = parts;
    parts.cluster.state.reconcilers.add(() => this.#look());
  }

  #look(): void {
    const { clock, cluster } = this.#parts;
    this.#timer?.cancel();
    const orphans = cluster.operations
      .all()
      .filter((operation) => operation.kind === MIGRATION && operation.state === 'running')
      .filter((operation) => mayMigrate(cluster.members, operation));
    const leftMs = Math.min(...orphans.filter(({ by }) => this.#isAway(by)).map((operation) => this.#judge(operation)));
    this.#timer = Number.isFinite(leftMs) ? clock.setTimer(leftMs, () => this.#look()) : undefined;
  }

  #isAway(id: string): boolean {
    const { cluster, self } = this.#parts;
    const member = cluster.members.get(id);
    return id !== self.id && (member === undefined || !isLive(member));
  }

  /**
   * Aborts the migration if the target has been down too long. Returns the milliseconds left, or Infinity if aborted.
   */
  #judge(operation: Operation): number {
    const { abortAfterMs, clock, cluster, runner } = this.#parts;
    const unchangedMs = clock.sinceMs(operation.changedMs);
    const leftMs = abortAfterMs - unchangedMs;
    if (leftMs <= 0) {
      const detail = 'the new node did not come back';
      runner.note(operation, [...operation.steps, { name: 'end', state: 'failed', detail }], 'failed');
      return Number.POSITIVE_INFINITY;
    }
    // Other nodes may still reach the target. Report the target as down only if the operation hasn't changed since this
    // node lost contact with it.
    const lostMs = clock.monotonicMs() - (cluster.members.get(operation.by)?.sinceMs ?? Number.POSITIVE_INFINITY);
    const step = operation.steps.at(-1);
    if (step?.state === 'running' && !saysTargetIsDown(step.detail) && unchangedMs >= lostMs) {
      runner.note(operation, [...operation.steps.slice(0, -1), { ...step, detail: AWAY }]);
    }
    return leftMs;
  }
}
