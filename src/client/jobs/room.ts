import { backoffMs } from '../../ports/backoff.js';
import type { ClientAnswer } from '../entry.js';
import { isPassing, lacksRoomForResult, OutcomeUnknown } from '../errors.js';
import { pause, platformRng } from '../time.js';
import type { QueueContext } from './requests.js';

/** The pause between repeats. Each repeat carries the whole result. */
const PAUSE = { baseMs: 100, capMs: 10_000 } as const;
/** A node that refuses a result renews the lease for this long. */
const LEASE_MS = 30_000;
const WARNING_MS = 30_000;

/** When each client last warned. Its workers wait together, and one warning is enough. */
const warnedMs = new WeakMap<QueueContext['nodes'], number>();

export function warnOfWait({ nodes, warn }: Pick<QueueContext, 'nodes' | 'warn'>, queue: string): void {
  if (performance.now() - (warnedMs.get(nodes) ?? -WARNING_MS) < WARNING_MS) return;
  warnedMs.set(nodes, performance.now());
  warn(`finished tasks of '${queue}' are waiting until the nodes have room for their results`);
}

/** Repeats a `done` until the nodes have room for its result. It outlasts an outage that is shorter than the lease. */
export async function repeatUntilRoom(done: () => Promise<ClientAnswer>, signal: AbortSignal): Promise<ClientAnswer> {
  let doubt: OutcomeUnknown | undefined;
  let renewedMs = performance.now();
  for (let attempt = 0; ; attempt++) {
    await pause(backoffMs(platformRng, attempt, PAUSE), signal);
    try {
      const answer = await done();
      return { ...answer, doubt: answer.doubt ?? doubt };
    } catch (error) {
      if (error instanceof OutcomeUnknown) doubt = error;
      if (lacksRoomForResult(error)) {
        renewedMs = performance.now();
        doubt = undefined;
      } else if (!isPassing(error) || performance.now() - renewedMs >= LEASE_MS) throw doubt ?? error;
    }
  }
}
