import { describe, expect, test } from 'vitest';
import { MAX_ID_BYTES, MAX_INSTANCE_BYTES } from '../../../../src/basics/limits.js';
import type { ClaimsRecord } from '../../../../src/consensus/memory/claims-record.js';
import { claimsFileText, MAX_CLAIMS_BYTES, readClaimsFile } from '../../../../src/host/data-dir/claims-file.js';
import { MAX_VOTERS } from '../../../../src/wire/voter-list.js';
import { ERA, listOf } from '../../../support/voter-bench.js';

const THEN = { wallMs: 1_800_000_000_000, upMs: 50_000 };
const LATER = { wallMs: THEN.wallMs + 10_000, upMs: THEN.upMs + 10_000 };
const VOTERS = [{ id: 'a', address: 'a.test:8080' }];
const LIST = listOf('self a b');
const BALLOT = { ms: THEN.wallMs, logical: 2, origin: 'a1' };
const PROMISE = { after: { era: ERA, number: 1 }, ballot: BALLOT };
const ACCEPTED = { ballot: { ...BALLOT, logical: 1 }, next: listOf('self a', { number: 2, former: LIST.voters }) };
const RECORD: ClaimsRecord = {
  leftMs: 30_000,
  voters: VOTERS,
  clusterMs: THEN.wallMs + 31_000,
  list: LIST,
  instances: ['bbbb', 'aaaa'],
  promised: { ...PROMISE, accepted: ACCEPTED },
};
const JSON_OF_RECORD = JSON.parse(claimsFileText(RECORD, THEN));

const readWith = (fields: object) => readClaimsFile(JSON.stringify({ ...JSON_OF_RECORD, ...fields }), THEN);

test.each<[string, ClaimsRecord]>([
  ['an accepted proposal', RECORD],
  ['only a promise', { ...RECORD, promised: PROMISE }],
  ['no promise', { ...RECORD, promised: undefined }],
  ['no list', { leftMs: 30_000, voters: [] }],
])('a record with %s round-trips, minus the time that has passed', (_, record) => {
  expect(readClaimsFile(claimsFileText(record, THEN), LATER)).toEqual({ ...record, leftMs: 20_000 });
});

test('the largest record fits in the file', () => {
  const voters = Array.from({ length: MAX_VOTERS }, (_, at) => ({
    id: `${at}`.padEnd(MAX_ID_BYTES, '"'),
    instance: `${at}`.padEnd(MAX_INSTANCE_BYTES, 'f'),
    incarnation: Number.MAX_SAFE_INTEGER,
    address: `${'h'.repeat(253)}:65535`,
  }));
  const list = { ...LIST, voters, former: voters };
  const promised = { ...PROMISE, accepted: { ballot: BALLOT, next: list } };
  const record = { ...RECORD, voters: voters.map(({ id, address }) => ({ id, address })), list, promised };
  const text = claimsFileText(record, THEN);
  expect(Buffer.byteLength(text)).toBeLessThan(MAX_CLAIMS_BYTES);
  expect(readClaimsFile(text, THEN)).toEqual(record);
});

describe('earlier releases', () => {
  const EARLIER = { format: 1, at: THEN.wallMs, until: THEN.wallMs + 30_000, voters: VOTERS };

  test.each([
    ['with the uptime', { ...EARLIER, up: THEN.upMs }],
    ['without the uptime', EARLIER],
  ])('wrote files %s, which still open', (_, json) => {
    expect(readClaimsFile(`${JSON.stringify(json)}\n`, LATER)).toEqual({ leftMs: 20_000, voters: VOTERS });
  });

  test('wrote the instances as `learners`, which still count', () => {
    expect(readWith({ instances: undefined, learners: RECORD.instances })).toEqual(RECORD);
  });

  test('wrote fields that 0.10.0 still requires', () => {
    expect(JSON_OF_RECORD).toMatchObject({ ...EARLIER, up: THEN.upMs });
  });
});

describe('a damaged file', () => {
  test.each(['', '[]', 'null', claimsFileText(RECORD, THEN).slice(0, 100)])('is rejected: %j', (text) => {
    expect(readClaimsFile(text, THEN)).toBeUndefined();
  });

  test.each([{ format: 2 }, { at: 'now' }, { until: -1 }, { voters: {} }, { voters: [{ id: 'a' }] }])(
    'is rejected if it has %j',
    (fields) => {
      expect(readWith(fields)).toBeUndefined();
    },
  );

  test.each([
    [{ time: 'now' }, 'clusterMs'],
    [{ instances: [7] }, 'instances'],
  ])('with %j keeps everything but its %s', (fields, lost) => {
    expect(readWith(fields)).toEqual({ ...RECORD, [lost]: undefined });
  });

  test('with a damaged list still says how long to wait, and for whom', () => {
    expect(readWith({ list: [1, 2] })).toMatchObject({ leftMs: 30_000, voters: VOTERS, list: undefined });
  });

  test.each([{ era: [] }, { number: -1 }, { ballot: 'x' }, { accepted: undefined }, { next: [] }])(
    'does not claim to remember a promise that has %o',
    (fields) => {
      const record = readWith({ promised: { ...JSON_OF_RECORD.promised, ...fields } });
      expect(record).toEqual({ ...RECORD, promised: undefined, instances: undefined });
    },
  );
});
