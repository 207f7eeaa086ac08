import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { MAX_WAITING_MESSAGES } from '../../../src/gossip/peers/sender.js';
import { MESSAGE_PATH, MUX_HEADER } from '../../../src/network/envelope/paths.js';
import {
  HOLD_MS,
  MAX_HELD,
  MAX_MESSAGE_BYTES,
  MAX_POST_BYTES,
  type Mux,
  MuxedLink,
  openMux,
  PROMPT_MS,
  RETRY_MS,
  SILENT_MS,
} from '../../../src/network/transport/mux.js';
import { MAX_QUEUED_REQUESTS, type PeerLink, type PeerRequest } from '../../../src/network/transport/peer-link.js';
import { closedPort } from '../../support/closed-port.js';
import { listening } from '../../support/listening.js';
import { echo, encodeFrames, MuxPeer, waitUntil } from '../support/mux-world.js';

let peer: MuxPeer;
let lost: number;
const onLost = (): void => void lost++;
const silence = (): void => undefined;

beforeEach(async () => {
  lost = 0;
  peer = await MuxPeer.open();
});

afterEach(() => {
  vi.useRealTimers();
  peer.close();
});

function messageOf(text: string | Uint8Array, more: Partial<PeerRequest> = {}): PeerRequest {
  const body = Buffer.from(text);
  return { path: MESSAGE_PATH, lane: 'bulk', headers: {}, timeoutMs: 5000, body, ...more };
}

const answered = (text: string) => ({ answer: { status: 200, headers: {}, body: Buffer.from(text) } });

