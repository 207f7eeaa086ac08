/** The content of one key or task, or '' if there is none. */
export type State = string;

/** Returns the state after a step, or `undefined` if the step is impossible in this state. */
export type Step = (state: State) => State | undefined;

export interface Call {
  readonly text: string;
  readonly startMs: number;
  readonly endMs: number;
  /** Happens exactly once between the start and the end. */
  readonly step: Step;
  /** The step may also be left out. */
  readonly isOptional?: boolean;
}

/** One way to explain the calls so far. */
interface Explanation {
  readonly state: State;
  /** The open calls that have taken their step, as one bit for each. */
  readonly taken: bigint;
}

/** The end of a call. */
interface Moment {
  readonly call: Call;
  /** The calls that may take their step now, each with its bit. */
  readonly open: ReadonlyMap<Call, bigint>;
  /** The explanations that have got this far: their `taken`, by state. */
  readonly tried: Map<State, bigint[]>;
}

/** A search that needs more steps fails, because only a wrong history makes it try every order. */
const MAX_STEPS = 200_000;

/** Returns the first call whose result fits no sequential order of the calls, and the states that it could have met. */
export function firstImpossible(calls: readonly Call[]): { call: Call; states: readonly State[] } | undefined {
  const moments = momentsOf(calls);
  const optional = calls.reduce((bits, call, index) => (call.isOptional ? bits | bitAt(index) : bits), 0n);
  let steps = 0;
  const explains = (index: number, first: Explanation): boolean => {
    const moment = moments[index];
    if (moment === undefined) return true;
    const bit = moment.open.get(moment.call) as bigint;
    const queue = [first];
    for (const each of queue) {
      if (++steps > MAX_STEPS || !isNew(moment, each, optional)) continue;
      const { state, taken } = each;
      if ((taken | optional) & bit && explains(index + 1, { state, taken: taken & ~bit })) return true;
      if (!(taken & bit)) queue.push(...successors(moment, each));
    }
    return false;
  };
  if (explains(0, { state: '', taken: 0n })) return undefined;
  const last = moments.findLast(({ tried }) => tried.size > 0) as Moment;
  return { call: last.call, states: [...last.tried.keys()] };
}

function bitAt(index: number): bigint {
  return 1n << BigInt(index);
}

function momentsOf(calls: readonly Call[]): readonly Moment[] {
  const left = new Map(calls.map((call, index) => [call, bitAt(index)]));
  const ending = calls.filter(({ endMs }) => Number.isFinite(endMs)).sort((a, b) => a.endMs - b.endMs);
  return ending.map((call) => {
    const open = new Map([...left].filter(([{ startMs }]) => startMs <= call.endMs));
    left.delete(call);
    return { call, open, tried: new Map() };
  });
}

/** Records an explanation. It isn't new if it only uses up more optional steps than an earlier one. */
function isNew({ tried }: Moment, { state, taken }: Explanation, optional: bigint): boolean {
  const known = tried.get(state) ?? [];
  if (known.some((other) => (other | (taken & optional)) === taken)) return false;
  known.push(taken);
  tried.set(state, known);
  return true;
}

function* successors({ open }: Moment, { state, taken }: Explanation): Generator<Explanation> {
  const used = new Set<Step>();
  // Of the calls that share a step, the one that ends first stands for all.
  for (const [{ step }, bit] of [...open].sort(([a], [b]) => a.endMs - b.endMs)) {
    if (taken & bit || used.has(step)) continue;
    used.add(step);
    const next = step(state);
    if (next !== undefined) yield { state: next, taken: taken | bit };
  }
}
