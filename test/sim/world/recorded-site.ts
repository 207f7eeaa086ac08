import { decode } from 'cbor-x/index-no-eval';
import { expect } from 'vitest';
import { decodeReplicaRequest } from '../../../src/wire/replica-codec.js';
import { HELD_IF_ABSENT } from '../../support/holds.js';
import { type NodeOptions, SimDisk } from './node.js';
import { at, isReady, Site } from './site.js';
import { startUpstream } from './upstream-host.js';

/** Decodes times as they were sent. */
const SENDERS_TIME = { nowMs: () => 0, sinceMs: () => 0 };

/** A simulated cluster that records its traffic. Machines are numbered in the order in which their nodes first start. */
export class RecordedSite extends Site {
  /** The latest process of each node, by id. */
  readonly nodes = {};
  readonly #options: NodeOptions;
  readonly #disks = {};
  #exchanges = [];
  #frames = [];

  constructor(options: NodeOptions = {}) {
    super();
    this.#options = options;
    this.world.observe({
      taken: ({ from, type, request }, to, answer) =>
        this.#exchanges.push({ from: from.label, to: to.label, type, body: request.body, answer: answer.body }),
      linkSaid: ({ machine }, data) => this.#frames.push({ from: machine.label, data }),
    });
  }

  /** @param ids separated by spaces. The id `older` starts the model of an upstream node. */
  static async of(ids: string, options: NodeOptions = {}): Promise<RecordedSite> {
    const site = new RecordedSite(options);
    await site.join(ids);
    return site;
  }

  /** Starts or restarts a node. */
  #launch(id: string, { config, ...options }: NodeOptions = {}) {
    const address = this.nodes[id]?.address ?? at(Object.keys(this.nodes).length + 1);
    this.#disks[id] ??= new SimDisk();
    this.nodes[id] =
      id === 'older'
        ? startUpstream(this.world, { id, address, enclave: 'default', seeds: [at(1)], flavour: 'go' })
        : this.world.startNode({
            ...{ id, address, seeds: [at(1)], disk: this.#disks[id], ...options },
            config: { ...this.#options.config, ...config },
          });
    return this.nodes[id];
  }

  /** Starts nodes, and waits until all members are ready and the voter list has had time to change. */
  async join(ids: string, options: NodeOptions = {}): Promise<void> {
    for (const id of ids.split(' ')) {
      this.#launch(id, options);
      await this.run(0.01);
    }
    expect(await this.world.runUntil(() => this.world.members.every(isReady), 30_000)).toBe(true);
    await this.run(0.5);
  }

  /** Starts a transient called `child`, which can reach only `n1`. */
  async attach(options: NodeOptions = {}) {
    const child = this.#launch('child', { ...options, config: { inbound: 'false' } });
    for (const { id } of this.world.members) if (id !== 'n1') this.link('child', id, { path: 'refused' });
    await this.run(1);
    return child;
  }

  /** Sets the conditions in one direction. Without `conditions`, it repairs the link. */
  link(from: string, to: string, conditions?): void {
    this.world.network.setLink(this.nodes[from].machine, this.nodes[to].machine, conditions);
  }

  /** The voter list of `n1`. */
  get list() {
    return this.nodes.n1.core.cluster.listChanger.list;
  }

  get voters(): string[] {
    return this.list.voters.map(({ id }) => id);
  }

  claim(id: string, key: string, ttlSeconds = 30) {
    return this.result(
      this.nodes[id].change({ key, condition: HELD_IF_ABSENT, value: { bytes: Buffer.of(1), ttlSeconds } }),
    );
  }

  /** Makes a call on a counter or queue. */
  call(id: string, call) {
    return this.result(this.nodes[id].core.jobs.run(call));
  }

  /** Sends a replica request in a node's name, and returns the answer. */
  async ask(from: string, to: string, question) {
    const { replicaClient, members } = this.nodes[from].core.cluster;
    return (await this.result(replicaClient.ask(members.get(to), question, 1000))).answer;
  }

  forgetTraffic(): void {
    this.#exchanges = [];
    this.#frames = [];
  }

  /** The requests that have arrived, each with its `type`, `body` and `answer`. */
  exchanges(from: string, to: string, type?: string) {
    return this.#exchanges.filter((each) => each.from === from && each.to === to && each.type === (type ?? each.type));
  }

  /** The replica requests of one kind that have arrived, decoded. */
  requests(from: string, to: string, op: string) {
    return this.exchanges(from, to, 'REPLICA')
      .map(({ body }) => decodeReplicaRequest(body, SENDERS_TIME).request)
      .filter((request) => request.op === op);
  }

  /** The replica requests of one kind that `child` has sent to its parent, decoded. */
  requestsOfChild(op: string) {
    return this.#frames
      .filter(({ from }) => from === 'child')
      .map(({ data }) => decode(data))
      .filter(({ t }) => String(t) === 'ask')
      .map(({ p }) => decodeReplicaRequest(decode(p).body, SENDERS_TIME).request)
      .filter((request) => request.op === op);
  }
}

export const json = (body: Uint8Array) => JSON.parse(Buffer.from(body).toString());
