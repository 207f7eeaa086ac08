// What a voter knows, and must still know after a restart. `ClaimsMemory` saves it.

import { compareEras, compareLists, electorsOf, isIn, type Testimony, type VoterList } from '../../wire/voter-list.js';
import { Blocks } from './blocks.js';
import { type ClaimsRecord, type FormerVoter, type Promised, provenProposalOf, type Scopes } from './claims-record.js';

/** Number of recent processes to keep in the record, in addition to those on its lists. */
const RECENT_INSTANCES = 8;

/**
 * What is left of the previous process: its last voters, and the keys that it may have voted for.
 *
 * ```text
 * found ──restored, with a list──▶ resumed ──listed, with all decisions──▶ learned
 * any state ──declared free──▶ forgotten
 * ```
 *
 * - `found`: its record, if there is one, may be from another cluster. So no list can end its blocks.
 * - `resumed`: this process has taken over its list.
 * - `learned`: this process has learned all decisions from the other voters, so the old votes no longer matter.
 * - `forgotten`: an operator has declared that no earlier claims are still held.
 */
export type Past =
  | { readonly state: 'found' | 'resumed'; readonly voters: readonly FormerVoter[]; readonly blocks: Blocks }
  | { readonly state: 'learned'; readonly voters: readonly FormerVoter[] }
  | { readonly state: 'forgotten' };

export interface Knowledge extends Pick<ClaimsRecord, 'list' | 'promised' | 'testimony' | 'gone'> {
  readonly past: Past;
  /** This process, then the earlier ones whose promises it has taken over. */
  readonly instances: readonly string[];
  readonly scopes: Scopes;
  /** The keys that may have a decision under `list` that this node hasn't learned. */
  readonly unlearned: readonly Blocks[];
}

export type KnowledgeEvent =
  | { readonly kind: 'restored'; readonly record: Partial<ClaimsRecord> }
  /** `isWhole` says that this node has learned all decisions, apart from the `unlearned` ones. */
  | ({ readonly kind: 'listed'; readonly list: VoterList; readonly isWhole: boolean } & Pick<
      Knowledge,
      'unlearned' | 'scopes'
    >)
  | { readonly kind: 'promised'; readonly promised: Promised }
  | { readonly kind: 'declared-free' }
  | { readonly kind: 'stopping'; readonly gone: ClaimsRecord['gone'] };

export function firstKnowledge(instance: string, voters: readonly FormerVoter[], blocks: Blocks): Knowledge {
  return { past: { state: 'found', voters, blocks }, instances: [instance], scopes: {}, unlearned: [] };
}

export function nextKnowledge(known: Knowledge, event: KnowledgeEvent): Knowledge {
  const { past } = known;
  switch (event.kind) {
    case 'restored': {
      const { list, promised, testimony, gone, instances = [], scopes = {} } = event.record;
      const next: Past = past.state === 'found' && list !== undefined ? { ...past, state: 'resumed' } : past;
      const taken = { list, promised, testimony, gone, scopes, instances: [...known.instances, ...instances] };
      return { ...known, ...taken, past: next };
    }
    case 'listed': {
      const { list, unlearned, scopes, isWhole } = event;
      const next: Past = past.state === 'resumed' && isWhole ? { state: 'learned', voters: past.voters } : past;
      return { ...known, list, unlearned, scopes, testimony: testimonyUnder(list, known), past: next };
    }
    case 'promised':
      return { ...known, promised: event.promised };
    case 'declared-free':
      return { ...known, past: { state: 'forgotten' }, unlearned: [] };
    case 'stopping':
      return { ...known, gone: event.gone };
  }
}

/** A node that changes its era testifies to how the last one ended. */
function testimonyUnder(next: VoterList, known: Knowledge): Testimony | undefined {
  const { list: last, promised, instances } = known;
  if (last === undefined || compareEras(last.era, next.era) === 0) return known.testimony;
  const isForLast = promised !== undefined && compareLists(promised.after, last) === 0;
  return { last, accepted: isForLast ? provenProposalOf(promised) : undefined, instances };
}

export function formerBlocksOf({ past }: Knowledge): Blocks {
  return 'blocks' in past ? past.blocks : Blocks.NONE;
}

export function formerVotersOf({ past }: Knowledge): readonly FormerVoter[] {
  return 'voters' in past ? past.voters : [];
}

/** The keys that must stay blocked after a restart, although this process has no vote on them. */
export function unknownOf(known: Knowledge): readonly Blocks[] {
  return [formerBlocksOf(known), ...known.unlearned];
}

/** Returns the record without its times. */
export function recordOf(known: Knowledge): Omit<ClaimsRecord, 'leftMs'> {
  const { list, promised, testimony, scopes, gone } = known;
  const listed = [list, promised?.accepted?.next].flatMap((each) => (each ? electorsOf(each) : []));
  const voters = list?.voters.map(({ id, address }) => ({ id, address })) ?? formerVotersOf(known);
  const instances = known.instances.filter((instance, at) => at < RECENT_INSTANCES || isIn(listed, { instance }));
  return { voters, list, instances, promised, testimony, scopes, gone };
}
