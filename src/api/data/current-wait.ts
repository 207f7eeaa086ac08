import type { Entry } from '../../basics/entry.js';
import { compareVersions, isDeletion, type Version } from '../../basics/version.js';
import { outcomeOf, type ReadOutcome, versionIn } from '../../replication/read-outcome.js';
import { hasNews } from '../../store/entry-facts.js';
import type { RefusedWait } from '../calls/value-checks.js';
import type { Core } from '../parts/core.js';
import type { Waits } from './waits.js';

type WaitCore = Pick<Core, 'store' | 'cluster' | 'state'>;

interface CurrentWait {
  readonly key: string;
  readonly address: string;
  /** The client's `If-None-Match`. */
  readonly known: string | undefined;
  readonly ms: number;
  /** Registers a callback to run when the client disconnects. */
  readonly onGone: (end: () => void) => void;
}

const CUT_OFF: ReadOutcome = {
  kind: 'unreached',
  answered: 0,
  needed: 1,
  why: 'this node is cut off from its cluster',
};

/**
 * A wait with `current=true`. It reads through a quorum, and then accepts only newer versions. So it never returns an
 * outdated copy, whether that is in the store already or arrives later. Never rejects.
 */
export async function waitCurrent(
  core: WaitCore,
  waits: Pick<Waits, 'whyCannotWait' | 'hold' | 'currentEntry'>,
  { key, address, known, ms, onGone }: CurrentWait,
): Promise<ReadOutcome | RefusedWait> {
  if (ms === 0) return core.cluster.calls.read(key);
  const gone = new Promise<void>((resolve) => onGone(resolve));
  const start = await firstRead(core, key, known);
  if ('kind' in start) return start;
  const isNewer = ({ version }: Entry): boolean => !start.floor || compareVersions(version, start.floor) > 0;
  const isNews = (entry: Entry | undefined): entry is Entry =>
    entry !== undefined && isNewer(entry) && hasNews(known, entry);
  let entry = waits.currentEntry(key);
  if (!isNews(entry)) {
    const why = waits.whyCannotWait(address);
    if (why !== undefined) return { kind: 'refused', why };
    const lacked = await waits.hold({ key, address, isNews, wantsCutOff: true }, ms, (end) => void gone.then(end));
    entry = lacked ?? waits.currentEntry(key);
  }
  if (isNews(entry)) return outcomeOf(entry);
  // This node may have missed a change while it waited.
  return core.state.now.isCutOff ? CUT_OFF : core.cluster.calls.read(key);
}

/** Returns the answer, or else the version to wait beyond. The value isn't kept, because the wait may be long. */
async function firstRead(
  { store, cluster }: WaitCore,
  key: string,
  known: string | undefined,
): Promise<ReadOutcome | { readonly floor: Version | undefined }> {
  const own = store.lastVersion(key);
  const outcome = await cluster.calls.read(key);
  if (outcome.kind !== 'found' && outcome.kind !== 'absent') return outcome;
  const version = versionIn(outcome);
  const isDeleted = known !== undefined && version !== undefined && isDeletion(version);
  if (isDeleted || (outcome.kind === 'found' && hasNews(known, outcome.entry))) return outcome;
  // If the quorum knows no version, it may have purged the deletion of this node's copy.
  return { floor: version ?? own };
}
