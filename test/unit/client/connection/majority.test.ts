import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../../src/client/index.js';
import {
  answerWith,
  asked,
  type FetchCall,
  hang,
  type Script,
  skipClusterChoice,
  unreached,
  useScriptedFetch,
} from '../scripted-fetch.js';

useScriptedFetch();

const VALUE = { etag: '"1"', 'x-original-ttl': '15', 'x-fencing-number': '1' };
const requests = () =>
  asked.map(({ method, host, path }) => `${host[0]} ${method} ${path.replace(/[?&]request=.*/, '')}`);

/** Answers with the node's name, or lists it as the only key. */
function well({ method, host, path }: FetchCall): Response {
  const body = path.startsWith('/v1/keys') ? JSON.stringify({ keys: [host[0]] }) : host[0];
  return new Response(body, { status: method === 'PUT' ? 201 : 200, headers: VALUE });
}

function cutOff(call: FetchCall): Response {
  const headers = { ...VALUE, 'x-repram-cut-off': 'true' };
  return new Response(well(call).body, { status: call.method === 'PUT' ? 202 : 200, headers });
}

function nodesAre(scripts: Readonly<Record<string, Script>>): void {
  answerWith((call) => (scripts[call.host.charAt(0)] ?? unreached)(call));
}

describe('if its node is cut off, a client', () => {
  test('repeats a write that the node leaves unconfirmed before it knows that', async () => {
    const unaware: Script = (call) =>
      call.method === 'PUT' ? new Response(null, { status: 202, headers: VALUE }) : well(call);
    nodesAre({ a: unaware, b: well });
    expect(await connect(['a', 'b']).put('k', 'v')).toMatchObject({ quorum: true });
    const puts = asked.filter(({ method }) => method === 'PUT');
    expect(puts.map(({ host }) => host[0])).toEqual(['a', 'b']);
  });

  test('repeats reads, listings and writes on a node that is not, and stays there', async () => {
    nodesAre({ a: cutOff, b: cutOff, c: well });
    const urls = ['a', 'b', 'c'];
    expect(await connect(urls).keys()).toEqual(['c']);
    expect(await connect(urls).put('k', 'v')).toMatchObject({ quorum: true });
    const repram = connect(urls);
    expect(await repram.get('k')).toBe('c');
    asked.length = 0;
    await repram.get('k');
    expect(requests()).toEqual(['c GET /v1/data/k?current=true']);
  });

  test('moves a call that the node holds, but only if another node is better', async () => {
    const holds =
      (health: Script): Script =>
      (call) =>
        call.path === '/v1/health' ? health(call) : hang(call);
    nodesAre({ a: holds(cutOff), b: cutOff, c: well });
    const results: unknown[] = [];
    const abort = new AbortController();
    for (const urls of [['a', 'b', 'c'], ['a', 'b'], ['a']])
      connect(urls)
        .get('k', { quorum: true, signal: abort.signal })
        .then(
          (value) => results.push(value),
          (error) => results.push(error),
        );
    await vi.advanceTimersByTimeAsync(700);
    expect(results).toEqual(['c']);
    await vi.advanceTimersByTimeAsync(4000);
    expect(results).toEqual(['c']);
    abort.abort();
  });

  test('sends a conditional write only once', async () => {
    nodesAre({ a: cutOff, b: well });
    await connect(['a', 'b']).create('k', 'v');
    // The node is cut off just after it has answered a health check, and still gets the write decided.
    const decided = () => new Response('OK', { status: 200, headers: { ...VALUE, 'x-repram-cut-off': 'true' } });
    nodesAre({ a: (call) => (call.method === 'PUT' ? decided() : well(call)), b: well });
    await connect(['a', 'b']).replace('k', 'v', { etag: '"0"' });
    expect(requests().filter((request) => request.includes('PUT'))).toEqual(['b PUT /v1/data/k', 'a PUT /v1/data/k']);
  });

  test('uses the answer without further requests if it knows no other node', async () => {
    nodesAre({ a: cutOff });
    expect(await connect('a').get('k')).toBe('a');
    expect(asked).toHaveLength(1);
  });

  test.each<[string, Script]>([
    ['is cut off too', cutOff],
    ['is down', unreached],
    ['hangs', hang],
    ['is not ready', () => new Response('not ready', { status: 503 })],
    ['refuses the call', (call) => (call.path === '/readyz' ? well(call) : new Response('', { status: 403 }))],
  ])('stays without slowing down while the other node %s, and moves when it recovers', async (_, other) => {
    skipClusterChoice();
    nodesAre({ a: cutOff, b: other });
    const repram = connect(['a', 'b']);
    const first = repram.get('k');
    await vi.advanceTimersByTimeAsync(2000);
    expect(await first).toBe('a');
    // Time stands still during these calls, so a call that waited for a search would never return.
    const readFor = async (seconds: number) => {
      const read = new Set<string | undefined>();
      for (let i = 0; i < 5 * seconds; i++) {
        read.add(await repram.get('k'));
        await vi.advanceTimersByTimeAsync(200);
      }
      return [...read];
    };
    expect(await readFor(20)).toEqual(['a']);
    expect(requests().filter((request) => request.startsWith('b')).length).toBeLessThan(35);
    nodesAre({ a: cutOff, b: well });
    expect((await readFor(5)).at(-1)).toBe('b');
  });

  test('can abort a call during the search', async () => {
    nodesAre({ a: cutOff, b: hang });
    const abort = new AbortController();
    const reading = expect(connect(['a', 'b']).get('k', abort)).rejects.toBe('enough');
    await vi.advanceTimersByTimeAsync(100);
    abort.abort('enough');
    await reading;
  });
});

