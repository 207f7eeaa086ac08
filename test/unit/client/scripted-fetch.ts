import { afterEach, beforeEach, onTestFinished, vi } from 'vitest';
import { OwnCluster } from '../../../src/client/connection/own-cluster.js';

export interface FetchCall {
  readonly method: string;
  readonly host: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | undefined;
  readonly signal: AbortSignal;
  /** Time since the test started. */
  readonly ms: number;
}

export type Script = (asked: FetchCall) => Response | Promise<Response>;

/** Every request of the current test. */
export const asked: FetchCall[] = [];
let script: Script = unreached;

/** Sets the script that answers subsequent `fetch` calls. */
export function answerWith(next: Script): void {
  script = next;
}

/** Like `answerWith`, for a node that passes its health checks at once. */
export function answerCallsWith(next: Script): void {
  answerWith((call) => (call.path === '/v1/health' ? Response.json({}) : next(call)));
}

/** Throws the error that Node.js's `fetch` throws when nothing is listening. */
export function unreached(): never {
  throw new TypeError('fetch failed', { cause: Object.assign(new Error('connect'), { code: 'ECONNREFUSED' }) });
}

/** Throws the error that Node.js's `fetch` throws when a connection breaks. */
export function reset(): never {
  throw new TypeError('fetch failed', { cause: Object.assign(new Error('read'), { code: 'ECONNRESET' }) });
}

/** Simulates a node that accepts a request and never answers. */
export function hang({ signal }: FetchCall): Promise<Response> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
}

/** For a test about later calls: its clients don't first ask all their nodes which cluster they belong to. */
export function skipClusterChoice(): void {
  const chosen = vi.spyOn(OwnCluster.prototype, 'isChosen', 'get').mockReturnValue(true);
  onTestFinished(() => chosen.mockRestore());
}

/** Fakes `fetch` and timers for every test in the file. Advance time with `vi.advanceTimersByTimeAsync`. */
export function useScriptedFetch(): void {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    asked.length = 0;
    script = unreached;
    const beganMs = performance.now();
    // Node.js 22 and later have a global WebSocket.
    vi.stubGlobal('WebSocket', undefined);
    vi.stubGlobal('fetch', async (url: string, { method = 'GET', headers, body, signal }: RequestInit) => {
      const { host, pathname, search } = new URL(url);
      const ms = performance.now() - beganMs;
      asked.push({ method, host, path: pathname + search, headers, body, signal, ms } as unknown as FetchCall);
      const response = await script(asked.at(-1) as FetchCall);
      if (!response.headers.has('x-repram-node')) response.headers.set('x-repram-node', '1.0.0');
      return response;
    });
  });
  afterEach(() => {
    vi.unstubAllGlobals();
    vi.useRealTimers();
  });
}
