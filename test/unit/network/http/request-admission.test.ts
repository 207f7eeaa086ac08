import type { IncomingMessage } from 'node:http';
import { beforeEach, describe, expect, test } from 'vitest';
import { trustedProxiesOf } from '../../../../src/network/http/forwarding.js';
import {
  clientAddress,
  MAX_TRACKED_ADDRESSES,
  RateLimiter,
  RequestAdmission,
} from '../../../../src/network/http/request-admission.js';
import type { TokenLimit } from '../../../../src/ports/timers.js';
import { ReadableMetrics } from '../../../support/ports.js';
import { MIB, retainedBytes } from '../../../support/retained.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { fakeRequest } from './exchange.js';

const DIRECT = trustedProxiesOf({ trustProxy: false });
const PROXIED = trustedProxiesOf({ trustProxy: true });

test.each([
  ['IPv4', '192.0.2.7', '192.0.2.7'],
  ['IPv4 on a dual-stack socket', '::ffff:192.0.2.7', '192.0.2.7'],
  ['IPv6', '2001:db8:1:2:3:4:5:6', '2001:db8:1:2::/64'],
  ['IPv6 with :: in the middle', '2001:db8::6', '2001:db8:0:0::/64'],
  ['IPv6 with a leading ::', '::2', '0:0:0:0::/64'],
  ['IPv6 loopback', '::1', '::1'],
  ['IPv6 with a trailing ::', 'fe80::', 'fe80:0:0:0::/64'],
  ['IPv6 with a zone', 'fe80::1%eth0', 'fe80:0:0:0::/64'],
  ['IPv6 with an IPv4 tail', '64:ff9b::192.0.2.7', '64:ff9b:0:0::/64'],
  ['a closed socket', '', ''],
])('derives the client address for %s', (_, remote, expected) => {
  expect(clientAddress(fakeRequest({}, remote), DIRECT)).toBe(expected);
});

test('treats two addresses in one /64 as the same client', () => {
  const [one, other] = ['2001:db8:0:1::1', '2001:db8:0:1:ffff::2'].map((ip) =>
    clientAddress(fakeRequest({}, ip), DIRECT),
  );
  expect(one).toBe(other);
});

test.each([
  ['yields its only entry', '198.51.100.1', '198.51.100.1'],
  ['yields its last entry, because the client can forge the others', '203.0.113.9, 198.51.100.1', '198.51.100.1'],
  ['is ignored if the entry is not an address', 'unknown', '192.0.2.1'],
  ['has its port stripped', '203.0.113.9:1, 198.51.100.1:51234', '198.51.100.1'],
  ['has its quotes stripped', '"198.51.100.1:51234"', '198.51.100.1'],
  ['has the port and brackets stripped from an IPv6 entry', '[2001:db8::1]:443', '2001:db8:0:0::/64'],
  ['has the quotes and brackets stripped from an IPv6 entry', '"[2001:db8::1]"', '2001:db8:0:0::/64'],
  ['is ignored if the port is invalid', '198.51.100.1:port', '192.0.2.1'],
  ['is ignored if the last entry is empty', '198.51.100.1, ', '192.0.2.1'],
  ['yields the /64 of an IPv6 entry', '2001:db8::1', '2001:db8:0:0::/64'],
])('behind a trusted proxy, X-Forwarded-For %s', (_, forwarded, expected) => {
  const headers = { 'x-forwarded-for': forwarded };
  expect(clientAddress(fakeRequest(headers), PROXIED)).toBe(expected);
  expect(clientAddress(fakeRequest(headers), DIRECT)).toBe('192.0.2.1');
});

test.each([
  ['is used if there is no X-Forwarded-For', { 'x-real-ip': '198.51.100.1' }, '198.51.100.1'],
  ['may have a port', { 'x-real-ip': '[2001:db8::1]:443' }, '2001:db8:0:0::/64'],
  [
    'is ignored if X-Forwarded-For is present, because the client could forge it',
    { 'x-real-ip': '203.0.113.9', 'x-forwarded-for': '198.51.100.1' },
    '198.51.100.1',
  ],
  [
    'is ignored even if X-Forwarded-For is invalid',
    { 'x-real-ip': '203.0.113.9', 'x-forwarded-for': 'unknown' },
    '192.0.2.1',
  ],
])('behind a trusted proxy, X-Real-IP %s', (_, headers, expected) => {
  expect(clientAddress(fakeRequest(headers), PROXIED)).toBe(expected);
  expect(clientAddress(fakeRequest(headers), DIRECT)).toBe('192.0.2.1');
});

test.each([
  ['192.0.2.9, 198.51.100.1, 203.0.113.10', '198.51.100.1'],
  ['198.51.100.1, 10.1.2.3:80, [2001:db8::1], ::ffff:203.0.113.10', '198.51.100.1'],
  ['198.51.100.1, 10.1.2.3, 198.51.100.2', '198.51.100.2'],
  ['10.1.0.1, 10.1.0.2', '10.1.0.1'],
  ['198.51.100.1, unknown, 10.1.0.2', '10.1.0.2'],
])('with further proxies, the client in "%s" is %s', (forwarded, expected) => {
  const proxies = trustedProxiesOf({ trustProxy: true, proxyRanges: ['10.1.0.0/16', '203.0.113.10', '2001:db8::/32'] });
  expect(clientAddress(fakeRequest({ 'x-forwarded-for': forwarded }), proxies)).toBe(expected);
});

