import { byKey } from '../../../support/history/checker.js';
import { checkRegisters, type RegisterOptions } from '../../../support/history/register/checker.js';
import { describeRegisterOperation, type RegisterChange } from '../../../support/history/register/operation.js';
import { withPlainRules } from '../../../support/history/register/plain-writes.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import type { Call } from '../../world/contenders.js';
import type { Fleet } from './fleet.js';
import type { Lists } from './lists.js';
import type { Losses } from './losses.js';
import type { Side, Sides } from './sides.js';

export const ONE_HOLDER = 'a lock has one holder at a time';
export const RISING_FENCES = 'fencing numbers increase';

const EXCUSES = ['memory', 'no-data-dir', 'forced', 'merge'] as const;
type Excuse = (typeof EXCUSES)[number];

/** A value may expire this much too early, because nodes round to whole milliseconds. */
const EARLY_MS = 1;
const MOST_WAYS = 200_000;

type Change = Call & RegisterChange;
type Answered = Change & { readonly completedMs: number };

/** What the checker knows about a run, apart from the clients' calls. */
export interface Evidence {
  readonly fleet: Fleet;
  readonly lists: Lists;
  readonly losses: Losses;
  readonly sides: Sides;
}

export interface Finding {
  readonly invariant: string;
  readonly summary: string;
  readonly history: readonly Call[];
}

/**
 * Checks every key, and adds what it excused to the world's counts. Returns the most serious finding.
 *
 * @param lateMs how long a value may outlive its TTL
 */
export function judge(evidence: Evidence, lateMs: number): Finding | undefined {
  const { world } = evidence.fleet;
  const keys = [...byKey(world.contenders.operations).values()].map((calls) => new KeyCheck(evidence, calls));
  const findings = keys.flatMap((key) => key.check({ earlyMs: EARLY_MS, lateMs, mostWays: MOST_WAYS }) ?? []);
  world.count('keys checked', keys.length);
  world.count('keys with too many orders to check', keys.filter(({ isGivenUp }) => isGivenUp).length);
  for (const excuse of EXCUSES)
    world.count(`keys excused by "${excuse}"`, keys.filter(({ excuses }) => excuses.has(excuse)).length);
  for (const { skipped } of keys) {
    world.count('reads skipped for a PUT with 202 or no answer', skipped.unacknowledged);
    world.count('reads skipped for a PUT that got its 201 later', skipped.early);
  }
  const [worst] = [ONE_HOLDER, RISING_FENCES, INVARIANTS.registers].flatMap((name) =>
    findings.filter(({ invariant }) => invariant === name),
  );
  return worst;
}

/** Checks one key's history. An excuse is used, and counted, only if the history is wrong without it. */
class KeyCheck {
  readonly excuses = new Set<Excuse>();
  isGivenUp = false;
  skipped = { unacknowledged: 0, early: 0 };
  readonly #evidence: Evidence;
  readonly #calls: readonly Call[];
  /** The changes that took effect or may have. */
  readonly #changes: readonly Change[];
  readonly #done: readonly Answered[];

  constructor(evidence: Evidence, calls: readonly Call[]) {
    this.#evidence = evidence;
    this.#calls = calls.toSorted((a, b) => a.invokedMs - b.invokedMs);
    this.#changes = this.#calls.filter(mayHaveEffect);
    this.#done = this.#changes.filter((change): change is Answered => change.outcome === 'done');
  }

