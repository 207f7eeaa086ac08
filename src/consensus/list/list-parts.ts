import type { VoterParts } from '../learning/voter-parts.js';
import type { CandidatePicker } from './candidate-picker.js';
import type { ListAdopter } from './list-adopter.js';

/** What the helpers of `ListChanger` share. */
export interface ListParts extends VoterParts {
  readonly adopter: ListAdopter;
  readonly picker: CandidatePicker;
}
