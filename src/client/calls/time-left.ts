import { dataPath } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import { STALE_ANSWER_MS } from '../time.js';
import { headInfo } from './keys.js';

/** A counter has no version, and keeps its expiry when others change it. */
type Expiring = { readonly expiresIn: number; readonly version?: string } | undefined;

/**
 * Runs a write, and corrects its `expiresIn` if the machine slept meanwhile, which stops only the monotonic clock. Only the
 * node knows whether the write came before or after the sleep. If it can't tell us, we assume before.
 */
export async function withTimeLeft<T extends Expiring>(
  nodes: Nodes,
  { key, signal }: { readonly key: string; readonly signal?: AbortSignal | undefined },
  write: () => Promise<T>,
): Promise<T> {
  const startMs = performance.now();
  const wallMs = Date.now();
  const result = await write();
  const tookMs = Date.now() - wallMs;
  if (result === undefined || tookMs - (performance.now() - startMs) < STALE_ANSWER_MS) return result;
  const request = {
    type: 'read',
    method: 'HEAD',
    path: dataPath(key),
    value: { key },
    signal,
    timeoutMs: STALE_ANSWER_MS,
  } as const;
  const info = await nodes.ask(request).then(
    (answer) => headInfo(key, answer),
    () => undefined,
  );
  const isSame = info !== undefined && info.version === (result.version ?? info.version);
  const reported = isSame ? Math.min(info.expiresIn, result.expiresIn) : 0;
  return { ...result, expiresIn: Math.max(reported, result.expiresIn - Math.floor(tookMs / 1000)) };
}
