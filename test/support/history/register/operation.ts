/** What has to be there for a change to pass; `whatever`: it always passes. A value stands for the one write that carries it. */
export type Needs = 'nothing' | 'anything' | 'whatever' | { readonly value: string };

/** A value that nobody can tell from others: its tag is known, and not whose it is. */
export const SOME_VALUE = 'some value';

interface Call {
  readonly key: string;
  /** Where it was made. */
  readonly node: string;
  /** All times are milliseconds of the one clock of the history. */
  readonly invokedMs: number;
}

/** A read on quorum that was answered. */
export interface RegisterRead extends Call {
  readonly kind: 'read';
  readonly completedMs: number;
  /** `undefined`: there was nothing. */
  readonly found: string | undefined;
}

/**
 * A conditional write, a deletion or a plain write.
 *
 * - `done`: it happened.
 * - `unmet`: its condition did not hold, and `found` was there; `SOME_VALUE`: whichever value.
 * - `undone`: it was refused for another reason, and must not have happened.
 * - `unknown`: it may have happened, or may yet happen, once.
 */
export interface RegisterChange extends Call {
  readonly kind: 'change';
  readonly completedMs: number | undefined;
  /** Unique among the changes of the key; `undefined`: a deletion. */
  readonly value: string | undefined;
  /** How long the value lives; counts from no earlier than the call, and no later than the answer. */
  readonly lifetimeMs: number;
  readonly needs: Needs;
  readonly outcome: 'done' | 'unmet' | 'undone' | 'unknown';
  readonly found?: string | undefined;
  /** The fencing number that it was answered with. */
  readonly fence?: number | undefined;
  /** A PUT without a condition. It needs `whatever`; 201 is `done` and 202 is `unknown`. */
  readonly isPlain?: true;
}

export type RegisterOperation = RegisterRead | RegisterChange;

/** Whether a change that needs this passes where `found` is there. */
export function isMet(needs: Needs, found: string | undefined): boolean {
  if (needs === 'whatever') return true;
  if (needs === 'nothing') return found === undefined;
  return needs === 'anything' ? found !== undefined : found === needs.value;
}

export function describeRegisterOperation(operation: RegisterOperation): string {
  const { node, invokedMs, completedMs } = operation;
  const during = `at ${node}, ${invokedMs.toFixed(0)} to ${completedMs?.toFixed(0) ?? '?'} ms`;
  if (operation.kind === 'read') return `read of ${valueText(operation.found)} ${during}`;
  const { value, needs, outcome, found, fence } = operation;
  if (operation.isPlain) return `plain write of ${valueText(value)} ${during}, ${outcome}`;
  const what = value === undefined ? 'deletion' : `write of ${valueText(value)}`;
  const condition = typeof needs === 'string' ? needs : valueText(needs.value);
  const seen = outcome === 'unmet' ? `: ${valueText(found)} was there` : '';
  return `${what} over ${condition} ${during}, ${outcome}${seen}${fence === undefined ? '' : `, fence ${fence}`}`;
}

export function valueText(value: string | undefined): string {
  return value === undefined ? 'nothing' : `"${value}"`;
}
