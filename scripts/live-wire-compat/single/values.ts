import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../../lib/node-process.js';
import { Deviations, deviation, expect, expectEqual, expectOneOf, group, passed, show, skipped } from '../check.js';
import { SOPHOLETH, SOPHOLETH_MAX_VALUE_BYTES } from '../wire/dialect.js';
import { isObject, parseObject } from '../wire/message.js';
import { dataPath, type Subject } from './subject.js';

const MAX_VALUE_BYTES = 10 * 1024 * 1024;

export const valuesGroup = group<Subject>('Values', {
  'values.put: PUT returns 201 `OK` or 202 `Accepted (quorum pending)` (Client API: PUT)': async (subject) => {
    const answer = await subject.put(subject.key('put'), 'x');
    expectOneOf(answer.status, [201, 202], 'status');
    expectEqual(answer.text.trim(), answer.status === 201 ? 'OK' : 'Accepted (quorum pending)', 'body');
    expect(String(answer.headers['content-type']).startsWith('text/plain'), show(answer.headers['content-type']));
    return passed(String(answer.status));
  },
  'values.get: GET returns the bytes as octet-stream, with Content-Length, X-Created-At, X-Original-TTL and X-Remaining-TTL (Client API: GET)':
    async (subject) => {
      const ttl = await subject.clampedTtl(600);
      const before = Date.now();
      await subject.store(subject.key('get'), 'héllo <wörld> & "quotes"', { 'X-TTL': String(ttl) });
      const answer = await subject.read(subject.key('get'));
      expectEqual(answer.status, 200, 'status');
      expectEqual(answer.text, 'héllo <wörld> & "quotes"', 'body');
      expectEqual(answer.headers['content-type'], 'application/octet-stream', 'Content-Type');
      expectEqual(answer.headers['content-length'], String(answer.body.length), 'Content-Length');
      expectEqual(answer.headers['x-original-ttl'], String(ttl), 'X-Original-TTL');
      const createdAt = String(answer.headers['x-created-at']);
      expect(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/.test(createdAt), `X-Created-At: ${show(createdAt)}`);
      const skewMs = Math.abs(Date.parse(createdAt) - before);
      expect(skewMs < 300_000, `X-Created-At differs from this machine's clock by ${Math.round(skewMs / 1000)} s`);
    },
  'values.remaining-ttl: X-Remaining-TTL counts down in whole seconds, rounded down (Client API: GET)': async (
    subject,
  ) => {
    const { max } = await subject.ttlBounds();
    const key = subject.key('remaining');
    const before = performance.now();
    await subject.store(key, 'x', { 'X-TTL': String(max) });
    const stored = performance.now();
    await delay(1100);
    const asked = performance.now();
    const answer = await subject.read(key);
    const left = Number(answer.headers['x-remaining-ttl']);
    const most = Math.floor(max - (asked - stored) / 1000);
    const least = Math.floor(max - (performance.now() - before) / 1000) - 1;
    expect(
      left <= most && left >= least,
      `remaining TTL 1.1 s after a write with TTL ${max} s: expected ${least} to ${most}, got ${left}`,
    );
  },
  'values.head: HEAD returns the same headers as GET and no body (Client API: HEAD)': async (subject) => {
    const key = subject.key('head');
    await subject.store(key, 'four');
    const got = await subject.read(key);
    const answer = await subject.request({ method: 'HEAD', path: dataPath(key) });
    expectEqual(answer.status, 200, 'status');
    expectEqual(answer.body.length, 0, 'body length');
    for (const name of ['content-length', 'content-type', 'x-created-at', 'x-original-ttl'] as const) {
      expectEqual(answer.headers[name], String(got.headers[name]), name);
    }
    expect(answer.headers['x-remaining-ttl'] !== undefined, 'X-Remaining-TTL is missing');
  },
  'values.missing: GET and HEAD return 404 with an empty body for an unknown key (Client API: GET)': async (
    subject,
  ) => {
    const path = dataPath(subject.key('never-written'));
    for (const method of ['GET', 'HEAD']) {
      const answer = await subject.request({ method, path });
      expectEqual(answer.status, 404, method);
      expectEqual(answer.body.length, 0, `body length of ${method}`);
    }
  },
  'values.binary: All 256 byte values are returned unchanged (Client API: PUT)': async (subject) => {
    const bytes = Buffer.from(Array.from({ length: 1024 }, (_, index) => index % 256));
    await subject.store(subject.key('binary'), bytes);
    const answer = await subject.read(subject.key('binary'));
    expect(answer.body.equals(bytes), `the value came back changed (${answer.body.length} bytes)`);
  },
  'values.empty: An empty value is stored and returns 200 with Content-Length 0 (Client API: PUT)': async (subject) => {
    await subject.store(subject.key('empty'), '');
    const answer = await subject.read(subject.key('empty'));
    expectEqual(answer.status, 200, 'status');
    expectEqual(answer.headers['content-length'], '0', 'Content-Length');
    expectEqual(answer.body.length, 0, 'body length');
  },
  'values.overwrite: The second of two writes to the same node wins (Client API: PUT)': async (subject) => {
    const key = subject.key('overwrite');
    await subject.store(key, 'first');
    await subject.store(key, 'second');
    expectEqual((await subject.read(key)).text, 'second', 'value');
  },
  'values.largest: A value of exactly 10 MiB, or 7,848,480 bytes on Sopholeth, is accepted and can be read back (Client API: PUT)':
    async (subject) => {
      const size = subject.ownDialect === SOPHOLETH ? SOPHOLETH_MAX_VALUE_BYTES : MAX_VALUE_BYTES;
      const bytes = Buffer.alloc(size, 'repram');
      const { min } = await subject.ttlBounds();
      const answer = await subject.put(subject.key('largest'), bytes, { 'X-TTL': String(min) });
      if (answer.status === 413 && subject.ownDialect === SOPHOLETH) return skipped('NODE_MAX_VALUE_BYTES is lower');
      if (answer.status === 507) return skipped('the node is out of space (507)');
      expectOneOf(answer.status, [201, 202], 'status');
      const got = await subject.read(subject.key('largest'));
      if (got.status === 404) return skipped('expired before it could be read');
      expect(got.body.equals(bytes), `the value came back changed (${got.body.length} bytes)`);
      return passed(`${answer.status} in ${Math.round(answer.elapsedMs)} ms`);
    },
  'values.too-large: A value larger than 10 MiB is rejected with 413 (Client API: PUT)': async (subject) => {
    const path = dataPath(subject.key('too-large'));
    const body = Buffer.alloc(MAX_VALUE_BYTES + 1, 'x');
    const answer = await subject.request({ method: 'PUT', path, body, holdBodyMs: 5000, timeoutMs: 30_000 });
    expectEqual(answer.status, 413, 'status');
    expectEqual((await subject.get(path)).status, 404, 'GET afterwards');
  },
});

