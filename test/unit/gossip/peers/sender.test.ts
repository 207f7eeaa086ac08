import { beforeEach, describe, expect, it } from 'vitest';
import type { MemberTable } from '../../../../src/gossip/peers/member-table.js';
import { Peers } from '../../../../src/gossip/peers/peers.js';
import type { Sender } from '../../../../src/gossip/peers/sender.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import type { SendOutcome } from '../../../../src/ports/transport.js';
import type { Message } from '../../../../src/wire/message.js';
import { infoOf, putOf, SELF } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { longestKey } from '../../../support/retained.js';
import { ScriptedTransport } from '../../../support/scripted-transport.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

describe('Sender', () => {
  let clock: VirtualClock;
  let transport: ScriptedTransport;
  let members: MemberTable;
  let sender: Sender;
  let silent: Peers['silent'];
  let replies: Message[];

  beforeEach(() => {
    clock = new VirtualClock();
    transport = new ScriptedTransport(clock);
    // Minimum jitter, so each backoff is half its maximum.
    const rng = { next: () => 0 };
    const world = { clock: new ClusterClock(clock), transport, rng };
    ({ members, sender, silent } = new Peers(
      { ...world, log: new RecordingLog(), metrics: new ReadableMetrics() },
      SELF,
    ));
    members.learn(infoOf('a'), 'direct');
    replies = [];
    sender.replies.subscribe((reply) => void replies.push(reply));
  });

  const ACK = { type: 'ACK', from: 'a', to: 'self', timestampS: 1, messageId: 'm', key: 'k' } as const;
  const BUSY: SendOutcome = { kind: 'busy', retryAfterMs: undefined };

  /**
   * Sends a write to `a`, which answers with `outcomes` and repeats the last. Returns the result and the time of each
   * attempt.
   */
  async function send(outcomes: readonly SendOutcome[], withinMs = 5000) {
    let turn = 0;
    transport.onSend = () => outcomes[Math.min(turn++, outcomes.length - 1)] ?? { kind: 'ok' };
    const member = members.get('a');
    if (member === undefined) throw new Error('no member a');
    let ended: { readonly kind: string; readonly atMs: number } | undefined;
    void sender.send(member, putOf('self', 'm'), withinMs).then(({ kind }) => {
      ended = { kind, atMs: clock.monotonicMs() };
    });
    await clock.run(60_000);
    return { ...ended, triedMs: transport.sent.map((sent) => sent.atMs) };
  }

  it('retries a busy member with backoff until it accepts the message', async () => {
    expect(await send([BUSY, BUSY, BUSY, { kind: 'ok' }])).toEqual({
      kind: 'ok',
      atMs: 350,
      triedMs: [0, 50, 150, 350],
    });
  });

  it('honours Retry-After', async () => {
    expect(await send([{ kind: 'busy', retryAfterMs: 2000 }, { kind: 'ok' }])).toMatchObject({ triedMs: [0, 2000] });
  });

  it('gives up immediately if Retry-After is past the deadline', async () => {
    expect(await send([{ kind: 'busy', retryAfterMs: 5000 }])).toEqual({ kind: 'busy', atMs: 0, triedMs: [0] });
  });

  it('retries once after a reset', async () => {
    expect(await send([{ kind: 'reset' }, { kind: 'ok' }])).toMatchObject({ kind: 'ok', triedMs: [0, 20] });
    transport.sent.length = 0;
    expect(await send([{ kind: 'reset' }])).toMatchObject({ kind: 'reset', triedMs: [60_000, 60_020] });
  });

  it.each([
    ['is silent a second into the second attempt', 5000, 5000, [false, true]],
    ['is not silent if it only answers slowly', 600, 5000, [false, false]],
    ['is not silent if there was no second attempt', 600, 500, [false, false]],
  ])('a member that misses the first attempt %s', async (_, answerMs, withinMs, expected) => {
    transport.onSend = (_to, _message, ms) =>
      clock.sleep(Math.min(ms, answerMs)).then(() => ({ kind: ms > answerMs ? 'ok' : 'timeout' }));
    const member = members.get('a');
    if (member === undefined) throw new Error('no member a');
    void sender.send(member, putOf('self', 'm'), withinMs, { ms: 500, onLate: () => undefined });
    const isSilentAfter = (ms: number) => clock.run(ms).then(() => silent.has(member));
    expect([await isSilentAfter(1050), await isSilentAfter(500)]).toEqual(expected);
  });

  it('does not resend a stale message after stalling past the deadline', async () => {
    const standsStillMs = 20_000;
    transport.onSend = () => clock.sleep(standsStillMs).then(() => ({ kind: 'timeout' }));
    const member = members.get('a');
    const sent = member && sender.send(member, putOf('self', 'm'), 1000, { ms: 500, onLate: () => undefined });
    await clock.run(60_000);
    expect(await sent).toEqual({ kind: 'timeout' });
    expect(transport.sent).toHaveLength(1);
  });

  it.each<SendOutcome>([
    { kind: 'refused' },
    { kind: 'timeout' },
    { kind: 'aborted' },
    { kind: 'overflow' },
    { kind: 'misdirected' },
    { kind: 'rejected', status: 507 },
  ])('does not retry after $kind', async (outcome) => {
    expect(await send([outcome])).toEqual({ kind: outcome.kind, atMs: 0, triedMs: [0] });
    expect(members.get('a')?.reachable).toBe(false);
  });

  it('marks the member reachable on an answer, and delivers the reply', async () => {
    await send([{ kind: 'ok', reply: ACK }]);
    expect([members.get('a')?.reachable, replies]).toEqual([true, [ACK]]);
  });

  it('does not mark the member reachable for an accepted SYNC, because another node may be at the address', async () => {
    const member = members.get('a');
    if (member === undefined) throw new Error('no member a');
    members.probeFailed('a', true);
    const sync = { type: 'SYNC', from: 'self', timestampS: 1, messageId: '', nodeInfo: infoOf('b') } as const;
    await sender.once(member, sync, 500);
    expect([member.state, member.reachable]).toEqual(['suspect', false]);
  });

  it.each([
    ['a PING', { type: 'PING', to: 'a' }, true],
    ['another message', { type: 'NEWS', updates: [] }, false],
  ] as const)(
    'treats a stale rejection as proof of reachability only for a PING: %s',
    async (_what, parts, reachable) => {
      const member = members.get('a');
      if (member === undefined) throw new Error('no member a');
      transport.onSend = () => ({ kind: 'stale' });
      await sender.once(member, { from: 'self', timestampS: 1, messageId: '', ...parts }, 500);
      expect(member.reachable).toBe(reachable);
    },
  );

  it.each([
    ['the member comes first', ['a', 'b'], true],
    ['another node comes first', ['b', 'a'], false],
    ['the list is empty', [], false],
  ])('treats a node list as proof of reachability only for its first entry: %s', async (_whom, ids, reachable) => {
    const member = members.get('a');
    if (member === undefined) throw new Error('no member a');
    transport.onSend = () => ({ kind: 'ok', nodes: ids.map((id) => infoOf(id)) });
    const sync = { type: 'SYNC', from: 'self', timestampS: 1, messageId: '', nodeInfo: infoOf('self') } as const;
    await sender.once(member, { ...sync, wantsReply: true }, 500);
    expect([member.reachable, replies]).toEqual([reachable, []]);
  });

  it('does not mark the member reachable for a reply from another node', async () => {
    await send([{ kind: 'ok', reply: { ...ACK, from: 'b' } }]);
    expect(members.get('a')?.reachable).toBe(false);
  });

  it("delivers a reply from a member's old address, but does not mark the member reachable", async () => {
    const member = members.get('a');
    if (member === undefined) throw new Error('no member a');
    transport.onSend = async () => {
      await clock.sleep(100);
      return { kind: 'ok', reply: ACK };
    };
    void sender.once(member, putOf('self', 'm'), 500);
    members.learn(infoOf('a', { address: 'elsewhere.test' }), 'direct');
    await clock.run(100);
    expect([members.get('a')?.reachable, replies]).toEqual([false, [ACK]]);
  });

  it('limits the bytes of the keys that wait for a retry', async () => {
    transport.onSend = () => BUSY;
    const member = members.get('a');
    const puts = Array.from({ length: 40 }, (_, i) => putOf('self', `m${i}`, { key: longestKey(i) }));
    const batch: Message = {
      type: 'PUTS',
      from: 'self',
      timestampS: 1,
      messageId: 'm',
      puts,
      sentMs: 1,
      wantsReply: true,
    };
    const sent = Array.from({ length: 1000 }, () => member && sender.send(member, batch, 100));
    await clock.run(1000);
    const outcomes = await Promise.all(sent);
    expect([outcomes[0]?.kind, outcomes.at(-1)?.kind]).toEqual(['busy', 'overflow']);
  });
});
