import { expect, test } from 'vitest';
import { defaultConfig } from '../../../../src/config/resolve.js';
import { trustedProxiesOf } from '../../../../src/network/http/forwarding.js';
import {
  type AdmissionOptions,
  type Allowance,
  clientAddress,
  RequestAdmission,
} from '../../../../src/network/http/request-admission.js';
import { ReadableMetrics } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { fakeRequest, fakeResponse } from './exchange.js';

const LOOPBACK = ['127.0.0.1', '127.8.9.1', '::1', '::ffff:127.0.0.1'];

/** More than any default burst. */
const MANY = 21_000;

function gateWith(given: Partial<AdmissionOptions> = {}) {
  const clock = new VirtualClock();
  const options = { ...defaultConfig(), ...given };
  const gate = new RequestAdmission({ clock, metrics: new ReadableMetrics() }, options, { now: { isDraining: false } });
  return { gate, clock, options };
}

/** Counts the calls that succeed before the first rejection, up to `MANY`. */
function admitted(ask: () => boolean): number {
  let count = 0;
  while (count < MANY && ask()) count++;
  return count;
}

/** Returns the size of the burst that a sender gets, and the limit that its status shows. */
function limitsOf(remote: string, given: Partial<AdmissionOptions> = {}, headers: Record<string, string> = {}) {
  const { gate, options } = gateWith(given);
  const req = fakeRequest(headers, remote);
  const address = clientAddress(req, trustedProxiesOf(options));
  return { burst: admitted(() => gate.admitCall(address)), shown: gate.rateLimitFor(req) };
}

/** Sends a token that gets 403. Returns false if the request got 429 instead. */
function reject(gate: RequestAdmission, token: string, allowance: Allowance, remote = '127.0.0.1'): boolean {
  const req = fakeRequest({ authorization: `Bearer ${token}` }, remote);
  const res = fakeResponse(req);
  if (!gate.admitClient(req, res, allowance)) return false;
  res.statusCode = 403;
  gate.countGuess(req, res, allowance);
  return true;
}

test('programs can still read the limit in a configuration as a number', () => {
  expect(defaultConfig().rateLimit satisfies number).toBe(0);
});

test.each(LOOPBACK)('%s has no limit by default, but a limit that is set applies to it', (remote) => {
  expect(limitsOf(remote)).toEqual({ burst: MANY, shown: null });
  expect(limitsOf(remote, { trustProxy: true })).toEqual({ burst: MANY, shown: null });
  expect(limitsOf(remote, { rateLimit: 100 })).toEqual({ burst: 200, shown: 100 });
  expect(limitsOf(remote, { rateLimit: 10_000 })).toEqual({ burst: 20_000, shown: 10_000 });
});

test.each(['192.0.2.1', '::ffff:192.0.2.1', '2001:db8::1', '::2', ''])(
  'the address "%s" gets 10,000 requests a second by default',
  (remote) => expect(limitsOf(remote)).toEqual({ burst: 20_000, shown: 10_000 }),
);

test.each([...LOOPBACK, '[::1]:443', 'localhost', 'unknown', '', '192.0.2.1'])(
  'a request forwarded for "%s" never counts as loopback',
  (named) => {
    for (const remote of ['127.0.0.1', '192.0.2.9']) {
      for (const header of ['x-forwarded-for', 'x-real-ip']) {
        expect(limitsOf(remote, { trustProxy: true }, { [header]: named })).toEqual({ burst: 20_000, shown: 10_000 });
      }
    }
  },
);

test('the fast lane has the same defaults', () => {
  const { gate } = gateWith();
  const bursts = ['127.0.0.1', '192.0.2.1'].map((remote) => {
    const { socket } = fakeRequest({}, remote);
    return admitted(() => gate.admitsPlain(socket));
  });
  expect(bursts).toEqual([MANY, 20_000]);
});

test('operators get 100 requests a second by default, and no limit on loopback', () => {
  const { gate } = gateWith();
  const bursts = ['127.0.0.1', '192.0.2.1'].map((remote) => {
    const req = fakeRequest({}, remote);
    const res = fakeResponse(req);
    return admitted(() => gate.admitClient(req, res, 'operators'));
  });
  expect(bursts).toEqual([MANY, 200]);
});

test.each([
  ['clients', '127.0.0.1', 0, 100],
  ['clients', '192.0.2.1', 0, 100],
  ['operators', '127.0.0.1', 0, 100],
  ['operators', '192.0.2.1', 0, 100],
  ['clients', '127.0.0.1', 500, 500],
] as const)('%s at %s with the limit %s may try %i wrong tokens a second', (allowance, remote, rateLimit, rate) => {
  const { gate, clock } = gateWith({ rateLimit });
  let count = 0;
  const guess = () => reject(gate, `token-${count++}`, allowance, remote);
  expect(admitted(guess)).toBe(2 * rate);
  clock.advance(1000);
  expect(admitted(guess)).toBe(rate);
  expect(gate.admitCall('192.0.2.2')).toBe(true);
});

test.each(['clients', 'operators'] as const)(
  "repeating one wrong token doesn't lock out other local %s",
  (allowance) => {
    const { gate } = gateWith();
    expect(admitted(() => reject(gate, 'revoked', allowance))).toBe(MANY);
  },
);

test('a token that was tried as a client token is still a guess at the admin token', () => {
  const { gate } = gateWith();
  let count = 0;
  const guess = (): boolean => {
    const token = `token-${count++}`;
    reject(gate, token, 'clients');
    return reject(gate, token, 'operators');
  };
  expect(admitted(guess)).toBe(200);
});
