import type { HostPort } from '../../../src/basics/address.js';
import { Cluster } from '../../../src/cluster/cluster.js';
import { type Self, selfInfo } from '../../../src/gossip/peers/self.js';
import { ClusterClock } from '../../../src/ports/cluster-clock.js';
import type { ReplicaOutcome, SendOutcome } from '../../../src/ports/transport.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import type { Message } from '../../../src/wire/message.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import {
  decodeReplicaAnswer,
  decodeReplicaRequest,
  encodeReplicaAnswer,
  encodeReplicaRequest,
} from '../../../src/wire/replica-codec.js';
import type { ReplicaRequest, Sent } from '../../../src/wire/requests.js';
import { Stepper } from '../../sim/world/stepper.js';
import { GOSSIP_DEFAULTS, IDENTITY } from '../cluster-bench.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../ports.js';
import { ScriptedTransport } from '../scripted-transport.js';
import { VirtualClock } from '../virtual-clock.js';

export interface ShuffledNode {
  readonly self: Self;
  readonly clock: ClusterClock;
  readonly store: MemoryStore;
  readonly cluster: Cluster;
}

/** What happens to messages. The shares are between 0 and 1. */
export interface Disorder {
  readonly lostShare: number;
  readonly repeatedShare: number;
  readonly lateShare: number;
  /** The longest delay of a late or repeated message. The others take up to 2 ms. */
  readonly lateMs: number;
}

export const CALM: Disorder = { lostShare: 0, repeatedShare: 0, lateShare: 0, lateMs: 0 };
const BEHIND: Disorder = { ...CALM, lateShare: 1, lateMs: 300 };

type Failure = { readonly kind: 'reset' | 'timeout' };

/**
 * Real `Cluster` objects on a network without connections. Each vote, write, read and reply has its own delay, so any of
 * them can overtake any other. Probes always arrive, so that the members stay.
 */
export class ShuffledCluster {
  readonly time: VirtualClock = new VirtualClock();
  readonly rng: SeededRng;
  readonly nodes: readonly ShuffledNode[];
  disorder: Disorder = CALM;
  /** These nodes get plain writes long after the votes, as they do if the writer is busy. */
  behind: readonly ShuffledNode[] = [];
  readonly #stepper: Stepper;

  /** @param learners how many more nodes propose without being voters */
  constructor(seed: number, voters: number, learners = 0) {
    this.rng = new SeededRng(seed);
    this.#stepper = new Stepper({ clock: this.time, observer: {} }, seed);
    this.nodes = Array.from({ length: voters + learners }, (_, at) => this.#node(at, at >= voters));
  }

  async start(): Promise<void> {
    for (const { cluster, self } of this.nodes) {
      for (const other of this.nodes) if (other.self !== self) cluster.members.learn(selfInfo(other.self), 'direct');
      cluster.life.start();
    }
    await this.run(this.time.sleep(10_000));
  }

  /** Advances time until `work` is done. Throws if it hangs. */
  async run<Result>(work: Promise<Result>): Promise<Result> {
    let isDone = false;
    void Promise.allSettled([work]).then(() => {
      isDone = true;
    });
    if (!(await this.#stepper.runUntil(() => isDone, 600_000))) throw new Error('a call never got an answer');
    return work;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.rng.next() * items.length)] as Item;
  }

  /** Returns as many nodes as a quorum can do without. Proposers prefer the first voters, so it often picks those. */
  minority(): readonly ShuffledNode[] {
    const nodes = this.nodes.filter(({ self }) => !self.learner);
    const from = this.pick([0, Math.floor(this.rng.next() * nodes.length)]);
    return [...nodes, ...nodes].slice(from, from + Math.floor((nodes.length - 1) / 2));
  }

  #node(at: number, isLearner: boolean): ShuffledNode {
    const id = `n${at + 1}`;
    const self: Self = {
      ...{ id, address: { host: id, port: 8080 }, gossipPort: 9090, enclave: 'default' },
      ...{ identity: IDENTITY, incarnation: 1, instance: `${id}a`, protocol: PROTOCOL, conflicts: new Map() },
      ...(isLearner && { learner: true }),
    };
    const clock = new ClusterClock(this.time);
    const transport = new ScriptedTransport(this.time);
    const ports = { clock, transport, metrics: new ReadableMetrics(), log: new RecordingLog(), rng: this.rng };
    const store = new MemoryStore(ports, { maxBytes: 0 });
    const options = { ...GOSSIP_DEFAULTS, ttl: { minSeconds: 1, maxSeconds: 60 } };
    transport.onSend = (to, message, timeoutMs) => this.#send(this.#at(to), message, timeoutMs);
    transport.onAsk = (to, request, timeoutMs) => this.#ask(clock, this.#at(to), request, timeoutMs);
    return { self, clock, store, cluster: new Cluster({ ...ports, store }, self, options) };
  }

  #at({ host }: HostPort): ShuffledNode {
    return this.nodes.find(({ self }) => self.id === host) as ShuffledNode;
  }

  #send(to: ShuffledNode, message: Message, timeoutMs: number): Promise<SendOutcome> {
    const ofWrites = this.behind.includes(to) ? BEHIND : this.disorder;
    return this.#exchange(message.type === 'PUTS' ? ofWrites : CALM, timeoutMs, (): SendOutcome => {
      const receipt = to.cluster.inbox.receive(message);
      return receipt.kind === 'ok' ? receipt : { kind: 'rejected', status: 409 };
    });
  }

  async #ask(clock: ClusterClock, to: ShuffledNode, sent: ReplicaRequest, timeoutMs: number): Promise<ReplicaOutcome> {
    const bytes = encodeReplicaRequest(sent);
    const reply = await this.#exchange(this.disorder, timeoutMs, async () => {
      const decoded = decodeReplicaRequest(bytes, to.clock);
      if (!decoded.ok) throw new Error(decoded.error);
      const receipt = await to.cluster.replica.receive(followed(to.clock, decoded.request));
      return receipt.kind === 'ok' ? encodeReplicaAnswer(receipt.answer) : ({ kind: 'rejected', status: 403 } as const);
    });
    if (!(reply instanceof Uint8Array)) return reply;
    const answer = decodeReplicaAnswer(reply, sent.op, clock);
    if (answer === undefined) throw new Error(`unreadable answer to "${sent.op}"`);
    return { kind: 'ok', answer: followed(clock, answer) };
  }

  /** The sender gets the reply to any copy of its request. A copy may still arrive after the sender saw a failure. */
  #exchange<Reply>(disorder: Disorder, timeoutMs: number, serve: () => Reply): Promise<Awaited<Reply> | Failure> {
    const { time, rng } = this;
    return new Promise((resolve) => {
      const carry = (arrive: () => void, isLate = rng.next() < disorder.lateShare): void => {
        const delayMs = rng.next() * (isLate ? disorder.lateMs : 2);
        if (rng.next() >= disorder.lostShare) time.setTimer(delayMs, arrive);
        // Most losses are noticed at once. Otherwise a run would consist of timeouts.
        else if (rng.next() < 0.95) time.setTimer(delayMs, () => resolve({ kind: 'reset' }));
      };
      const deliver = (): void => void Promise.resolve(serve()).then((reply) => carry(() => resolve(reply)));
      time.setTimer(timeoutMs, () => resolve({ kind: 'timeout' }));
      carry(deliver);
      if (rng.next() < disorder.repeatedShare) carry(deliver, true);
    });
  }
}

function followed<Stamped extends Sent>(clock: ClusterClock, message: Stamped): Stamped {
  clock.follow({ ms: message.clusterMs ?? 0, logical: 0 });
  return message;
}
