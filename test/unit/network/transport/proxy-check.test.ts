import { expect, it } from 'vitest';
import type { PeerResult } from '../../../../src/network/transport/peer-link.js';
import { ProxyCheck } from '../../../../src/network/transport/proxy-check.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const REFUSED = Promise.resolve<PeerResult>({ failure: { kind: 'refused' } });
const ANSWERED = Promise.resolve<PeerResult>({ answer: { status: 200, headers: {}, body: new Uint8Array() } });

it.each([
  ['is refused, and only the proxy gets through', REFUSED, [true, true, true], 3],
  ['hangs, and only the proxy gets through', new Promise<PeerResult>(() => undefined), [true, true, true], 3],
  ['is refused because the seed is down', REFUSED, [false], 0],
  ['is refused by a seed that is just starting', REFUSED, [true, false], 1],
  ['is answered', ANSWERED, [], 0],
])('counts failed dial-backs if a join request %s', async (_, result, script, failures) => {
  const clock = new VirtualClock();
  let dials = 0;
  let failed = 0;
  const dialer = { hasProxyFor: () => true, needsProxy: async () => script[dials++] ?? false };
  const reachability = {
    get isOpen() {
      return failed < 3;
    },
    failed: () => void failed++,
  };
  const check = new ProxyCheck({ clock, log: new RecordingLog() }, dialer, () => reachability);
  const link = check.watch({ host: 'a.test', port: 80 }, { post: () => result, close: () => undefined });
  expect(link.post({ lane: 'join', path: '/', body: new Uint8Array(), headers: {}, timeoutMs: 5000 })).toBe(result);
  await clock.run(10_000);
  expect([dials, failed]).toEqual([script.length, failures]);
});