describe('posts that share a WebSocket', () => {
  let mux: Mux;

  beforeEach(async () => {
    const opened = await openMux(peer.address, onLost);
    if (opened === undefined) throw new Error('the WebSocket did not open');
    mux = opened;
  });

  afterEach(() => mux.close());

  const post = (text: string, keepBytes = 100) => mux.post(messageOf(text), keepBytes);

  it('are batched into one message per turn, and match their answers in any order', async () => {
    peer.behave = (ws, posts) => echo(ws, [...posts].reverse());
    expect(await Promise.all(['a', 'b', 'c'].map((text) => post(text)))).toEqual(['a', 'b', 'c'].map(answered));
    expect(peer.batches.map((posts) => posts.length)).toEqual([3]);
  });

  it('return headers, and drop a body that exceeds the limit', async () => {
    peer.behave = (ws, [first]) => {
      if (first === undefined) return;
      ws.send(encodeFrames([{ ...first, status: 429, headers: { 'retry-after': '2' }, body: Buffer.from('busy') }]));
    };
    const answer = { status: 429, headers: { 'retry-after': '2' } };
    expect(await post('a')).toEqual({ answer: { ...answer, body: Buffer.from('busy') } });
    expect(await post('a', 3)).toEqual({ answer: { ...answer, body: new Uint8Array(0) } });
  });

  it('are split across messages to stay below the size limit', async () => {
    const bodies = Array.from({ length: 20 }, (_, i) => Buffer.alloc(MAX_POST_BYTES, i));
    const results = await Promise.all(bodies.map((body) => mux.post(messageOf(body), MAX_POST_BYTES)));
    expect(results.map((result) => 'answer' in result && result.answer.body.at(-1))).toEqual(bodies.map((_, i) => i));
    const lengths = peer.batches.map((posts) => encodeFrames(posts).byteLength);
    expect(Math.max(...lengths)).toBeLessThan(MAX_MESSAGE_BYTES);
    expect(lengths.length).toBeLessThan(20);
  });

  it('are limited in number', async () => {
    peer.behave = silence;
    const posts = Array.from({ length: MAX_QUEUED_REQUESTS }, () => post('x'));
    expect(await post('one more')).toEqual({ failure: { kind: 'overflow' } });
    mux.close();
    expect(new Set((await Promise.all(posts)).map((result) => JSON.stringify(result)))).toEqual(
      new Set(['{"failure":{"kind":"aborted"}}']),
    );
    expect(lost).toBe(0);
  });

  it('time out individually without blocking others, and a late answer is ignored', async () => {
    peer.behave = silence;
    expect(await mux.post(messageOf('late', { timeoutMs: 20 }), 0)).toEqual({ failure: { kind: 'timeout' } });
    expect(mux.isOpen).toBe(true);
    peer.behave = (ws, posts) => echo(ws, [...(peer.batches[0] ?? []), ...posts]);
    expect(await post('next')).toEqual(answered('next'));
  });

  it('are not accepted while one is overdue, and the connection closes if the peer stays unresponsive', async () => {
    peer.behave = silence;
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    const waiting = post('a');
    expect(mux.takesMore).toBe(true);
    await vi.advanceTimersByTimeAsync(PROMPT_MS);
    expect([mux.takesMore, mux.isOpen]).toEqual([false, true]);
    await vi.advanceTimersByTimeAsync(SILENT_MS - PROMPT_MS);
    // The failure is `reset` rather than `timeout`, because there is still time to resend.
    expect(await waiting).toEqual({ failure: { kind: 'reset' } });
    expect(mux.isOpen).toBe(false);
  });

  it('are overdue later if the peer has been slow before', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    const slow = post('a');
    vi.advanceTimersByTime(PROMPT_MS);
    await slow;
    peer.behave = silence;
    void post('b');
    vi.advanceTimersByTime(PROMPT_MS);
    expect(mux.takesMore).toBe(true);
    vi.advanceTimersByTime(PROMPT_MS);
    expect(mux.takesMore).toBe(false);
  });

  it('close the connection to an unresponsive peer even if each post times out much earlier', async () => {
    peer.behave = silence;
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    for (let ms = 0; ms < SILENT_MS; ms += 50) {
      expect(mux.isOpen).toBe(true);
      void mux.post(messageOf('a', { timeoutMs: 10 }), 0);
      await vi.advanceTimersByTimeAsync(50);
    }
    expect(mux.isOpen).toBe(false);
  });

  it('are not accepted once more are in flight than could be resent', async () => {
    peer.behave = silence;
    // On a busy machine, the first post would be overdue before the last one is sent.
    vi.useFakeTimers({ toFake: ['performance'] });
    for (let i = 0; i < MAX_WAITING_MESSAGES; i++) {
      expect(mux.takesMore).toBe(true);
      void post('x');
    }
    expect(mux.takesMore).toBe(false);
  });

  it.each([
    ['is killed', () => peer.sockets[0]?.terminate()],
    ['closes gracefully', () => peer.sockets[0]?.close()],
    ['sends garbage', () => peer.sockets[0]?.send(Buffer.from('rubbish'))],
    ['sends text', () => peer.sockets[0]?.send('{}')],
  ])('fail if the peer %s, and the loss is reported once', async (_how, act) => {
    peer.behave = act;
    expect(await Promise.all([post('a'), post('b')])).toEqual(Array(2).fill({ failure: { kind: 'reset' } }));
    expect([lost, mux.isOpen]).toEqual([1, false]);
    expect(await post('c')).toEqual({ failure: { kind: 'aborted' } });
  });
});

it('openMux returns undefined if nothing is listening', async () => {
  expect(await openMux({ host: '127.0.0.1', port: await closedPort() }, onLost)).toBeUndefined();
  expect(lost).toBe(0);
});

it('openMux returns undefined if the handshake never finishes', async () => {
  const endless = createServer((socket) => {
    const timer = setInterval(() => socket.write('HTTP/1.1 102 Processing\r\n\r\n'), 20);
    socket.on('error', () => undefined).on('close', () => clearInterval(timer));
  });
  const port = await listening(endless);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  const opening = openMux({ host: '127.0.0.1', port }, onLost);
  const [socket] = (await once(endless, 'connection')) as [Socket];
  const closed = once(socket, 'close');
  vi.advanceTimersByTime(5000);
  expect(await opening).toBeUndefined();
  await closed;
  endless.close();
});