  /** Counts the reads that `checkRegisters` skips, if the history has no order with them. */
  #countSkipped(calls: readonly Call[], options: RegisterOptions): void {
    const countIn = (some: readonly Call[]): number => some.length - withPlainRules(some).length;
    const all = countIn(calls);
    if (all === 0 || checkRegisters(calls, { ...options, keepsEveryRead: true }).length === 0) return;
    const early = countIn(calls.filter((call) => !(mayHaveEffect(call) && call.outcome === 'unknown')));
    this.skipped = { unacknowledged: all - early, early };
  }

  check(options: RegisterOptions): Finding | undefined {
    const conditional = this.#done.filter(({ isPlain }) => !isPlain);
    const pairs = conditional.flatMap((a) => conditional.filter((b) => b !== a).map((b) => [a, b] as const));
    const twice = pairs.find(([a, b]) => this.#isGrantedTwice(a, b) && !this.#excusesGrant(a, b));
    if (twice !== undefined) return this.#pairFinding(ONE_HOLDER, twice);
    const falling = pairs.find(([a, b]) => isFenceLower(a, b) && !this.#uses(this.#apart(a, b)));
    if (falling !== undefined) return this.#pairFinding(RISING_FENCES, falling);
    const disorder = this.#disorder(options);
    return disorder === undefined ? undefined : this.#finding(INVARIANTS.registers, disorder);
  }

  #pairFinding(invariant: string, [a, b]: readonly [Call, Call]): Finding {
    return this.#finding(invariant, `${describeRegisterOperation(b)} came after ${describeRegisterOperation(a)}`);
  }

  #finding(invariant: string, text: string): Finding {
    return { invariant, summary: `${this.#calls[0]?.key}: ${text}`, history: this.#calls };
  }

  #uses(excuse: Excuse | undefined): boolean {
    if (excuse !== undefined) this.excuses.add(excuse);
    return excuse !== undefined;
  }

  /** Whether `next` succeeded without seeing `grant`, although `grant` was unexpired and unreleased. */
  #isGrantedTwice(grant: Answered, next: Answered): boolean {
    if (grant.value === undefined || next.value === undefined || !this.#isHeldDuring(grant, next)) return false;
    const isAfter = grant.completedMs < next.invokedMs;
    const isRace = grant.needs === 'nothing' && grant.invokedMs <= next.completedMs;
    if (next.needs === 'nothing') return isAfter || (isRace && this.#isHeldDuring(next, grant));
    const replaced = this.#done.find(({ value }) => value !== undefined && value === namedBy(next));
    return replaced !== undefined && !replaced.isPlain && isAfter && replaced.completedMs < grant.invokedMs;
  }

  #isHeldDuring(grant: Answered, call: Answered): boolean {
    const mayRelease = (change: Change): boolean =>
      change !== grant &&
      change !== call &&
      change.needs !== 'nothing' &&
      (namedBy(change) ?? grant.value) === grant.value &&
      change.invokedMs <= call.completedMs &&
      (change.outcome === 'unknown' || endOf(change) + CLOCKS_APART_MS >= grant.invokedMs);
    return call.completedMs < grant.invokedMs + grant.lifetimeMs - EARLY_MS && !this.#changes.some(mayRelease);
  }

  /** Lost memory never excuses a second grant. Another side's write does, because it may have replaced the grant. */
  #excusesGrant(grant: Answered, next: Answered): boolean {
    const { lists } = this.#evidence;
    const rivals = this.#changes.filter(
      (change) => change.invokedMs <= next.completedMs && lists.agreedAfter(endOf(change)) >= grant.invokedMs,
    );
    return this.#uses(this.#apart(grant, next)) || rivals.some((rival) => this.#uses(this.#apart(rival, grant)));
  }

  #disorder(options: RegisterOptions): string | undefined {
    let [fault] = checkRegisters(this.#calls, options);
    if (fault === undefined) return void this.#countSkipped(this.#calls, options);
    // Try each excuse alone before all of them, so that the counts name the excuse that was needed.
    const doubts = this.#calls.map((call) => this.#doubtsAbout(call));
    const available = EXCUSES.filter((excuse) => doubts.some((each) => each.includes(excuse)));
    const alone = available.length > 1 ? available.map((excuse) => [excuse]) : [];
    const isFenceExcused = this.excuses.size > 0;
    for (const excuses of [...(isFenceExcused ? [[]] : []), ...alone, ...(available.length > 0 ? [available] : [])]) {
      const relaxed = this.#calls.flatMap((call, at) =>
        relax(
          call,
          excuses.some((excuse) => doubts[at]?.includes(excuse)),
        ),
      );
      [fault] = checkRegisters(relaxed, options);
      if (fault !== undefined) continue;
      for (const excuse of excuses) this.excuses.add(excuse);
      this.#countSkipped(relaxed, options);
      return undefined;
    }
    this.isGivenUp = fault?.kind === 'given up';
    return this.isGivenUp ? undefined : fault?.message.split('\n')[0];
  }

  /** Returns the excuses for what the call saw. Each excuse ends with the key's next write that needs no excuse. */
  #doubtsAbout(call: Call): readonly Excuse[] {
    const { losses, lists } = this.#evidence;
    const isLost = (change: Change): boolean => losses.lostMs(change) <= endOf(call);
    const firm = this.#done.filter((each) => each.completedMs < call.invokedMs && !isLost(each));
    const firmMs = Math.max(...firm.map(({ invokedMs }) => invokedMs));
    const earlier = this.#changes.filter((change) => change !== call && change.invokedMs <= endOf(call));
    return earlier.flatMap((change) => {
      const mayReappear =
        firmMs >= losses.lostMs(change) && change.value !== undefined && change.value === seenBy(call);
      const isMemory = isLost(change) && (mayReappear || firmMs <= endOf(change));
      const apart = firmMs <= lists.agreedAfter(endOf(change)) ? this.#apart(change, call) : undefined;
      return [...(isMemory ? ['memory' as const] : []), ...(apart === undefined ? [] : [apart])];
    });
  }

  /** Returns the reason why the call may conflict with the change, if they were served by different sides. */
  #apart(change: Change, call: Call): Excuse | undefined {
    const { sides } = this.#evidence;
    const homeOf = (each: Call): number => sides.homeOf(each);
    const early = this.#calls.filter(({ invokedMs }) => invokedMs < sides.mergedMs);
    if (homeOf(change) !== homeOf(call) && early.includes(change) && new Set(early.map(homeOf)).size > 1)
      return 'merge';
    if (sides.isForgotten(change, call)) return 'no-data-dir';
    const ofChange = sides.of(change).filter(({ hasBegun }) => hasBegun || change.outcome === 'done');
    const differing = ofChange.flatMap((a) => sides.of(call).flatMap((b) => (a === b ? [] : [a, b])));
    return differing.sort((a, b) => b.sinceMs - a.sinceMs).find((side) => this.#isExcusedBy(side))?.excuse;
  }

  /** A new node's own cluster excuses only the keys that it used before it merged, if it ever did. */
  #isExcusedBy(side: Side): boolean {
    if (side.excuse !== 'merge' || side.metMs === undefined) return side.excuse !== undefined;
    const { sides, lists } = this.#evidence;
    // If the old nodes were all shut down, the lists agree although nothing has merged.
    const mergedMs = Math.max(side.metMs, lists.agreedAfter(side.sinceMs));
    return this.#calls.some((call) => call.invokedMs < mergedMs && sides.of(call).includes(side));
  }
}

