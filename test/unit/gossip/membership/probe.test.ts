import { beforeEach, describe, expect, it } from 'vitest';
import type { IndirectProbes, IndirectResult } from '../../../../src/gossip/membership/indirect-probes.js';
import { ProbeRound } from '../../../../src/gossip/membership/probe.js';
import { LocalHealth, PROFILES } from '../../../../src/gossip/membership/timing.js';
import type { UpdateSender } from '../../../../src/gossip/membership/update-sender.js';
import type { Member } from '../../../../src/gossip/peers/member.js';
import type { MemberTable } from '../../../../src/gossip/peers/member-table.js';
import { Peers } from '../../../../src/gossip/peers/peers.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import type { SendOutcome } from '../../../../src/ports/transport.js';
import type { MembershipUpdate } from '../../../../src/wire/message.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { ScriptedTransport } from '../../../support/scripted-transport.js';
import { StallingClock } from '../../../support/stalling-clock.js';

describe('ProbeRound', () => {
  const NEWS: MembershipUpdate = { kind: 'left', id: 'gone', incarnation: 1 };

  let clock: StallingClock;
  let transport: ScriptedTransport;
  let peers: Peers;
  let members: MemberTable;
  let health: LocalHealth;
  let helpers: readonly Member[];
  let found: IndirectResult;
  /** Ids of the members that are being reported as suspects. */
  let accused: Set<string>;

  beforeEach(() => {
    clock = new StallingClock();
    transport = new ScriptedTransport(clock);
    const metrics = new ReadableMetrics();
    const rng = new SeededRng(1);
    peers = new Peers({ clock: new ClusterClock(clock), log: new RecordingLog(), metrics, rng, transport }, SELF);
    members = peers.members;
    health = new LocalHealth({ metrics }, { enabled: true });
    helpers = [];
    accused = new Set();
    found = { acked: false, missing: 0 };
    for (const info of [infoOf('a', { incarnation: 5 }), infoOf('b', { incarnation: 5 }), infoOf('old')]) {
      members.learn(info, 'direct');
      members.answered(info.id);
    }
  });

  function member(id = 'a'): Member {
    const known = members.get(id);
    if (known === undefined) throw new Error(`no member ${id}`);
    return known;
  }

  function round(): ProbeRound {
    const indirect: Pick<IndirectProbes, 'helpersFor' | 'ask'> = {
      helpersFor: () => helpers,
      ask: (_target, _helpers, timeoutMs) => clock.sleep(timeoutMs).then(() => found),
    };
    const updates: Pick<UpdateSender, 'along'> = { along: (to) => (to.protocol > 0 ? { updates: [NEWS] } : {}) };
    return new ProbeRound({ clock, timing: PROFILES.lan, peers, health, indirect, updates });
  }

  /** Probes a member once, and returns the result and the duration in milliseconds. */
  async function run(id = 'a'): Promise<readonly [string, number]> {
    const startedMs = clock.monotonicMs();
    let ended: readonly [string, number] = ['unfinished', Number.NaN];
    void round()
      .run(member(id), accused.has(id))
      .then((result) => {
        ended = [result, clock.monotonicMs() - startedMs];
      });
    await clock.run(20_000);
    return ended;
  }

  const silence = (timeoutMs: number): Promise<SendOutcome> => clock.sleep(timeoutMs).then(() => ({ kind: 'timeout' }));
  const pings = () => transport.of('PING').map(({ message }) => message);

  it.each<[SendOutcome, string]>([
    [{ kind: 'ok' }, 'answered'],
    [{ kind: 'busy', retryAfterMs: undefined }, 'open'],
    [{ kind: 'overflow' }, 'open'],
    [{ kind: 'aborted' }, 'open'],
    [{ kind: 'misdirected' }, 'misdirected'],
    [{ kind: 'refused' }, 'refused'],
    [{ kind: 'reset' }, 'refused'],
    [{ kind: 'rejected', status: 500 }, 'refused'],
  ])('maps %j to %s immediately', async (outcome, result) => {
    transport.onSend = () => outcome;
    expect(await run()).toEqual([result, 0]);
  });

  it('returns silent after the timeout if there are no helpers', async () => {
    transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs);
    expect(await run()).toEqual(['silent', 500]);
  });

  it.each<[string, IndirectResult, string, number]>([
    ['got an answer', { acked: true }, 'vouched', 1],
    ['got no answer either', { acked: false, missing: 0 }, 'absent', 1],
    ['never reported back', { acked: false, missing: 1 }, 'silent', 2],
  ])('after a timeout, uses the result of helpers that %s', async (_name, result, expected, factor) => {
    helpers = [member('b')];
    found = result;
    transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs);
    expect(await run()).toEqual([expected, 1000]);
    expect(health.timeoutFactor).toBe(factor);
  });

  it.each<[string, SendOutcome, string]>([
    ['answer', { kind: 'ok' }, 'answered'],
    ['refusal', { kind: 'refused' }, 'refused'],
  ])("prefers a late direct %s to the helpers' reports", async (_name, outcome, expected) => {
    helpers = [member('b')];
    found = { acked: true };
    transport.onSend = () => clock.sleep(800).then(() => outcome);
    expect(await run()).toEqual([expected, 800]);
  });

  it('extends the timeout when local health is poor, to at most five seconds', async () => {
    transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs);
    health.degrade(2);
    expect(await run()).toEqual(['silent', 1500]);
    health.degrade(8);
    expect((await run())[1]).toBe(4500);
  });

  it('degrades local health if a verified live member times out and there are no helpers', async () => {
    transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs + 1);
    await run();
    expect(health.timeoutFactor).toBe(2);
  });

  it.each([
    ['dead', 500],
    // A node known only from other nodes' reports may have just started, so it gets the longest timeout.
    ['rumoured', 5000],
  ])('does not degrade local health if a %s member times out', async (id, waitedMs) => {
    members.learn(infoOf('rumoured'), 'hearsay');
    members.learn(infoOf('dead'), 'direct');
    members.answered('dead');
    for (let failed = 0; failed < 3; failed++) members.probeFailed('dead', true);
    transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs + 1);
    expect(await run(id)).toEqual(['silent', waitedMs]);
    expect(health.timeoutFactor).toBe(1);
  });

  it('improves local health on an answer', async () => {
    health.degrade(2);
    await run();
    expect(health.timeoutFactor).toBe(2);
  });

  it.each<[string, number, string, number]>([
    ['does not count a timeout if this node was stalled', 300, 'open', 2],
    ['counts a timeout if this node was only slightly late', 90, 'silent', 1],
  ])('%s', async (_name, ms, expected, factor) => {
    transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs);
    clock.setTimer(250, () => clock.standStill(ms));
    expect((await run())[0]).toBe(expected);
    expect(health.timeoutFactor).toBe(factor);
  });

  it('counts a timeout despite a stall if local health is disabled', async () => {
    health = new LocalHealth({ metrics: new ReadableMetrics() }, { enabled: false });
    transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs);
    clock.setTimer(250, () => clock.standStill(300));
    expect((await run())[0]).toBe('silent');
  });

  it('includes updates in the probe, and the accused incarnation if there is one', async () => {
    await run();
    accused.add('a');
    await run();
    const told = pings().map(({ updates, accused }) => ({ updates, accused }));
    expect(told).toEqual([
      { updates: [NEWS], accused: undefined },
      { updates: [NEWS], accused: 5 },
    ]);
  });
});
