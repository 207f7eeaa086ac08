import { formatSeed } from '../../basics/address.js';
import { listed } from '../../basics/text.js';
import type { DataPlane } from '../parts/core.js';

/** Seeds that have attached instead of joining, as containers with published ports do without `--address`. */
export interface AttachedSeeds {
  readonly detail: string;
  /** Their addresses, as this node lists them. Empty if the seed is this node. */
  readonly seeds: readonly string[];
}

/** A member learns this from its seeds' answers, and an attached node from its parent's requests. */
export function attachedSeedsOf(core: DataPlane): AttachedSeeds | undefined {
  const { self, seeds, transport, tree } = core;
  const { book } = core.formation;
  if (tree.role === 'transient') {
    const detail = `${self.id} is listed as a seed, but has attached instead of joining. ${fixFor('it')}`;
    return book.isListed ? { detail, seeds: [] } : undefined;
  }
  // An answer is out of date if the seed has joined or stopped since.
  const attached = seeds
    .current()
    .filter((seed) => transport.isAttached(seed) && ['itself', 'closed'].includes(book.stateOf(seed) ?? ''))
    .map(formatSeed);
  if (attached.length === 0) return undefined;
  const detail =
    attached.length === 1
      ? `the seed ${listed(attached)} has attached instead of joining. ${fixFor('it')}`
      : `the seeds ${listed(attached)} have attached instead of joining. ${fixFor('each')}`;
  return { detail, seeds: attached };
}

function fixFor(node: string): string {
  return (
    `To make ${node} a member, restart it with --address set to the address at which other nodes reach it, ` +
    'and without --inbound false. Otherwise remove it from the seeds'
  );
}
