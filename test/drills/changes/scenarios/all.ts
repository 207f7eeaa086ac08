import type { Scenario } from '../scenario.js';
import { addressReused } from './address-reused.js';
import { enclaveOfOne, newPorts, seedsReplaced } from './data-dir.js';
import { oneNameRollout, oneNameStart } from './one-name.js';
import { staleRefusal, startFirst } from './refusals.js';
import { halvesRemoved } from './split.js';
import { upgrades } from './upgrades.js';

/** @param former the path to the previous release's executable */
export function scenarios(former: string | undefined): readonly Scenario[] {
  return [
    oneNameStart,
    oneNameRollout,
    addressReused,
    halvesRemoved,
    newPorts,
    seedsReplaced,
    startFirst,
    staleRefusal,
    enclaveOfOne,
    ...upgrades(former),
  ];
}
