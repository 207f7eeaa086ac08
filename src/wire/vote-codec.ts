import {
  MAX_EXPIRY_MS,
  MAX_INSTANCE_BYTES,
  MAX_REPLICA_ITEMS,
  MAX_TIMESTAMP_MS,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import { fitsUtf8, isName } from '../basics/text.js';
import type { CborFields } from './cbor.js';
import { type ChangeOutcome, KEEP_TTL, type PresentValue } from './conditional-change.js';
import type { FieldReader } from './fields.js';
import {
  entryFields,
  listOf,
  movedEntry,
  type OpCodec,
  present,
  readEntry,
  readVersion,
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
import { type Era, type ListName, readCover, type Testimony, type VoterList } from './voter-list.js';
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
  type Decided,
  LOWEST,
  type RegisterPage,
  readScope,
  type StepResult,
  type VoteStep,
} from './votes.js';

/** Codecs for requests to and between voters. Bulk data goes in the `data` field (see `vote-rows.ts`). */
export const VOTE_CODECS: { readonly [Op in 'vote' | 'change' | 'voters' | 'succeed' | 'learn']: OpCodec<Op> } = {
  vote: {
    question: ({ steps, era, number }) => ({
      era: eraRow(era),
      number,
      ...rowFields(steps, encodeSteps),
      keeps: positionsOf(steps, 'keepsExpiry'),
      stored: positionsOf(steps, 'isFromStore'),
    }),
    readQuestion: (fields) => {
      const { rows: steps } = readRows(fields, decodeSteps);
      mark(steps, 'keepsExpiry', fields.parsed('keeps', readPositions));
      mark(steps, 'isFromStore', fields.parsed('stored', readPositions));
      const { era, number } = readListName(fields);
      return { op: 'vote', era, number, steps };
    },
    reply: ({ results, list, waitMs, cover, pauseMs }) => ({
      cover,
      pause: pauseMs,
      waits: results?.some(waitOf) ? results.map(waitOf) : undefined,
      ...(results && rowFields(results, encodeResults, results.map(lossOf).find(Boolean))),
      list: list && voterListFields(list),
      wait: waitMs,
    }),
    readReply: (fields) => ({
      op: 'vote',
      ...present({
        results: fields.has('data') ? readResults(fields) : undefined,
        pauseMs: fields.parsed('pause', upTo(Number.MAX_SAFE_INTEGER)),
        cover: fields.parsed('cover', readCover),
        waitMs: readWait(fields),
        list: fields.parsed('list', readVoterList),
      }),
    }),
  },
  change: {
    question: ({ key, condition, value, untilMs, requestId }) => ({
      key,
      request: requestId && requestIdText(requestId),
      until: untilMs,
      match: condition.ifMatch,
      other: condition.ifNoneMatch,
      unheld: condition.isData,
      lock: condition.isLock,
      spare: condition.sparesLock,
      unconfirmed: condition.unconfirmedSeconds,
      data: value?.bytes,
      ttl: value?.ttlSeconds,
    }),
    readQuestion: (fields) => ({
      op: 'change',
      key: fields.key('key'),
      condition: {
        ifMatch: fields.parsed('match', readText),
        ifNoneMatch: fields.parsed('other', readText),
        ...(fields.flag('unheld') && { isData: true }),
        ...(fields.flag('lock') && { isLock: true }),
        ...(fields.flag('spare') && { sparesLock: true }),
        ...present({ unconfirmedSeconds: fields.parsed('unconfirmed', upTo(MAX_WIRE_TTL_S)) }),
      },
      ...present({
        untilMs: fields.parsed('until', upTo(Number.MAX_SAFE_INTEGER)),
        requestId: fields.parsed('request', readRequestId),
      }),
      ...(fields.has('ttl') && {
        value: { bytes: fields.value('data'), ttlSeconds: fields.certain('ttl', readTtl) ?? 0 },
      }),
    }),
    reply: ({ outcome }) => ({
      kind: outcome.kind === 'reused' ? 'unknown' : outcome.kind,
      reused: outcome.kind === 'reused' || undefined,
      entries: 'entry' in outcome ? [entryFields(outcome.entry)] : undefined,
      new: outcome.kind === 'written' ? outcome.isNew : undefined,
      again: 'entry' in outcome ? outcome.isReplay : undefined,
      why: outcome.kind === 'undecided' ? outcome.why : undefined,
      wait: outcome.kind === 'undecided' ? outcome.blockedMs : undefined,
      present: outcome.kind === 'unmet' && outcome.present ? { ...outcome.present } : undefined,
    }),
    readReply: (fields) => ({
      op: 'change',
      outcome: fields.certain('kind', (kind) => readOutcome(kind, fields)) ?? { kind: 'unknown' },
    }),
  },
  voters: {
    question: ({ list, gone, rival, waitMs, cover }) => ({
      cover,
      wait: waitMs,
      list: list && voterListFields(list),
      gone: gone.length > 0 ? gone : undefined,
      rival: rival && voterListFields(rival),
    }),
    readQuestion: (fields) => ({
      op: 'voters',
      gone: readGone(fields),
      ...present({
        list: fields.parsed('list', readVoterList),
        rival: fields.parsed('rival', readVoterList),
        cover: fields.parsed('cover', readCover),
        waitMs: readWait(fields),
      }),
    }),
    reply: ({ isReady, list, gone, isLeaving, isChanging, hasRival, waitMs, cover, testimony }) => ({
      cover,
      ready: isReady,
      list: list && voterListFields(list),
      gone: gone.length > 0 ? gone : undefined,
      leaving: isLeaving,
      changing: isChanging,
      merging: hasRival,
      merged: testimony?.hasMerged ? true : undefined,
      past: testimony && testimonyRow(testimony),
      wait: waitMs,
    }),
    readReply: (fields) => ({
      op: 'voters',
      isReady: fields.flag('ready'),
      gone: readGone(fields),
      ...(fields.flag('leaving') && { isLeaving: true }),
      ...(fields.flag('changing') && { isChanging: true }),
      ...(fields.flag('merging') && { hasRival: true }),
      ...present({
        testimony: readPast(fields),
        list: fields.parsed('list', readVoterList),
        waitMs: readWait(fields),
        cover: fields.parsed('cover', readCover),
      }),
    }),
  },
  succeed: {
    question: ({ after, ballot, next, longestSeconds }) => ({
      ttl: longestSeconds,
      ...listFields(after),
      ballot: versionFields(ballot),
      next: next && voterListFields(next),
    }),
    readQuestion: (fields) => ({
      op: 'succeed',
      after: readListName(fields),
      ballot: fields.certain('ballot', readVersion) ?? LOWEST,
      ...present({
        next: fields.parsed('next', readVoterList),
        longestSeconds: fields.parsed('ttl', upTo(MAX_WIRE_TTL_S)),
      }),
    }),
    reply: ({ promised, accepted, next, list, hasForgotten, longestSeconds }) => ({
      ttl: longestSeconds,
      forgot: hasForgotten,
      promised: versionFields(promised),
      accepted: versionFields(accepted),
      next: next && voterListFields(next),
      list: list && voterListFields(list),
    }),
    readReply: (fields) => ({
      op: 'succeed',
      ...(fields.flag('forgot') && { hasForgotten: true }),
      ...present({
        longestSeconds: fields.parsed('ttl', upTo(MAX_WIRE_TTL_S)),
        promised: fields.parsed('promised', readVersion),
        accepted: fields.parsed('accepted', readVersion),
        next: fields.parsed('next', readVoterList),
        list: fields.parsed('list', readVoterList),
      }),
    }),
  },
  learn: {
    question: ({ list, position, isMerge, fromHash }) => ({
      list: voterListFields(list),
      position,
      merge: isMerge,
      hash: fromHash,
    }),
    readQuestion: (fields) => ({
      op: 'learn',
      list: fields.certain('list', readVoterList) ?? NO_LIST,
      ...present({
        position: fields.parsed('position', upTo(Number.MAX_SAFE_INTEGER)),
        fromHash: fields.parsed('hash', upTo(Number.MAX_SAFE_INTEGER)),
      }),
      ...(fields.flag('merge') && { isMerge: true }),
    }),
    reply: ({ page, waitMs, blocked, scope, isIntact, cover }) => ({
      cover,
      scope,
      intact: isIntact,
      blocked: blocked && encodeBlockedKeys(blocked),
      wait: waitMs,
      // Without this flag, 0.9.0 takes a missing cover for a `share`.
      behind: (page && !cover) || undefined,
      ...(page && rowFields(page.records, encodeRecords, page.lossMs)),
      floor: versionFields(page?.floor),
      next: page?.next,
      last: page?.isLast,
    }),
    readReply: (fields) => {
      const reply = {
        op: 'learn',
        ...present({
          waitMs: readWait(fields),
          scope: fields.parsed('scope', readScope),
          cover: fields.parsed('cover', readCover),
          blocked: fields.parsed('blocked', rowsOf(decodeBlockedKeys)),
        }),
        ...(fields.flag('intact') && ({ isIntact: true } as const)),
      } as const;
      if (!fields.has('data')) return reply;
      const { rows: records, lossMs } = readRows(fields, decodeRecords);
      const floor = fields.certain('floor', readBallot) ?? LOWEST;
      const next = fields.count('next', Number.MAX_SAFE_INTEGER);
      return {
        ...reply,
        page: { records, ...present({ lossMs }), floor, next, isLast: fields.flag('last') },
      };
    },
  },
};

const MAX_TEXT_BYTES = 8192;
const PLAIN_OUTCOMES = ['absent', 'unknown', 'full', 'overloaded', 'late', 'locked'] as const;

export function readText(value: unknown): string | undefined {
  return typeof value === 'string' && fitsUtf8(value, MAX_TEXT_BYTES) ? value : undefined;
}

function readTtl(value: unknown): number | typeof KEEP_TTL | undefined {
  return value === KEEP_TTL ? value : upTo(MAX_WIRE_TTL_S)(value);
}

function readWait(fields: FieldReader): number | undefined {
  return fields.parsed('wait', upTo(MAX_EXPIRY_MS));
}

function waitOf(result: StepResult): number {
  return (result.kind === 'told' && result.waitMs) || 0;
}

/** The waits aren't part of the rows, so that they cost nothing unless a key is blocked. */
function withWaits(results: readonly StepResult[], fields: FieldReader): readonly StepResult[] {
  const waits = fields.parsed('waits', listOf(MAX_REPLICA_ITEMS, upTo(MAX_EXPIRY_MS)));
  if (waits === undefined) return results;
  return results.map((result, at) => (result.kind === 'told' && waits[at] ? { ...result, waitMs: waits[at] } : result));
}

function lossOf(result: StepResult): number | undefined {
  return result.kind === 'told' ? result.lossMs : undefined;
}

function readResults(fields: FieldReader): readonly StepResult[] {
  const { rows, lossMs } = readRows(fields, decodeResults);
  const results = withWaits(rows, fields);
  return lossMs ? results.map((result) => (result.kind === 'told' ? { ...result, lossMs } : result)) : results;
}

/** These flags travel beside the rows, as lists of positions. */
type StepFlag = 'keepsExpiry' | 'isFromStore';

function positionsOf(steps: readonly VoteStep[], flag: StepFlag): readonly number[] | undefined {
  return steps.some((step) => step[flag]) ? steps.flatMap((step, at) => (step[flag] ? [at] : [])) : undefined;
}

const readPositions = listOf(MAX_REPLICA_ITEMS, upTo(MAX_REPLICA_ITEMS));

/** Sets a flag on steps that were just decoded. */
function mark(steps: readonly VoteStep[], flag: StepFlag, positions: readonly number[] = []): void {
  for (const at of positions) Object.assign(steps[at] ?? {}, { [flag]: true });
}

function readOutcome(kind: unknown, fields: FieldReader): ChangeOutcome | undefined {
  const plain = PLAIN_OUTCOMES.find((each) => each === kind);
  if (plain !== undefined) return { kind: fields.flag('reused') ? 'reused' : plain };
  if (kind === 'undecided')
    return { kind, why: fields.parsed('why', readText) ?? '', ...present({ blockedMs: readWait(fields) }) };
  if (kind === 'unmet') return { kind, present: fields.optional('present', readPresent) };
  const [entry] = fields.certain('entries', listOf(1, readEntry)) ?? [];
  if (entry === undefined) return undefined;
  const again = fields.flag('again') && ({ isReplay: true } as const);
  if (kind === 'written') return { kind, entry, isNew: fields.flag('new'), ...again };
  return kind === 'deleted' ? { kind, entry, ...again } : undefined;
}

function readPresent(fields: FieldReader): PresentValue {
  return {
    tag: fields.certain('tag', readText) ?? '',
    createdMs: fields.count('createdMs', MAX_TIMESTAMP_MS),
    ttlSeconds: fields.count('ttlSeconds', MAX_WIRE_TTL_S),
    expiresAtMs: fields.count('expiresAtMs', MAX_EXPIRY_MS),
  };
}

/** Returns a parser that applies `decode` to a byte string. */
function rowsOf<Rows>(decode: (bytes: Uint8Array) => Rows | undefined): (value: unknown) => Rows | undefined {
  return (value) => (value instanceof Uint8Array ? decode(value) : undefined);
}

function rowFields<Row extends VoteRow>(
  rows: readonly Row[],
  encode: (rows: readonly Row[]) => Uint8Array,
  lossMs?: number,
): CborFields {
  return { data: encode(rows), more: encodeMore(rows), receipts: encodeReceipts(rows, lossMs) };
}

function readRows<Row extends VoteRow>(
  fields: FieldReader,
  decode: (bytes: Uint8Array) => readonly Row[] | undefined,
): { readonly rows: readonly Row[]; readonly lossMs: number | undefined } {
  const rows = fields.certain('data', rowsOf(decode)) ?? [];
  fields.parsed(
    'more',
    rowsOf((bytes) => addMore(rows, bytes)),
  );
  const lossMs = fields.parsed(
    'receipts',
    rowsOf((bytes) => addReceipts(rows, bytes)),
  );
  return { rows, lossMs: lossMs || undefined };
}

const NO_ERA: Era = { losses: 0, sinceMs: 0, by: '' };
const NO_LIST: VoterList = { era: NO_ERA, number: 0, voters: [], former: [], longestSeconds: 0 };

/**
 * Returns the fields of a voting message that contain times, in local time. Lifetimes start when the message arrives,
 * regardless of transit time. This ensures that a claim never expires on a voter before it expires for its holder.
 */
export function decidedByOwnTime(message: object, byMs: number): object {
  const {
    steps,
    results,
    page,
    outcome,
  }: {
    steps?: readonly VoteStep[];
    results?: readonly StepResult[];
    page?: RegisterPage;
    outcome?: ChangeOutcome;
  } = message;
  const moved = (decided: Decided): Decided => ({
    ...decided,
    expiresAtMs: decided.expiresAtMs + byMs,
    untilMs: decided.untilMs + byMs,
  });
  const withMoved = <Row extends { readonly decided?: Decided | undefined }>(row: Row): Row =>
    row.decided === undefined ? row : { ...row, decided: moved(row.decided) };
  return {
    ...(steps && { steps: steps.map(withMoved) }),
    ...(page && { page: { ...page, records: page.records.map(withMoved) } }),
    ...(outcome && { outcome: movedOutcome(outcome, byMs) }),
    ...(results && {
      results: results.map((result) => {
        if (result.kind !== 'told') return result;
        return { ...withMoved(result), ...(result.held && { held: moved(result.held) }) };
      }),
    }),
  };
}

function movedOutcome(outcome: ChangeOutcome, byMs: number): ChangeOutcome {
  if ('entry' in outcome) return { ...outcome, entry: movedEntry(outcome.entry, byMs) };
  if (outcome.kind !== 'unmet' || outcome.present === undefined) return outcome;
  const { present } = outcome;
  const { createdMs, expiresAtMs } = present;
  return { kind: 'unmet', present: { ...present, createdMs: createdMs + byMs, expiresAtMs: expiresAtMs + byMs } };
}

/** Reads a ballot. Unlike a version, the lowest ballot has an empty origin. */
function readBallot(value: unknown): Ballot | undefined {
  if (Array.isArray(value) && value[0] === 0 && value[1] === 0 && value[2] === '') return LOWEST;
  return readVersion(value);
}

export function listFields({ era, number }: ListName): CborFields {
  return { era: eraRow(era), number };
}

export function readListName(fields: FieldReader): ListName {
  return {
    era: fields.certain('era', readEra) ?? NO_ERA,
    number: fields.count('number', Number.MAX_SAFE_INTEGER),
  };
}

function readPast(fields: FieldReader): Testimony | undefined {
  const testimony = fields.parsed('past', readTestimony);
  return testimony && { ...testimony, hasMerged: fields.flag('merged') };
}

/** Reads the instances of departed voters, which can come from the current voter list and the previous one. */
function readGone(fields: FieldReader): readonly string[] {
  const readInstance = (value: unknown): string | undefined => (isName(value, MAX_INSTANCE_BYTES) ? value : undefined);
  return fields.parsed('gone', listOf(2 * MAX_LISTED_VOTERS, readInstance)) ?? [];
}
