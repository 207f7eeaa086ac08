import { NO_BYTES } from '../basics/entry.js';
import {
  MAX_EXPIRY_MS,
  MAX_INSTANCE_BYTES,
  MAX_REPLICA_ITEMS,
  MAX_TIMESTAMP_MS,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import {
  type ChangeOutcome,
  type Condition,
  KEEP_TTL,
  MAX_HOLD_S,
  type NewValue,
  type PresentValue,
} from './conditional-change.js';
import {
  boolean,
  type Field,
  flag,
  ifHas,
  invalid,
  nested,
  optional,
  orElse,
  type Parser,
  required,
  type Shift,
  type Table,
  table,
} from './field-table.js';
import { isCount, type JsonObject } from './fields.js';
import {
  entryFields,
  listOf,
  nameUpTo,
  type OpTables,
  readCount,
  readEntry,
  readKey,
  readValue,
  readVersion,
  textUpTo,
  upTo,
  versionFields,
} from './replica-fields.js';
import { readRequestId, requestIdText } from './request-id.js';
import {
  addMore,
  addReceipts,
  decodeBlockedKeys,
  decodeRecords,
  decodeResults,
  decodeSteps,
  encodeBlockedKeys,
  encodeMore,
  encodeReceipts,
  encodeRecords,
  encodeResults,
  encodeSteps,
  type VoteRow,
} from './vote-rows.js';
import { type Cover, type ListName, readCover, type Testimony } from './voter-list.js';
import {
  eraRow,
  MAX_LISTED_VOTERS,
  readEra,
  readTestimony,
  readVoterList,
  testimonyRow,
  voterListFields,
} from './voter-list-codec.js';
import {
  type Ballot,
  LOWEST,
  type RegisterPage,
  type RegisterRecord,
  readScope,
  type StepResult,
  type VoteStep,
} from './votes.js';

const MAX_TEXT_BYTES = 8192;
const readText = textUpTo(MAX_TEXT_BYTES);
const readSeconds = upTo(MAX_WIRE_TTL_S);

export const why: Field<string | undefined> = optional('why', readText);
export const mayLack: Field<true | undefined> = flag('lacks');
export const cover: Field<Cover | undefined> = optional('cover', readCover);
const era = required('era', readEra, eraRow);
const number = required('number', readCount);
export const listName: Table<ListName> = table({ era, number });
const list = optional('list', readVoterList, voterListFields);
const next = optional('next', readVoterList, voterListFields);
const waitMs = optional('wait', upTo(MAX_EXPIRY_MS));
const countingMs = optional('counting', upTo(MAX_HOLD_S * 1000));
const longestSeconds = optional('ttl', readSeconds);

/** The instances of departed voters, which can come from the current voter list and the previous one. */
const gone = orElse(
  optional('gone', listOf(2 * MAX_LISTED_VOTERS, nameUpTo(MAX_INSTANCE_BYTES)), (all) => (all[0] ? all : undefined)),
  [],
);

/** Each row's fence, or 0. */
const fences = optional('fences', listOf(MAX_REPLICA_ITEMS, upTo(MAX_EXPIRY_MS)));
const fenceIn = (row: VoteRow): number => (row as VoteStep).fenceMs ?? 0;

/** The positions of the rows with `mayBeLocked`. */
const locked = optional('locked', listOf(MAX_REPLICA_ITEMS, upTo(MAX_REPLICA_ITEMS)));
const mayBeLocked = (row: VoteRow): boolean => (row as RegisterRecord).mayBeLocked === true;

function writeRows(map: Record<string, unknown>, data: Uint8Array, rows: readonly VoteRow[], lossMs?: number): void {
  map['data'] = data;
  map['more'] = encodeMore(rows);
  if (rows.some(fenceIn)) fences.write(rows.map(fenceIn), map);
  if (rows.some(mayBeLocked))
    locked.write(
      rows.flatMap((row, at) => (mayBeLocked(row) ? at : [])),
      map,
    );
  map['receipts'] = encodeReceipts(rows, lossMs);
}

function readRows<Row extends VoteRow>(
  map: JsonObject,
  decode: (bytes: unknown, byMs: number) => readonly Row[] | undefined,
  shift: Shift,
): { readonly rows: readonly Row[]; readonly lossMs: number | undefined } {
  const { data, more, receipts } = map;
  const rows = decode(data, shift.decidedMs) ?? invalid('data');
  if (more !== undefined && !addMore(rows, more)) invalid('more');
  for (const [at, fenceMs] of fences.read(map, shift)?.entries() ?? [])
    if (fenceMs > 0) Object.assign(rows[at] ?? invalid('fences'), { fenceMs: fenceMs + shift.decidedMs });
  for (const at of locked.read(map, shift) ?? []) Object.assign(rows[at] ?? invalid('locked'), { mayBeLocked: true });
  if (receipts === undefined) return { rows, lossMs: undefined };
  const lossMs = receipts instanceof Uint8Array ? addReceipts(rows, receipts) : undefined;
  return { rows, lossMs: (lossMs ?? invalid('receipts')) || undefined };
}

/** These flags of steps travel beside the rows, as lists of positions. */
const STEP_FLAGS = [
  ['keepsExpiry', optional('keeps', listOf(MAX_REPLICA_ITEMS, upTo(MAX_REPLICA_ITEMS)))],
  ['isFromStore', optional('stored', listOf(MAX_REPLICA_ITEMS, upTo(MAX_REPLICA_ITEMS)))],
] as const;

const steps: Field<readonly VoteStep[]> = {
  write: (all, map) => {
    writeRows(map, encodeSteps(all), all);
    for (const [name, { write }] of STEP_FLAGS) {
      if (all.some((step) => step[name]))
        write(
          [...all.keys()].filter((at) => all[at]?.[name]),
          map,
        );
    }
  },
  read: (map, shift) => {
    const { rows } = readRows(map, decodeSteps, shift);
    for (const [name, { read }] of STEP_FLAGS) {
      for (const at of read(map, shift) ?? []) if (rows[at]) rows[at][name] = true;
    }
    return rows;
  },
};

/** The waits aren't part of the rows, so that they cost nothing unless a key is blocked. */
const waits = optional('waits', listOf(MAX_REPLICA_ITEMS, upTo(MAX_EXPIRY_MS)));
const waitOf = (result: StepResult): number => (result.kind === 'told' && result.waitMs) || 0;
const lossOf = (result: StepResult): number | undefined => (result.kind === 'told' ? result.lossMs : undefined);

const results: Field<readonly StepResult[]> = {
  write: (all, map) => {
    if (all.some(waitOf)) waits.write(all.map(waitOf), map);
    writeRows(map, encodeResults(all), all, all.map(lossOf).find(Boolean));
  },
  read: (map, shift) => {
    const { rows, lossMs } = readRows(map, decodeResults, shift);
    const allWaits = waits.read(map, shift);
    if (allWaits === undefined && lossMs === undefined) return rows;
    return rows.map((row, at) =>
      row.kind === 'told' ? Object.assign(row, { waitMs: allWaits?.[at] || undefined, lossMs }) : row,
    );
  },
};

/** Unlike a version, the lowest ballot has an empty origin. */
function readFloor(value: unknown): Ballot | undefined {
  const [ms, logical, origin] = Array.isArray(value) ? value : [];
  const isLowest = ms === 0 && logical === 0 && origin === '';
  return isLowest ? LOWEST : readVersion(value);
}

const pageEnd = table<Omit<RegisterPage, 'records' | 'lossMs'>>({
  floor: required('floor', readFloor, versionFields),
  next: required('next', readCount),
  isLast: boolean('last'),
});

const page: Field<RegisterPage> = {
  write: (value, map) => {
    writeRows(map, encodeRecords(value.records), value.records, value.lossMs);
    pageEnd.write(value, map);
  },
  read: (map, shift) => {
    const { rows: records, lossMs } = readRows(map, decodeRecords, shift);
    return { records, lossMs, ...pageEnd.read(map, shift) };
  },
};

const past = required('past', readTestimony, testimonyRow);
const merged = boolean('merged');

const testimony: Field<Testimony> = {
  write: (value, map) => {
    past.write(value, map);
    if (value.hasMerged) merged.write(true, map);
  },
  read: (map, shift) => ({ ...past.read(map, shift), hasMerged: merged.read(map, shift) }),
};

function decidedTime(max: number): Parser<number> {
  return (value, { decidedMs }) => (isCount(value, max) ? value + decidedMs : undefined);
}

const presentValue = table<PresentValue>({
  tag: required('tag', readText),
  createdMs: required('createdMs', decidedTime(MAX_TIMESTAMP_MS)),
  ttlSeconds: required('ttlSeconds', readSeconds),
  expiresAtMs: required('expiresAtMs', decidedTime(MAX_EXPIRY_MS)),
});

/** A child's copy must expire with its parent's, so it isn't dated from its arrival like a vote. */
const entry = required(
  'entries',
  (value, shift) => listOf(1, readEntry)(value, shift)?.[0],
  (only) => [entryFields(only)],
);
const isReplay = flag('again');
const isReused = flag('reused');
const PLAIN_OUTCOMES: readonly unknown[] = ['absent', 'unknown', 'full', 'overloaded', 'late', 'locked'];

type Details<Kind> = Omit<Extract<ChangeOutcome, { readonly kind: Kind }>, 'kind'>;
const OUTCOMES = new Map<unknown, unknown>([
  ['written', table<Details<'written'>>({ entry, isNew: boolean('new'), isReplay })],
  ['deleted', table<Details<'deleted'>>({ entry, isReplay })],
  ['unmet', table<Details<'unmet'>>({ present: optional('present', ...nested(presentValue)) })],
  ['undecided', table<Details<'undecided'>>({ why: orElse(why, ''), blockedMs: waitMs })],
]) as ReadonlyMap<unknown, Table<ChangeOutcome>>;

const outcome: Field<ChangeOutcome> = {
  write: (value, map) => {
    Object.assign(map, value.kind === 'reused' ? { kind: 'unknown', reused: true } : { kind: value.kind });
    OUTCOMES.get(value.kind)?.write(value, map);
  },
  read: (map, shift) => {
    const { kind } = map;
    if (PLAIN_OUTCOMES.includes(kind)) return { kind: isReused.read(map, shift) ? 'reused' : kind } as ChangeOutcome;
    return OUTCOMES.get(kind)?.read(map, shift, { kind }) ?? invalid('kind');
  },
};

/** The requests to and between voters. Bulk data goes in the `data` field (see `vote-rows.ts`). */
export const VOTE_TABLES: { readonly [Op in 'vote' | 'change' | 'voters' | 'succeed' | 'learn']: OpTables<Op> } = {
  vote: {
    question: table({ era, number, steps }),
    reply: table({
      cover,
      mayLack,
      hasLearned: flag('learned'),
      pauseMs: optional('pause', readCount),
      results: ifHas('data', results),
      list,
      waitMs,
    }),
  },
  change: {
    question: table({
      key: required('key', readKey),
      requestId: optional('request', readRequestId, requestIdText),
      untilMs: optional('until', readCount),
      condition: table<Omit<Condition, 'isInLine'>>({
        ifMatch: optional('match', readText),
        ifNoneMatch: optional('other', readText),
        isData: flag('unheld'),
        isLongHeld: flag('held'),
        isLock: flag('lock'),
        sparesLock: flag('spare'),
        isForced: flag('force'),
        unconfirmedSeconds: optional('unconfirmed', readSeconds),
      }),
      value: ifHas(
        'ttl',
        table<Pick<NewValue, 'bytes' | 'ttlSeconds'>>({
          bytes: orElse(optional('data', readValue), NO_BYTES),
          ttlSeconds: required('ttl', (value) => (value === KEEP_TTL ? value : readSeconds(value))),
        }),
      ),
    }),
    reply: table({ outcome }),
  },
  voters: {
    question: table({
      cover,
      waitMs,
      countingMs,
      list,
      gone,
      rival: optional('rival', readVoterList, voterListFields),
    }),
    reply: table({
      cover,
      isReady: boolean('ready'),
      list,
      gone,
      isLeaving: flag('leaving'),
      isChanging: flag('changing'),
      hasRival: flag('merging'),
      testimony: ifHas('past', testimony),
      waitMs,
      countingMs,
    }),
  },
  succeed: {
    question: table({ longestSeconds, after: listName, ballot: required('ballot', readVersion, versionFields), next }),
    reply: table({
      longestSeconds,
      hasForgotten: flag('forgot'),
      promised: optional('promised', readVersion, versionFields),
      accepted: optional('accepted', readVersion, versionFields),
      next,
      list,
    }),
  },
  learn: {
    question: table({
      list: required('list', readVoterList, voterListFields),
      position: optional('position', readCount),
      isMerge: flag('merge'),
      fromHash: optional('hash', readCount),
    }),
    reply: table({
      cover,
      scope: optional('scope', readScope),
      isIntact: flag('intact'),
      blocked: optional('blocked', decodeBlockedKeys, encodeBlockedKeys),
      waitMs,
      page: ifHas('data', page),
    }),
  },
};
