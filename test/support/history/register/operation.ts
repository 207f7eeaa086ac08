/**
 * The condition of a change: the key is missing (`nothing`), exists (`anything`) or has a given value. `whatever`
 * always passes.
 */
export type Needs = 'nothing' | 'anything' | 'whatever' | { readonly value: string };

/** Stands for a value whose entity tag is known but can't be matched to a write. */
export const SOME_VALUE = 'some value';

interface RegisterCall {
  readonly key: string;
  /** The node that received the call. */
  readonly node: string;
  /** All times are in milliseconds on the history's single clock. */
  readonly invokedMs: number;
}

/** A quorum read that was answered. */
export interface RegisterRead extends RegisterCall {
  readonly kind: 'read';
  readonly completedMs: number;
  /** Undefined if the key was not found. */
  readonly found: string | undefined;
}

/**
 * A conditional write, a deletion or a plain write.
 *
 * - `done`: the change was applied.
 * - `unmet`: its condition failed. `found` is the stored value, or `SOME_VALUE` if that is unknown.
 * - `undone`: it was refused for another reason and must not take effect.
 * - `unknown`: it may have been applied or may still be, at most once.
 */
export interface RegisterChange extends RegisterCall {
  readonly kind: 'change';
  readonly completedMs: number | undefined;
  /** Unique among the changes to this key. Undefined for a deletion. */
  readonly value: string | undefined;
  /** The TTL. It starts at some point between the call and the answer. */
  readonly lifetimeMs: number;
  readonly needs: Needs;
  readonly outcome: 'done' | 'unmet' | 'undone' | 'unknown';
  readonly found?: string | undefined;
  /** The fencing number in the answer. */
  readonly fence?: number | undefined;
  /**
   * Marks an unconditional PUT. Its condition is `whatever`. Its outcome is `done` after a 201 and `unknown` after a
   * 202.
   */
  readonly isPlain?: true;
  /** Set if the plain write is known to have had only one version. A repeat by its client or its node gets another. */
  readonly isSingle?: boolean;
}

export type RegisterOperation = RegisterRead | RegisterChange;

/** Whether the condition `needs` passes if the stored value is `found`. */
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
  const seen = outcome === 'unmet' ? `: found ${valueText(found)}` : '';
  return `${what} over ${condition} ${during}, ${outcome}${seen}${fence === undefined ? '' : `, fence ${fence}`}`;
}

export function valueText(value: string | undefined): string {
  return value === undefined ? 'nothing' : `"${value}"`;
}