/** The expiry check is skipped if the node's minimum TTL is longer than this. */
const MAX_EXPIRY_WAIT_S = 5;

export const ttlGroup = group<Subject>('Time to live', {
  'ttl.clamp: A TTL below the minimum or above the maximum is clamped, not rejected (Client API: PUT)': async (
    subject,
  ) => {
    const bounds = await subject.ttlBounds();
    expect(bounds.min >= 1, `X-TTL 1 became ${bounds.min}`);
    expect(bounds.max < 99_999_999, `X-TTL 99999999 became ${bounds.max}, so the node has no maximum TTL`);
    expect(bounds.min <= bounds.max, `minimum ${bounds.min} above maximum ${bounds.max}`);
    return passed(`${bounds.min} to ${bounds.max} s`, { minTtlSeconds: bounds.min, maxTtlSeconds: bounds.max });
  },
  "ttl.default: The default TTL is 3600 s, or 1800 s on Sopholeth, clamped to the node's limits (Client API: PUT)":
    async (subject) => {
      const expected = await subject.clampedTtl(subject.ownDialect.defaultTtlSeconds);
      await subject.store(subject.key('ttl-default'), 'x');
      expectEqual(await subject.originalTtl(subject.key('ttl-default')), expected, 'X-Original-TTL');
    },
  'ttl.header: X-TTL sets the TTL (Client API: PUT)': async (subject) => {
    const ttl = await subject.clampedTtl(4321);
    await subject.store(subject.key('ttl-header'), 'x', { 'X-TTL': String(ttl) });
    expectEqual(await subject.originalTtl(subject.key('ttl-header')), ttl, 'X-Original-TTL');
  },
  'ttl.query-first: ?ttl= sets the TTL and takes precedence over X-TTL (Client API: PUT)': async (subject) => {
    const byQuery = await subject.clampedTtl(700);
    const byHeader = await subject.clampedTtl(900);
    const { min, max } = await subject.ttlBounds();
    if (byQuery === byHeader)
      return skipped(`the TTL range of ${min} to ${max} s clamps both test values to the same TTL`);
    await subject.store(subject.key('ttl-query'), 'x', {}, `?ttl=${byQuery}`);
    expectEqual(await subject.originalTtl(subject.key('ttl-query')), byQuery, '?ttl= alone');
    await subject.store(subject.key('ttl-both'), 'x', { 'X-TTL': String(byHeader) }, `?ttl=${byQuery}`);
    expectEqual(await subject.originalTtl(subject.key('ttl-both')), byQuery, '?ttl= with X-TTL');
    return passed();
  },
  'ttl.garbage: A TTL that is not a positive integer is rounded up, gets the default or is rejected with 400 (Client API: PUT)':
    async (subject) => {
      const expected = await subject.clampedTtl(subject.ownDialect.defaultTtlSeconds);
      const found = new Deviations();
      const rounded = new Map([['1.5', await subject.clampedTtl(2)]]);
      const probes = ['abc', '-5', '0', '1.5', '1e3', '0x10', '٣'];
      for (const [index, text] of probes.entries()) {
        const key = subject.key(`ttl-garbage-${index}`);
        const { status } = await subject.put(key, 'x', {}, `?ttl=${encodeURIComponent(text)}`);
        if (status === 400) continue;
        expect(status === 201 || status === 202, `?ttl=${text}: ${status}`);
        const ttl = await subject.originalTtl(key);
        if (text === 'abc' || text === '-5') expectEqual(ttl, expected, `?ttl=${text}`);
        found.unless(ttl === rounded.get(text) || ttl === expected, `?ttl=${text} became ${ttl}`);
      }
      return found.verdict(subject.strict);
    },
  'ttl.garbage-query-with-header [info]: An invalid ?ttl= is rejected even with a valid X-TTL (Client API: PUT)':
    async (subject) => {
      const ttl = await subject.clampedTtl(900);
      const { status } = await subject.put(subject.key('ttl-mixed'), 'x', { 'X-TTL': String(ttl) }, '?ttl=abc');
      if (status === 400) return passed();
      const became = await subject.originalTtl(subject.key('ttl-mixed'));
      return deviation(subject.strict, became === ttl ? 'X-TTL is used' : `${became} s`, { seconds: became });
    },
  'ttl.expiry: An expired value disappears from GET and from key listings (Client API: GET)': async (subject) => {
    const { min } = await subject.ttlBounds();
    if (min > MAX_EXPIRY_WAIT_S) return skipped(`the minimum TTL is ${min} s; start the node with REPRAM_MIN_TTL=1`);
    const key = subject.key('expiry');
    const storedMs = performance.now();
    await subject.store(key, 'x', { 'X-TTL': String(min) });
    await eventually(async () => (await subject.read(key)).status === 404, '404', min * 1000 + 2000);
    const livedMs = performance.now() - storedMs;
    expect(livedMs >= min * 1000 - 50, `expired after ${Math.round(livedMs)} ms despite a TTL of ${min} s`);
    const { keys } = await subject.json(`/v1/keys?prefix=${encodeURIComponent(key)}`);
    const isListed = Array.isArray(keys) && keys.length > 0;
    if (isListed)
      return deviation(subject.strict, 'known defect: expired keys stay listed until the next sweep, for up to 30 s');
    return passed(`after ${Math.round(livedMs)} ms`);
  },
});

