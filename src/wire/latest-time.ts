/** Finds the latest cluster time in a message. A receiver that accepts the message moves its own clock there. */
import { type Version, writeIdOf } from '../basics/version.js';
import type { PutMessage } from './message.js';
import type { ReplicaAnswer, ReplicaRequest } from './requests.js';
import type { Decided, RegisterRecord, StepResult } from './votes.js';

type Dated = { readonly version: Version };

/** The writes of upstream nodes have no version. */
export function latestInPuts(puts: readonly PutMessage[]): number {
  return latestOf(puts, (put) => writeIdOf(put)?.version.ms ?? 0);
}

/** Leaves out the entries of `give`, which the receiver checks one by one. */
export function latestInRequest(request: ReplicaRequest): number {
  switch (request.op) {
    case 'vote':
      return latestOf(request.steps, ({ ballot, decided }) => Math.max(ballot.ms, latestInDecision(decided)));
    case 'succeed':
      return request.ballot.ms;
    case 'give':
      return latestVersion(request.expired);
    case 'purge':
      return latestVersion(request.entries);
    case 'change':
    case 'job':
      // Their deadlines are on the sender's clock.
      return request.clusterMs;
    default:
      return 0;
  }
}

export function latestInAnswer(answer: ReplicaAnswer): number {
  switch (answer.op) {
    case 'read':
      return Math.max(answer.entry?.version.ms ?? 0, answer.version?.ms ?? 0);
    case 'give':
      return latestVersion(answer.expired);
    case 'fetch':
    case 'pull':
      return latestVersion(answer.entries);
    case 'job':
      return Math.max(answer.entry?.version.ms ?? 0, latestVersion(answer.entries));
    case 'vote':
      return latestOf(answer.results ?? [], latestInResult);
    case 'succeed':
      return answer.promised?.ms ?? 0;
    case 'learn':
      return Math.max(answer.page?.floor.ms ?? 0, latestOf(answer.page?.records ?? [], latestInVote));
    default:
      return 0;
  }
}

function latestInResult(result: StepResult): number {
  if (result.kind === 'refused') return result.promised.ms;
  return result.kind === 'told' ? Math.max(latestInVote(result), latestInDecision(result.held)) : 0;
}

function latestInVote(vote: Pick<RegisterRecord, 'accepted' | 'decided'>): number {
  return Math.max(vote.accepted?.ms ?? 0, latestInDecision(vote.decided));
}

function latestInDecision(decided: Decided | undefined): number {
  if (decided === undefined) return 0;
  return Math.max(
    decided.version.ms,
    latestOf(decided.former, ({ ms }) => ms),
  );
}

function latestVersion(items: readonly Dated[] = []): number {
  return latestOf(items, ({ version }) => version.ms);
}

function latestOf<Item>(items: readonly Item[], timeOf: (item: Item) => number): number {
  let latestMs = 0;
  for (const item of items) latestMs = Math.max(latestMs, timeOf(item));
  return latestMs;
}
