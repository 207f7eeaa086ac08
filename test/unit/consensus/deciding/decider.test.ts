import { expect, test } from 'vitest';
import { isDeletion } from '../../../../src/basics/version.js';
import { Decider } from '../../../../src/consensus/deciding/decider.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { MAX_FORMER } from '../../../../src/wire/votes.js';
import { SeededRng } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const BYTES = new Uint8Array([1]);
const WRITE = { plan: () => ({ bytes: BYTES, ttlSeconds: 60 }) };
const KEEP = { plan: () => 'keep' };
const SILENT = { kind: 'silent' };

const majority = (...replies) => ({ kind: 'majority', told: replies.map((reply) => ({ kind: 'told', ...reply })) });
/** The reply of a voter that has accepted `decided`. */
const holding = (decided) => ({ accepted: decided.version, decided });

/** Creates a decider. `answer(step, steps)` plays the voters; if it returns nothing, a majority without a value agrees. */
function deciding(answer) {
  const time = new VirtualClock();
  const clock = new ClusterClock(time);
  const steps = [];
  const announced = [];
  const ask = async (step) => {
    steps.push(step);
    return (await answer(step, steps)) ?? majority({});
  };
  const ports = { clock, rng: new SeededRng(1), registers: { look: () => ({}), withValue: (_, decided) => decided } };
  const decider = new Decider(
    ports,
    { id: 'a', instance: 'a' },
    { roundTripMs: 0, ask, offer: () => undefined },
    1000,
    (entry) => void announced.push(entry),
  );
  const decide = async (proposal) => {
    const verdict = decider.decide('k', proposal);
    await time.run(2000);
    return verdict;
  };
  return { decider, decide, time, steps, announced, kinds: () => steps.map(({ kind }) => kind) };
}

const NOW_MS = new VirtualClock().nowMs();

/** A value that another node wrote at `ms`. By default it expires in a minute. */
function written(ms, fields = {}) {
  const untilMs = NOW_MS + 60_000;
  const version = { ms, logical: 0, origin: 'b' };
  return { version, former: [], ttlSeconds: 60, expiresAtMs: untilMs, untilMs, ...fields };
}

const OLD = written(NOW_MS - 5000);

test('without an offer, a write takes two round trips under one ballot, and is announced', async () => {
  const { decide, steps, kinds, announced } = deciding(() => undefined);
  const { kind, entry } = await decide(WRITE);
  expect([kind, kinds(), announced]).toEqual(['changed', ['prepare', 'accept'], [entry]]);
  expect(steps[1].ballot).toEqual(steps[0].ballot);
});

test('the plan sees the value with the highest ballot, which becomes the predecessor', async () => {
  const newer = written(NOW_MS - 1000);
  const { decide, steps } = deciding(() => majority(holding(OLD), holding(newer), {}));
  expect((await decide(WRITE)).former.version).toEqual(newer.version);
  expect(steps.at(-1).decided.former).toEqual([newer.version]);
});

test('a later plain write replaces the decided value', async () => {
  const held = written(NOW_MS - 1000);
  const { decide } = deciding(() => majority(holding(OLD), { ...holding(OLD), held }));
  expect((await decide(KEEP)).version).toEqual(held.version);
});

test.each([
  ['a vote', false],
  ['a look', true],
])('a value that expires during %s is not taken for absent if a plain write replaced it in time', async (_, isLook) => {
  const ending = written(NOW_MS - 5000, { expiresAtMs: NOW_MS + 100 });
  const plain = written(NOW_MS + 50);
  const { decider, time } = deciding(async (_step, steps) => {
    if (steps.length > 1) return majority({ held: plain });
    await new Promise((resolve) => time.setTimer(200, resolve));
    return majority({ held: ending });
  });
  const verdict = decider.decide('k', KEEP, isLook);
  await time.run(2000);
  expect((await verdict).present?.version).toEqual(plain.version);
});

test('a new version has a later millisecond than the last, even if this clock is behind', async () => {
  const ahead = written(NOW_MS + 30_000);
  const { entry } = await deciding(() => majority(holding(ahead))).decide(WRITE);
  expect(entry.version.ms).toBeGreaterThan(ahead.version.ms);
});

test('a refused proposer retries above the promised ballot', async () => {
  const promised = { ms: NOW_MS + 30_000, logical: 4, origin: 'b' };
  const { decide, steps } = deciding((_, { length }) => (length === 1 ? { kind: 'refused', promised } : undefined));
  expect((await decide(WRITE)).kind).toBe('changed');
  expect(steps.at(-1).ballot).toEqual({ ms: promised.ms, logical: 5, origin: 'a' });
});

const CREATE = { plan: (present) => (present ? 'keep' : WRITE.plan()) };
const REFUSED = { kind: 'refused', promised: OLD.version };

test("the loser of a race learns the winner's value without reserving the key", async () => {
  const { decide, kinds } = deciding(({ kind }) => (kind === 'look' ? majority(holding(OLD), holding(OLD)) : REFUSED));
  expect([await decide(CREATE), kinds()]).toMatchObject([{ kind: 'kept', version: OLD.version }, ['prepare', 'look']]);
});