const ODD_NAMES = [
  'one two',
  'per%cent',
  '100%25',
  'plus+plus',
  'quest?ion',
  'ha#sh',
  'ümlaut-日本-🙂',
  'a&b=c',
  '"quoted"',
];

export const keysGroup = group<Subject>('Keys and listings', {
  'keys.odd-names: Keys with spaces, percent signs and UTF-8 are stored and listed under their decoded name (Client API: PUT)':
    async (subject) => {
      for (const name of ODD_NAMES) {
        const key = subject.key(`odd-${name}`);
        await subject.store(key, name);
        const answer = await subject.read(key);
        expectEqual(answer.status, 200, `GET ${show(key)}`);
        expectEqual(answer.text, name, show(key));
      }
      const { keys } = await subject.json(`/v1/keys?prefix=${encodeURIComponent(subject.key('odd-'))}`);
      const listed = Array.isArray(keys) ? keys : [];
      for (const name of ODD_NAMES) expect(listed.includes(subject.key(`odd-${name}`)), `${show(name)} not listed`);
    },
  'keys.slash: A key may contain slashes, either literal or escaped (Client API: key with /)': async (subject) => {
    const found = new Deviations();
    const escaped = subject.key('slash/escaped');
    const plain = subject.key('slash/plain');
    const byEscape = await subject.put(escaped, 'escaped');
    const byPath = await subject.request({ method: 'PUT', path: `/v1/data/${plain}`, body: 'plain' });
    found.unless(byEscape.status < 300, `escaped slash: PUT returned ${byEscape.status}`);
    found.unless(byPath.status < 300, `literal slash: PUT returned ${byPath.status}, like the Go node`);
    if (byEscape.status < 300) expectEqual((await subject.read(escaped)).text, 'escaped', '%2F');
    if (byPath.status < 300) expectEqual((await subject.get(`/v1/data/${plain}`)).text, 'plain', 'plain');
    return found.verdict(subject.strict);
  },
  'keys.dots: Dot segments in a key are preserved (Client API: key with /)': async (subject) => {
    const key = subject.key('dots/../up');
    const put = await subject.request({ method: 'PUT', path: `/v1/data/${key}`, body: 'dots' });
    if (put.status >= 300) return deviation(subject.strict, `PUT ${put.status}`);
    const { keys } = await subject.json(`/v1/keys?prefix=${encodeURIComponent(subject.key('dots'))}`);
    if (!Array.isArray(keys) || !keys.includes(key)) return deviation(subject.strict, `listed as ${show(keys)}`);
    return passed();
  },
  'listing.shape: /v1/keys lists the stored keys and can filter by prefix (Client API: /v1/keys)': async (subject) => {
    for (const name of ['list-b', 'list-a', 'list-c', 'other-a']) await subject.store(subject.key(name), 'x');
    const page = await subject.json(`/v1/keys?prefix=${subject.key('list-')}`);
    const expected = ['list-a', 'list-b', 'list-c'].map((name) => subject.key(name));
    expectEqual(JSON.stringify(page['keys']), JSON.stringify(expected), 'keys');
    expectEqual(typeof page['next_cursor'], 'undefined', 'type of next_cursor without a limit');
    const all = await subject.json('/v1/keys');
    expect(
      Array.isArray(all['keys']) && all['keys'].includes(subject.key('other-a')),
      'a key is missing from the unfiltered listing',
    );
    const none = await subject.json(`/v1/keys?prefix=${subject.key('nothing-has-this')}`);
    if (none['keys'] === null) return deviation(subject.strict, 'known defect: an empty listing is null');
    expectEqual(JSON.stringify(none['keys']), '[]', 'keys of an empty listing');
    return passed();
  },
  'listing.pages: Paging with limit and cursor returns every key once and in order, and the last page has no cursor (Client API: /v1/keys)':
    async (subject) => {
      const expected = ['page-1', 'page-2', 'page-3', 'page-4', 'page-5'].map((name) => subject.key(name));
      for (const key of [...expected].reverse()) await subject.store(key, 'x');
      const seen: string[] = [];
      const base = `/v1/keys?prefix=${subject.key('page-')}&limit=2`;
      let cursor: unknown;
      for (let page = 0; page < 5; page += 1) {
        const path: string = typeof cursor === 'string' ? `${base}&cursor=${encodeURIComponent(cursor)}` : base;
        const fields = await subject.json(path);
        const keys = Array.isArray(fields['keys']) ? fields['keys'].map(String) : [];
        expect(keys.length <= 2, `a page has ${keys.length} keys despite limit=2`);
        seen.push(...keys);
        cursor = fields['next_cursor'];
        if (cursor === undefined || cursor === '') break;
        expectEqual(cursor, keys.at(-1), 'next_cursor');
      }
      expectEqual(JSON.stringify(seen), JSON.stringify(expected), 'keys of all pages');
      expect(cursor === undefined || cursor === '', 'the last page has a cursor');
    },
  'listing.exact-page [info]: An exactly full last page has no cursor (Client API: /v1/keys)': async (subject) => {
    for (const name of ['exact-1', 'exact-2']) await subject.store(subject.key(name), 'x');
    const page = await subject.json(`/v1/keys?prefix=${subject.key('exact-')}&limit=2`);
    return page['next_cursor'] === undefined ? passed() : deviation(subject.strict, 'it has a cursor');
  },
  'listing.cursor-between: A cursor that is not an existing key continues with the next key in order (Client API: /v1/keys)':
    async (subject) => {
      for (const name of ['between-a', 'between-c']) await subject.store(subject.key(name), 'x');
      const cursor = subject.key('between-b');
      const page = await subject.json(`/v1/keys?prefix=${subject.key('between-')}&limit=10&cursor=${cursor}`);
      expectEqual(JSON.stringify(page['keys']), JSON.stringify([subject.key('between-c')]), 'keys');
    },
  'listing.limit-garbage: A limit that is not a positive integer is rejected or ignored (Client API: /v1/keys)': async (
    subject,
  ) => {
    for (const name of ['lim-1', 'lim-2', 'lim-3']) await subject.store(subject.key(name), 'x');
    const found = new Deviations();
    for (const limit of ['abc', '0', '-1', '', '1.5', '2x']) {
      const { status, text } = await subject.get(`/v1/keys?prefix=${subject.key('lim-')}&limit=${limit}`);
      const keys = parseObject(text)?.['keys'];
      const isWhole = Array.isArray(keys) && keys.length === 3;
      found.unless(status === 400 || isWhole, `limit=${limit} returned ${status} without all keys`);
    }
    return found.verdict(subject.strict);
  },
  'listing.bytewise: Keys are sorted by UTF-8 bytes, not by UTF-16 code units or locale (Client API: /v1/keys)': async (
    subject,
  ) => {
    const names = ['B', 'a', 'z', 'ä', '\uff61', '\u{10000}'];
    for (const name of names) await subject.store(subject.key(`sort-${name}`), 'x');
    const fields: unknown = await subject.json(`/v1/keys?prefix=${subject.key('sort-')}`);
    const keys = isObject(fields) && Array.isArray(fields['keys']) ? fields['keys'].map(String) : [];
    const basic = keys.filter((key) => /-[Baz]$/.test(key)).map((key) => key.at(-1));
    expectEqual(basic.join(''), 'Baz', 'order of B, a, z');
    const expected = names.map((name) => subject.key(`sort-${name}`));
    if (JSON.stringify(keys) === JSON.stringify(expected)) return passed();
    return deviation(subject.strict, `listed as ${show(keys.map((key) => key.slice(subject.key('sort-').length)))}`);
  },
});
