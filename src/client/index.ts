import { createClient } from './create-client.js';
import type { ConnectOptions, Repram } from './types.js';

export { ERROR_CODES, type ErrorCode } from '../contract/error-codes.js';
export {
  BadUsage,
  Busy,
  ClaimLost,
  ClientError,
  Damaged,
  Full,
  KeysNotChanged,
  NotEncrypted,
  NotReachable,
  NotReadable,
  OutcomeUnknown,
  Refused,
  SecretNeeded,
  TasksNotAdded,
  TooLarge,
  Unconfirmed,
  WrongSecret,
} from './errors.js';
export { createSecret } from './secrets.js';
export type * from './types.js';

/**
 * Creates a client for one or more nodes of a cluster. `nodes` defaults to the comma-separated URLs in `REPRAM_URL`, or
 * to `http://localhost:8080`. The client sends nothing until the first call. Closing it is optional.
 *
 * @example
 * const repram = connect(['http://10.0.0.1:8080', 'http://10.0.0.2:8080']);
 * await repram.put('greeting', 'hello', { ttl: '10m' });
 */
export function connect(nodes?: string | readonly string[], options?: ConnectOptions): Repram {
  return createClient(nodes, options);
}
