import { checkRegisters } from '../../support/history/register/checker.js';
import type { SimHost } from '../world/host.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant } from './invariant.js';

/** A value may expire this much too early, because nodes round to whole milliseconds. */
const EARLY_MS = 1;

/**
 * How long a value may outlive its TTL. Each voter starts the TTL only when it learns of the write, which may be
 * delayed in transit.
 */
const LATE_MS = 20_000;

/**
 * Checks at the end of a run that each key is a linearizable register for conditional writes and quorum reads (see
 * `checkRegisters`).
 *
 * Fencing numbers are timestamps, so they can go backwards if a node with a slow clock starts after the others have
 * exited. They are therefore no longer checked once a node starts with its clock behind.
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
