import { majorityOf } from '../../basics/majority.js';
import type { RunningVoter } from '../../gossip/peers/latency.js';
import { voteTimeoutMs } from '../../wire/votes.js';
import { type CallOf, isQueueName, type JobOutcome, type OutcomeOf, PAGE, QUEUE_NAMES } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import type { Logs } from '../log/logs.js';
import type { Conversion } from '../older/conversion.js';
import type { Queues } from './queues.js';

/** How many names a voter reports at once. Most queues may be empty, because a log outlasts its last task by a minute. */
const NAMES = 5 * PAGE;

const UNSURVEYED: JobOutcome = { kind: 'unsure', why: 'too few voters have reported their queues' };

type Listed = OutcomeOf<'queues'>['queues'][number];

/** Lists the queues. Every confirmed task is on a majority, so a majority of the voters knows every name. */
export class QueueListing {
  readonly #parts: JobParts;
  readonly #logs: Logs;
  readonly #queues: Queues;
  readonly #conversion: Conversion;

  constructor(parts: JobParts, logs: Logs, queues: Queues, conversion: Conversion) {
    this.#parts = parts;
    this.#logs = logs;
    this.#queues = queues;
    this.#conversion = conversion;
  }

  /** Returns the first queues that this node knows, including empty ones. */
  ownNames(first: string): readonly string[] {
    const names: string[] = [];
    for (const name of this.#logs.namesFrom(first)) if (names.push(name) === NAMES) break;
    return names;
  }

  /** Also lists the empty queues whose tasks have expired lately. A page may be short although it has a cursor. */
  async page({ prefix, cursor = '' }: CallOf<'queues'>): Promise<JobOutcome> {
    const known = (await this.#conversion.survey()) ? await this.#names(cursor > prefix ? cursor : prefix) : undefined;
    if (known === undefined) return UNSURVEYED;
    const names = known.filter((name) => name.startsWith(prefix));
    const next = names.length === NAMES ? names.pop() : undefined;
    const queues: Listed[] = [];
    while (names.length > 0 && queues.length <= PAGE) {
      const found = await Promise.all(names.splice(0, PAGE + 1).map((name) => this.#describe(name)));
      const failure = found.find((each) => 'kind' in each);
      if (failure !== undefined) return failure as JobOutcome;
      queues.push(...(found as Listed[]).filter(isWorthListing));
    }
    return { kind: 'queues', queues: queues.slice(0, PAGE), cursor: queues[PAGE]?.name ?? next };
  }

  async #describe(name: string): Promise<Listed | JobOutcome> {
    const outcome = await this.#queues.run({ kind: 'stats', queue: name });
    if (outcome.kind !== 'stats') return outcome;
    const { waiting, running, delayed, aside, expired, oldestMs } = outcome;
    const log = this.#logs.get(name);
    const sizes = { dataBytes: log?.ledger.dataBytes ?? 0, bytes: log?.room.bytes ?? 0 };
    return { name, waiting, running, delayed, aside, expired, oldestMs, ...sizes };
  }

  /** Returns `undefined` if no majority answers. */
  #names(first: string): Promise<readonly string[] | undefined> {
    const { latency, voterTable } = this.#parts.cluster;
    const all: string[] = [];
    let needed = majorityOf(voterTable.list?.voters.length ?? 0);
    if (voterTable.list === undefined) return Promise.resolve(this.ownNames(first));
    return new Promise((resolve) => {
      const ask = async (voter: RunningVoter): Promise<void> => {
        const names = await this.#namesOn(voter, first);
        all.push(...(names ?? []));
        if (names !== undefined && --needed === 0) resolve(firstOf(all));
      };
      void Promise.all(latency.votersInOrder.map(ask)).then(() => resolve(undefined));
    });
  }

  /** A voter of 0.10.0 reports no names. */
  async #namesOn({ member }: RunningVoter, first: string): Promise<readonly string[] | undefined> {
    if (member === undefined) return this.ownNames(first);
    const { replicaClient, latency } = this.#parts.cluster;
    const timeoutMs = voteTimeoutMs(latency.majorityMs);
    const result = await replicaClient.ask<'job'>(member, { op: 'job', call: { kind: QUEUE_NAMES, first } }, timeoutMs);
    if (result.kind !== 'ok') return undefined;
    const { names } = result.answer.outcome ?? {};
    return Array.isArray(names) ? names.filter(isQueueName) : [];
  }
}

function isWorthListing({ waiting, running, delayed, aside, expired }: Listed): boolean {
  return waiting + running + delayed + aside + expired > 0;
}

function firstOf(names: readonly string[]): readonly string[] {
  return [...new Set(names)].sort().slice(0, NAMES);
}