/** A plain write may win over a change that was made up to this much later. */
const CLOCKS_APART_MS = 3;

function mayHaveEffect(call: Call): call is Change {
  return call.kind === 'change' && (call.outcome === 'done' || call.outcome === 'unknown');
}

/** No call takes longer than this, unless its process is paused. */
const UNANSWERED_MS = 5000;

function endOf({ invokedMs, completedMs }: Call): number {
  return completedMs ?? invokedMs + UNANSWERED_MS;
}

function namedBy({ needs }: Change): string | undefined {
  return typeof needs === 'string' ? undefined : needs.value;
}

function seenBy(call: Call): string | undefined {
  return call.kind === 'read' || call.outcome === 'unmet' ? call.found : namedBy(call);
}

function isFenceLower(before: Answered, after: Answered): boolean {
  const isAfter =
    before.completedMs < after.invokedMs || (before.value !== undefined && namedBy(after) === before.value);
  return isAfter && before.fence !== undefined && after.fence !== undefined && after.fence <= before.fence;
}

/** Drops the fencing number, which has its own check. An excused call keeps its effect, but not what it saw. */
function relax(call: Call, isExcused: boolean): readonly Call[] {
  if (call.kind === 'read' || call.outcome === 'unmet') return isExcused ? [] : [call];
  return [{ ...call, fence: undefined, ...(isExcused && { needs: 'whatever' as const }) }];
}
