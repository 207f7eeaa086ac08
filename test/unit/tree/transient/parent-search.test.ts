import { beforeEach, describe, expect, it } from 'vitest';
import { UNIQUE_IDS } from '../../../../src/gossip/peers/self.js';
import { BACKOFF, LEAST_CAP_MS, longestPauseMs } from '../../../../src/tree/transient/attachment.js';
import {
  DIAL_TIMEOUT_MS,
  MAX_DIALS,
  NEXT_CANDIDATE_MS,
  WELCOME_TIMEOUT_MS,
} from '../../../../src/tree/transient/parent-search.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { CHILD, candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

const OTHER_SECRET =
  'the handshake with a candidate parent failed; check that the cluster secrets match and the clocks are in sync';

describe('ParentSearch', () => {
  let bench: TransientBench;

  beforeEach(() => {
    bench = new TransientBench(['a', 'b', 'c']);
  });

  /** Returns the seeds in the random order in which they will be dialled. */
  async function orderOfSeeds(): Promise<FakeSubstrate[]> {
    const probe = new TransientBench(['a', 'b', 'c']);
    await probe.start();
    await probe.clock.run(0);
    return probe.dialer.dials.map(({ address }) => bench.at(address.host.replace('.test', '')));
  }

  it('sends a hello and is attached by the welcome, without any delay', async () => {
    bench = new TransientBench(['a']);
    const a = bench.at('a');
    await bench.start();
    expect([bench.state, bench.parentId, bench.clock.monotonicMs()]).toEqual(['attached', 'a', 0]);
    expect(a.got('hello')).toEqual([
      {
        type: 'hello',
        nodeId: 'child',
        enclave: 'default',
        address: 'child.test',
        httpPort: 8080,
        inbound: false,
        extension: {
          majority: true,
          rebalances: true,
          protocol: PROTOCOL,
          replication: 3,
          incarnation: 1000,
          instance: 'aaaa',
          sentMs: bench.clock.nowMs(),
          clockMs: bench.clock.nowMs(),
        },
      },
    ]);
    expect(bench.transient.status).toMatchObject({
      parent: { id: 'a', address: 'a.test', httpPort: 8080, ours: true },
      reattachments: { counts: { closed: 0, goodbye: 0 } },
    });
    expect(bench.changes).toMatchObject([{ kind: 'attached', cause: 'start', parent: { id: 'a' }, durationMs: 0 }]);
  });

  it('cuts the backoff short when the first seeds become known', async () => {
    bench = new TransientBench([]);
    await bench.start();
    await bench.clock.run(100_000);
    while (bench.state !== 'detached') await bench.clock.run(1);
    const nowMs = bench.clock.monotonicMs();
    bench.at('late');
    bench.seeds = ['late'];
    bench.transient.seedsChanged();
    await settle();
    expect([bench.state, bench.parentId, bench.clock.monotonicMs()]).toEqual(['attached', 'late', nowMs]);
  });

  it('tries new seeds while it is still dialling dead ones', async () => {
    bench = new TransientBench(['a']);
    bench.at('a', { reach: 'silent' });
    await bench.start();
    await bench.clock.run(1000);
    bench.at('late');
    bench.seeds = ['late'];
    bench.transient.seedsChanged();
    await settle();
    expect([bench.state, bench.parentId]).toEqual(['attached', 'late']);
  });

  it('ignores seed changes while attached, before it starts and after it stops', async () => {
    bench = new TransientBench(['a']);
    bench.at('a');
    bench.at('late');
    bench.transient.seedsChanged();
    expect(bench.dialer.dials).toHaveLength(0);
    await bench.start();
    bench.seeds = ['late'];
    bench.transient.seedsChanged();
    await settle();
    expect([bench.parentId, bench.dialer.dials.length]).toEqual(['a', 1]);
    await bench.transient.stop();
    bench.transient.seedsChanged();
    await bench.clock.run(60_000);
    expect(bench.dialer.dials).toHaveLength(1);
  });

  it('refreshes the seeds after a failed round', async () => {
    bench = new TransientBench(['a']);
    const a = bench.at('a');
    await bench.start();
    expect(bench.looks).toEqual([]);
    a.reach = 'refused';
    a.link.end();
    await settle();
    expect(bench.looks).toEqual([bench.clock.monotonicMs()]);
  });

  it('dials the next candidate as soon as one fails', async () => {
    await bench.start();
    expect([bench.dialer.dialled.length, bench.clock.monotonicMs()]).toEqual([3, 0]);
  });

  it('dials the next candidate in parallel after 250 ms, and aborts the slow dial once attached', async () => {
    const [first, second] = await orderOfSeeds();
    if (first !== undefined) first.reach = 'silent';
    await bench.start();
    await bench.clock.run(NEXT_CANDIDATE_MS - 1);
    expect([bench.state, bench.dialer.dials.length]).toEqual(['dialling', 1]);
    await bench.clock.run(1);
    expect([bench.state, bench.parentId]).toEqual(['attached', second?.id]);
    expect(bench.dialer.dials[0]?.signal.aborted).toBe(true);
    expect(bench.dialer.dials[0]?.timeoutMs).toBe(DIAL_TIMEOUT_MS);
  });

  it('greets one candidate at a time, and falls back to another open socket if that fails', async () => {
    const [first, second, third] = await orderOfSeeds();
    if (first === undefined || second === undefined || third === undefined) throw new Error('expected three seeds');
    first.reach = 'silent';
    second.onHello = 'silent';
    const opened: (() => void)[] = [];
    const { onDial } = bench.dialer;
    bench.dialer.onDial = (dial) => {
      if (dial.address.host !== `${first.id}.test`) return onDial(dial);
      return new Promise((resolve) => opened.push(() => resolve(first.dial(dial))));
    };
    await bench.start();
    await bench.clock.run(NEXT_CANDIDATE_MS);
    expect(bench.state).toBe('greeting');
    first.reach = 'open';
    for (const open of opened) open();
    await settle();
    expect([bench.state, first.got('hello').length, first.openLinks.length]).toEqual(['greeting', 0, 1]);
    await bench.clock.run(WELCOME_TIMEOUT_MS);
    expect([bench.state, bench.parentId]).toEqual(['attached', first.id]);
    expect(third.links).toHaveLength(0);
    expect(second.openLinks).toHaveLength(0);
  });

  it('closes the spare sockets once it is attached', async () => {
    const [first, second] = await orderOfSeeds();
    if (first === undefined || second === undefined) throw new Error('expected three seeds');
    first.onHello = 'silent';
    bench.dialer.onDial = (dial) => bench.at(dial.address.host.replace('.test', '')).dial(dial);
    const slow: (() => void)[] = [];
    const { onDial } = bench.dialer;
    bench.dialer.onDial = (dial) =>
      dial.address.host === `${first.id}.test`
        ? new Promise((resolve) => slow.push(() => resolve(onDial(dial))))
        : onDial(dial);
    second.onHello = 'silent';
    await bench.start();
    await bench.clock.run(NEXT_CANDIDATE_MS);
    for (const open of slow) open();
    await settle();
    expect(bench.openLinks).toHaveLength(2);
    second.say(second.welcome());
    await settle();
    expect(bench.parentId).toBe(second.id);
    expect(first.openLinks).toHaveLength(0);
  });

  it.each(['close', 'malformed', 'unsigned'] as const)(
    'abandons a candidate immediately if its response is: %s',
    async (answer) => {
      bench = new TransientBench(['bad']);
      bench.at('bad', { onHello: answer });
      await bench.start();
      expect(bench.dialer.dials).toHaveLength(1);
      expect([bench.state, bench.openLinks.length]).toEqual(['detached', 0]);
      bench.seeds = ['good'];
      bench.at('good');
      await bench.clock.run(BACKOFF.baseMs);
      expect(bench.parentId).toBe('good');
    },
  );

  it.each<[string, Partial<FakeSubstrate>]>([
    [`another node has the same id as this one; ${UNIQUE_IDS}`, { onHello: 'goodbye', reason: 'id taken' }],
    [
      "a candidate parent belongs to another cluster; its --cluster differs from this node's",
      { onHello: 'goodbye', reason: 'of another cluster' },
    ],
    [
      'a candidate parent has no room for this node; all its slots are taken (see --max-children)',
      { onHello: 'goodbye', reason: 'at capacity' },
    ],
    [
      'a candidate parent rejected the WebSocket connection; it may be too busy, not a REPRAM node, or attached itself. ' +
        'If a seed has attached instead of joining, restart it with --address set to the address at which other nodes reach it',
      { reach: 'rejected' },
    ],
    [OTHER_SECRET, { onHello: 'refuse' }],
    [OTHER_SECRET, { onHello: 'unsigned' }],
  ])('logs why it cannot attach once per outage: %s, %o', async (line, parts) => {
    bench = new TransientBench(['a']);
    const a = bench.at('a', parts);
    const said = () => bench.log.lines.filter(({ message }) => message === line);
    await bench.start();
    await bench.clock.run(10_000);
    expect(said()).toMatchObject([{ fields: { host: 'a.test', port: 8080 } }]);
    Object.assign(a, { onHello: 'welcome', reach: 'open' });
    await bench.clock.run(LEAST_CAP_MS);
    Object.assign(a, parts);
    a.link.end();
    await bench.clock.run(10_000);
    expect(said()).toHaveLength(2);
  });

  it('ignores everything except welcome and goodbye until it is attached', async () => {
    bench = new TransientBench(['a']);
    const a = bench.at('a', { onHello: 'silent' });
    await bench.start();
    a.view(3);
    a.say({
      type: 'put',
      message: {
        type: 'PUT',
        from: 'a',
        timestampS: 1,
        messageId: 'm',
        key: 'k',
        data: new Uint8Array(1),
        ttlSeconds: 9,
      },
    });
    await settle();
    expect([bench.state, bench.received]).toEqual(['greeting', []]);
  });

  it("tries a goodbye's alternatives first, and no candidate twice in a round", async () => {
    const [first, second, third] = await orderOfSeeds();
    if (first === undefined || second === undefined || third === undefined) throw new Error('expected three seeds');
    first.onHello = 'goodbye';
    first.alternatives = [candidate('n'), candidate(first.id)];
    bench.at('n', { onHello: 'goodbye', alternatives: [candidate(third.id)] });
    third.onHello = 'goodbye';
    await bench.start();
    expect(bench.dialer.dialled.map((name) => name.replace('.test:8080', ''))).toEqual([
      first.id,
      'n',
      third.id,
      second.id,
    ]);
    expect(bench.parentId).toBe(second.id);
  });

  it('follows a redirect, and marks its hellos as redirected until it is attached', async () => {
    const [first, second, third] = await orderOfSeeds();
    if (first === undefined || second === undefined || third === undefined) throw new TypeError('expected three seeds');
    first.onHello = 'goodbye';
    first.reason = 'more room elsewhere';
    first.alternatives = [candidate(third.id)];
    third.onHello = 'close';
    await bench.start();
    const dialled = bench.dialer.dialled.map((name) => name.replace('.test:8080', ''));
    expect([bench.parentId, dialled]).toEqual([second.id, [first.id, third.id, second.id]]);
    const said = [first, third, second].map((node) => node.got('hello')[0]?.extension?.isRedirected);
    expect(said).toEqual([undefined, true, true]);
    third.reach = 'refused';
    first.onHello = 'welcome';
    second.link.end();
    await settle();
    expect(bench.parentId).toBe(first.id);
    expect(first.got('hello')[1]?.extension).not.toHaveProperty('isRedirected');
  });

  it('follows a redirect to a node that has refused it for lack of a majority', async () => {
    bench = new TransientBench(['a']);
    const b = candidate('b');
    const a = bench.at('a', { cutOffFrom: [b], onHello: 'goodbye', reason: 'more room elsewhere', alternatives: [b] });
    bench.at('b', { cutOffFrom: [] });
    await bench.start();
    expect([bench.parentId, a.got('hello').length]).toEqual(['b', 2]);
  });

  it('soon returns to the redirecting node if the suggested one does not answer', async () => {
    bench = new TransientBench(['a']);
    const a = bench.at('a', { onHello: 'goodbye', reason: 'more room elsewhere', alternatives: [candidate('b')] });
    bench.at('b', { reach: 'silent' });
    await bench.start();
    a.onHello = 'welcome';
    await bench.clock.run(NEXT_CANDIDATE_MS);
    expect(bench.parentId).toBe('a');
  });

  it('returns only once per round, even if it is redirected again', async () => {
    bench = new TransientBench(['a']);
    const a = bench.at('a', { onHello: 'goodbye', reason: 'more room elsewhere', alternatives: [candidate('b')] });
    bench.at('b', { reach: 'refused' });
    await bench.start();
    expect([bench.state, a.got('hello').length]).toEqual(['detached', 2]);
  });

  it('attaches to the suggested node over its spare socket if it is redirected during a handshake', async () => {
    const [first, second, third] = await orderOfSeeds();
    if (first === undefined || second === undefined || third === undefined) throw new TypeError('expected three seeds');
    first.onHello = 'silent';
    // Hold the dials until all three have started, so that the second and third become spare sockets.
    const opened: (() => void)[] = [];
    const { onDial } = bench.dialer;
    bench.dialer.onDial = (dial) => new Promise((resolve) => opened.push(() => resolve(onDial(dial))));
    await bench.start();
    await bench.clock.run(2 * NEXT_CANDIDATE_MS);
    for (const open of opened) open();
    await settle();
    expect([bench.state, second.openLinks.length, third.openLinks.length]).toEqual(['greeting', 1, 1]);
    first.alternatives = [candidate(third.id)];
    first.goodbye('more room elsewhere');
    await settle();
    expect([bench.parentId, bench.dialer.dials.length]).toEqual([third.id, 3]);
    expect(second.got('hello')).toEqual([]);
  });

  it('cuts a round short if goodbyes keep suggesting new nodes', async () => {
    bench = new TransientBench(['0']);
    for (let i = 0; i < 2 * MAX_DIALS; i++) {
      bench.at(`${i}`, { onHello: 'goodbye', alternatives: [candidate(`${i + 1}`)] });
    }
    bench.transient.start();
    while (bench.metrics.value('repram_tree_rounds_cut_total') === 0) await settle();
    expect([bench.dialer.dials.length, bench.state]).toEqual([MAX_DIALS, 'detached']);
  });

  it('caps the backoff between a second and a minute, depending on the number of candidates', () => {
    expect([0, 1, 4, 8, 40, 240, 1000].map(longestPauseMs)).toEqual([1000, 1000, 1000, 2000, 10_000, 60_000, 60_000]);
  });

  it('retries forever, with a random backoff that doubles from 0.25 s up to the cap', async () => {
    bench = new TransientBench(['a']);
    await bench.start();
    await bench.clock.run(3_600_000);
    const starts = bench.dialer.dials.map(({ atMs }) => atMs);
    const pauses = starts.slice(1).map((atMs, i) => atMs - (starts[i] ?? 0));
    expect(pauses.length).toBeGreaterThan(3600);
    expect(pauses.filter((pauseMs, i) => pauseMs > Math.min(LEAST_CAP_MS, 250 * 2 ** i) + 1)).toEqual([]);
    expect(Math.max(...pauses)).toBeGreaterThan(0.9 * LEAST_CAP_MS);
    expect(Math.min(...pauses.slice(8))).toBeLessThan(0.1 * LEAST_CAP_MS);
    bench.at('a');
    await bench.clock.run(LEAST_CAP_MS);
    expect(bench.state).toBe('attached');
  });

  describe('dialling itself', () => {
    it.each<[string, Partial<FakeSubstrate>]>([
      ['has the same id', { parentId: CHILD.id }],
      ['is the same process', { instance: CHILD.instance }],
    ])('leaves a parent that %s, and never dials it again', async (_name, parts) => {
      bench = new TransientBench(['mirror']);
      const mirror = bench.at('mirror', parts);
      await bench.start();
      expect([bench.state, bench.parentId, mirror.openLinks.length]).toEqual(['detached', undefined, 0]);
      await bench.clock.run(600_000);
      expect(mirror.links).toHaveLength(1);
    });
  });

  it('rejects a welcome that fails the age check', async () => {
    bench = new TransientBench(['a']);
    const a = bench.at('a');
    bench.isTimely = false;
    await bench.start();
    expect([bench.state, a.openLinks.length]).toEqual(['detached', 0]);
    bench.isTimely = true;
    await bench.clock.run(BACKOFF.baseMs);
    expect(bench.state).toBe('attached');
  });

  it('accepts a welcome from an upstream node, which has no timestamp', async () => {
    bench = new TransientBench(['a']);
    bench.at('a', { isOurs: false, codec: 'json' });
    bench.isTimely = false;
    await bench.start();
    expect([bench.parentId, bench.transient.status.parent?.ours]).toEqual(['a', false]);
  });

  it('closes a link that opens after it has attached elsewhere', async () => {
    bench = new TransientBench(['a', 'b']);
    const waiting: ((outcome: 'now') => void)[] = [];
    const { onDial } = bench.dialer;
    bench.at('a');
    bench.at('b');
    bench.dialer.onDial = async (dial) => {
      if (bench.dialer.dials.length === 1) await new Promise((resolve) => waiting.push(resolve));
      return onDial(dial);
    };
    await bench.start();
    await bench.clock.run(NEXT_CANDIDATE_MS);
    expect(bench.state).toBe('attached');
    for (const open of waiting) open('now');
    await settle();
    expect(bench.openLinks).toHaveLength(1);
  });
});
