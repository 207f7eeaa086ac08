import { type JobOutcome, OK } from '../calls.js';
import type { Draft } from './draft.js';
import { type Item, needs, type Segment, weightOf } from './ledger.js';
import { MAX_ROWS_BYTES } from './log-room.js';
import type { LogWriter } from './log-writer.js';
import type { QueueLog } from './queue-log.js';
import { AS_BEFORE, decodeSegment } from './segment-codec.js';

const MORE: JobOutcome = { kind: 'empty' };

/**
 * Copies the live rows of the oldest segments forward, one segment at a time, so that the nodes can drop the garbage
 * between them. Returns whether it has got through the log as it was at the start. Never rejects.
 */
export async function clean(writer: LogWriter, log: QueueLog): Promise<boolean> {
  const last = log.tip?.name ?? '';
  const run = (draft: Draft): JobOutcome => copyOldest(draft, log, last);
  let outcome = MORE;
  while (outcome === MORE) outcome = await writer.submitInSeries(log.queue, run);
  return outcome === OK;
}

function copyOldest(draft: Draft, log: QueueLog, last: string): JobOutcome {
  let bytes = 0;
  draft.commit('upkeep');
  for (const segment of log.segments()) {
    if (segment.name > last) break;
    for (const item of itemsIn(draft, log, segment)) {
      if (bytes > 0 && bytes + weightOf(item) > MAX_ROWS_BYTES) return MORE;
      bytes += weightOf(item);
      copy(draft, item);
    }
    if (segment.uses > 0) return afterKept(draft);
  }
  return OK;
}

/** A segment still has items. Either they are forgotten with this draft, or it has expired and they soon will be. */
function afterKept({ ledger, nowMs }: Draft): JobOutcome {
  return ledger.nextGoneMs <= nowMs ? MORE : OK;
}

function* itemsIn(draft: Draft, log: QueueLog, segment: Segment): Iterable<Item> {
  const bytes = segment.uses > 0 ? log.bytesOf(segment.name) : undefined;
  for (const { id } of (bytes && decodeSegment(bytes))?.rows ?? []) {
    const item = draft.get(id);
    if (item !== undefined && needs(item, segment)) yield item;
  }
}

function copy(draft: Draft, { id, changedMs, standing, data, message }: Item): void {
  const row = {
    id,
    changedMs,
    standing,
    data: data && (draft.read(data) ?? AS_BEFORE),
    message: message && draft.read(message),
  } as const;
  draft.write(row, 'upkeep');
}
