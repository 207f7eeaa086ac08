import { majorityOf } from '../../basics/majority.js';
import { resolvable } from '../../basics/promises.js';
import { isAvailable, isOurs, type Member } from '../../gossip/peers/member.js';
import { within } from '../../ports/timers.js';
import { NO_PURGES } from '../../wire/purge-stamp.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { MAX_ROWS_BYTES } from './log-room.js';
import type { Logs } from './logs.js';
import type { QueueLog } from './queue-log.js';

/** Each segment names only its predecessor, so a longer gap is quicker to fill by comparing all keys. */
const MAX_STEPS = 16;
/** How long such a comparison may take, and the pause before the next. */
const COPY_MS = 10_000;
const COPY_PAUSE_MS = 1000;
/** After a failure, a log isn't tried again for this long. Room takes longer to return than a member to answer. */
const REST_MS = { usual: 100, full: 1000 } as const;

/** `lost` names the head whose log nobody can complete. */
export type Filling = 'complete' | 'unsure' | { readonly lost: string };

/** What a member has said about a missing segment. It is `unheld` if it didn't fit. */
type Answer = 'stored' | 'unheld' | 'lacks' | 'silent';

/** Fetches the segments that this member has missed. */
export class Gaps {
  readonly #parts: JobParts;
  readonly #logs: Logs;
  readonly #filling = new Map<QueueLog, Promise<Filling>>();
  #copying: Promise<unknown> | undefined;

  constructor(parts: JobParts, logs: Logs) {
    this.#parts = parts;
    this.#logs = logs;
  }

  /** Brings the log up to the other voters' head. Never rejects. */
  fill(log: QueueLog): Promise<Filling> {
    const filling = this.#filling.get(log) ?? this.#logs.using(log.queue, () => this.#fillOnce(log));
    this.#filling.set(log, filling);
    return filling;
  }

  async #fillOnce(log: QueueLog): Promise<Filling> {
    const filling = await this.#fill(log);
    const restMs = log.room.isScarce ? REST_MS.full : REST_MS.usual;
    if (filling === 'unsure') this.#parts.clock.setTimer(restMs, () => this.#filling.delete(log));
    else this.#filling.delete(log);
    return filling;
  }

  async #fill(log: QueueLog): Promise<Filling> {
    const voters = this.#parts.cluster.latency.votersInOrder.flatMap(({ member }) => member ?? []);
    for (let step = 0; step < MAX_STEPS; step++) {
      const answers = await this.#fetch(log, voters);
      if (await this.#fold(log)) return 'complete';
      if (log.missing === undefined || answers.includes('unheld')) return 'unsure';
      if (!answers.includes('stored')) break;
    }
    const members = this.#parts.cluster.members.enclavePeers().filter((each) => isOurs(each) && isAvailable(each));
    await this.#copyFrom(voters);
    if (await this.#fold(log)) return 'complete';
    return this.#search(log, members);
  }

  /**
   * A segment is lost if no running member has it. All voters must have said so, or a majority once they have reported a
   * loss.
   */
  async #search(log: QueueLog, members: readonly Member[]): Promise<Filling> {
    const { head, missing } = log;
    // The head has its own segment, which only lacks room.
    if (head === undefined || missing === undefined || missing === head.name) return 'unsure';
    const answers = await this.#fetch(log, members);
    if (await this.#fold(log)) return 'complete';
    const { latency, voterTable } = this.#parts.cluster;
    const voters = voterTable.list?.voters.length ?? 1;
    const asked = latency.votersInOrder.filter(({ member }) => member === undefined || members.includes(member));
    const mayBeLost = asked.length >= (this.#logs.lossMs > 0 ? majorityOf(voters) : voters);
    const isSame = log.head === head && log.missing === missing;
    return mayBeLost && isSame && answers.every((answer) => answer === 'lacks') ? { lost: head.name } : 'unsure';
  }

  /** Returns whether the log is complete. */
  async #fold(log: QueueLog): Promise<boolean> {
    for (log.tidy(); log.isFolding; log.tidy()) await this.#parts.clock.sleep(0);
    return log.isComplete;
  }

  /** Asks for the head and the next missing segment. Resolves as soon as one member has supplied something new. */
  #fetch(log: QueueLog, members: readonly Member[]): Promise<readonly Answer[]> {
    const { missing, headKey } = log;
    const keys = missing === undefined ? [headKey] : [headKey + missing, headKey];
    const { promise, resolve } = resolvable<readonly Answer[]>();
    const ask = async (member: Member): Promise<Answer> => {
      const answer = await this.#ask(member, keys);
      if (answer === 'stored') resolve([answer]);
      return answer;
    };
    void Promise.all(members.map(ask)).then(resolve);
    return promise;
  }

  async #ask(member: Member, keys: readonly string[]): Promise<Answer> {
    const { replicaClient, applier } = this.#parts.cluster;
    const answer = await replicaClient.askForRepair<'fetch'>(member, { op: 'fetch', keys }, 2 * MAX_ROWS_BYTES);
    if (answer === undefined) return 'silent';
    const outcomes = answer.entries.map((entry) => applier.merge(entry, answer.purges ?? NO_PURGES));
    if (outcomes.includes('stored')) return 'stored';
    return outcomes.includes('full') ? 'unheld' : 'lacks';
  }

  /** All logs share one comparison. */
  #copyFrom(members: readonly Member[]): Promise<unknown> {
    const { clock, cluster } = this.#parts;
    const copy = async (): Promise<void> => {
      const stop = new AbortController();
      const copies = members.map((each) => cluster.repair.takeFrom(each, each.extension?.instance ?? '', stop.signal));
      await within(clock, Promise.all(copies), COPY_MS);
      stop.abort();
      clock.setTimer(COPY_PAUSE_MS, () => {
        this.#copying = undefined;
      });
    };
    this.#copying ??= copy();
    return this.#copying;
  }
}
