import type { Composer } from '../../gossip/composer.js';
import type { Gossip } from '../../gossip/gossip.js';
import type { Counter, Metrics } from '../../gossip/ports/ports.js';
import { Dedup } from '../../gossip/replication/dedup.js';
import { withRemark } from '../../gossip/replication/remarks.js';
import type { Self } from '../../gossip/self.js';
import { versionOf } from '../../gossip/version.js';
import type { AckMessage, PutMessage } from '../../gossip/wire/message.js';
import { MAX_QUEUED_UP_BYTES } from '../frame.js';
import type { FrameAge, TreePorts } from '../ports.js';
import type { ChildSocket } from './child-socket.js';
import type { Children } from './children.js';
import type { ClusterView } from './cluster-view.js';
import { WriteRounds } from './write-rounds.js';

/**
 * - `held`: this node holds the write, or a newer one of the key.
 * - `passed`: it was sent on, but is not held here: it is of another enclave, or the store is full.
 * - `dropped`: it has expired, or is too old to be accepted.
 * - `misplaced`: it names another enclave than the child's, and is dropped too.
 */
type Outcome = 'held' | 'passed' | 'dropped' | 'misplaced';

/** Sends the writes of children to the cluster, and those of the cluster to the children. */
export class ChildWrites {
  readonly #self: Self;
  readonly #age: FrameAge;
  readonly #gossip: Gossip;
  readonly #children: Children;
  readonly #view: ClusterView;
  readonly #composer: Composer;
  /** A child that reconnects repeats the writes that were not acknowledged, which its siblings may have. */
  readonly #sent: Dedup;
  readonly #rounds: WriteRounds;
  readonly #outcomes: Readonly<Record<Outcome, Counter>>;

  constructor(
    ports: Pick<TreePorts, 'clock' | 'metrics' | 'age'>,
    self: Self,
    gossip: Gossip,
    children: Children,
    view: ClusterView,
    composer: Composer,
  ) {
    this.#self = self;
    this.#age = ports.age;
    this.#gossip = gossip;
    this.#children = children;
    this.#view = view;
    this.#composer = composer;
    this.#sent = new Dedup(ports, 'repram_tree_sent_down', 'Ids of writes sent down to children');
    this.#rounds = new WriteRounds(ports, gossip, children);
    this.#outcomes = outcomeCounters(ports.metrics);
  }

  /** A child has written. */
  receive(child: ChildSocket, put: PutMessage): void {
    this.#outcomes[this.#proxy(child, put)].inc();
  }

  /**
   * Has a write sent to the children of its enclave, once. It skips the children that have it already: `origin`, from which it
   * came; the one that wrote it, through another parent; and those that are members too. Children that are told to leave
   * still get it: they have no other source until they have moved.
   */
  sendDown(put: PutMessage, origin?: string): void {
    if (this.#children.size === 0 || !this.#sent.add(put.messageId)) return;
    const { enclave = this.#self.enclave } = put;
    const holders = [origin, versionOf(put).version.origin];
    this.#rounds.add({ frame: { type: 'put', message: withoutReply(put) }, enclave, holders });
  }

  stop(): void {
    this.#rounds.stop();
  }

  /**
   * The write goes on in this node's name, under the child's message id. All nodes have to see the same sender: they derive
   * the version from it if the id has the older form.
   */
  #proxy(child: ChildSocket, put: PutMessage): Outcome {
    const { id, enclave } = child;
    if (put.enclave !== undefined && put.enclave !== enclave) return 'misplaced';
    if (put.sentMs !== undefined && !this.#age.admitsData(id, put.sentMs, MAX_QUEUED_UP_BYTES + put.data.byteLength)) {
      // The pong tells the child the time of the cluster. It then repeats the write.
      child.send({ type: 'pong', message: this.#composer.pong(id) });
      return 'dropped';
    }
    const proxied = { ...put, from: this.#self.id, enclave };
    const outcome = this.#gossip.proxyWriter.write(proxied, enclave, (ack) => this.#acknowledge(id, ack));
    if (outcome === 'dropped') return outcome;
    this.sendDown(proxied, id);
    if (outcome === 'passed') return outcome;
    this.#acknowledge(id, withRemark(this.#composer.ack(proxied), this.#gossip.receiver.remarkOn(proxied)));
    return 'held';
  }

  /** The child may have reconnected since it wrote. If it is not attached now, it repeats the write when it is. */
  #acknowledge(id: string, ack: AckMessage): void {
    const child = this.#children.get(id);
    if (child === undefined) return;
    this.#view.updateReplicas(child);
    child.send({ type: 'ack', message: { ...ack, to: id } });
  }
}

/** Over a socket, an ACK comes as a frame of its own, not as a reply. */
function withoutReply(put: PutMessage): PutMessage {
  const { wantsReply: _, ...message } = put;
  return message;
}

function outcomeCounters(metrics: Metrics): Readonly<Record<Outcome, Counter>> {
  const of = (outcome: Outcome): Counter =>
    metrics.counter('repram_tree_child_writes_total', 'Writes that came up from children, by outcome.', { outcome });
  return { held: of('held'), passed: of('passed'), dropped: of('dropped'), misplaced: of('misplaced') };
}
