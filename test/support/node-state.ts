import { vi } from 'vitest';
import type { NodeState } from '../../src/gossip/state/node-state.js';
import { OwnState } from '../../src/gossip/state/own-state.js';

const real = Object.getOwnPropertyDescriptor(OwnState.prototype, 'now');

/** Overrides fields in the state of every node in this process. Returns a function that undoes that. */
export function overrideState(fields: Partial<NodeState>): () => void {
  const spy = vi.spyOn(OwnState.prototype, 'now', 'get').mockImplementation(function (this: OwnState) {
    return { ...real?.get?.call(this), ...fields };
  });
  return () => spy.mockRestore();
}
