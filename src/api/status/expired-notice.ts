import { listed } from '../../basics/text.js';
import type { Scope } from '../../config/scope.js';
import type { QueueCopies } from '../../jobs/queues/queue-copies.js';
import { counted } from '../../runtime/text.js';
import { MAX_QUEUES } from './queue-gauges.js';

const ADVICE = 'Run more workers, or give the tasks a longer TTL';

/**
 * Reports the tasks that expired before a worker finished them.
 *
 * @param scope `undefined` for the log, which names no queues
 */
export function expiredNotice(
  copies: Pick<QueueCopies, 'expiredIn' | 'namesWithExpired'>,
  scope: Scope | undefined,
): { detail: string; queues: string[] } | undefined {
  const names = copies.namesWithExpired.filter((name) => scope?.allows('queue', name) ?? true);
  if (names.length === 0) return undefined;
  const total = names.reduce((sum, name) => sum + copies.expiredIn(name), 0);
  const where = scope ? `${names.length === 1 ? 'queue' : 'queues'} ${listed(names)}` : counted(names.length, 'queue');
  const detail = `${counted(total, 'task')} expired unfinished in the last day, in ${where}. ${ADVICE}`;
  return { detail, queues: scope ? names.slice(0, MAX_QUEUES) : [] };
}
