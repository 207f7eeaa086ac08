import { dataPath } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import { STALE_ANSWER_MS, stopwatch } from '../time.js';
import { headInfo } from './keys.js';

/** A counter has no version, and keeps its expiry when others change it. */
type Expiring = { readonly expiresIn: number; readonly version?: string } | undefined;

/**
 * Runs a write, and corrects its `expiresIn` if the answer may have waited while this process slept or stalled. Only the
 * node knows whether the write came before or after that pause. If it can't tell us, we assume before.
 */
export async function withTimeLeft<T extends Expiring>(nodes: Nodes, key: string, write: () => Promise<T>): Promise<T> {
  // Nothing counts pauses while the client chooses its cluster, so a slow choice would look like one.
  if (!nodes.cluster.isChosen) return write();
  const { liveness } = nodes.linkTo(nodes.urls[0] as string);
  const [pauses, age] = [liveness.countPauses(), stopwatch()];
  const result = await write();
  if (result === undefined || liveness.countPauses() === pauses) return result;
  const request = { method: 'HEAD', path: dataPath(key), value: { key }, timeoutMs: STALE_ANSWER_MS } as const;
  const info = await nodes.ask(request).then(
    (answer) => headInfo(key, answer),
    () => undefined,
  );
  const isSame = info !== undefined && info.version === (result.version ?? info.version);
  const reported = isSame ? Math.min(info.expiresIn, result.expiresIn) : 0;
  return { ...result, expiresIn: Math.max(reported, result.expiresIn - Math.floor(age() / 1000)) };
}
