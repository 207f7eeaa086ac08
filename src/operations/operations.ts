import { type HostPort, parseHostPort } from '../basics/address.js';
import { majorityOf } from '../basics/majority.js';
import { resolvable } from '../basics/promises.js';
import type { PresenceFinding } from '../gossip/membership/presence.js';
import {
  isAnotherProcess,
  isGone,
  isLive,
  isOurs,
  lastSignMs,
  type Member,
  type MemberEvent,
} from '../gossip/peers/member.js';
import type { Self } from '../gossip/peers/self.js';
import { addressOf, newMember } from '../gossip/peers/transitions.js';
import { isAbsentTransient } from '../gossip/peers/upstream-transients.js';
import type { NodeInfo, Operation, OperationStep } from '../wire/message.js';
import { PROTOCOL } from '../wire/protocol.js';
import { isRoot, isVolunteer, mayRemove } from './authority.js';
import type { ClusterForOperations } from './cluster-for-operations.js';
import { PAUSE } from './healing/cluster-groups.js';
import { MIGRATION } from './migration/record.js';
import type { NodeAnswer } from './node-answer.js';
import { type NodeFacts, quorumFactsOf, withVoters } from './node-facts.js';
import { operationIdOf, outcomeOf } from './operation-runner.js';
import type { Parts } from './parts.js';
import { ASK_MS, Removal, type RemovalOptions } from './removal.js';

/** This node's view of one node in the cluster. */
export interface NodeReport extends NodeFacts {
  readonly address: HostPort;
  /** The node's SWIM incarnation number. Upstream nodes have none. */
  readonly incarnation?: number;
  /** Time since the node was last heard from. Absent if it has never been heard from. */
  readonly silentMs?: number;
  readonly strikes: number;
  readonly roundTripMs?: number | undefined;
  /** The status that the node reported. Absent if it didn't answer. */
  readonly answer?: NodeAnswer;
}

/**
 * The response to a removal request. Only `accepted` changes anything.
 *
 * - `alive`: the node appears to be running; see `detail`. `force` overrides this.
 * - `attached`: the node is a child of `parent`, so it has no membership to remove.
 * - `outside`: this node has been removed itself, so other nodes ignore it.
 * - `needs-root`: this node is a volunteer, and only a root may remove that node.
 * - `below-quorum`: only `live` other voters or nodes in the enclave answer, but `needed` make a majority. `force`
 *   overrides this.
 */
export type RemovalAnswer =
  | { readonly kind: 'accepted'; readonly operation: Operation }
  | { readonly kind: 'already-removed' | 'unknown' | 'self' | 'outside' | 'needs-root' }
  | { readonly kind: 'alive'; readonly detail: string }
  | { readonly kind: 'attached'; readonly parent: string }
  | BelowQuorum;

interface BelowQuorum {
  readonly kind: 'below-quorum';
  readonly enclave: string;
  /** What `live` and `needed` count. */
  readonly unit: 'voter' | 'node';
  readonly live: number;
  readonly needed: number;
}

/** Cluster-wide operations, available on any node. The methods never throw or reject. */
export type Operations = Pick<ClusterOperations, 'nodes' | 'node' | 'remove' | 'all' | 'get' | 'drain' | 'drained'>;

/** Timeout for the probes that check which members are up before a removal starts. */
const LIVES_MS = 1000;

export type OperationsParts = Pick<Parts, 'clock' | 'log' | 'self' | 'cluster' | 'runner' | 'askNode' | 'answer'>;

/** Stops this node gracefully and reports each step as it finishes. */
export type Stop = (onStep: (step: OperationStep, isLast: boolean) => void) => void;

/**
 * Implements the operator commands that list, remove and drain nodes. Removals and drains are operations, which
 * `OperationRunner` replicates to all members. If the node running an operation dies, the live member with the lowest
 * id finishes the operation or records its outcome. On an open network, roots and volunteers each do so among themselves.
 */
export class ClusterOperations {
  readonly #parts: OperationsParts;

  #stop: Stop | undefined;
  readonly #drained = resolvable<Operation>();
  /** Resolves with the finished drain operation, just before this node closes its connections. */
  readonly drained: Promise<Operation> = this.#drained.promise;

