import { task } from './scripted-operations.js';

/** The task that a move from `b` to `c` is. */
export function moveTask(id, parts = {}) {
  return task(id, { kind: 'move', target: 'b', by: 'c', ...parts });
}

/** Says what a test tells it to say, and notes what was asked for. */
export class ScriptedMoves {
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
