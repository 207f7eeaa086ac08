import { faultOf } from '../../basics/error.js';
import type { Cluster } from '../../cluster/cluster.js';
import { isWildcard } from '../../config/checks.js';
import type { NodeConfig } from '../../config/node-config.js';
import type { ClusterRecord } from '../../gossip/formation/memory.js';
import type { Self } from '../../gossip/peers/self.js';
import type { Log } from '../../ports/ports.js';
import type { LocalNetwork } from '../address/local-network.js';
import type { KnownSeeds } from '../address/own-address.js';
import { type DefaultDir, logDefaultDir, openDefaultDir, peekDefaultDir } from './default-dir.js';
import { dirsOfPort } from './default-path.js';
import { allowsDefault, isLone, locate, seedNames } from './default-rule.js';
import { thisMachine } from './machine.js';
import { pathsOfNode, setAside } from './outdated-dirs.js';
import { canRunBeside, type Owner } from './owner-file.js';

interface KeptNode {
  readonly log: Log;
  readonly self: Pick<Self, 'id'>;
  readonly cluster: Pick<Cluster, 'members' | 'state' | 'formation'>;
}

/**
 * Keeps a node's default data directories either current or out of use.
 *
 * A directory is outdated once its node votes without it. So a node sets aside each of its default directories that it
 * isn't using. It knows them by its id and cluster, or by its port and machine. A lone node may be a trial, so it leaves
 * the other directories of its port alone until it has a member.
 */
export class DefaultKeeper {
  readonly #config: NodeConfig;
  readonly #folder: string | undefined;
  readonly #host: string | undefined;
  #opened: DefaultDir | undefined;
  #clusterId = '';
  #ownsPort = false;
  #isClosed = false;
  /** The end of the queue. A step is added once for the port, and for each new cluster. */
  #last: Promise<void> = Promise.resolve();

  /** @param folder see `stateFolder` */
  constructor(config: NodeConfig, folder: string | undefined) {
    this.#config = config;
    this.#folder = folder;
    this.#host = config.host === undefined || isWildcard(config.host) ? undefined : config.host;
  }

  /** Returns `undefined` if the options rule out a default directory. The caller closes the directory. */
  async open(
    seeds: () => Promise<KnownSeeds>,
    network: LocalNetwork,
    createId: () => string,
  ): Promise<DefaultDir | undefined> {
    const config = this.#config;
    if (!allowsDefault(config)) return undefined;
    const names = isLone(config) ? [] : seedNames(config, await locate((await seeds()).all, network));
    this.#opened = await openDefaultDir(this.#folder, config.httpPort, await this.#owner(names), createId);
    return this.#opened;
  }

  /** Returns the cluster record that `open` would find, if the seeds haven't changed. Changes nothing. */
  async peek(): Promise<ClusterRecord | undefined> {
    if (this.#folder === undefined || !allowsDefault(this.#config)) return undefined;
    return peekDefaultDir(this.#folder, this.#config.httpPort, await this.#owner([]));
  }

  async #owner(seeds: readonly string[]): Promise<Owner> {
    const config = this.#config;
    return { machine: await thisMachine(), host: this.#host, isLone: isLone(config), seeds, nodeId: config.nodeId };
  }

  start(node: KeptNode): void {
    if (this.#opened !== undefined) logDefaultDir(node.log, this.#opened);
    // Such a node never votes.
    if (this.#config.inbound === 'false') return;
    node.cluster.state.reconcilers.add(() => this.#reconcile(node));
    this.#reconcile(node);
  }

  /** Doesn't wait for the queue, so that a hung home directory can't hold up a node that has `--data-dir`. */
  close(): void {
    this.#isClosed = true;
  }

  #reconcile(node: KeptNode): void {
    const { members, formation } = node.cluster;
    const { clusterId } = formation;
    if (clusterId !== this.#clusterId) {
      this.#clusterId = clusterId;
      this.#setAside(node.log, (folder) => pathsOfNode(folder, node.self.id, clusterId));
    }
    if (this.#ownsPort || (isLone(this.#config) && !members.live().some(({ verified }) => verified))) return;
    this.#ownsPort = true;
    this.#setAside(node.log, async (folder) => {
      const all = await dirsOfPort(folder, this.#config.httpPort, await thisMachine());
      return all.filter(({ former }) => !canRunBeside(former, { host: this.#host })).map(({ path }) => path);
    });
  }

  #setAside(log: Log, find: (folder: string) => Promise<readonly string[]>): void {
    const step = async (): Promise<void> => {
      for (const path of this.#folder === undefined ? [] : await find(this.#folder)) {
        if (!this.#isClosed) await setAside(log, path, this.#config.dataDir ?? this.#opened?.path);
      }
    };
    this.#last = this.#last
      .then(step)
      .catch((error: unknown) => log.error('cannot maintain the default data directory', faultOf(error)));
  }
}