test("the loser of a race doesn't report a value that only a minority has accepted", async () => {
  const { decide } = deciding(({ kind }) => (kind === 'look' ? majority(holding(OLD), {}) : REFUSED));
  expect((await decide(CREATE)).kind).toBe('undecided');
});

test('a proposer whose accept was refused finds out whether its own value won', async () => {
  const { decide } = deciding((_, steps) => {
    if (steps.length <= 2) return steps.length === 2 ? REFUSED : undefined;
    return majority(holding(steps[1].decided), holding(steps[1].decided));
  });
  expect((await decide(CREATE)).kind).toBe('changed');
});

test('keeping a value that all voters agree on takes one round trip', async () => {
  const { decide, kinds } = deciding(() => majority(holding(OLD), holding(OLD)));
  expect([(await decide(KEEP)).version, kinds()]).toEqual([OLD.version, ['prepare']]);
});

test("another proposer's unfinished write is fetched, completed and announced before it is reported", async () => {
  const reply = ({ withValue }) => majority(holding(withValue ? { ...OLD, bytes: BYTES } : OLD), {});
  const { decide, kinds, announced } = deciding(reply);
  expect([(await decide(KEEP)).kind, kinds()]).toEqual(['kept', ['prepare', 'prepare', 'accept']]);
  expect(announced).toMatchObject([{ version: OLD.version, bytes: BYTES }]);
});

test('an expired value is deleted by a majority before it is reported absent', async () => {
  const expired = written(NOW_MS - 5000, { expiresAtMs: NOW_MS });
  const { decide, steps } = deciding(() => majority(holding(expired), holding(expired)));
  expect(await decide(KEEP)).toMatchObject({ kind: 'kept', present: undefined });
  expect(isDeletion(steps.at(-1).decided.version)).toBe(true);
});

test('a deletion outlasts the deleted value', async () => {
  const { entry } = await deciding(() => majority(holding(OLD))).decide({ plan: () => 'nothing' });
  expect(isDeletion(entry.version)).toBe(true);
  expect(entry.expiresAtMs).toBeGreaterThanOrEqual(OLD.untilMs);
});

test.each([
  ['undecided if no majority answers the prepare', 'prepare', 'silent', 'undecided'],
  ['unknown if no majority answers the accept', 'accept', 'silent', 'unknown'],
  ['unsaved if the voters cannot save it', 'prepare', 'unsaved', 'unsaved'],
])('a write is %s', async (_, phase, outcome, verdict) => {
  const { decide, announced } = deciding(({ kind }) => (kind === phase ? { kind: outcome } : undefined));
  expect([await decide(WRITE), announced]).toEqual([{ kind: verdict }, []]);
});

/** Loses the answers to the first accept. After that, the voters hold `next(version of the lost write)`. */
const losingAnswers = (next) =>
  deciding((_, steps) => {
    if (steps.length === 1) return majority({});
    return steps.length === 2 ? SILENT : majority(holding(next(steps[1].decided.version)));
  });

test("a write whose answers were lost is found among a later value's predecessors, and not repeated", async () => {
  const { decide, steps } = losingAnswers((own) => written(own.ms + 1, { former: [own], bytes: BYTES }));
  expect(await decide(WRITE)).toMatchObject({ kind: 'changed', entry: { version: steps[1].decided.version } });
  expect(steps.at(-1).decided.version.origin).toBe('b');
});

/** Refuses the first accept and every later prepare. A look finds `next(version of the refused write)`. */
const refusing = (next) =>
  deciding(({ kind }, steps) => {
    if (steps.length === 1) return majority({});
    const own = steps[1].decided.version;
    return kind === 'look' ? majority(holding(next(own))) : { kind: 'refused', promised: own };
  });

test('a refused write learns from a look that it has won, although others keep the key busy', async () => {
  const { decide, kinds } = refusing((own) => written(own.ms + 1, { former: [own] }));
  expect([(await decide(WRITE)).kind, kinds()]).toEqual(['changed', ['prepare', 'accept', 'look']]);
});

test('a refused write learns from a look that it has lost for good', async () => {
  const { decide } = refusing((own) => written(own.ms + 1));
  const create = { plan: (present) => (present ? 'keep' : WRITE.plan()) };
  expect(await decide(create)).toMatchObject({ kind: 'kept' });
});

test('a write whose answers were lost is unknown if too many values have followed it', async () => {
  const former = ({ ms }) => Array.from({ length: MAX_FORMER }, (_, at) => written(ms + MAX_FORMER - at).version);
  const { decide } = losingAnswers((own) => written(own.ms + 100, { former: former(own) }));
  expect(await decide(WRITE)).toEqual({ kind: 'unknown' });
});

test.each([
  ['the voters agree', majority(holding(OLD), holding(OLD)), OLD],
  ['one voter knows that the value was decided', majority({ ...holding(OLD), isDecided: true }, {}), OLD],
  ['the voters disagree', majority(holding(OLD), {}), undefined],
  ['there is no majority', SILENT, undefined],
])('a look answers only if it is certain: %s', async (_, outcome, newest) => {
  expect((await deciding(() => outcome).decider.look('k'))?.newest).toEqual(newest);
});