describe('a claim', () => {
  /** A node that has lost its majority and doesn't know it yet. */
  const stuck: Script = (call) => (call.path === '/v1/health' ? well(call) : hang(call));

  /** Takes a claim. Returns it with a script for nodes that hold its value. */
  async function claimOn(urls: readonly string[]) {
    const send = vi.fn(fetch);
    answerWith(well);
    const repram = connect(urls, { fetch: send });
    const claim = await repram.claim('k');
    const text = String(send.mock.lastCall?.[1]?.body);
    const holding: Script = (call) => (call.method === 'PUT' ? well(call) : new Response(text, { headers: VALUE }));
    return { repram, claim, holding };
  }

  test.each([1, 2, 3])('survives if the first %i nodes get no majority but stay responsive', async (count) => {
    const urls = [...'abcdefg'].slice(0, 2 * count + 1);
    const { claim, holding } = await claimOn(urls);
    nodesAre(Object.fromEntries(urls.map((url, i) => [url, i < count ? stuck : holding])));
    await vi.advanceTimersByTimeAsync(40_000);
    expect(claim.signal.aborted).toBe(false);
  });

  test('survives although the same client keeps reading from the node that gets no majority', async () => {
    const { repram, claim, holding } = await claimOn(['a', 'b', 'c']);
    const slowly = (call: FetchCall) => new Promise<Response>((resolve) => setTimeout(() => resolve(well(call)), 150));
    nodesAre({ a: (call) => (call.path === '/v1/data/other' ? slowly(call) : stuck(call)), b: holding, c: holding });
    for (let i = 0; i < 200; i++) {
      void repram.get('other');
      await vi.advanceTimersByTimeAsync(100);
    }
    expect(claim.signal.aborted).toBe(false);
  });

  /** Moves only the wall clock, as sleep does. */
  function moveWallClock(ms: number): void {
    const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + ms);
    onTestFinished(() => now.mockRestore());
  }

  test('survives if the clock is set forward by more than its TTL', async () => {
    const { claim } = await claimOn(['a']);
    asked.length = 0;
    moveWallClock(20_000);
    expect(claim.signal.aborted).toBe(false);
    await vi.advanceTimersByTimeAsync(250);
    expect(requests()).toEqual(['a PUT /v1/data/k?ttl=15&lock=true']);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(claim.signal.aborted).toBe(false);
  });

  test('is renewed again if the clock is set forward during a renewal', async () => {
    const { claim } = await claimOn(['a']);
    answerWith((call) => new Promise((resolve) => setTimeout(() => resolve(well(call)), 300)));
    asked.length = 0;
    await vi.advanceTimersByTimeAsync(5100);
    moveWallClock(20_000);
    await vi.advanceTimersByTimeAsync(2000);
    expect([requests().length, claim.signal.aborted]).toEqual([2, false]);
  });

  test('is released although the clock was just set forward', async () => {
    const { claim } = await claimOn(['a']);
    moveWallClock(20_000);
    await claim.release();
    expect(requests()).toContain('a DELETE /v1/data/k');
  });

  test.each<readonly [string, Script, number]>([
    ['is rejected', () => new Response(null, { status: 412 }), 250],
    ['reaches no node', unreached, 250],
    ['gets no answer', hang, 1250],
  ])('is lost after a sleep longer than its TTL if the renewal %s', async (_, script, ms) => {
    const { signal } = (await claimOn(['a'])).claim;
    answerWith(script);
    moveWallClock(16_000);
    await vi.advanceTimersByTimeAsync(ms);
    expect(signal.reason).toMatchObject({ message: "lost the lock on 'k': it was not renewed in time" });
  });

  test('gets no extra time at its end because of an earlier, shorter sleep', async () => {
    const { signal } = (await claimOn(['a'])).claim;
    answerWith(unreached);
    const startMs = Date.now() + 10_000 - performance.now();
    const now = vi.spyOn(Date, 'now').mockImplementation(() => startMs + performance.now());
    onTestFinished(() => now.mockRestore());
    await vi.advanceTimersByTimeAsync(5001);
    expect(signal.aborted).toBe(true);
  });

  test('is renewed at once after a shorter sleep', async () => {
    const { claim } = await claimOn(['a']);
    asked.length = 0;
    moveWallClock(11_000);
    await vi.advanceTimersByTimeAsync(250);
    expect([requests(), claim.signal.aborted]).toEqual([['a PUT /v1/data/k?ttl=15&lock=true'], false]);
  });

  test('still expires on time if the wall clock is set back', async () => {
    const { signal } = (await claimOn(['a'])).claim;
    answerWith(unreached);
    moveWallClock(-3_600_000);
    await vi.advanceTimersByTimeAsync(15_000);
    expect(signal.aborted).toBe(true);
  });
});
