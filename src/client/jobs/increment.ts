import { dataPath, wholeNumber } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import { jsonIn } from '../json-answers.js';
import { OPERATIONS } from '../session-format.js';
import { askedTtl, secondsIn, type TtlWarnings } from '../ttls.js';
import type { Count, IncrementOptions } from '../types.js';
import { queryOf } from './requests.js';

interface CountJson {
  readonly counted: boolean;
  readonly value: number;
  readonly expires_in: number;
  /** Missing in 0.3.0. */
  readonly ttl?: number;
}

/** Unlike other writes, increments don't take turns: the node decides those that arrive together in one write. */
export async function increment(
  nodes: Nodes,
  warnings: TtlWarnings,
  key: string,
  options: IncrementOptions,
): Promise<Count> {
  dataPath(key);
  const asked = askedTtl('initialTtl', options.initialTtl, options.exactTtl === true);
  const query = queryOf({
    by: wholeNumber('by', options.by),
    limit: wholeNumber('limit', options.limit),
    initial_ttl: asked,
  });
  const answer = await nodes.ask({
    method: 'POST',
    path: `/v1/increment?key=${encodeURIComponent(key)}`,
    job: { operation: OPERATIONS.INCREMENT, subject: key, query: () => query },
    signal: options.signal,
  });
  const { counted, value, expires_in: expiresIn, ttl } = jsonIn<CountJson>(answer, 'counted');
  if (asked === undefined || ttl === undefined || ttl === secondsIn(asked)) return { counted, value, expiresIn };
  warnings.check('counter', key, asked, ttl);
  return { counted, value, expiresIn, adjustedTtl: ttl };
}
