import type { History } from './history.js';
import type { Program } from './program.js';

export const MODELS = {
  values: 'programs see values in a sequential order',
  claims: 'programs see claims in a sequential order',
  counters: 'programs see counters in a sequential order',
  tasks: 'programs see tasks in a sequential order',
  sessions: 'programs see sessions in a sequential order',
} as const;

/** Longer than any run, so that nothing expires. */
export const TTL_S = 600;

export type Action = (program: Program) => Promise<unknown>;

/** A key or a queue, with the calls that programs make on it. */
export interface Subject {
  readonly invariant: string;
  readonly histories: readonly History[];
  readonly read: Action;
  readonly changes: readonly Action[];
}
