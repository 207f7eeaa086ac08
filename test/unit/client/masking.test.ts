import { expect, test } from 'vitest';
import { Masking } from '../../../src/client/masking.js';

function isMasked(socket) {
  const masking = new Masking();
  const mask = new Uint8Array(16).fill(1);
  masking.decide(socket);
  masking.generate(mask);
  return mask.some(Boolean);
}

test.each(
  '127.0.0.1 10.1.2.3 172.16.0.1 172.31.0.1 192.168.0.1 100.64.0.1 100.127.0.1 ::1 ::ffff:10.0.0.1 fd00::1'.split(' '),
)('frames to %s get a zero mask', (remoteAddress) => {
  expect(isMasked({ remoteAddress })).toBe(false);
});

test.each([
  undefined,
  ...'101.0.0.1 172.15.0.1 172.32.0.1 192.0.2.1 100.63.0.1 100.128.0.1 ::12 fd::1 2001:db8::1'.split(' '),
])('frames to %s are masked, except under TLS', (remoteAddress) => {
  expect([isMasked({ remoteAddress }), isMasked({ remoteAddress, encrypted: true })]).toEqual([true, false]);
});
