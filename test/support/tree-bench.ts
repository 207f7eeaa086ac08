import type { HostPort } from '../../src/basics/address.js';
import { ClusterClock } from '../../src/ports/cluster-clock.js';
import { createFrameCodec } from '../../src/tree/messages/codecs.js';
import type { ChildLink, CloseCode, Link } from '../../src/tree/ports.js';
import { TreeManager } from '../../src/tree/tree-manager.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { ClusterBench, SELF } from './cluster-bench.js';
import { FakeDialer } from './fake-link.js';
import { OPEN } from './frames.js';
import { SeededRng } from './ports.js';
import { helloOf } from './raw-child.js';

/** One end of a link that carries wire v1 JSON frames. The test plays the other end. Closing needs no handshake. */
export class TextLink implements ChildLink {
  readonly codec = 'json';
  readonly remote = '192.0.2.1:1';
  bytesReceived = 0;
  readonly bytesQueued = 0;
  onMessage: Link['onMessage'];
  onPong: Link['onPong'];
  onClose: Link['onClose'];
  /** The sent frames, oldest first. */
  readonly sent: { readonly type: string; readonly payload: Readonly<Record<string, unknown>> }[] = [];
  code: CloseCode | 'terminated' | undefined;

  send(data: string | Uint8Array): void {
    if (this.code === undefined) this.sent.push(JSON.parse(String(data)));
  }

  sendAll(messages: readonly (string | Uint8Array)[]): void {
    for (const message of messages) this.send(message);
  }

  ping(): void {
    this.bytesReceived++;
  }

  close(code: CloseCode): void {
    this.#end(code);
  }

  terminate(): void {
    this.#end('terminated');
  }

  /** Simulates an incoming frame. */
  receive(type: string, payload: Readonly<Record<string, unknown>>): void {
    const text = JSON.stringify({ type, payload });
    this.bytesReceived += text.length;
    this.onMessage?.(text);
  }

  /** Returns the payloads of the sent frames of one type. */
  of(type: string): Readonly<Record<string, unknown>>[] {
    return this.sent.filter((frame) => frame.type === type).map(({ payload }) => payload);
  }

  #end(code: CloseCode | 'terminated'): void {
    if (this.code !== undefined) return;
    this.code = code;
    queueMicrotask(() => this.onClose?.(code === 'terminated' ? 1006 : code));
  }
}

/** A real `TreeManager` on top of real gossip. The test plays the peers, the children and the parent. */
export class TreeBench {
  readonly bench: ClusterBench = new ClusterBench();
  readonly dialer: FakeDialer = new FakeDialer(this.bench.clock);
  readonly tree: TreeManager;
  seeds: HostPort[] = [{ host: 'seed.test', port: 8080 }];

  constructor(options: { readonly maxChildren?: number } = {}) {
    const { clock, metrics, log, store, cluster } = this.bench;
    const ports = {
      ...{ clock: new ClusterClock(clock), metrics, log, store, rng: new SeededRng(3), dialer: this.dialer },
      codecs: { json: createFrameCodec('json', OPEN), cbor: createFrameCodec('cbor', OPEN) },
      age: { admitsFrom: () => true, admitsData: () => true, met: () => undefined },
    };
    const treeOptions = {
      maxChildren: options.maxChildren ?? 10,
      replication: 3,
      writeTimeoutMs: 5000,
      repairBandwidth: 0,
      ttl: { minSeconds: 1, maxSeconds: 86_400 },
      answerTimeoutMs: 1000,
    };
    const seeds = { current: () => this.seeds, refresh: () => undefined };
    this.tree = new TreeManager(ports, SELF, treeOptions, cluster, seeds);
  }

  /** Connects a child and sends its hello. */
  child(id: string, enclave = 'default'): TextLink {
    const link = new TextLink();
    this.tree.accept(link);
    const x = { incarnation: 1, instance: id, at: this.bench.clock.nowMs(), protocol: PROTOCOL };
    link.receive('hello', helloOf(id, { enclave, x }));
    return link;
  }

  /** Makes all further dials reach a parent that welcomes this node immediately. */
  parentAnswers(id: string): TextLink {
    const link = new TextLink();
    const { send } = link;
    link.send = (data) => {
      send.call(link, data);
      const isHello = (JSON.parse(String(data)) as { readonly type: string }).type === 'hello';
      if (isHello) queueMicrotask(() => link.receive('welcome', this.#welcomeOf(id)));
    };
    this.dialer.onDial = () => ({ kind: 'open', link });
    return link;
  }

  stop(): void {
    this.tree.stop();
    this.bench.cluster.life.stop();
  }

  #welcomeOf(id: string): Readonly<Record<string, unknown>> {
    const info = { id, address: `${id}.test`, port: 9090, http_port: 8080, enclave: 'default' };
    return {
      topology: [{ type: 'SYNC', from: id, timestamp: 1, node_info: info }],
      your_position: { depth: 1, parent_id: id },
      x: { incarnation: 1, instance: id, at: this.bench.clock.nowMs(), protocol: PROTOCOL },
    };
  }
}
