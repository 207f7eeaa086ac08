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
import { ANY_VALUE, EMPTY, findOrder, type State, type Step, UNHEARD_OF } from './search.js';

export interface RegisterOptions {
  /** By how much a value may end before its lifetime is over, counted from the call: nodes count whole milliseconds; 0 unless set. */
  readonly earlyMs?: number;
  /** By how much a value may outlive its lifetime, counted from the answer to its write; Infinity unless set. */
  readonly lateMs?: number;
  /** How many ways in which a key may have changed are looked at, before the search is given up; 20,000 unless set. */
  readonly mostWays?: number;
}

/**
 * - `disorder`: no order of the operations explains what was answered.
 * - `fence`: a fencing number is not above one before.
 * - `given up`: it took too long to find out. Nothing is known of the key.
 */
export interface RegisterFault {
  readonly kind: 'disorder' | 'fence' | 'given up';
  readonly key: string;
  /** What is wrong, then what clients did at that time. */
  readonly message: string;
}

/**
 * Whether each key is a linearizable register: whether its operations can have happened one after the other, each at a moment between
 * its call and its answer, and found what the one before had left. A value may be gone when its lifetime, counted from the call, is over,
 * and never returns. Plain writes promise a little less: see `withPlainRules`.
 *
 * Throws a `RangeError` where two changes of a key carry the same value.
 */
export function checkRegisters(
  operations: readonly RegisterOperation[],
  options: RegisterOptions = {},
): readonly RegisterFault[] {
  return [...byKey(operations)].flatMap(([key, all]) => {
    const ofKey = withPlainRules(all);
    const fault = wrongAnswer(ofKey) ?? fallingFence(ofKey) ?? disorder(ofKey, options);
    return fault === undefined ? [] : [{ key, ...fault }];
  });
}

type Found = Omit<RegisterFault, 'key'> | undefined;

/** A change that was refused although what was there is what it needs. */
function wrongAnswer(operations: readonly RegisterOperation[]): Found {
  const wrong = operations.find(
    (each) => each.kind === 'change' && each.outcome === 'unmet' && isMet(each.needs, each.found),
  );
  if (wrong === undefined) return undefined;
  return { kind: 'disorder', message: `its condition held: ${describeRegisterOperation(wrong)}` };
}

function disorder(operations: readonly RegisterOperation[], options: RegisterOptions): Found {
  // What must not have happened is nobody's to find.
  const judged = operations.filter((each) => each.kind === 'read' || each.outcome !== 'undone');
  const result = findOrder(stepsOf(judged, options), options.mostWays ?? 20_000);
  if (result.kind === 'in order') return undefined;
  const around = (): string => talkOf(operations, result.atMs);
  if (result.kind === 'given up') {
    return { kind: 'given up', message: `too many orders are possible at ${result.atMs.toFixed(0)} ms${around()}` };
  }
  const { step, isEnd, states } = result;
  const operation = judged[step] as RegisterOperation;
  const found = states.map((state) => valueText(writtenBy(judged[state]))).join(' or ');
  const what = isEnd ? 'a value has outlived its time' : `there can have been ${found} before`;
  return { kind: 'disorder', message: `${what}: ${describeRegisterOperation(operation)}${around()}` };
}

function writtenBy(operation: RegisterOperation | undefined): string | undefined {
  return operation?.kind === 'change' ? operation.value : undefined;
}

/** The steps of a search, in the order of the operations. */
function stepsOf(
  operations: readonly RegisterOperation[],
  { earlyMs = 0, lateMs = Infinity }: RegisterOptions,
): readonly Step[] {
  const writes = new Map<string, number>();
  for (const [index, operation] of operations.entries()) {
    if (operation.kind === 'read' || operation.outcome === 'unmet' || operation.value === undefined) continue;
    if (writes.has(operation.value)) throw new RangeError(`two changes carry the value "${operation.value}"`);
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
  return operations.map((operation): Step => {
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

/** Of two changes of which one was answered before the other was asked for, or that build on each other, the later has the higher number. */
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

/** What clients did until that moment, the last first. */
function talkOf(operations: readonly RegisterOperation[], atMs: number): string {
  const until = operations.filter(({ invokedMs }) => invokedMs <= atMs).slice(-MOST_TOLD);
  return until
    .reverse()
    .map((operation) => `\n  ${describeRegisterOperation(operation)}`)
    .join('');
}
