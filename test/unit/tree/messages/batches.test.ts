import fc from 'fast-check';
import { expect, it } from 'vitest';
import { Composer } from '../../../../src/gossip/peers/composer.js';
import { decodeBatch, encodeBatch, inBatches, MAX_BATCH_FRAME_BYTES } from '../../../../src/tree/messages/batches.js';
import { CborCodec } from '../../../../src/tree/messages/codecs.js';
import { SELF } from '../../../support/cluster-bench.js';
import { plain, signerOf } from '../../../support/frames.js';
import { forAll } from '../../../support/property.js';
import { putsFrame, stampedPut } from '../../../support/stamped-puts.js';

const frame = putsFrame([stampedPut('a', 0), stampedPut('é', 1, 300)]);

it('a batch is signed, and is rejected if it is cut short', () => {
  const codec = new CborCodec(signerOf('secret'));
  expect(plain(codec.decode(codec.encode(frame)))).toEqual(plain({ ok: true, frame }));
  expect(new CborCodec(signerOf('other')).decode(codec.encode(frame))).toEqual({ ok: false, fault: 'unsigned' });
  const payload = encodeBatch(frame);
  expect([...payload.keys()].filter((end) => decodeBatch(payload.subarray(0, end)))).toEqual([]);
});

forAll([fc.nat(), fc.nat(255)])('a changed byte never makes the decoder throw', (at, byte) => {
  const payload = encodeBatch(frame);
  payload[at % payload.length] = byte;
  expect([frame.type, undefined]).toContain(decodeBatch(payload)?.type);
});

it('an oversized batch is rejected', () => {
  expect(decodeBatch(encodeBatch(putsFrame([stampedPut('a', 0, MAX_BATCH_FRAME_BYTES)])))).toBeUndefined();
  expect(decodeBatch(encodeBatch(putsFrame(Array(257).fill(stampedPut('a', 0, 1)))))).toBeUndefined();
});

it.each(['k', '€'.repeat(341)])('batches with the longest names stay within the limit (%#)', (key) => {
  const name = 'x'.repeat(250);
  const writes = Array.from({ length: 500 }, (_, at) => ({
    ...stampedPut(name + at, at),
    from: 'a',
    key,
    enclave: name,
    cluster: name,
  }));
  const frames = inBatches(new Composer({ clusterMs: () => 1 }, SELF), writes);
  expect(frames.flatMap((frame) => decodeBatch(encodeBatch(frame)).message.puts)).toHaveLength(500);
});
