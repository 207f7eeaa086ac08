// The node's code is most of the library, so it loads only when the first node starts.

// These modules save the real timers, so they must load now, before a test can install fake ones.
import '../client/time.js';
import '../runtime/real-time.js';
import type { NodeOptions } from '../config/node-options.js';
import type { RunningNode, StartOptions } from './node.js';

/**
 * Starts a node: binds its port, then joins through the seeds in the background.
 *
 * @throws RepramError `CANNOT_BIND` if the port or address can't be bound, or another process is using the data
 * directory
 * @throws RepramError `BAD_CONFIG` if an option is invalid, options conflict, or a file or directory is unusable
 */
export async function startNode(options?: NodeOptions, start?: StartOptions): Promise<RunningNode> {
  return (await import('./node.js')).startNode(options, start);
}

/**
 * Starts a private node on a free loopback port, and resolves when it is ready. It logs only errors, and has no default
 * data directory.
 */
export async function startTestNode(options?: NodeOptions, start?: StartOptions): Promise<RunningNode> {
  return (await import('./node.js')).startTestNode(options, start);
}
