import type { Composer } from '../../gossip/peers/composer.js';
import { MAX_BATCH_BYTES, sizeOf } from '../../replication/outgoing-write.js';
import type { PutMessage } from '../../wire/message.js';
import { decodePutsCbor, encodePutsCbor, fitsPutsCbor } from '../../wire/puts-cbor.js';
import { MAX_BATCH_WRITES, type PutFrame, type PutsFrame } from '../frame.js';

/** A longer batch is malformed. Senders stay far below this, even with the longest names and keys. */
export const MAX_BATCH_FRAME_BYTES: number = 256 * 1024;

/**
 * Packs writes into frames, in order. A write gets its own `put` frame if it is large, or comes from an upstream node.
 */
export function inBatches(composer: Composer, writes: readonly PutMessage[]): readonly (PutFrame | PutsFrame)[] {
  const frames: (PutFrame | PutsFrame)[] = [];
  let batch: PutMessage[] = [];
  let roomBytes = 0;
  for (const message of writes) {
    const bytes = sizeOf(message);
    if (bytes > MAX_BATCH_BYTES || !fitsPutsCbor(message)) {
      frames.push({ type: 'put', message });
      roomBytes = 0;
      continue;
    }
    if (bytes > roomBytes) {
      batch = [];
      roomBytes = MAX_BATCH_BYTES;
      frames.push({ type: 'puts', message: composer.puts(batch) });
    }
    batch.push(message);
    roomBytes -= bytes;
  }
  return frames;
}

export function encodeBatch({ message }: PutsFrame): Uint8Array {
  const payload = encodePutsCbor(message);
  if (payload === undefined) throw new TypeError("a batch can't carry the write of an upstream node");
  return payload;
}

/** Returns `undefined` if the payload is malformed. Never throws. */
export function decodeBatch(payload: Uint8Array): PutsFrame | undefined {
  if (payload.byteLength > MAX_BATCH_FRAME_BYTES) return undefined;
  const message = decodePutsCbor(payload);
  return message && message.puts.length <= MAX_BATCH_WRITES ? { type: 'puts', message } : undefined;
}
