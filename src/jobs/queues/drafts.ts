// A task with a generated id needs no vote, because nobody else can have its key. Say A coordinates, and B has the client:
//
// 1. A gives the task its place in the queue, and stores it. That is the draft.
// 2. B stores it too. Two of three voters have the task, so B answers. Otherwise B waits for a quorum, as for any write.
// 3. If B can't confirm the write in time, it repeats the call with a vote.
//
// `test/model/drafts.pml` checks these steps in every order.

import type { Entry } from '../../basics/entry.js';
import { readWitness, witnessRow } from '../../wire/voter-list-codec.js';
import { type CallOf, type JobOutcome, type OutcomeOf, UNKNOWN } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { type EncodedTask, keyOfTask } from './task.js';

/** A draft counts only for this long after its date. A purge assumes that no write is on its way for over 5 s. */
const FRESH_MS = 4000;
/** The vote on an unconfirmed draft must start within this time, long before a finished task is purged. */
const VOTE_WITHIN_MS = 15_000;

const ADDED: JobOutcome = { kind: 'added', isNew: true };

export class Drafts {
  readonly #parts: JobParts;

  constructor(parts: JobParts) {
    this.#parts = parts;
  }

  /** Runs on the coordinator. Returns `undefined`, and stores nothing, if the task needs a vote. */
  write(call: CallOf<'add'>, encode: (nowMs: number) => EncodedTask): JobOutcome | undefined {
    const [{ quorums, voterTable, writer }, { draftMs }] = [this.#parts.cluster, call];
    if (draftMs === undefined || call.id !== call.requestId || !this.#isFresh(draftMs)) return undefined;
    if (!quorums.readsAskVoters || !voterTable.hasVoters) return undefined;
    const [key, nowMs] = [keyOfTask(call), this.#parts.clock.nowMs()];
    if (this.#parts.store.lastVersion(key) !== undefined || this.#parts.clock.isPast(call.untilMs)) return undefined;
    const { bytes, ttlSeconds } = encode(nowMs);
    // Every copy of the call gets the same time, so a late one loses to any `take`. With 0, it could be shareable.
    const version = { ms: draftMs, logical: 1, origin: this.#parts.self.id };
    // The current millisecond may be almost over, and a delay must not end early.
    const createdMs = nowMs + 1;
    const entry: Entry = { key, bytes, ttlSeconds, createdMs, expiresAtMs: createdMs + 1000 * ttlSeconds, version };
    writer.keep(entry);
    if (this.#parts.store.lastVersion(key) === undefined) return undefined;
    return { kind: 'drafted', witness: witnessRow(voterTable.witness), entry };
  }

  /** Runs on the member that has the client. Never rejects. */
  async add(
    call: CallOf<'add'>,
    isCoordinator: boolean,
    send: (call: CallOf<'add'>) => Promise<JobOutcome>,
  ): Promise<JobOutcome> {
    const { polls } = this.#parts.cluster;
    // Its draft would need a message of its own. An offer is as quick, and shares a message with the other votes.
    if (isCoordinator && polls.takesOffers && polls.list?.voters.length !== 1)
      return send({ ...call, draftMs: undefined });
    const outcome = await send(call);
    if (outcome.kind !== 'drafted') return outcome;
    const { draftMs = 0, untilMs = Number.POSITIVE_INFINITY } = call;
    if (this.#isFresh(draftMs) && (await this.#confirm(outcome)) && this.#isFresh(draftMs)) return ADDED;
    const voted = await send({ ...call, draftMs: undefined, untilMs: Math.min(untilMs, draftMs + VOTE_WITHIN_MS) });
    // The draft may still run, so no failure can say that nothing has changed.
    return voted.kind === 'added' ? voted : UNKNOWN;
  }

  /** Resolves with true if a majority of the voters has the draft. */
  #confirm({ entry, witness: row }: OutcomeOf<'drafted'>): Promise<boolean> | false {
    const { quorums, voterTable, members, writer } = this.#parts.cluster;
    const witness = readWitness(row);
    if (entry === undefined || witness === undefined || !quorums.readsAskVoters) return false;
    const voter = voterTable.list?.voters.find(({ instance }) => instance === witness.instance);
    const member = voter && members.get(voter.id);
    return new Promise((resolve) => writer.confirm(entry, member && { member, witness }, resolve));
  }

  #isFresh(draftMs: number): boolean {
    const ageMs = this.#parts.clock.clusterMs() - draftMs;
    return ageMs >= 0 && ageMs < FRESH_MS;
  }
}
