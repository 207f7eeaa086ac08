import { beforeEach, describe, expect, it } from 'vitest';
import { PresenceCheck } from '../../../../src/gossip/membership/presence.js';
import { PROFILES } from '../../../../src/gossip/membership/timing.js';
import { Peers } from '../../../../src/gossip/peers/peers.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { ScriptedTransport } from '../../../support/scripted-transport.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const WITHIN_MS = 2500;
const TIMEOUT = { kind: 'timeout' };

let clock: VirtualClock;
let transport: ScriptedTransport;
let peers: Peers;

beforeEach(() => {
  clock = new VirtualClock();
  transport = new ScriptedTransport(clock);
  const ports = { log: new RecordingLog(), metrics: new ReadableMetrics(), rng: new SeededRng(1), transport };
  peers = new Peers({ ...ports, clock: new ClusterClock(clock) }, SELF);
  peers.members.learn(infoOf('a', { incarnation: 5 }), 'direct');
});

/**
 * Only an answer from the member's machine proves that the process exited. A timeout or a missing route could be caused
 * by a partition.
 */
const saysThatItHasEnded = ({ kind, unreachable }) => kind === 'misdirected' || (kind === 'refused' && !unreachable);

/** Runs the check. The member answers with `outcome` after `afterMs`, and the helpers report `found`. */
async function find(outcome, afterMs, helpers, found, isDead = false) {
  transport.onSend = () => clock.sleep(afterMs).then(() => outcome);
  if (isDead) for (let i = 0; i < 3; i++) peers.members.probeFailed('a', true);
  const indirect = { helpersFor: () => Array(helpers).fill(SELF), ask: () => clock.sleep(WITHIN_MS).then(() => found) };
  const check = new PresenceCheck({ clock, timing: PROFILES.lan, peers, indirect });
  const finding = check.find(peers.members.get('a'), WITHIN_MS);
  await clock.run(WITHIN_MS);
  return finding;
}

describe('PresenceCheck', () => {
  it.each([
    ['available', { kind: 'ok' }, 1, 'it answered after 1 ms'],
    ['slow', { kind: 'ok' }, 2000, 'it answered after 2000 ms'],
    ['refusing', { kind: 'busy', retryAfterMs: undefined }, 1, 'too busy'],
    ['refusing', { kind: 'stale' }, 1, 'clock'],
    ['refusing', { kind: 'rejected', status: 403 }, 1, 'status 403'],
    ['unavailable', { kind: 'misdirected' }, 1, 'another node answers at its address'],
    ['unavailable', { kind: 'refused' }, 1, 'connections to it fail'],
    ['unavailable', { kind: 'refused', unreachable: true }, 1, 'connections to it fail'],
    ['unavailable', { kind: 'reset' }, 1, 'connections to it fail'],
    ['unknown', TIMEOUT, WITHIN_MS, 'no other node could check it'],
  ])('without helpers, reports %s for %j after %i ms', async (presence, outcome, afterMs, detail) => {
    expect(await find(outcome, afterMs, 0)).toEqual({
      presence,
      detail: expect.stringContaining(detail),
      ...(outcome.kind === 'rejected' && { isRejected: true }),
      ...(saysThatItHasEnded(outcome) && { hasEnded: true }),
    });
  });

  it.each([
    ['available', TIMEOUT, { acked: true }, 'it answers other nodes'],
    ['available', { kind: 'refused' }, { acked: true }, 'it answers other nodes'],
    [
      'unavailable',
      { kind: 'refused' },
      { acked: false, missing: 2 },
      'connections to it fail, as 1 other node confirms',
    ],
    ['unknown', { kind: 'refused' }, { acked: false, missing: 3 }, 'no other node could check it'],
    [
      'unknown',
      TIMEOUT,
      { acked: false, missing: 0 },
      'not answering, as 3 other nodes confirm; it may only be paused',
    ],
    ['unknown', TIMEOUT, { acked: false, missing: 3 }, 'no other node could check it'],
  ])('with helpers, reports %s for %j if the helpers report %j', async (presence, outcome, found, detail) => {
    expect(await find(outcome, 1, 3, found)).toMatchObject({ presence, detail: expect.stringContaining(detail) });
  });

  it.each([
    ['available', TIMEOUT, { acked: true }, 'it answers other nodes'],
    ['unavailable', { kind: 'refused' }, { acked: false, missing: 3 }, 'connections to it fail'],
    ['unavailable', TIMEOUT, { acked: false, missing: 2 }, 'not answering, as 1 other node confirms'],
    ['unknown', TIMEOUT, { acked: false, missing: 3 }, 'no other node could check it'],
  ])('for a dead member, reports %s for %j if the helpers report %j', async (presence, outcome, found, detail) => {
    expect(await find(outcome, 1, 3, found, true)).toMatchObject({ presence, detail: expect.stringContaining(detail) });
  });
});
