import { operation } from './scripted-operations.js';

/** Builds the operation for a migration from `b` to `c`. */
export function moveOperation(id, parts = {}) {
  return operation(id, { kind: 'move', target: 'b', by: 'c', ...parts });
}

/** A fake that returns the answers set by the test, and records requests. */
export class ScriptedMigrations {
  known = [];
  answer = { kind: 'unknown', reason: 'no node x is known here' };
  cancelled = 'cancelled';
  asked = [];

  all() {
    return this.known;
  }

  get(id) {
    return this.known.find((known) => known.id === id);
  }

  async begin(wish, { dryRun }) {
    this.asked.push({ ...wish, dryRun });
    return this.answer;
  }

  async cancel(id) {
    this.asked.push(id);
    return this.get(id) === undefined ? 'unknown' : this.cancelled;
  }
}
