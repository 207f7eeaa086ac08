import { beforeEach, describe, expect, test } from 'vitest';
import { AgeBound, TIME_HEADER } from '../../../../src/network/envelope/authentication.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import type { Message } from '../../../../src/wire/message.js';
import { infoOf, putOf } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const MAX_AGE_MS = 300_000;
const PEER = { host: 'peer.test', port: 8080 };

let clock: VirtualClock;
let own: ClusterClock;
let log: RecordingLog;
let metrics: ReadableMetrics;
let bound: AgeBound;
beforeEach(() => {
  clock = new VirtualClock();
  own = new ClusterClock(clock);
  log = new RecordingLog();
  metrics = new ReadableMetrics();
  bound = new AgeBound({ clock: own, log, metrics }, { maxAgeMs: MAX_AGE_MS });
});

const base = (ageMs: number) => ({
  from: 'peer',
  timestampS: Math.floor((clock.nowMs() - ageMs) / 1000),
  messageId: 'm',
});
const ours = infoOf('peer', { incarnation: 1 });
const theirs = infoOf('peer');

describe('the age limit', () => {
  test.each([
    [0, true],
    [MAX_AGE_MS, true],
    [MAX_AGE_MS + 1, false],
  ])('admits a message sent %i ms ago: %s', (ageMs, expected) => {
    expect(bound.admitsFrom('peer', clock.nowMs() - ageMs)).toBe(expected);
  });

  test('adopts a time that is ahead, and judges later messages by it', () => {
    const aheadMs = 365 * 86_400_000;
    expect(bound.admitsFrom('peer', clock.nowMs() + aheadMs)).toBe(true);
    expect(own.clusterMs()).toBe(clock.nowMs() + aheadMs);
    expect(bound.admitsFrom('another', clock.nowMs())).toBe(false);
  });

  test('is disabled by 0', () => {
    const off = new AgeBound({ clock: own, log, metrics }, { maxAgeMs: 0 });
    expect(off.admits({ type: 'LEAVE', ...base(1e9), incarnation: 1 })).toBe(true);
  });
});

describe('an hour-old message', () => {
  const HOUR_MS = 3_600_000;
  const bearing = (): readonly (readonly [Message, boolean])[] => {
    const dated = base(HOUR_MS);
    return [
      [putOf('peer', 'm', { timestampS: dated.timestampS, wantsReply: true }), true],
      [{ type: 'ACK', ...dated, to: 'self', key: 'k' }, true],
      [{ type: 'PING', ...dated, to: 'self' }, true],
      [{ type: 'PING', ...dated, to: 'self', nodeInfo: theirs }, true],
      [{ type: 'PING', ...dated, to: 'self', nodeInfo: ours }, false],
      [{ type: 'PONG', ...dated, to: 'self', nodeInfo: theirs }, true],
      [{ type: 'PONG', ...dated, to: 'self', nodeInfo: ours }, false],
      [{ type: 'SYNC', ...dated, nodeInfo: theirs }, true],
      [{ type: 'SYNC', ...dated, nodeInfo: ours }, false],
      [{ type: 'SYNC', ...dated, nodeInfo: theirs, updates: [] }, false],
      [{ type: 'LEAVE', ...dated, incarnation: 1 }, false],
      [{ type: 'NEWS', ...dated, updates: [] }, false],
      [{ type: 'PINGREQ', ...dated, to: 'x', timeoutMs: 500 }, false],
      [{ type: 'PINGACK', ...dated, to: 'self', acked: true }, false],
    ];
  };

  test('is admitted only if a replay is harmless or it comes from an upstream node', () => {
    for (const [message, expected] of bearing()) expect([message, bound.admits(message)]).toEqual([message, expected]);
    const refused = bearing().filter(([, expected]) => !expected).length;
    expect(metrics.value('repram_stale_messages_total')).toBe(refused);
  });

  test('cannot get through by omitting its timestamp', () => {
    expect(bound.admits({ type: 'LEAVE', ...base(0), timestampS: 0, incarnation: 1 })).toBe(false);
  });
});

describe('data', () => {
  test.each([
    [9000, 0, true],
    [11_000, 0, false],
    [11_000, 100_000, true],
    [50_000, 1_000_000, true],
    [51_000, 1_000_000, false],
  ])('that took %i ms for %i bytes is admitted: %s, with or without signatures', (ageMs, bytes, expected) => {
    const unsigned = new AgeBound({ clock: own, log, metrics }, { maxAgeMs: 0 });
    const put = putOf('peer', 'm', { sentMs: clock.nowMs() - ageMs, data: new Uint8Array(bytes) });
    expect([bound.admits(put), unsigned.admits(put)]).toEqual([expected, expected]);
  });
});

describe('the log', () => {
  test('warns about stale messages once a minute', async () => {
    for (let times = 0; times < 3; times++) bound.admitsFrom('peer', clock.nowMs() - 600_000);
    expect(log.lines).toEqual([
      {
        level: 'warn',
        message: expect.stringContaining('rejected a stale message'),
        fields: { peer: 'peer', ageMs: 600_000 },
      },
    ]);
    expect(metrics.value('repram_stale_messages_total')).toBe(3);
    await clock.run(60_000);
    bound.admitsFrom('peer', 0);
    expect(log.messages('warn')).toHaveLength(2);
  });

  test.each([3600, -3600])('warns once for each node whose clock is %i s ahead', (aheadS) => {
    for (const peer of ['a', 'b', 'a']) bound.met(peer, clock.nowMs() + aheadS * 1000);
    bound.met('right', clock.nowMs() + 2000);
    bound.met('older', undefined);
    expect(log.lines.map(({ level, fields }) => [level, fields])).toEqual([
      ['warn', { peer: 'a', aheadS }],
      ['warn', { peer: 'b', aheadS }],
    ]);
  });

  test.each([
    [0, 400_000],
    [MAX_AGE_MS, 0],
  ])('warns on the sending node too (age limit %i ms, cluster time advances by %i ms)', (maxAgeMs, movedMs) => {
    const ahead = new ClusterClock(new VirtualClock(clock.nowMs() + 400_000));
    const header = new AgeBound({ clock: ahead, log, metrics }, { maxAgeMs }).refusalHeaders()[TIME_HEADER];
    expect(new AgeBound({ clock: own, log, metrics }, { maxAgeMs }).isStaleRefusal(PEER, header)).toBe(true);
    expect(log.lines.map(({ fields }) => fields)).toEqual([{ peer: 'peer.test:8080', aheadMs: 400_000 }]);
    expect(own.clusterMs()).toBe(clock.nowMs() + movedMs);
  });

  test.each([undefined, '', 'soon', '-1', '1e3', '9'.repeat(16)])(
    'stays empty for the invalid time header %j',
    (header) => {
      expect(bound.isStaleRefusal(PEER, header)).toBe(false);
      expect(log.lines).toEqual([]);
    },
  );
});
