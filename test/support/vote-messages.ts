import fc from 'fast-check';
import type { Entry } from '../../src/basics/entry.js';
import type { Version } from '../../src/basics/version.js';
import type { ChangeOutcome } from '../../src/wire/conditional-change.js';
import type { ReplicaQuestion, ReplicaReply } from '../../src/wire/requests.js';
import type { Cover, VoterList, Witness } from '../../src/wire/voter-list.js';
import type { Decided, RegisterRecord, StepResult, VoteStep } from '../../src/wire/votes.js';

interface VoteArbitraries {
  readonly keys: fc.Arbitrary<string>;
  readonly names: fc.Arbitrary<string>;
  readonly versions: fc.Arbitrary<Version>;
  readonly entries: fc.Arbitrary<Entry>;
}

const instances = fc.stringMatching(/^[\da-f]{1,16}$/);
const moments = fc.integer({ min: 0, max: 2_000_000_000_000 });
const eras = fc.record({ losses: fc.nat(), sinceMs: moments, by: instances });
const wait = { waitMs: fc.nat() };
const hashes = fc.integer({ min: 0, max: 2 ** 52 - 1 });
const flag = fc.constant(true as const);

export const covers: fc.Arbitrary<Cover> = fc.constantFrom('whole', 'share', 'lacking');
const cover = { cover: covers };

export const witnesses: fc.Arbitrary<Witness> = fc.record({
  instance: instances,
  list: fc.option(fc.record({ era: eras, number: fc.nat() }), { nil: undefined }),
});

/** Generates any subset of the fields. */
function someOf<Fields>(fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> }): fc.Arbitrary<Partial<Fields>> {
  return fc.record(fields, { requiredKeys: [] });
}

