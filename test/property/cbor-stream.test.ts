import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { cborFields, decodeCbor, encodeCbor, textFields } from '../../src/wire/cbor.js';
import { CborInput, CborOutput } from '../../src/wire/cbor-stream.js';
import { isJsonObject } from '../../src/wire/fields.js';
import { forAll } from '../support/property.js';

const names = fc.constantFrom('data', 'a', 'kind', 'n'.repeat(40));
const scalars = fc.oneof(
  fc.constantFrom(undefined, null, true, false, 2 ** 32 - 1, 2 ** 32, -(2 ** 31) - 1, -(2 ** 32), -(2 ** 32) - 1),
  fc.integer({ min: -70_000, max: 70_000 }),
  fc.double(),
  fc.string(),
  fc.string({ unit: 'binary' }),
  fc.uint8Array(),
);
/** These fill an output's first buffer, or don't fit it. */
const large = fc
  .integer({ min: 65_480, max: 65_540 })
  .chain((size) => fc.constantFrom('x'.repeat(size), Buffer.alloc(size, 7)));

function mapsOf(leaves: fc.Arbitrary<unknown>) {
  return fc.letrec((tie) => ({
    value: fc.oneof({ maxDepth: 4 }, leaves, fc.array(tie('value'), { maxLength: 4 }), tie('map')),
    map: fc.dictionary(names, tie('value')),
  })).map;
}

/** Replaces bytes with hex, so that a `Buffer` equals a `Uint8Array`. */
function comparable(value: unknown): unknown {
  if (value instanceof Uint8Array) return { hex: Buffer.from(value).toString('hex') };
  if (Array.isArray(value)) return value.map(comparable);
  if (!isJsonObject(value)) return value;
  return Object.entries(value).map(([name, each]) => [name, comparable(each)]);
}

describe('plain values, compared with the CBOR library', () => {
  forAll([mapsOf(fc.oneof(scalars, scalars, large))])('are written as the same bytes', (map) => {
    const out = new CborOutput();
    out.map(map);
    expect(Buffer.compare(out.take(), encodeCbor(cborFields(map)))).toBe(0);
  });

  forAll([mapsOf(scalars), fc.nat(), fc.option(fc.nat(255), { freq: 2 }), fc.nat(60)], { numRuns: 300 })(
    'are read or rejected alike, also if a byte changes',
    (map, at, byte, maxValues) => {
      const bytes = encodeCbor(cborFields(map));
      if (byte !== null) bytes[at % bytes.length] = byte;
      const input = new CborInput(bytes, maxValues);
      const read = input.value({ bytes: new Set(['data']), kind: '' });
      const expected = decodeCbor(bytes, { maxBytes: bytes.length, maxValues });
      expect(input.isWhole).toBe(expected !== undefined);
      if (input.isWhole && bytes[0] >> 5 === 5)
        expect(comparable(read)).toEqual(comparable(textFields(expected, ['data'])));
    },
  );
});
