import { Composer } from '../../gossip/peers/composer.js';
import { type MemberEvent, memberInfo } from '../../gossip/peers/member.js';
import { type Self, selfInfo } from '../../gossip/peers/self.js';
import { whyNotReady } from '../../gossip/state/node-state.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { Counter, Metrics } from '../../ports/ports.js';
import type { Message, PutMessage } from '../../wire/message.js';
import {
  briefInfo,
  type DecodedFrame,
  extensionOf,
  type FrameExtension,
  type HelloFrame,
  type WelcomeFrame,
} from '../frame.js';
import { type ChildLink, CLOSE, type TreePorts } from '../ports.js';
import { ChildAdmission, IdContests, isAliveMember } from './child-admission.js';
import { ChildRootLists } from './child-root-lists.js';
import { type ChildInfo, type ChildListener, ChildSocket } from './child-socket.js';
import { CHILD_EVENTS, type ChildEvent, type ChildState, childTransition } from './child-state.js';
import { ChildWrites } from './child-writes.js';
import { Children, ChildrenRelease } from './children.js';
import type { ClusterForParent, ParentParts } from './cluster-for-parent.js';
import { ClusterView } from './cluster-view.js';
import { isPeerChild, replyFrameOf } from './peer-children.js';
import { QuestionHandler } from './question-handler.js';
import { Rebalancer } from './rebalancer.js';

/** Maximum number of unattached sockets, which are either waiting for a hello or still closing. */
export const MAX_WAITING_SOCKETS = 256;

export interface SubstrateOptions {
  /** Maximum number of children. With 0, this node accepts no children. */
  readonly maxChildren: number;
}

/** A child has attached or detached. `cause` is the socket event that triggered the change. */
export interface SubstrateEvent {
  readonly kind: 'attached' | 'detached';
  readonly child: ChildInfo;
  readonly cause: ChildEvent;
}

export type SubstratePorts = Omit<TreePorts, 'store' | 'dialer'>;

/**
 * The parent side of the tree: accepts children and connects them to the cluster. It owns a `ChildSocket` for each
 * connection, and delegates to `ChildAdmission` for hellos, `ChildWrites` for writes, `QuestionHandler` for requests
 * and `ClusterView` for membership.
 */
export class Substrate implements ChildListener {
  readonly rootLists: ChildRootLists;
  readonly #parts: ParentParts;
  /** All sockets that are still connected. Bounded by the number of children plus `MAX_WAITING_SOCKETS`. */
  readonly #sockets = new Set<ChildSocket>();
  readonly #children: Children;
  readonly #contests: IdContests;
  readonly #admission: ChildAdmission;
  #release: ChildrenRelease;
  readonly #view: ClusterView;
  readonly #writes: ChildWrites;
  readonly #questions: QuestionHandler;
  readonly #rebalancer: Rebalancer;
  /** Stays small: components subscribe only while the node is being set up. */
  readonly #listeners: ((event: SubstrateEvent) => void)[] = [];
  readonly #counters: SubstrateCounters;
  #isStopped = false;

  constructor(ports: SubstratePorts, self: Self, options: SubstrateOptions, cluster: ClusterForParent) {
    const { clock, metrics } = ports;
    const children = new Children(metrics, options.maxChildren, budgetsOf(ports).children);
    const parts = { ...ports, self, cluster, children, composer: new Composer(clock, self) };
    this.#parts = parts;
    this.#children = children;
    this.#contests = new IdContests(clock, children);
    this.#admission = new ChildAdmission(parts, this.#contests);
    this.#release = new ChildrenRelease(clock, children);
    this.#view = new ClusterView(parts);
    this.#writes = new ChildWrites(parts);
    this.rootLists = new ChildRootLists(parts);
    this.#questions = new QuestionHandler(parts);
    this.#rebalancer = new Rebalancer(parts);
    this.#counters = countersOf(metrics);
    metrics.gauge(
      'repram_tree_sockets_waiting',
      'Tree sockets that are waiting to attach or are closing.',
      () => this.#waiting,
    );
  }