  constructor(parts: OperationsParts) {
    this.#parts = parts;

    parts.cluster.members.subscribe((event) => this.#memberChanged(event));
    parts.cluster.operations.changes.subscribe((operation) => this.#operationChanged(operation));
  }

  /** Sets the stop function, which isn't available until the whole node has been assembled. */
  stopBy(stop: Stop): void {
    this.#stop = stop;
  }

  /** Lists this node, then the others sorted by id. Queries each live node for its status. */
  async nodes(): Promise<readonly NodeReport[]> {
    const { cluster, self } = this.#parts;
    const listed = [...cluster.members.all()].filter((member) => !isAbsentTransient(member));
    const known = await Promise.all(listed.map((member) => this.#reportOf(member)));
    const lost = await Promise.all(lostMembers(cluster, self, known).map((member) => this.#reportOf(member)));
    return withVoters([this.#ownReport(), ...[...known, ...lost].sort((a, b) => (a.id < b.id ? -1 : 1))], cluster);
  }

  async node(id: string): Promise<NodeReport | undefined> {
    const { self, cluster } = this.#parts;
    if (id === self.id) return withVoters([this.#ownReport()], cluster)[0];
    const member = cluster.members.get(id) ?? (await this.#lost()).find((lost) => lost.id === id);
    return member && withVoters([this.#ownReport(), await this.#reportOf(member)], cluster)[1];
  }

  /** Returns the dead members that other nodes know about but this node doesn't. */
  async #lost(): Promise<readonly Member[]> {
    const { self, cluster, askNode } = this.#parts;
    const ask = async ({ address }: Member) => ({ address, answer: await askNode(address, ASK_MS) });
    return lostMembers(cluster, self, await Promise.all(cluster.members.live().map(ask)));
  }

  async remove(id: string, options: RemovalOptions): Promise<RemovalAnswer> {
    const answer = await this.#remove(id, options);
    if (answer.kind === 'accepted') await this.#parts.cluster.notices.share(answer.operation);
    if (answer.kind !== 'unknown') return answer;
    const parent = (await this.nodes()).find((node) => node.answer?.children.includes(id));
    return parent === undefined ? answer : { kind: 'attached', parent: parent.id };
  }

  async #remove(id: string, options: RemovalOptions): Promise<RemovalAnswer> {
    const { force, isReplaced } = options;
    const { self, cluster } = this.#parts;
    if (id === self.id) return { kind: 'self' };
    if (cluster.state.now.removal !== undefined) return { kind: 'outside' };
    const { members } = cluster;
    if (members.get(id) !== undefined && !mayRemove(members, members.get(id))) return { kind: 'needs-root' };
    const known = cluster.operations.get(removalIdOf(id, options));
    if (known?.state === 'running') return { kind: 'accepted', operation: known };
    const lost = members.get(id) === undefined ? await this.#lost() : [];
    const member = members.get(id) ?? lost.find((other) => other.id === id);
    if (member === undefined || member.state === 'removed') return this.#removeAgain(id, options, known);
    if (!mayRemove(members, member)) return { kind: 'needs-root' };
    const finding = isLive(member) ? await cluster.presence.find(member, LIVES_MS) : undefined;
    const objection = force ? undefined : await this.#objection(member, finding, lost, isReplaced);
    return objection ?? this.#beginRemoval(id, options, finding, member);
  }

  /** Repeats a removal that failed, or makes an automatic removal final. */
  #removeAgain(id: string, options: RemovalOptions, known: Operation | undefined): RemovalAnswer {
    const tombstone = this.#parts.cluster.members.tombstones.get(id);
    const makesFinal = tombstone?.isAutomatic && options.force && !options.isAutomatic;
    if (known?.state === 'failed' || makesFinal) return this.#beginRemoval(id, options);
    return { kind: tombstone === undefined ? 'unknown' : 'already-removed' };
  }

  /** Returns all known operations in the cluster, most recently changed first. */
  all(): readonly Operation[] {
    return this.#parts.cluster.operations.all();
  }

  get(id: string): Operation | undefined {
    return this.#parts.cluster.operations.get(id);
  }

  /**
   * Stops this node gracefully. Repeated calls return the same operation.
   *
   * @param why the reason, if the node is stopping on its own rather than on request
   */
  drain(why?: string): Operation {
    const { self, cluster } = this.#parts;
    const id = this.#drainId;
    const known = cluster.operations.get(id);
    if (known !== undefined) return known;
    const steps: OperationStep[] = why === undefined ? [] : [{ name: 'step-down', state: 'done', detail: why }];
    const operation = this.#parts.runner.note(this.#parts.runner.blank({ id, kind: 'drain', target: self.id }), steps);
    this.#stop?.((step, isLast) => {
      steps.push(step);
      const told = this.#parts.runner.note(operation, [...steps], isLast ? outcomeOf(steps) : 'running');
      if (isLast) this.#drained.resolve(told);
    });
    return operation;
  }

  get #drainId(): string {
    const { id, instance } = this.#parts.self;
    return operationIdOf('drain', `${id} ${instance}`);
  }

  async #objection(
    member: Member,
    finding: PresenceFinding | undefined,
    lost: readonly Member[],
    isReplaced = false,
  ): Promise<RemovalAnswer | undefined> {
    if (finding === undefined || finding.presence === 'unavailable' || finding.presence === 'unknown') {
      return isReplaced ? undefined : this.#quorumObjection(member, lost);
    }
    return { kind: 'alive', detail: `${finding.presence}: ${finding.detail}` };
  }

  /**
   * The nodes that answer must be a majority of the enclave's voters, whatever `--replication` says. Otherwise both
   * sides of a partition could remove each other. Members are probed because, just after a partition, they all still
   * count as alive.
   *
   * @param lost dead members that only other nodes know about
   */
  async #quorumObjection({ id, enclave, verified }: Member, lost: readonly Member[]): Promise<BelowQuorum | undefined> {
    const { voterTable, presence } = this.#parts.cluster;
    const counted = voterTable.nodesIn(enclave);
    const members = counted.filter((node) => typeof node === 'object');
    if (!verified && !members.some((member) => member.id === id)) return undefined;
    const others = members.filter((member) => isLive(member) && member.id !== id);
    const unknown = voterTable.decidesFor(enclave) ? [] : lost.filter((member) => member.enclave === enclave);
    const live = (await presence.countAnswering(others, LIVES_MS)) + Number(counted.includes('self'));
    const needed = majorityOf(counted.length + unknown.length);
    const unit = voterTable.decidesFor(enclave) ? 'voter' : 'node';
    return live < needed ? { kind: 'below-quorum', enclave, unit, live, needed } : undefined;
  }

  #beginRemoval(target: string, options: RemovalOptions, finding?: PresenceFinding, member?: Member): RemovalAnswer {
    const { members } = this.#parts.cluster;
    if (!mayRemove(members, member ?? members.get(target))) return { kind: 'needs-root' };
    const parts = { ...this.#parts, endOperationsOf: (id: string) => this.#endOperationsOf(id) };
    const id = removalIdOf(target, options);
    this.#parts.log.info('removing a node', { peer: target, task: id, forced: options.force });
    const { steps } = new Removal(parts, target, options, finding, member);
    return { kind: 'accepted', operation: this.#parts.runner.begin({ id, kind: 'remove', target }, steps) };
  }

  /** Takes over or closes the running operations of a node that is gone. Returns how many there were. */
  #endOperationsOf(nodeId: string): number {
    const running = this.#parts.cluster.operations.underWayAt(nodeId);
    for (const operation of running) this.#inherit(operation);
    return running.length;
  }

  #memberChanged(event: MemberEvent): void {
    const { kind, member } = event;
    const isAnother = (kind === 'restarted' || kind === 'returned') && isAnotherProcess(event);
    const hasEnded = kind === 'evicted' || isGone(member) || isAnother;
    if (hasEnded && this.#isHeirOf(member)) this.#endOperationsOf(member.id);
  }

  /**
   * Takes over a running operation if its node is no longer running it. This happens if that node has died, or if this
   * node started the operation before a restart.
   */
  #operationChanged(operation: Operation): void {
    const { self, cluster } = this.#parts;
    if (operation.state !== 'running' || this.#parts.runner.isRunning(operation.id)) return;
    const by = cluster.members.get(operation.by);
    const isOwn = operation.by === self.id && operation.id !== this.#drainId;
    const isOrphan = isOwn || (by !== undefined && !isLive(by) && this.#isHeirOf(by));
    if (isOrphan) this.#inherit(operation);
  }

  /**
   * Takes over an operation whose node is gone. Any node can finish a removal, and a healing pause simply stays in
   * effect. Other operations are marked as ended.
   */
  #inherit(operation: Operation): void {
    if (operation.kind === PAUSE || this.#parts.runner.repeatEnd(operation)) return;
    const { log, cluster } = this.#parts;
    // A migration's target resumes the migration after a restart, unless the target was removed.
    const mayReturn = operation.by !== this.#parts.self.id && !cluster.members.isRemoved(operation.by);
    if (operation.kind === MIGRATION && mayReturn) return;
    log.info('taking over an operation', { task: operation.id, from: operation.by });
    if (operation.kind === 'remove') {
      const force = cluster.members.isRemoved(operation.target);
      const isAutomatic = operation.id === removalIdOf(operation.target, { isAutomatic: true });
      const { kind } = this.#beginRemoval(operation.target, { force, ...(isAutomatic && { isAutomatic }) });
      if (kind === 'accepted') return;
    }
    const hasLeft = operation.kind === 'drain' && cluster.members.get(operation.by)?.saidGoodbye === true;
    const end: OperationStep = hasLeft
      ? { name: 'end', state: 'done', detail: 'the node left gracefully' }
      : { name: 'end', state: 'failed', detail: 'the node running this operation stopped before it finished' };
    const steps = [...operation.steps, end];
    this.#parts.runner.note(operation, steps, outcomeOf(steps));
  }

  /**
   * Whether this node is responsible for the orphaned operations of `former`. That is the live node with the lowest id.
   *
   * Roots ignore what volunteers say about operations. So a root inherits every operation that the roots know, and a
   * volunteer only those of volunteers.
   */
  #isHeirOf(former: Member): boolean {
    const { self, cluster } = this.#parts;
    const { members } = cluster;
    if (cluster.state.now.removal !== undefined) return false;
    const wasRoot = former.isRoot || former.extension?.rootListS !== undefined;
    if (wasRoot && isVolunteer(members)) return false;
    const isRival = (member: Member): boolean => !members.roots.isOpen || Boolean(member.isRoot) === isRoot(members);
    const canInherit = (member: Member): boolean => isOurs(member) && member.state === 'alive' && isRival(member);
    return !members.live().some((member) => member.id < self.id && canInherit(member));
  }

  #ownReport(): NodeReport {
    const { self, cluster } = this.#parts;
    const { address, incarnation } = self;
    const answer = this.#parts.answer();
    return { ...ownFacts(self, cluster), address, incarnation, silentMs: 0, strikes: 0, answer };
  }

  async #reportOf(member: Member): Promise<NodeReport> {
    const { clock, cluster, askNode } = this.#parts;
    const { id, address, enclave, state, strikes } = member;
    const answer = isLive(member) ? await askNode(address, ASK_MS) : undefined;
    const lastMs = lastSignMs(member);
    return {
      id,
      isSelf: false,
      address,
      enclave,
      state,
      strikes,
      roundTripMs: cluster.latency.roundTripMs(member),
      ...quorumFactsOf(member),
      ...(member.extension?.zone && { zone: member.extension.zone }),
      ...(member.extension && { incarnation: member.extension.incarnation }),
      ...(lastMs > Number.NEGATIVE_INFINITY && { silentMs: Math.round(clock.monotonicMs() - lastMs) }),
      ...(answer && { answer }),
    };
  }
}

/** An automatic removal has its own id, so that it stays automatic if another node takes it over. */
function removalIdOf(target: string, { isAutomatic }: Pick<RemovalOptions, 'isAutomatic'>): string {
  return operationIdOf('remove', isAutomatic ? `${target}\nautomatic` : target);
}

export function ownFacts(
  self: Self,
  { state: { now }, members, formation }: Pick<ClusterForOperations, 'state' | 'members' | 'formation'>,
): NodeFacts {
  const { id, enclave, zone } = self;
  const state = now.removal === undefined ? 'alive' : 'removed';
  return {
    id,
    isSelf: true,
    enclave,
    state,
    ...(zone && { zone }),
    ...(!formation.mayBeAlone && { needsPeer: true }),
    ...(now.isLearner && { uncounted: 'learner' }),
    ...(now.isNonVoting && now.role === 'member' && { uncounted: 'non-voting' }),
    ...(members.roots.includesSelf && { isRoot: true }),
  };
}

/**
 * Returns the dead members that only the voter list or other nodes know about, because they died before this node
 * started. They count towards the quorum, so they are marked dead and verified here too. A root believes only roots.
 */
export function lostMembers(
  {
    members,
    voterTable,
    listChanger: { awaited },
  }: Pick<ClusterForOperations, 'members' | 'voterTable' | 'listChanger'>,
  self: Pick<Self, 'id' | 'enclave'>,
  reports: readonly { readonly address: HostPort; readonly answer?: NodeAnswer | undefined }[],
): readonly Member[] {
  const { roots } = members;
  const believed = reports.filter(({ address }) => !isRoot(members) || roots.has(address));
  const lost = new Map<string, Member>();
  const { voters = [], former = [] } = voterTable.list ?? {};
  const listed = [...voters, ...former.filter(({ id }) => awaited.includes(id))].flatMap(
    (voter): readonly NodeInfo[] => {
      const { id, instance, incarnation, rootListS } = voter;
      const address = voterTable.nodeOf(voter, voters) === undefined ? parseHostPort(voter.address) : undefined;
      const info = {
        id,
        port: 0,
        enclave: self.enclave,
        extension: { instance, incarnation, protocol: PROTOCOL, ...(rootListS !== undefined && { rootListS }) },
      };
      return address === undefined ? [] : [{ ...info, address: address.host, httpPort: address.port }];
    },
  );
  for (const info of [...believed.flatMap(({ answer }) => answer?.dead ?? []), ...listed]) {
    const isKnown = info.id === self.id || members.get(info.id) !== undefined;
    if (isKnown || members.tombstones.bars(info)) continue;
    lost.set(info.id, {
      ...newMember(info, 'hearsay', Number.NEGATIVE_INFINITY),
      state: 'dead',
      verified: true,
      isRoot: roots.has(addressOf(info)),
      isNonVoting: roots.isNonVoting({ address: addressOf(info), enclave: info.enclave }),
    });
  }
  return [...lost.values()];
}
