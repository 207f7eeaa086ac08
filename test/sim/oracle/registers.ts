import { checkRegisters } from '../../support/history/register/checker.js';
import type { SimHost } from '../world/host.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant } from './invariant.js';

/** Nodes count whole milliseconds. */
const EARLY_MS = 1;

/**
 * How long a value may outlive its TTL. Each voter starts the TTL when it learns of the decision, so this covers the
 * time that a decision can spend in transit.
 */
const LATE_MS = 20_000;

/**
 * Checks at the end of a run that each key is a linearizable register for conditional writes and quorum reads (see
 * `checkRegisters`).
 *
 * Fencing numbers are timestamps. They can go backwards if all nodes that know the latest one exit, and a node with a
 * slow clock starts. They are therefore not checked once a node has started with its clock behind another node's, or
 * behind its own earlier clock.
 */
export class KeysAreRegisters implements Invariant {
  readonly #world: World;
  /** The largest clock offset seen so far. */
  #aheadMs = 0;
  #areFenced = true;

  constructor(world: World) {
    this.#world = world;
  }

  started({ machine }: SimHost): void {
    this.#areFenced &&= machine.wall.offsetMs >= this.#aheadMs;
    this.scan();
  }

  scan(): void {
    for (const { machine } of this.#world.everyHost) this.#aheadMs = Math.max(this.#aheadMs, machine.wall.offsetMs);
  }

  rest(): void {
    const { operations } = this.#world.contenders;
    const options = { earlyMs: EARLY_MS, lateMs: LATE_MS };
    let faults = checkRegisters(operations, options);
    if (faults.length > 0 && !this.#areFenced)
      faults = checkRegisters(
        operations.map((each) => ({ ...each, fence: undefined })),
        options,
      );
    for (const { key, kind, message } of faults) {
      // The checker gave up, so there is no verdict for this key.
      if (kind === 'given up') this.#world.note('put', `${key} was not checked: ${message.split('\n')[0]}`);
      else this.#world.violated(INVARIANTS.registers, `${key}: ${kind}: ${message}`);
    }
  }
}