  get mayAccept(): boolean {
    return !this.#isStopped && this.#waiting < MAX_WAITING_SOCKETS;
  }

  /** How many more children this node accepts. */
  get room(): number {
    return this.#children.room;
  }

  /** The attached children, including those that were asked to leave. */
  get children(): readonly ChildInfo[] {
    return this.#children.all().map((child) => child.info);
  }

  /** `listener` is called synchronously after each change. */
  subscribe(listener: (event: SubstrateEvent) => void): void {
    this.#listeners.push(listener);
  }

  /** Takes ownership of an inbound link. */
  accept(link: ChildLink): void {
    if (this.#isStopped) return link.close(CLOSE.goingAway, '');
    if (!this.mayAccept) {
      this.#counters.crowded.inc();
      return link.close(CLOSE.tryAgainLater, '');
    }
    const { clock, codecs } = this.#parts;
    this.#sockets.add(new ChildSocket(clock, link, codecs[link.codec], this));
  }

  /** Sends a write that this node has stored to the children of its enclave. */
  sendDown(put: PutMessage): void {
    this.#writes.sendDown(put);
  }

  memberChanged(event: MemberEvent): void {
    this.#view.memberChanged(event);
    // A child may take the id of a suspect, which is usually its own previous process. This suspect has recovered.
    const { id, extension, inbound } = event.member;
    const { cluster } = this.#parts;
    const child = this.#children.get(id);
    if (child === undefined || !isAliveMember(cluster, id) || isPeerChild(cluster, child)) return;
    // Nothing tells two REPRAM nodes with one id apart.
    if (extension?.instance !== child.instance || inbound !== undefined) child.feed('id-taken');
  }

  /** Sends a reply through the socket of an upstream child. Returns false if there is no such child, or no such frame. */
  sendReply(id: string, message: Message): boolean {
    const child = this.#children.get(id);
    const frame = replyFrameOf(message);
    if (child === undefined || child.isOurs || frame === undefined) return false;
    child.send(frame);
    return true;
  }

  /** Called when this node has found its cluster or has a new voter list. Its children may consider it cut off. */
  checkMajority(): void {
    this.#view.checkMajority();
  }

  /**
   * Asks all children to leave and stops accepting new ones. Resolves when they have all left. Any that remain after
   * `timeoutMs` are disconnected.
   */
  releaseChildren(timeoutMs: number): Promise<void> {
    if (this.#children.isClosed) return this.#release.over;
    this.#children.close();
    for (const socket of [...this.#sockets]) {
      const alternatives = socket.state === 'attached' ? this.#admission.alternatives(socket) : [];
      socket.feed('drain', { alternatives });
    }
    this.#release.start(timeoutMs);
    return this.#release.over;
  }

  /** Undoes `releaseChildren`. */
  acceptChildren(): void {
    this.#release.stop();
    this.#release = new ChildrenRelease(this.#parts.clock, this.#children);
    this.#children.open();
  }

  /** Closes all sockets without emitting events. */
  stop(): void {
    this.#isStopped = true;
    this.#contests.stop();
    this.#view.stop();
    this.#writes.stop();
    this.#rebalancer.stop();
    for (const socket of this.#sockets) socket.abandon();
    this.#sockets.clear();
    this.#children.clear();
    this.#children.close();
    this.#release.stop();
  }

  greeted(socket: ChildSocket, hello: HelloFrame): void {
    const { verdict, alternatives } = this.#admission.judge(hello);
    socket.feed(verdict, { alternatives });
  }

  contested(socket: ChildSocket): void {
    this.#contests.begin(socket);
  }

  answeredPing(socket: ChildSocket): void {
    this.#contests.answered(socket);
  }

  attached(socket: ChildSocket, cause: ChildEvent): void {
    this.#children.add(socket);
    this.#counters.attached.inc();
    socket.send(this.#welcome(socket));
    this.#view.sendTo(socket);
    // Sopholeth ignores the welcome's topology when it writes. This makes it add its parent as a peer, and describe itself.
    if (!socket.isOurs) this.sendReply(socket.id, { ...this.#parts.composer.sync(), isRequest: true });
    this.#view.start();
    this.#rebalancer.wake();
    this.#emit('attached', socket, cause);
  }

  /** Frames that are not meant for a parent are ignored. */
  received(socket: ChildSocket, frame: DecodedFrame): void {
    if (frame.type === 'put') this.#writes.receive(socket, [frame.message]);
    else if (frame.type === 'puts') this.#writes.receive(socket, frame.message.puts);
    else if (frame.type === 'ask') this.#questions.receive(socket, frame);
    else if (frame.type === 'reads') this.#questions.receiveReads(socket, frame.reads);
    else if (frame.type === 'roots') this.rootLists.receive(socket, frame);
    else if (frame.type === 'ping') socket.send({ type: 'pong', message: this.#parts.composer.pong(socket.id) });
  }

  detached(socket: ChildSocket, cause: ChildEvent): void {
    this.#children.remove(socket);
    this.#counters.detached.get(cause)?.inc();
    if (this.#children.size === 0) this.#view.stop();
    this.#emit('detached', socket, cause);
    this.#contests.detached(socket);
    this.#release.childLeft();
  }

  turnedAway(socket: ChildSocket, cause: ChildEvent): void {
    this.#counters.turnedAway.get(cause)?.inc();
    const { id, remote } = socket.info;
    this.#parts.log.debug('child rejected', { child: id, remote, cause });
  }

  ended(socket: ChildSocket): void {
    this.#sockets.delete(socket);
  }

  get #waiting(): number {
    return this.#sockets.size - this.#children.size;
  }

  #welcome({ isOurs, enclave, rebalances }: ChildSocket): WelcomeFrame {
    const { clock, self, cluster } = this.#parts;
    const topology = [selfInfo(self), ...cluster.members.live().map(memberInfo)].map(briefInfo);
    const welcome = { type: 'welcome', parentId: self.id, topology, depth: 1 } as const;
    if (!isOurs) return welcome;
    const extension: FrameExtension = {
      ...extensionOf(self, clock),
      purges: cluster.applier.purges.stamp,
      ...(self.access && { asksForTokens: self.access === 'tokens' }),
      ...(cluster.members.roots.isOpen && { isTimeBinding: true }),
      ...this.#view.terms,
      ...(this.#admission.isInMajority(enclave) && { majority: true }),
      ...(rebalances && whyNotReady(cluster.state.now).length === 0 && { room: this.room }),
    };
    return { ...welcome, extension };
  }

  #emit(kind: SubstrateEvent['kind'], socket: ChildSocket, cause: ChildEvent): void {
    const child = socket.info;
    this.#parts.log.info(`child ${kind}`, { child: child.id, remote: child.remote, codec: child.codec, cause });
    for (const listener of this.#listeners) listener({ kind, child, cause });
  }
}

interface SubstrateCounters {
  readonly attached: Counter;
  readonly crowded: Counter;
  /** Counts detached children, keyed by cause. */
  readonly detached: ReadonlyMap<ChildEvent, Counter>;
  readonly turnedAway: ReadonlyMap<ChildEvent, Counter>;
}

function countersOf(metrics: Metrics): SubstrateCounters {
  const byCause = (name: string, help: string, states: readonly ChildState[]): ReadonlyMap<ChildEvent, Counter> => {
    const causes = CHILD_EVENTS.filter((event) =>
      states.some((state) => childTransition(state, event).to === 'closed'),
    );
    return new Map(causes.map((cause) => [cause, metrics.counter(name, help, { cause })]));
  };
  const turnedAway = 'Sockets closed before they were attached, by cause.';
  return {
    attached: metrics.counter('repram_tree_attached_total', 'Children attached.'),
    crowded: metrics.counter(
      'repram_tree_sockets_crowded_out_total',
      'Sockets closed immediately because too many were waiting.',
    ),
    detached: byCause('repram_tree_detached_total', 'Children detached, by cause.', ['attached', 'leaving']),
    turnedAway: byCause('repram_tree_turned_away_total', turnedAway, ['waiting', 'contesting']),
  };
}
