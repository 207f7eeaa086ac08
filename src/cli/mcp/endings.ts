import { AGAIN_MS } from '../../client/connection/retry-policy.js';
import { hasCode } from '../../client/errors.js';
import { pause } from '../../client/time.js';
import type { Runner } from '../../mcp/tool-call.js';

const ENDINGS: readonly string[] = ['repram_finish_task', 'repram_unlock'];
const PATIENCE_MS = 30_000;

/**
 * Lets a call that ends a lease outlast a restart of the node. Otherwise finished work would run again, or a lock would
 * stay taken. It repeats only a call that had no effect.
 */
export function withPatientEndings(run: Runner, stopping: AbortSignal): Runner {
  return async (call) => {
    const endMs = performance.now() + (ENDINGS.includes(call.name) ? PATIENCE_MS : 0);
    for (; ; await pause(AGAIN_MS, call.context.signal)) {
      try {
        return await run(call);
      } catch (error) {
        const isOutage = hasCode(error, 'not_reachable', 'unavailable', 'proxy_failed');
        if (!isOutage || stopping.aborted || performance.now() >= endMs) throw error;
      }
    }
  };
}