describe('a link', () => {
  /** The messages that were sent as separate HTTP requests. */
  let requests: string[];
  let timeouts: number[];
  let headers: Readonly<Record<string, string>>;
  let single: PeerLink;
  let link: MuxedLink;

  beforeEach(() => {
    requests = [];
    timeouts = [];
    headers = { [MUX_HEADER]: '1' };
    single = {
      post: async ({ body, timeoutMs }) => {
        timeouts.push(timeoutMs);
        requests.push(Buffer.from(body.subarray(0, 10)).toString());
        return { answer: { status: 200, headers, body: new Uint8Array(0) } };
      },
      close: () => void requests.push('closed'),
    };
    link = new MuxedLink(single, () => openMux(peer.address, onLost));
  });

  afterEach(() => link.close());

  const post = (text: string, more: Partial<PeerRequest> = {}) => link.post(messageOf(text, more));

  /** Posts until a message has been sent over the WebSocket. */
  async function shared(): Promise<void> {
    const batches = async () => {
      await post('first');
      return peer.batches.length;
    };
    await expect.poll(batches).toBeGreaterThan(0);
    requests = [];
  }

  it('sends small messages over the WebSocket once the peer offers it, and everything else over HTTP', async () => {
    await shared();
    await post('small');
    expect(requests).toEqual([]);
    await post('x'.repeat(MAX_POST_BYTES + 1));
    await post('question', { path: '/v1/replica' });
    await post('given up?', { signal: new AbortController().signal });
    expect(requests).toEqual(['x'.repeat(10), 'question', 'given up?']);
  });

  it('sends a probe over the WebSocket if it is idle, and over HTTP if it is busy or closes', async () => {
    await shared();
    await post('probe', { lane: 'control' });
    expect(requests).toEqual([]);
    peer.behave = silence;
    const waiting = post('write');
    await post('second', { lane: 'control' });
    expect(requests).toEqual(['second']);
    peer.behave = (ws) => ws.terminate();
    void post('another write');
    await waiting;
    await shared();
    peer.behave = (ws) => ws.terminate();
    await post('third', { lane: 'control' });
    expect(requests).toEqual(['third']);
  });

  it('sends probes over HTTP after a probe times out on the WebSocket, until a probe is answered', async () => {
    await shared();
    peer.behave = silence;
    await post('silent', { lane: 'control', timeoutMs: 20 });
    expect(requests).toEqual([]);
    await post('second', { lane: 'control' });
    expect(requests).toEqual(['second']);
    peer.behave = echo;
    await post('third', { lane: 'control' });
    expect(requests).toEqual(['second']);
  });

  it('sends requests with short answers over the WebSocket', async () => {
    await shared();
    const question = { path: '/v1/replica', isQuestion: true };
    expect(await post('asked', question)).toMatchObject({ answer: { status: 200 } });
    expect(peer.batches.at(-1)).toMatchObject([{ status: 1 }]);
    expect(requests).toEqual([]);
  });

  it('takes CBOR while the peer offers the WebSocket, even if that is closed', async () => {
    expect(link.takesCbor).toBe(false);
    await post('first');
    expect([link.takesCbor, peer.sockets.length]).toEqual([true, 0]);
    headers = {};
    await post('probe', { lane: 'control' });
    expect(link.takesCbor).toBe(false);
  });

  it('sends one HTTP request per message to upstream nodes', async () => {
    headers = {};
    for (let i = 0; i < 20; i++) await post(`${i}`);
    expect([requests.length, peer.sockets.length]).toEqual([20, 0]);
  });

  it('falls back to HTTP when the WebSocket closes, and reconnects after a delay', async () => {
    vi.useFakeTimers({ toFake: ['performance'] });
    await shared();
    peer.sockets[0]?.terminate();
    await waitUntil(() => lost === 1);
    for (let i = 0; i < 20; i++) await post(`${i}`);
    expect([requests.length, peer.sockets.length]).toEqual([20, 1]);
    vi.advanceTimersByTime(RETRY_MS);
    await post('again');
    await waitUntil(() => peer.sockets.length === 2);
  });

  describe('whose WebSocket is slow to open', () => {
    let opening: number;
    let opened: (mux: Mux | undefined) => void;
    let slow: MuxedLink;

    beforeEach(async () => {
      opening = 0;
      slow = new MuxedLink(single, () => {
        opening++;
        return new Promise((resolve) => {
          opened = resolve;
        });
      });
      vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
      await slow.post(messageOf('probe', { lane: 'control' }));
      void slow.post(messageOf('first'));
    });

    it('holds messages briefly, then sends them over HTTP', async () => {
      const waiting = slow.post(messageOf('second'));
      await vi.advanceTimersByTimeAsync(HOLD_MS - 1);
      expect(requests).toEqual(['probe']);
      await vi.advanceTimersByTimeAsync(1);
      await waiting;
      await slow.post(messageOf('third'));
      expect(requests).toEqual(['probe', 'first', 'second', 'third']);
    });

    it('holds a limited number of messages', async () => {
      for (let i = 1; i < MAX_HELD; i++) void slow.post(messageOf('held'));
      await slow.post(messageOf('one more'));
      expect(requests).toEqual(['probe', 'one more']);
    });

    it('sends the held messages as one batch once it is open', async () => {
      const waiting = ['second', 'third'].map((text) => slow.post(messageOf(text), 100));
      opened(await openMux(peer.address, onLost));
      expect(await Promise.all(waiting)).toEqual(['second', 'third'].map(answered));
      expect([requests, peer.batches.map((posts) => posts.length)]).toEqual([['probe'], [3]]);
      slow.close();
    });

    it('does not hold messages for the next attempt after a slow failure', async () => {
      await vi.advanceTimersByTimeAsync(RETRY_MS);
      opened(undefined);
      await vi.advanceTimersByTimeAsync(0);
      for (const text of ['second', 'third']) await slow.post(messageOf(text));
      expect([requests, opening]).toEqual([['probe', 'first', 'second', 'third'], 2]);
    });

    it('holds messages for the next attempt after an immediate refusal', async () => {
      const waiting = slow.post(messageOf('second'));
      opened(undefined);
      await waiting;
      await vi.advanceTimersByTimeAsync(RETRY_MS);
      void slow.post(messageOf('third'));
      await vi.advanceTimersByTimeAsync(HOLD_MS - 1);
      expect([requests, opening]).toEqual([['probe', 'first', 'second'], 2]);
    });

    it('does not hold a message with a short timeout', async () => {
      await slow.post(messageOf('in a hurry', { timeoutMs: HOLD_MS }));
      expect(requests).toEqual(['probe', 'in a hurry']);
    });

    it('subtracts the time a message was held from its timeout', async () => {
      const waiting = slow.post(messageOf('second', { timeoutMs: 2 * HOLD_MS }));
      await vi.advanceTimersByTimeAsync(HOLD_MS);
      await waiting;
      expect(timeouts.at(-1)).toBe(HOLD_MS);
    });

    it('releases the held messages when the link is closed', async () => {
      const waiting = slow.post(messageOf('second'));
      slow.close();
      await waiting;
      expect(requests).toEqual(['probe', 'closed', 'first', 'second']);
    });

    it('does not open a second WebSocket in the meantime', async () => {
      for (let i = 0; i < 5; i++) {
        await vi.advanceTimersByTimeAsync(RETRY_MS);
        await slow.post(messageOf('x'));
      }
      expect(opening).toBe(1);
    });
  });

  it('leaves no WebSocket open if it is closed during the handshake', async () => {
    await post('first');
    const waiting = post('second');
    link.close();
    await waiting;
    await waitUntil(() => peer.sockets.length === 1 && peer.sockets[0]?.readyState === 3);
    expect([requests, lost]).toEqual([['first', 'closed', 'second'], 0]);
  });
});
