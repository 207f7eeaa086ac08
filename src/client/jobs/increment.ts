import { dataPath, optionalLifetime, wholeNumber } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import { jsonIn } from '../json-answers.js';
import { OPERATIONS } from '../session-format.js';
import type { Count, IncrementOptions } from '../types.js';
import { queryOf } from './requests.js';

interface CountJson {
  readonly counted: boolean;
  readonly value: number;
  readonly expires_in: number;
}

/** Unlike other writes, increments don't take turns: the node decides those that arrive together in one write. */
export async function increment(nodes: Nodes, key: string, options: IncrementOptions): Promise<Count> {
  dataPath(key);
  const query = queryOf({
    by: wholeNumber('by', options.by),
    limit: wholeNumber('limit', options.limit),
    initial_ttl: optionalLifetime('initialTtl', options.initialTtl),
  });
  const answer = await nodes.ask({
    method: 'POST',
    path: `/v1/increment?key=${encodeURIComponent(key)}`,
    job: { operation: OPERATIONS.INCREMENT, subject: key, query: () => query },
    signal: options.signal,
  });
  const { counted, value, expires_in: expiresIn } = jsonIn<CountJson>(answer, 'counted');
  return { counted, value, expiresIn };
}
