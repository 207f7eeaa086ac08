import { byKey } from '../checker.js';
import {
  describeRegisterOperation,
  isMet,
  type Needs,
  type RegisterChange,
  type RegisterOperation,
  SOME_VALUE,
  valueText,
} from './operation.js';
import { withPlainRules } from './plain-writes.js';
import { ANY_VALUE, EMPTY, findOrder, type SearchStep, type State, UNHEARD_OF } from './search.js';

export interface RegisterOptions {
  /**
   * How much earlier than its TTL a value may expire, counted from the call. Nodes round to whole milliseconds. Default
   * 0.
   */
  readonly earlyMs?: number;
  /** How long a value may outlive its TTL, counted from the answer to its write. Default Infinity. */
  readonly lateMs?: number;
  /** The maximum number of possible orders to examine per key before giving up. Default 20,000. */
  readonly mostWays?: number;
  /** Also checks the reads that may have seen an unacknowledged plain write. Default false. */
  readonly keepsEveryRead?: boolean;
}

/**
 * - `disorder`: no order of the operations explains the answers.
 * - `fence`: a fencing number isn't higher than an earlier one.
 * - `given up`: the search hit its limit, so the result for this key is unknown.
 */
export interface RegisterFault {
  readonly kind: 'disorder' | 'fence' | 'given up';
  readonly key: string;
  /** The problem, followed by the client operations that led up to it. */
  readonly message: string;
}

/**
 * Checks that each key is a linearizable register. There must be a sequential order in which every operation takes
 * effect between its call and its answer, and sees the result of the previous one. A value may disappear once its TTL
 * has passed, counted from the call, and must never return. Plain writes have slightly weaker guarantees; see
 * `withPlainRules`.
 *
 * Throws a `RangeError` if two changes to a key have the same value.
 */
export function checkRegisters(
  operations: readonly RegisterOperation[],
  options: RegisterOptions = {},
): readonly RegisterFault[] {
  return [...byKey(operations)].flatMap(([key, all]) => {
    const ofKey = withPlainRules(all, options.keepsEveryRead);
    const fault = wrongAnswer(ofKey) ?? fallingFence(ofKey) ?? disorder(ofKey, options);
    return fault === undefined ? [] : [{ key, ...fault }];
  });
}

type Found = Omit<RegisterFault, 'key'> | undefined;

/** Finds a change that was refused even though its condition was met. */
function wrongAnswer(operations: readonly RegisterOperation[]): Found {
  const wrong = operations.find(
    (each) => each.kind === 'change' && each.outcome === 'unmet' && isMet(each.needs, each.found),
  );
  if (wrong === undefined) return undefined;
  return { kind: 'disorder', message: `refused although its condition was met: ${describeRegisterOperation(wrong)}` };
}

function disorder(operations: readonly RegisterOperation[], options: RegisterOptions): Found {
  // Leave out refused changes, so that reading one of their values counts as a violation.
  const judged = operations.filter((each) => each.kind === 'read' || each.outcome !== 'undone');
  const result = findOrder(stepsOf(judged, options), options.mostWays ?? 20_000);
  if (result.kind === 'in order') return undefined;
  const around = (): string => talkOf(operations, result.atMs);
  if (result.kind === 'given up') {
    return { kind: 'given up', message: `too many possible orders at ${result.atMs.toFixed(0)} ms${around()}` };
  }
  const { step, isEnd, states } = result;
  const operation = judged[step] as RegisterOperation;
  const found = states.map((state) => valueText(writtenBy(judged[state]))).join(' or ');
  const what = isEnd ? 'a value outlived its TTL' : `the previous value can only have been ${found}`;
  return { kind: 'disorder', message: `${what}: ${describeRegisterOperation(operation)}${around()}` };
}

function writtenBy(operation: RegisterOperation | undefined): string | undefined {
  return operation?.kind === 'change' ? operation.value : undefined;
}

/** Converts each operation to a search step, keeping the order. */
function stepsOf(
  operations: readonly RegisterOperation[],
  { earlyMs = 0, lateMs = Infinity }: RegisterOptions,
): readonly SearchStep[] {
  const writes = new Map<string, number>();
  for (const [index, operation] of operations.entries()) {
    if (operation.kind === 'read' || operation.outcome === 'unmet' || operation.value === undefined) continue;
    if (writes.has(operation.value)) throw new RangeError(`two changes have the same value "${operation.value}"`);
    writes.set(operation.value, index);
  }
  const stateOf = (value: string | undefined): State => {
    if (value === undefined) return EMPTY;
    return value === SOME_VALUE ? ANY_VALUE : (writes.get(value) ?? UNHEARD_OF);
  };
  const needed = (needs: Needs) => {
    if (needs === 'nothing') return EMPTY;
    return typeof needs === 'string' ? needs : stateOf(needs.value);
  };
  return operations.map((operation): SearchStep => {
    const { kind, invokedMs: fromMs, completedMs: untilMs = Infinity } = operation;
    if (kind === 'read' || operation.outcome === 'unmet') {
      return { kind: 'look', fromMs, untilMs, state: stateOf(operation.found) };
    }
    const { lifetimeMs, outcome } = operation;
    const times = { fromMs, untilMs: outcome === 'unknown' ? Infinity : untilMs };
    const ends = { mayEndMs: fromMs + lifetimeMs - earlyMs, endsMs: times.untilMs + lifetimeMs + lateMs };
    return {
      kind: 'change',
      ...times,
      ...ends,
      needs: needed(operation.needs),
      fence: outcome === 'done' ? operation.fence : undefined,
      isWrite: operation.value !== undefined,
    };
  });
}

/**
 * Checks that fencing numbers increase. A change must have a higher number than the change it replaces. The same goes
 * for every change that finished before it started.
 */
function fallingFence(operations: readonly RegisterOperation[]): Found {
  const fenced = operations.filter(isFenced).sort((a, b) => a.invokedMs - b.invokedMs);
  const answered = [...fenced].sort((a, b) => a.completedMs - b.completedMs);
  const byValue = new Map(fenced.map((change) => [change.value, change]));
  let next = 0;
  let highest: Fenced | undefined;
  for (const change of fenced) {
    for (let before = answered[next]; before !== undefined && before.completedMs < change.invokedMs; ) {
      if (highest === undefined || before.fence > highest.fence) highest = before;
      before = answered[++next];
    }
    const replaced = typeof change.needs === 'string' ? undefined : byValue.get(change.needs.value);
    const higher = [highest, replaced].find((before) => before !== undefined && before.fence >= change.fence);
    if (higher === undefined) continue;
    const message = `${describeRegisterOperation(change)} came after ${describeRegisterOperation(higher)}`;
    return { kind: 'fence', message };
  }
  return undefined;
}

type Fenced = RegisterChange & { readonly fence: number; readonly completedMs: number };

function isFenced(operation: RegisterOperation): operation is Fenced {
  return operation.kind === 'change' && operation.outcome === 'done' && operation.fence !== undefined;
}

const MOST_TOLD = 16;

/** Lists the last operations that started by `atMs`, newest first. */
function talkOf(operations: readonly RegisterOperation[], atMs: number): string {
  const until = operations.filter(({ invokedMs }) => invokedMs <= atMs).slice(-MOST_TOLD);
  return until
    .reverse()
    .map((operation) => `\n  ${describeRegisterOperation(operation)}`)
    .join('');
}
