import { eventually, NodeProcess, type SpawnOptions } from '../../scripts/lib/node-process.js';
import { DAY_S, independentLine, independentPublicKey, KEYS } from './root-lists.js';

interface LoneRoot {
  readonly process: NodeProcess;
  /** Kills the node if it is running, starts it, and returns its id. */
  restart(options?: SpawnOptions): Promise<string>;
}

/** A root without `--node-id`. */
export function loneRoot(port: number, env: NodeJS.ProcessEnv): LoneRoot {
  const node = new NodeProcess('root', port, {
    REPRAM_NODE_ID: undefined,
    REPRAM_OMEGA_LIST: independentLine(Math.floor(Date.now() / 1000) + DAY_S, [`127.0.0.1:${port}`], KEYS.seed),
    REPRAM_OMEGA_PUBKEY: independentPublicKey(KEYS.seed),
    ...env,
  });
  const id = async (): Promise<string> => (await node.json<{ node_id: string }>('/v1/health')).node_id;
  return {
    process: node,
    async restart(options) {
      await node.kill();
      await node.spawn(options);
      await eventually(() => id().then(Boolean, () => false), 'the root to answer', 60_000);
      return id();
    },
  };
}
