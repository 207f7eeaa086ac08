import { eventually, freePorts, NodeProcess, untilComplete } from '../../scripts/lib/node-process.js';

/**
 * Runs nodes in separate processes, with each other as seeds. The default write timeout is long because the machine may
 * be busy. Always call `stop`, even after a failure.
 */
export class ProcessCluster {
  readonly nodes: NodeProcess[] = [];
  readonly #env: Readonly<Record<string, string>>;

  constructor(env: Readonly<Record<string, string>> = {}) {
    this.#env = { REPRAM_WRITE_TIMEOUT: '30s', ...env };
  }

  /**
   * Starts `count` nodes concurrently, each with all of them as seeds, and waits until they all see each other and are
   * ready.
   *
   * @param envOf returns extra environment variables for a node, given its number (starting at 1)
   */
  async start(count: number, envOf: (number: number) => Readonly<Record<string, string>> = () => ({})): Promise<this> {
    const ports = await freePorts(count);
    const peers = ports.map((port) => `127.0.0.1:${port}`).join(',');
    const started = ports.map((port, i) => this.add(`node-${i + 1}`, port, { REPRAM_PEERS: peers, ...envOf(i + 1) }));
    await Promise.all(started.map((node) => node.start()));
    await this.complete();
    await this.ready();
    return this;
  }

  /** Adds a node without starting it. */
  add(id: string, port: number, env: Readonly<Record<string, string>> = {}): NodeProcess {
    const node = new NodeProcess(id, port, { ...this.#env, ...env });
    this.nodes.push(node);
    return node;
  }

  node(index: number): NodeProcess {
    const node = this.nodes[index];
    if (node === undefined) throw new RangeError(`no node ${index}`);
    return node;
  }

  /** Waits until each node lists exactly the other nodes as its peers. */
  async complete(nodes: readonly NodeProcess[] = this.nodes): Promise<void> {
    await untilComplete(nodes);
  }

  /** Waits until the nodes are ready. A new node votes only from then on, so call this before killing another. */
  async ready(nodes: readonly NodeProcess[] = this.nodes): Promise<void> {
    await Promise.all(nodes.map((node) => eventually(() => node.isReady(), `${node.id} to be ready`, 60_000)));
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
  }
}
