import type { OwnAddresses } from '../../ports/own-addresses.js';
import type { ClusterFile } from './memory.js';
import type { ConfiguredSeeds } from './seed-book.js';
import type { StartFacts } from './start-rule.js';

/** The settings that a starting node needs to find its cluster. */
export interface FormationStart {
  readonly seeds: ConfiguredSeeds;
  /** Whether the operator set `--start-alone`. */
  readonly startsAlone?: boolean | undefined;
  readonly network?: string;
  /** Whether the operator set `--node-id`. */
  readonly hasChosenId?: boolean;
  /** Set if no earlier cluster can know this node, so it needn't wait to be contacted. */
  readonly isFirstRun?: boolean;
  readonly file?: ClusterFile | undefined;
  /** Whether seeds are asked to dial this node back (`--inbound auto`). */
  readonly checksReachability?: boolean;
  /** Whether the operator has set `--address` with `--inbound auto`, and so expects this node to be a member. */
  readonly hasOwnAddress?: boolean;
  /** Set if the node chooses its own address. */
  readonly addresses?: OwnAddresses | undefined;
  readonly loopbackTrap?: StartFacts['loopbackTrap'];
}

export const NO_SEEDS: ConfiguredSeeds = {
  current: () => [],
  bySource: () => [],
  options: '',
  areConfigured: false,
  areComplete: true,
  unnamed: undefined,
};
