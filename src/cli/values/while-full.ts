import { Full } from '../../client/errors.js';
import type { CliIo } from '../io.js';

/** A vote takes memory for about 15 s, so a full node rejects more votes until it has dropped the earlier ones. */
const PAUSE_MS = 2000;
const MAX_PAUSES = 30;

interface BatchWork {
  readonly attempt: () => Promise<void>;
  /** The number of values that are done. */
  readonly progress: () => number;
  readonly onFull: () => void;
}

/** Repeats an attempt while the nodes are full. Throws `Full` after a minute without progress. */
export async function retryWhileFull(io: CliIo, { attempt, progress, onFull }: BatchWork): Promise<void> {
  for (let pauses = 0, before = progress(); ; pauses++) {
    try {
      return await attempt();
    } catch (error) {
      if (progress() > before) pauses = 0;
      if (!(error instanceof Full) || pauses === MAX_PAUSES) throw error;
    }
    before = progress();
    onFull();
    await io.pause(PAUSE_MS, new AbortController().signal);
  }
}
