import { RepramError } from '../../basics/error.js';
import { hasSeeds } from '../../config/checks.js';
import type { NodeConfig } from '../../config/node-config.js';
import { unixTimeText } from '../../runtime/text.js';
import type { Omega } from './create-omega.js';

/**
 * Returns an error if the first refresh found only an expired root list. The node should then stop, because it can't
 * find any peers and would treat its own copy of a write as a quorum. There is no error if the node has configured
 * peers or is on a private network, since it can then join without a list.
 */
export function expiredListError(
  config: Pick<NodeConfig, 'network' | 'peers' | 'seedDomains'>,
  omega: Pick<Omega, 'status'>,
): RepramError | undefined {
  const { state, list, last_failure: failure } = omega.status();
  const canJoinWithout = config.network === 'private' || hasSeeds(config);
  if (canJoinWithout || state !== 'expired' || list === undefined) return undefined;
  const expiry = unixTimeText(list.expires_unix_seconds);
  const why = failure === undefined ? '' : ` (${failure.source}: ${failure.code})`;
  return new RepramError(
    'NO_ROOT_LIST',
    `EXPIRED: the cached root list expired at ${expiry} and no source has a newer one${why}; sign and publish a new ` +
      'list, check the system clock, or start with --peers',
  );
}