describe('rate limiter', () => {
  let clock: VirtualClock;
  let metrics: ReadableMetrics;
  beforeEach(() => {
    clock = new VirtualClock();
    metrics = new ReadableMetrics();
  });

  function limiter(limit: TokenLimit): RateLimiter {
    const counters = { limited: metrics.counter('limited', ''), forgotten: metrics.counter('forgotten', '') };
    return new RateLimiter(clock, limit, counters);
  }

  function taken(from: RateLimiter, address: string, tries: number): number {
    let count = 0;
    for (let i = 0; i < tries; i++) if (from.take(address)) count++;
    return count;
  }

  test('allows one burst and no more', () => {
    expect(taken(limiter({ perSecond: 10, burst: 20 }), 'a', 100)).toBe(20);
    expect(metrics.value('limited')).toBe(80);
  });

  test('limits the bytes of an address that came in a long header', () => {
    const limit = limiter({ perSecond: 1, burst: 1 });
    const addressOf = (i: number) => {
      const forwarded = `${'x'.repeat(16_000)}, 198.51.${100 + (i >> 7)}.${100 + (i & 127)}`;
      return clientAddress(fakeRequest({ 'x-forwarded-for': forwarded }), PROXIED);
    };
    const bytes = retainedBytes(() => {
      for (let i = 0; i < 1000; i++) limit.take(addressOf(i));
    });
    expect(bytes).toBeLessThan(4 * MIB);
    expect(limit.take(addressOf(0))).toBe(false);
  });

  test('keeps a separate budget per address', () => {
    const limit = limiter({ perSecond: 10, burst: 20 });
    taken(limit, 'a', 100);
    expect(taken(limit, 'b', 100)).toBe(20);
  });

  test('refills at its rate, up to the burst size', () => {
    const limit = limiter({ perSecond: 10, burst: 20 });
    taken(limit, 'a', 100);
    clock.advance(500);
    expect(taken(limit, 'a', 100)).toBe(5);
    clock.advance(3_600_000);
    expect(taken(limit, 'a', 100)).toBe(20);
  });

  test('does not delay the refill for rejected requests', () => {
    const limit = limiter({ perSecond: 1, burst: 1 });
    limit.take('a');
    for (let i = 0; i < 9; i++) {
      clock.advance(100);
      expect(limit.take('a')).toBe(false);
    }
    clock.advance(101);
    expect(limit.take('a')).toBe(true);
  });

  test('ignores jumps of the wall clock', () => {
    const limit = limiter({ perSecond: 10, burst: 20 });
    taken(limit, 'a', 20);
    clock.jump(3_600_000);
    expect(limit.take('a')).toBe(false);
    clock.jump(-7_200_000);
    clock.advance(100);
    expect(limit.take('a')).toBe(true);
  });

  test('forgets the least recently seen addresses above the limit', () => {
    const limit = limiter({ perSecond: 0.001, burst: 1 });
    limit.take('first');
    limit.take('second');
    for (let i = 0; i < MAX_TRACKED_ADDRESSES - 2; i++) limit.take(`address ${i}`);
    expect(limit.take('first')).toBe(false);
    limit.take('one too many');
    expect(limit.take('first')).toBe(false);
    expect(limit.take('second')).toBe(true);
    expect(metrics.value('forgotten')).toBe(2);
  });

  describe('Retry-After', () => {
    test.each([
      [100, 1],
      [1, 1],
      [0.4, 3],
      [0.01, 100],
    ])('at %d per second is %d s', (perSecond, seconds) => {
      expect(limiter({ perSecond, burst: 1 }).retryAfterSeconds).toBe(seconds);
    });
  });
});

describe('admission', () => {
  const from = (remoteAddress: string) => ({ headers: {}, socket: { remoteAddress } }) as unknown as IncomingMessage;

  test('rate-limits upgrades per address, and allows them while draining', () => {
    const clock = new VirtualClock();
    const metrics = new ReadableMetrics();
    const gate = new RequestAdmission(
      { clock, metrics },
      { rateLimit: 2, trustProxy: false },
      { now: { isDraining: true } },
    );
    const ask = (address: string) => gate.refusalOfUpgrade(from(address));
    expect([1, 2, 3, 4].map(() => ask('10.0.0.1'))).toEqual([undefined, undefined, undefined, undefined]);
    expect(ask('10.0.0.1')).toMatch(/^HTTP\/1\.1 429 Too Many Requests\r\n.*\r\nRetry-After: 1\r\n/s);
    expect(ask('10.0.0.2')).toBeUndefined();
    clock.advance(500);
    expect(ask('10.0.0.1')).toBeUndefined();
    expect(metrics.value('repram_rate_limited_requests_total')).toBe(1);
  });
});
