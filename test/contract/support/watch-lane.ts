import { onTestFinished, vi } from 'vitest';
import { PlainRoutes } from '../../../src/api/data/data-routes.js';
import { Lookups } from '../../../src/cluster/calls/lookups.js';
import { TreeManager } from '../../../src/tree/tree-manager.js';

/**
 * Returns a function that says whether the fast lane served the last read. Also hides stalls of this process, after
 * which a node marks its answers and leaves reads to the router.
 */
export function watchLane(): () => unknown {
  const lane = vi.spyOn(PlainRoutes.prototype, 'answer');
  const trusts = vi.spyOn(Lookups.prototype, 'trusts').mockReturnValue(true);
  const mark = vi.spyOn(TreeManager.prototype, 'sendsClientsAway', 'get').mockReturnValue(false);
  for (const spy of [lane, trusts, mark]) onTestFinished(() => spy.mockRestore());
  // The spy also sees the requests between the nodes.
  return () => lane.mock.results[lane.mock.calls.findLastIndex(([{ url }]) => url.startsWith('/v1/data/'))]?.value;
}
