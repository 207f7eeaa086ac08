// What the nodes of a small cluster send to each other, and whose answers they wait for.
import { decode } from 'cbor-x/index-no-eval';
import { describe, expect, test, vi } from 'vitest';
import { adding, counting, newId, queue, taking } from './world/job-cluster.js';
import { json, RecordedSite } from './world/recorded-site.js';

/** A write without a quorum returns before its node suspects anybody. */
const IMPATIENT = { config: { writeTimeoutMs: 200 } };

/** `n1` starts first, so it is the first voter and coordinates. */
async function ledByFirst(others: string, options = {}): Promise<RecordedSite> {
  const site = await RecordedSite.of('n1', options);
  await site.join(others);
  expect(site.voters[0]).toBe('n1');
  return site;
}

test('a seed asks a joiner to name its process in the dial-back', async () => {
  const site = await RecordedSite.of('n1');
  await site.join('n2', { config: { inbound: 'auto' } });
  expect(json(site.exchanges('n1', 'n2', 'PING')[0].answer).x.reply).toBeDefined();
  expect(site.nodes.n1.peers).toEqual(['n2']);
});

describe('a write', () => {
  /** Starts the enclave `far`, and a transient of that enclave whose parent `n1` is in another. */
  async function withFarEnclave(): Promise<RecordedSite> {
    const site = await RecordedSite.of('n1', IMPATIENT);
    await site.join('f1 f2 f3 f4', { enclave: 'far' });
    await site.attach({ enclave: 'far' });
    return site;
  }

  test('gets a loss warning if it is late and may have been overtaken', async () => {
    const site = await RecordedSite.of('n1 n2 n3');
    site.link('n3', 'n1', { delay: { kind: 'uniform', minMs: 1500, maxMs: 1500 } });
    site.link('n3', 'n2', { path: 'silent' });
    void site.nodes.n3.put('key', Buffer.of(1), 600);
    await site.run(0.1);
    await site.claim('n1', 'key');
    await site.run(5);
    const [, , overtaken, at, instance] = decode(site.exchanges('n3', 'n1', 'PUTS')[0].answer);
    expect([overtaken, at > 0, instance !== undefined]).toEqual([[0], true, true]);
  });

  test('needs three of four voters', async () => {
    const site = await RecordedSite.of('n1 n2 n3 n4', IMPATIENT);
    site.cut([1, 2]);
    expect(await site.put(site.nodes.n1, 'key')).toBe(202);
  });

  test("to another enclave needs most of that enclave's voters", async () => {
    const site = await withFarEnclave();
    for (const id of ['f2', 'f3']) site.world.stall(site.nodes[id], 5000);
    expect(await site.put(site.nodes.child, 'key')).toBe(202);
  });

  test("to another enclave doesn't need most of its replicas", async () => {
    const site = await withFarEnclave();
    const { f1, f3, f4, child } = site.nodes;
    // A dead node loses its seat, but is still a replica.
    site.world.kill(f3);
    expect(await site.world.runUntil(() => f1.core.cluster.listChanger.list.voters.length === 3, 60_000)).toBe(true);
    await site.run(1);
    site.world.stall(f4, 5000);
    expect(await site.put(child, 'key')).toBe(201);
  });
});

test('a quorum read needs only three of five voters with --replication 3', async () => {
  const site = await RecordedSite.of('n1 n2 n3 n4 n5', { config: { isReplicationSet: true } });
  await site.run(5);
  site.cut([4, 5]);
  expect((await site.result(site.nodes.n1.readOnQuorum('key'))).kind).not.toBe('unreached');
});

describe('the voter list', () => {
  test('keeps a departed node as a tie-breaker', async () => {
    const site = await RecordedSite.of('n1 n3');
    await site.stop(site.nodes.n3);
    await site.join('n2');
    expect([site.voters, site.list.tieBreaker?.id]).toEqual([['n1', 'n2'], 'n3']);
  });

  test('lowers its TTL limit to the step of the claim that is left', async () => {
    const site = await RecordedSite.of('n1 n2');
    await site.claim('n1', 'long', 3600);
    await site.claim('n1', 'short', 100);
    const limits = [];
    for (const key of ['long', 'short']) {
      await site.result(site.nodes.n1.change({ key, condition: {} }));
      await site.run(25);
      limits.push(site.list.longestSeconds);
    }
    expect(limits).toEqual([120, 60]);
  });

  test('keeps the limit for leases short when a claim raises the TTL limit', async () => {
    const site = await RecordedSite.of('n1 n2');
    await site.claim('n1', 'lock', 3600);
    expect([site.list.longestSeconds, site.list.leaseSeconds]).toEqual([3600, 60]);
  });
});

