import { MAX_TIMESTAMP_MS } from '../../basics/limits.js';
import { isName } from '../../basics/text.js';
import { type ClaimsRecord, type Clocks, leftSince, type Promised } from '../../consensus/memory/claims-record.js';
import { isCount, isJsonObject, parseJsonText } from '../../wire/fields.js';
import { readVersion, versionFields } from '../../wire/replica-fields.js';
import {
  eraRow,
  readEra,
  readInstances,
  readTestimony,
  readVoterList,
  testimonyRow,
  voterListFields,
} from '../../wire/voter-list-codec.js';
import { readScope } from '../../wire/votes.js';

/** Maximum size of `claims.json`. It has room for five lists with the longest ids and addresses. */
export const MAX_CLAIMS_BYTES: number = 160 * 1024;

const FORMAT = 1;

/**
 * Serializes a record as `claims.json`. `at` and `until` are wall-clock times, `up` is the machine's uptime, and `time`
 * is the cluster time at `until`, all in milliseconds. `journal` has two times on the clock of `claims.keys`.
 * Lists and ballots have the same rows as on the wire.
 */
export function claimsFileText(record: ClaimsRecord, { wallMs: at, upMs: up }: Clocks): string {
  const { leftMs, voters, clusterMs, list, instances, promised, scopes, gone, journal, testimony } = record;
  const json = {
    ...{ format: FORMAT, at, until: at + Math.round(leftMs), up, voters },
    time: clusterMs,
    list: list && voterListFields(list),
    instances,
    scopes,
    gone,
    past: testimony && testimonyRow(testimony),
    journal: journal && { all: journal.allMs, until: journal.endMs, serial: journal.serial },
    promised: promised && {
      era: eraRow(promised.after.era),
      number: promised.after.number,
      ballot: versionFields(promised.ballot),
      accepted: versionFields(promised.accepted?.ballot),
      next: promised.accepted && voterListFields(promised.accepted.next),
      overruled: promised.overruled && voterListFields(promised.overruled),
    },
  };
  return `${JSON.stringify(json)}\n`;
}

/** Parses `claims.json`. Returns `undefined` if it is damaged. */
export function readClaimsFile(text: string, now: Clocks): ClaimsRecord | undefined {
  const { format, at, until, up, voters, ...rest } = parseJsonText(text, MAX_CLAIMS_BYTES) ?? {};
  const isWhole = format === FORMAT && isCount(at, MAX_TIMESTAMP_MS) && isCount(until, MAX_TIMESTAMP_MS);
  const isVoter = (voter: unknown): boolean =>
    isJsonObject(voter) && isName(voter['id']) && typeof voter['address'] === 'string';
  if (!isWhole || !Array.isArray(voters) || !voters.every(isVoter)) return undefined;
  // Records written by early builds of 0.1 have no `up` field.
  const upMs = isCount(up, MAX_TIMESTAMP_MS) ? up : Number.POSITIVE_INFINITY;
  const promised = readPromised(rest['promised']);
  // Releases up to 0.9.0 wrote `learners` if the current scope was `votes`.
  const instances = readInstances(rest['instances'] ?? rest['learners']);
  return {
    leftMs: leftSince(until - at, { wallMs: at, upMs }, now),
    voters,
    clusterMs: isCount(rest['time'], MAX_TIMESTAMP_MS) ? rest['time'] : undefined,
    list: readVoterList(rest['list']),
    gone: readInstances(rest['gone']),
    // If the promise is damaged, the node must not claim to remember it.
    instances: promised === undefined && rest['promised'] !== undefined ? undefined : instances,
    promised,
    testimony: readTestimony(rest['past']),
    scopes: readScopes(rest['scopes']),
    journal: readJournalTimes(rest['journal']),
  };
}

/** An unknown scope may come from a later release, and counts as the smallest. */
function readScopes(value: unknown): ClaimsRecord['scopes'] {
  if (!isJsonObject(value)) return undefined;
  const { current, previous } = value;
  return {
    current: current === undefined ? undefined : (readScope(current) ?? 'votes'),
    previous: readScope(previous),
  };
}

function readJournalTimes(value: unknown): ClaimsRecord['journal'] {
  const { all, until, serial } = isJsonObject(value) ? value : {};
  if (!isCount(all, MAX_TIMESTAMP_MS) || !isCount(until, MAX_TIMESTAMP_MS)) return undefined;
  return isCount(serial, Number.MAX_SAFE_INTEGER) ? { allMs: all, endMs: until, serial } : undefined;
}

function readPromised(value: unknown): Promised | undefined {
  if (!isJsonObject(value)) return undefined;
  const era = readEra(value['era']);
  const number = value['number'];
  const ballot = readVersion(value['ballot']);
  if (era === undefined || ballot === undefined || !isCount(number, Number.MAX_SAFE_INTEGER)) return undefined;
  const after = { era, number };
  if (value['next'] === undefined) return { after, ballot };
  const accepted = readVersion(value['accepted']);
  const next = readVoterList(value['next']);
  const overruled = readVoterList(value['overruled']);
  if (overruled === undefined && value['overruled'] !== undefined) return undefined;
  return accepted && next && { after, ballot, accepted: { ballot: accepted, next }, ...(overruled && { overruled }) };
}
