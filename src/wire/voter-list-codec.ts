import { MAX_INSTANCE_BYTES, MAX_TIMESTAMP_MS, MAX_WIRE_TTL_S } from '../basics/limits.js';
import { isName } from '../basics/text.js';
import { isCount } from './fields.js';
import { listOf } from './replica-fields.js';
import type { Era, Origin, Testimony, Voter, VoterList, Witness } from './voter-list.js';

/** Maximum number of voters in a list that another node sends. */
export const MAX_LISTED_VOTERS = 15;
/** Maximum length of an address in bytes: the longest host name, a colon and a port. */
const MAX_ADDRESS_BYTES = 262;
const MAX_INSTANCES = 64;

export function eraRow({ losses, sinceMs, by }: Era): readonly unknown[] {
  return [losses, sinceMs, by];
}

export function readEra(row: unknown): Era | undefined {
  const [losses, sinceMs, by] = Array.isArray(row) ? row : [];
  const isWhole = isCount(losses, Number.MAX_SAFE_INTEGER) && isCount(sinceMs, MAX_TIMESTAMP_MS);
  return isWhole && (by === '' || isName(by, MAX_INSTANCE_BYTES)) ? { losses, sinceMs, by } : undefined;
}

export function voterListFields({
  era,
  number,
  voters,
  former,
  longestSeconds,
  leaseSeconds,
  tieBreaker,
  unproven,
}: VoterList): readonly unknown[] {
  const fields = [eraRow(era), number, voters.map(voterRow), former.map(voterRow), longestSeconds];
  const extras = [tieBreaker && voterRow(tieBreaker), leaseSeconds, unproven && originRow(unproven)];
  const used = extras.findLastIndex((extra) => extra !== undefined) + 1;
  return [...fields, ...extras.slice(0, used).map((extra) => extra ?? [])];
}

export function readVoterList(value: unknown): VoterList | undefined {
  const [eraOf, number, votersOf, formerOf, longestSeconds, tieBreakerOf, leaseSeconds, originOf] = Array.isArray(value)
    ? value
    : [];
  const era = readEra(eraOf);
  const voters = listOf(MAX_LISTED_VOTERS, readVoter)(votersOf);
  const former = listOf(MAX_LISTED_VOTERS, readVoter)(formerOf);
  const hasVoters = voters !== undefined && voters.length > 0;
  if (era === undefined || !hasVoters || former === undefined) return undefined;
  const isWhole = isCount(number, Number.MAX_SAFE_INTEGER) && isCount(longestSeconds, MAX_WIRE_TTL_S);
  const tieBreaker = readVoter(tieBreakerOf);
  const breaksTies = tieBreaker && voters.length % 2 === 0 && !voters.some(({ id }) => id === tieBreaker.id);
  const unproven = readOrigin(originOf);
  const extras = {
    ...(unproven && { unproven }),
    ...(breaksTies && { tieBreaker }),
    ...(isCount(leaseSeconds, MAX_WIRE_TTL_S) && { leaseSeconds }),
  };
  return isWhole ? { era, number, voters, former, longestSeconds, ...extras } : undefined;
}

function originRow({ era, number, hasReplaced }: Origin): readonly unknown[] {
  return [eraRow(era), number, hasReplaced];
}

function readOrigin(row: unknown): Origin | undefined {
  const [eraOf, number, hasReplaced] = Array.isArray(row) ? row : [];
  const era = readEra(eraOf);
  return era && isCount(number, Number.MAX_SAFE_INTEGER)
    ? { era, number, hasReplaced: hasReplaced === true }
    : undefined;
}

export function testimonyRow({ instances, last, accepted }: Testimony): readonly unknown[] {
  return [instances, ...[last, accepted].flatMap((list) => (list ? [voterListFields(list)] : []))];
}

export function readTestimony(row: unknown): Testimony | undefined {
  const [instancesOf, ...listsOf] = Array.isArray(row) ? row : [];
  const instances = readInstances(instancesOf);
  const lists = listOf(2, readVoterList)(listsOf);
  return instances && lists && { instances, last: lists[0], accepted: lists[1] };
}

export function readInstances(row: unknown): readonly string[] | undefined {
  return listOf(MAX_INSTANCES, (item) => (isName(item) ? item : undefined))(row);
}

function voterRow({ id, instance, incarnation, address, isNamed, rootListS }: Voter): readonly unknown[] {
  if (rootListS !== undefined) return [id, instance, incarnation, address, isNamed === true, rootListS];
  return [id, instance, incarnation, address, ...(isNamed ? [true] : [])];
}

function readVoter(row: unknown): Voter | undefined {
  const [id, instance, incarnation, address, named, rootListS] = Array.isArray(row) ? row : [];
  const isWhole = isName(id) && isName(instance, MAX_INSTANCE_BYTES) && isCount(incarnation, Number.MAX_SAFE_INTEGER);
  return isWhole && isName(address, MAX_ADDRESS_BYTES)
    ? {
        id,
        instance,
        incarnation,
        address,
        ...(named === true && { isNamed: true }),
        ...(isCount(rootListS, Number.MAX_SAFE_INTEGER) && { rootListS }),
      }
    : undefined;
}

export function witnessRow({ instance, list, listSize }: Witness): readonly unknown[] {
  return list === undefined ? [instance] : [instance, eraRow(list.era), list.number, ...(listSize ? [listSize] : [])];
}

export function readWitness(row: unknown): Witness | undefined {
  const [instance, eraOf, number, listSize] = Array.isArray(row) ? row : [];
  if (!isName(instance, MAX_INSTANCE_BYTES)) return undefined;
  if (eraOf === undefined) return { instance, list: undefined };
  const era = readEra(eraOf);
  return era !== undefined && isCount(number, Number.MAX_SAFE_INTEGER)
    ? { instance, list: { era, number }, ...(isCount(listSize, MAX_LISTED_VOTERS) && listSize > 0 && { listSize }) }
    : undefined;
}