describe('a voter', () => {
  test('that has missed a list passes on its own votes, instead of making the learner wait', async () => {
    const site = await RecordedSite.of('n1 n2');
    const list = { ...site.list, number: site.list.number + 2, former: site.list.voters };
    const { page, scope, waitMs } = await site.ask('n2', 'n1', { op: 'learn', list });
    expect([page !== undefined, scope, waitMs > 0]).toEqual([true, 'votes', false]);
  });

  test('answers for a blocked key, and marks only that answer with the wait', async () => {
    const site = await RecordedSite.of('n1');
    await site.claim('n1', 'lock', 3600);
    site.world.kill(site.nodes.n1);
    await site.join('n1');
    await site.run(15);
    await site.join('n2');
    const { era, number } = site.list;
    const steps = [{ kind: 'prepare', key: 'lock', ballot: site.nodes.n2.core.clock.version('n2') }];
    const { results, waitMs } = await site.ask('n2', 'n1', { op: 'vote', era, number, steps });
    expect([results[0].kind, results[0].waitMs > 0, waitMs > 0]).toEqual(['told', true, false]);
  });

  test('gets a claim as an offer and a commit, and a counter as a value that nobody holds', async () => {
    const site = await RecordedSite.of('n1 n2');
    await site.claim('n1', 'lock');
    await site.call('n1', { ...counting(), key: 'counter' });
    await site.run(1);
    const steps = site.requests('n1', 'n2', 'vote').flatMap((request) => request.steps);
    expect(steps.filter(({ key }) => key === 'lock').map(({ kind }) => kind)).toEqual(['offer', 'commit']);
    expect(steps.find(({ key, decided }) => key === 'counter' && decided).decided.holdSeconds).toBe(0);
  });
});

describe('the coordinator', () => {
  const kindsOf = (requests) => requests.map(({ call }) => call.kind);

  test('gets concurrent calls in one request', async () => {
    const site = await ledByFirst('n2');
    const added = await site.result(Promise.all(['a', 'b'].map((id) => site.nodes.n2.core.jobs.run(adding(id)))));
    expect(added.map(({ kind }) => kind)).toEqual(['added', 'added']);
    expect(kindsOf(site.requests('n2', 'n1', 'job'))).toEqual(['batch']);
  });

  test('asks a voter for the head before it clears a queue that it does not know', async () => {
    const site = await ledByFirst('n2 n3');
    expect((await site.call('n1', { kind: 'clear', queue })).kind).toBe('cleared');
    expect(['n2', 'n3'].flatMap((voter) => site.requests('n1', voter, 'vote'))).toHaveLength(1);
  });

  test("doesn't hold up a take while it is silent", async () => {
    const site = await ledByFirst('n2 n3');
    await site.call('n2', adding('task'));
    await site.run(0.3);
    const thawMs = site.world.elapsedMs + 1900;
    site.world.stall(site.nodes.n1, 1900);
    expect((await site.call('n2', taking())).kind).toBe('leased');
    expect(site.world.elapsedMs).toBeLessThan(thawMs);
  });

  test('is replaced if it is slow', async () => {
    const site = await ledByFirst('n2 n3');
    vi.spyOn(site.nodes.n1.core.cluster.lag, 'isStalling', 'get').mockReturnValue(true);
    await site.run(10);
    site.forgetTraffic();
    await site.call('n2', adding('task'));
    expect(site.requests('n2', 'n1', 'job').filter(({ ticket }) => ticket !== undefined)).toEqual([]);
  });
});

describe('a child', () => {
  async function withChild(): Promise<RecordedSite> {
    const site = await RecordedSite.of('n1');
    await site.attach();
    site.forgetTraffic();
    return site;
  }
  const callsOf = (site: RecordedSite) => site.requestsOfChild('job').map(({ call }) => call);

  test("sends a waiter's place to its parent", async () => {
    const site = await withChild();
    await site.claim('n1', 'lock');
    await site.run(0.3);
    site.nodes.child.core.jobs.turns.begin('lock', newId(), 0);
    await site.run(0.3);
    expect(callsOf(site).map(({ kind }) => kind)).toEqual(['place']);
  });

  test('gives each conditional write and call a deadline', async () => {
    const site = await withChild();
    expect((await site.claim('child', 'lock')).kind).toBe('written');
    expect((await site.call('child', adding('task'))).kind).toBe('added');
    const sent = [...site.requestsOfChild('change'), ...callsOf(site)];
    expect(sent.map(({ untilMs }) => typeof untilMs)).toEqual(['number', 'number']);
  });

  test('leaves it to its parent to reject an expired call', async () => {
    const site = await withChild();
    await site.call('child', adding('task', { untilMs: site.nodes.child.core.clock.clusterMs() - 1000 }));
    expect(callsOf(site)).toHaveLength(1);
    expect((await site.call('n1', { kind: 'stats', queue })).waiting).toBe(0);
  });
});
