import type { NodeState } from '../../src/gossip/state/node-state.js';
import { OwnState } from '../../src/gossip/state/own-state.js';

const real = Object.getOwnPropertyDescriptor(OwnState.prototype, 'now') as PropertyDescriptor;

/**
 * Overrides fields in the state of every node in this process, until `restoreState` is called. It doesn't use a spy,
 * because a spy would record each of the many reads.
 */
export function overrideState(fields: Partial<NodeState>): void {
  Object.defineProperty(OwnState.prototype, 'now', {
    get() {
      return { ...real.get?.call(this), ...fields };
    },
  });
}

export function restoreState(): void {
  Object.defineProperty(OwnState.prototype, 'now', real);
}
