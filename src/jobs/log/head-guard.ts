// The head is the only copy of its segment that the voters have agreed on. So a voter accepts the next head only once it
// has all earlier segments under their own keys. Say A and B have decided S1, and A proposes S2:
//
// 1. B has usually had the commit of S1. If not, S2 proves that S1 was decided, and B stores its own vote for it.
// 2. C has missed S1. It refuses S2, and fetches S1.
//
// Whichever majority decides S2 therefore has the whole log. `test/model/logs.ts` checks this in every order.

import { compareReadings } from '../../basics/version.js';
import type { LogGuard } from '../../consensus/memory/registers.js';
import { type Decided, entryOf, type VoteStep } from '../../wire/votes.js';
import type { JobParts } from '../cluster-for-jobs.js';
import type { Gaps } from './gaps.js';
import { segmentNameOf, splitLogKey } from './log-keys.js';
import type { Logs } from './logs.js';
import type { NamedSegment, QueueLog } from './queue-log.js';
import { decodeHeader } from './segment-codec.js';

type Verdict = ReturnType<LogGuard['verdictOn']>;

/** Decides whether this voter may accept a head. */
export class HeadGuard {
  readonly #cluster: JobParts['cluster'];
  readonly #logs: Logs;
  readonly #gaps: Gaps;

  constructor({ cluster }: JobParts, logs: Logs, gaps: Gaps) {
    this.#cluster = cluster;
    this.#logs = logs;
    this.#gaps = gaps;
  }

  /** See `LogGuard.verdictOn`. */
  verdictOn({ key, ballot, decided }: VoteStep, own: Decided | undefined): Verdict {
    const { queue = '', name } = splitLogKey(key) ?? {};
    if (name !== '' || decided?.bytes === undefined) return undefined;
    const header = decodeHeader(decided.bytes);
    if (header === undefined) return undefined;
    const log = this.#logs.openForVote(queue);
    const isOwnDecided =
      own?.bytes && header.previous !== log.tip?.name && header.previous === segmentNameOf(own.version);
    if (isOwnDecided) this.#cluster.writer.keep(entryOf(key, own));
    const segment = { name: segmentNameOf(decided.version), header };
    return this.#judge(log, segment, decided.bytes.byteLength, compareReadings(decided.version, ballot) === 0);
  }

  /** @param isFresh false if the head is accepted again, and so may be decided */
  #judge(log: QueueLog, segment: NamedSegment, bytes: number, isFresh: boolean): Verdict {
    const { room, head } = log;
    const isPromised = room.isReservedFor(segment.header) || (head !== undefined && head.name >= segment.name);
    if (!isPromised && !room.fits(segment.header, bytes, isFresh ? 'change' : 'copy')) return 'full';
    // After a loss, perhaps nobody has the ancestors of a decided head.
    if (!log.hasAncestorsOf(segment) && (isFresh || this.#logs.recentLossMs === 0)) {
      void this.#gaps.fill(log);
      return 'behind';
    }
    if (!isPromised) room.reserve(segment.header);
    return 'fits';
  }
}
