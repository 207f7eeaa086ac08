import type { NodeConfig } from '../../../src/config/node-config.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { type Replaced, type RunningNode, startNodeWith } from '../../../src/node/node.js';
import { THROWING } from '../../../src/ports/assertions.js';
import type { Log } from '../../../src/ports/ports.js';
import { keepClosed } from '../../support/closed-port.js';

const ignore = (): void => undefined;

export const silentLog: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Starts a node in this process, on a free loopback port. */
export function startTestNode(
  overrides: Partial<NodeConfig> = {},
  log: Log = silentLog,
  replaced: Omit<Replaced, 'log'> = {},
): Promise<RunningNode> {
  const config: NodeConfig = {
    ...defaultConfig(),
    host: '127.0.0.1',
    address: '127.0.0.1',
    network: 'private',
    httpPort: 0,
    rateLimit: 1_000_000,
    drainTimeoutMs: 2000,
    // On a busy machine, writing the largest value takes longer than the default timeout.
    writeTimeoutMs: 30_000,
    ...overrides,
  };
  // A busy test process would look like a frozen node.
  return startNodeWith(config, { log, assertions: THROWING, detectsThaw: false, isFixture: true, ...replaced });
}

/** Stops a node that others will keep dialing. Its port stays closed, so they can't reach another test's node there. */
export async function stopAndKeepPort(node: RunningNode): Promise<void> {
  await node.stop();
  await keepClosed(node.port);
}
