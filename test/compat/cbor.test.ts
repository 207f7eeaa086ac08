import { describe, expect, it } from 'vitest';
import { CborCodec } from '../../src/tree/messages/codecs.js';
import { decodePutsCbor, encodePutsCbor } from '../../src/wire/puts-cbor.js';
import {
  decodeReplicaAnswer,
  decodeReplicaRequest,
  encodeReplicaAnswer,
  encodeReplicaRequest,
} from '../../src/wire/replica-codec.js';
import { OPEN } from '../support/frames.js';
import { timeOf } from '../support/virtual-clock.js';

const NOW_MS = 1_800_000_000_000;

const clock = timeOf(NOW_MS);

function certain<T>(decoded: T | undefined): T {
  if (decoded === undefined) throw new Error('decoding failed');
  return decoded;
}

function requestAgain(bytes: Uint8Array): Uint8Array {
  const result = decodeReplicaRequest(bytes, clock);
  return encodeReplicaRequest(certain(result.ok ? result.request : undefined));
}

/**
 * The exact bytes that 0.10.0 writes and requires: CBOR heads in their shortest form, and timestamps as doubles
 * or 64-bit integers.
 */
const RECORDED: readonly (readonly [name: string, hex: string, again: (bytes: Uint8Array) => string | Uint8Array])[] = [
  [
    'values sent to a replica',
    'a8626f7064676976656466726f6d416167656e636c6176654764656661756c7467636c75737465724163626174fb427a' +
      '3185c50000006474696d65fb427a3185c500000067656e747269657381a5636b657944efbbbf6b64646174614200ff63' +
      '74746c1902586765787069726573fb427a3186577c00006776657273696f6e83fb427a3185c500000003456ec3b66465' +
      '676578706972656481a3636b657941786776657273696f6e83fb427a3185c500000003456ec3b6646567657870697265' +
      '64fb427a3185c5000000',
    requestAgain,
  ],
  [
    'a vote',
    'ad626f7064766f74656466726f6d416268696e7374616e636542316667656e636c6176654165626174fb427a3185c500' +
      '00006474696d65fb427a3185c5000000636572618300fb427a3185c5000000423166666e756d62657201646461746158' +
      '448103416b1b000001a3185c500003416100811b000001a3185c5000034161811b000001a3185c5000034161183c1b00' +
      '0001a3185d3a601b000001a3185d3a608141070100646d6f72654481810080687265636569707473450081814172656b' +
      '6565707381006673746f7265648100',
    requestAgain,
  ],
  [
    'the reply to a vote',
    'aa626f7064766f74656466726f6d416268696e7374616e6365423166626174fb427a3185c50000006474696d65fb427a' +
      '3185c500000065636f7665724577686f6c65657761697473820500646461746158438200811b000001a3185c50000341' +
      '61811b000001a3185c5000034161811b000001a3185c5000034161183c1b000001a3185d3a601b000001a3185d3a6081' +
      '4107800007646d6f7265468281008080806872656365697074734e1b000001a3185c50008281417280',
    (bytes) => encodeReplicaAnswer(certain(decodeReplicaAnswer(bytes, 'vote', clock))),
  ],
  [
    'a call on a queue',
    'a8626f70636a6f626466726f6d416268696e7374616e636542316667656e636c6176654165626174fb427a3185c50000' +
      '006474696d65fb427a3185c50000006463616c6ca4646b696e644361646465717565756541716464617461410767756e' +
      '74696c4d73fb427a3185c5000000667469636b6574a362746f4232666673657269616c02666f6c6465737401',
    requestAgain,
  ],
  [
    'writes',
    '864161416d1b000001a3185c500082417841798185416141654041614231668188001b000001a3185c5000031b000001' +
      'a3185c500000183c416b581e070707070707070707070707070707070707070707070707070707070707',
    (bytes) => certain(encodePutsCbor(certain(decodePutsCbor(bytes)))),
  ],
  [
    'a write to a child',
    'a26174637075746170588fa86474797065435055546466726f6d41616974696d657374616d701a6b49d2006a6d657373' +
      '6167655f69645818686c632e313830303030303030303030302e332e31662e61636b6579416b6464617461581e070707' +
      '0707070707070707070707070707070707070707070707070707076374746c183c6178a267656e636c61766541656261' +
      '74fb427a3185c5000000',
    (bytes) => {
      const result = new CborCodec(OPEN).decode(bytes);
      return result.ok && result.frame.type === 'put' ? new CborCodec(OPEN).encode(result.frame) : 'not a put frame';
    },
  ],
];

describe('CBOR from 0.10.0', () => {
  it.each(RECORDED)('round-trips byte for byte: %s', (_name, hex, again) => {
    expect(Buffer.from(again(Buffer.from(hex, 'hex'))).toString('hex')).toBe(hex);
  });
});
