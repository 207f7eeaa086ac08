import { bytesOf, type CallOf, FULL, type JobOutcome, OVERLOADED, type QueueCall } from '../calls.js';
import type { Draft } from '../log/draft.js';
import type { Ledger } from '../log/ledger.js';
import { MAX_ROWS_BYTES } from '../log/log-room.js';
import type { Step } from '../log/log-writer.js';
import { ROW_BYTES } from '../log/segment-codec.js';
import { done, postpone, release, renew, requeue, retry, take } from './attempts.js';
import { pageOf, statsOf } from './listing.js';
import { add, cancel, clear, cursorOf, get, hasRoomForAll, readingIn, restore } from './producers.js';

/** What the id of a task that a take gets may usually take. */
const TAKEN_ID_BYTES = 64;
/** Once the takes of a list have got this many bytes, its further takes fail. Their workers then ask by themselves. */
const MAX_TAKEN_BYTES = 128 * 1024;

/** @param ledger this node's copy of the queue, if it has one */
export function stepOf(call: QueueCall, ledger: Ledger | undefined): Step {
  return {
    bytes: rowBytesOf(call),
    untilMs: 'untilMs' in call ? call.untilMs : undefined,
    isLikelyRead: isLikelyRead(call, ledger),
    run: (draft) => run(draft, call),
  };
}

/** Estimates what the call adds to a segment. */
export function rowBytesOf(call: QueueCall): number {
  switch (call.kind) {
    case 'list':
      return call.calls.reduce((sum, each) => sum + rowBytesOf(each), 0);
    case 'add':
      return (
        ROW_BYTES +
        Buffer.byteLength(call.id) +
        (call.id === call.requestId ? 0 : call.requestId.length) +
        bytesOf(call)
      );
    case 'take':
      return 2 * ROW_BYTES + TAKEN_ID_BYTES + call.leaseId.length;
    case 'clear':
      return MAX_ROWS_BYTES;
    case 'get':
    case 'stats':
    case 'tasks':
    case 'aside':
      return 0;
    default:
      return 2 * ROW_BYTES + ('id' in call ? Buffer.byteLength(call.id) : TAKEN_ID_BYTES) + bytesOf(call);
  }
}

function isLikelyRead(call: QueueCall, ledger: Ledger | undefined): boolean {
  if (call.kind === 'add' || call.kind === 'list') return false;
  if (ledger === undefined || rowBytesOf(call) === 0) return true;
  if (call.kind === 'take') return ledger.index.waiting === 0;
  return call.kind === 'release' && !ledger.index.leases.has(call.leaseId);
}

function run(draft: Draft, call: QueueCall): JobOutcome {
  switch (call.kind) {
    case 'list':
      return runList(draft, call);
    case 'add':
      return add(draft, call);
    case 'take':
      return take(draft, call);
    case 'renew':
      return renew(draft, call);
    case 'done':
      return done(draft, call);
    case 'retry':
      return retry(draft, call);
    case 'postpone':
      return postpone(draft, call);
    case 'release':
      return release(draft, call);
    case 'restore':
      return restore(draft, call);
    case 'requeue':
      return requeue(draft, call);
    case 'get':
      return get(draft, call);
    case 'cancel':
      return cancel(draft, call);
    case 'clear':
      return clear(draft, call.cursor);
    case 'stats':
      return { kind: 'stats', ...statsOf(draft) };
    case 'tasks':
      return { kind: 'tasks', ...pageOf(draft, call) };
    case 'aside': {
      const { tasks, cursor } = pageOf(draft, { state: 'aside', cursor: call.cursor });
      return { kind: 'aside', tasks, cursor: cursor && cursorOf(readingIn(cursor)) };
    }
  }
}

/** A list that is refused as a whole goes on to a voter that has room. */
function runList(draft: Draft, { calls, mayFitInPart }: CallOf<'list'>): JobOutcome {
  if (!(mayFitInPart || hasRoomForAll(draft, calls))) return FULL;
  let takenBytes = 0;
  const outcomes = calls.map((call) => {
    const isFull = takenBytes >= MAX_TAKEN_BYTES || draft.bytes > MAX_ROWS_BYTES;
    const outcome = call.kind === 'take' && isFull ? OVERLOADED : run(draft, call);
    takenBytes += bytesOf(outcome);
    return outcome;
  });
  return outcomes.every((outcome) => outcome === FULL) ? FULL : { kind: 'list', outcomes };
}