/** Generators for the requests and replies of the voting protocol. */
export function voteMessages({ keys, names, versions, entries }: VoteArbitraries): {
  readonly questions: fc.Arbitrary<ReplicaQuestion>;
  readonly replies: fc.Arbitrary<ReplicaReply>;
} {
  const optional = <T>(values: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> => fc.option(values, { nil: undefined });
  const bytes = fc.uint8Array({ maxLength: 100 });
  const decided: fc.Arbitrary<Decided> = fc
    .tuple(
      versions,
      fc.array(versions, { maxLength: 32, size: 'max' }),
      fc.nat(),
      moments,
      moments,
      someOf({ bytes, holdSeconds: fc.nat() }),
    )
    .map(([version, former, ttlSeconds, expiresAtMs, untilMs, parts]) => {
      return { version, former, ttlSeconds, expiresAtMs, untilMs, ...parts };
    });
  // On the wire, 0 means that the key isn't fenced.
  const fenceMs = moments.filter((ms) => ms > 0);
  const steps: fc.Arbitrary<VoteStep> = fc
    .tuple(
      fc.constantFrom('look', 'prepare', 'accept', 'commit'),
      keys,
      versions,
      optional(decided),
      someOf({ withValue: flag, keepsExpiry: flag, fenceMs }),
    )
    .map(([kind, key, ballot, of, flags]) => {
      return { kind, key, ballot, ...(of && { decided: of }), ...flags };
    });
  const stored = decided.map(({ holdSeconds: _, ...rest }) => ({ ...rest, former: [] }));
  const offerSteps = fc.record({
    kind: fc.constant('offer' as const),
    key: keys,
    ballot: versions,
    decided,
    replacesValue: fc.boolean(),
  });
  // On the wire, a wait of 0 means that the key isn't blocked.
  const blocks = someOf({ waitMs: fc.integer({ min: 1 }), fenceMs, mayBeLocked: flag });
  const results: fc.Arbitrary<StepResult> = fc.oneof(
    fc.constantFrom({ kind: 'accepted' } as const, { kind: 'full' } as const, { kind: 'unsaved' } as const),
    fc.constant({ kind: 'declined' } as const),
    fc.nat().map((waitMs) => ({ kind: 'waiting', waitMs }) as const),
    versions.map((promised) => ({ kind: 'refused', promised }) as const),
    fc.tuple(optional(versions), optional(decided), optional(stored), blocks).map(([accepted, of, held, block]) => {
      return {
        kind: 'told',
        ...block,
        ...(accepted && { accepted }),
        ...(of && { decided: of }),
        ...(held && { held }),
      } as const;
    }),
  );
  const records: fc.Arbitrary<RegisterRecord> = fc
    .tuple(keys, optional(versions), optional(decided), someOf({ fenceMs, mayBeLocked: flag }))
    .map(([key, accepted, of, fence]) => ({
      key,
      ...(accepted && { accepted }),
      ...(of && { decided: of }),
      ...fence,
    }));
  const voter = fc.record({ id: names, instance: instances, incarnation: moments, address: fc.constant('host:1') });
  const voters = fc.array(voter, { minLength: 1, maxLength: 7 });
  const gone = fc.array(instances, { maxLength: 10 });
  const lists: fc.Arbitrary<VoterList> = fc
    .tuple(
      fc.record({ era: eras, number: fc.nat(), voters, former: voters, longestSeconds: fc.nat() }),
      someOf({ leaseSeconds: fc.nat() }),
      fc.option(voter, { freq: 2 }),
    )
    .map(([list, limit, tieBreaker]) => {
      const breaksTies =
        tieBreaker && list.voters.length % 2 === 0 && list.voters.every(({ id }) => id !== tieBreaker.id);
      return { ...list, ...limit, ...(breaksTies && { tieBreaker }) };
    });
  const conditions = fc.record({ ifMatch: optional(fc.constant('"a-b"')), ifNoneMatch: optional(fc.constant('*')) });
  const outcomes: fc.Arbitrary<ChangeOutcome> = fc.oneof(
    fc.constantFrom('absent', 'unknown', 'full', 'overloaded').map((kind) => ({ kind }) as ChangeOutcome),
    fc.tuple(entries, fc.boolean()).map(([entry, isNew]) => ({ kind: 'written', entry, isNew }) as const),
    entries.map((entry) => ({ kind: 'deleted', entry }) as const),
    someOf({ blockedMs: fc.nat() }).map((parts) => ({ kind: 'undecided', why: 'nobody answers', ...parts }) as const),
    optional(
      fc.record({ tag: fc.constant('"a-b"'), createdMs: moments, ttlSeconds: fc.nat(), expiresAtMs: moments }),
    ).map((present) => ({ kind: 'unmet', present }) as const),
  );
  return {
    questions: fc.oneof(
      fc
        .tuple(eras, fc.nat(), fc.array(fc.oneof(steps, offerSteps), { maxLength: 5 }))
        .map(([era, number, of]) => ({ op: 'vote', era, number, steps: of }) as const),
      fc
        .tuple(keys, conditions, bytes, fc.oneof(fc.integer({ min: 1, max: 86_400 }), fc.constant('keep' as const)))
        .map(([key, condition, value, ttlSeconds]) => {
          return { op: 'change', key, condition, value: { bytes: value, ttlSeconds } } as const;
        }),
      fc.tuple(keys, conditions).map(([key, condition]) => ({ op: 'change', key, condition }) as const),
      fc
        .tuple(someOf({ list: lists, rival: lists, ...wait, ...cover }), gone)
        .map(([parts, of]) => ({ op: 'voters', gone: of, ...parts }) as const),
      fc.tuple(eras, fc.nat(), versions, optional(lists)).map(([era, number, ballot, next]) => {
        return { op: 'succeed', after: { era, number }, ballot, ...(next && { next }) } as const;
      }),
      fc.tuple(lists, someOf({ position: fc.nat(), isMerge: flag, fromHash: hashes })).map(([list, parts]) => {
        return { op: 'learn', list, ...parts } as const;
      }),
    ),
    replies: fc.oneof(
      fc
        .tuple(fc.array(results, { maxLength: 5 }), someOf({ ...wait, ...cover }))
        .map(([of, parts]) => ({ op: 'vote', results: of, ...parts }) as const),
      someOf({ list: lists, ...wait }).map((parts) => ({ op: 'vote', ...parts }) as const),
      fc.array(fc.tuple(hashes, fc.nat()), { maxLength: 5 }).map((blocked) => ({ op: 'learn', blocked }) as const),
      outcomes.map((outcome) => ({ op: 'change', outcome }) as const),
      fc
        .tuple(fc.boolean(), gone, someOf({ list: lists, isLeaving: flag, isChanging: flag, ...wait, ...cover }))
        .map(([isReady, of, parts]) => ({ op: 'voters', isReady, gone: of, ...parts }) as const),
      fc
        .tuple(versions, versions, lists, someOf({ hasForgotten: flag, longestSeconds: fc.nat() }))
        .map(([promised, accepted, next, parts]) => {
          return { op: 'succeed', promised, accepted, next, ...parts } as const;
        }),
      fc
        .tuple(
          fc.array(records, { maxLength: 5 }),
          versions,
          fc.nat(),
          fc.boolean(),
          someOf({
            isIntact: flag,
            scope: fc.constantFrom('all', 'share', 'votes'),
            ...wait,
            ...cover,
          }),
        )
        .map(([of, floor, next, isLast, parts]) => {
          return { op: 'learn', page: { records: of, floor, next, isLast }, ...parts } as const;
        }),
    ),
  };
}
