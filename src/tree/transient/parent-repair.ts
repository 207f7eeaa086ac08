import {
  AntiEntropy,
  type Comparison,
  type Partner,
  type Partners,
  type RepairStatus,
} from '../../replication/repair/anti-entropy.js';
import type { SessionOutcome } from '../../replication/repair/anti-entropy-session.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { CatchUp } from '../../replication/repair/catch-up.js';
import { LocalReplica, type LocalReplicaOptions } from '../../replication/repair/local-replica.js';
import { decodeReplicaAnswer, encodeReplicaRequest } from '../../wire/replica-codec.js';
import type { ParentStorage, QuestionOf, ReplicaOp, ReplicaReply } from '../../wire/requests.js';
import type { Cache } from './cache.js';
import { ChangePoller } from './change-poller.js';
import type { ChildParts } from './cluster-for-child.js';
import type { Parent } from './parent.js';

/**
 * How long this node syncs more frequently after attaching, in milliseconds. Writes made while it was detached aren't
 * pushed to it, and the parent may still be missing some of them too.
 */
export const CATCHING_UP_MS = 5000;
const CATCH_UP = { periodMs: 250 } as const;
/** All parents share one record in `Stalls`, because a node whose transfers stall keeps changing its parent. */
const ANY_PARENT = 'the parent';

export interface ParentRepairOptions extends LocalReplicaOptions {
  /** How long the parent has to respond to a request, in milliseconds. Time in transit doesn't count. */
  readonly answerTimeoutMs: number;
}

/** Keeps this node's data in sync with its parent by running anti-entropy over the tree link. A cache polls instead. */
export class ParentRepair implements Partners {
  readonly #parts: ChildParts;
  /** From the last digest. */
  parentStorage: ParentStorage = {};
  /** See `ViewFrame.replicas`. `undefined` until the current parent has sent a view. */
  replicas: number | undefined;
  readonly #poller: ChangePoller;
  readonly #answerTimeoutMs: number;
  readonly #antiEntropy: AntiEntropy;
  readonly #catchUp: CatchUp;
  readonly #cache: Cache;
  #parent: Partner | undefined;
  /** The only partner for anti-entropy: the parent, unless this node is a cache that only polls. */
  #partner: Partner | undefined;
  #attachedMs = Number.NEGATIVE_INFINITY;
  #hasCompared = false;
  #isAhead = false;

  constructor(parts: ChildParts, options: ParentRepairOptions, cache: Cache) {
    this.#parts = parts;
    this.#answerTimeoutMs = options.answerTimeoutMs;
    this.#cache = cache;
    this.#poller = new ChangePoller(parts, () => cache.dropCopies());
    this.#catchUp = new CatchUp(parts, parts.cluster.state, this);
    this.#antiEntropy = new AntiEntropy(
      parts,
      new LocalReplica(parts, parts.cluster.applier, options),
      this,
      this.#catchUp,
    );
    parts.cluster.state.reconcilers.add(() => this.#reconcile());
  }

  /** True from each attachment until this node has copied what the parent had at that time. */
  get isBehind(): boolean {
    return this.#isAhead && !this.#cache.isOn;
  }

  get status(): RepairStatus {
    return this.#antiEntropy.status;
  }

  /** A former member has a limited time to catch up with a parent. A new node waits for its first parent. */
  start(): void {
    this.#catchUp.start();
  }

  /** Starts syncing with a new parent, or stops if there is none. */
  setParent(parent: Parent | undefined): void {
    this.#poller.stop();
    if (parent !== undefined) this.parentStorage = {};
    this.#parent = parent && {
      id: parent.info.id,
      instance: parent.info.id,
      ask: (question, _bytes, tellWhy) => this.#ask(parent, question, tellWhy),
      isUploading: () => parent.isUploading,
      isOnlyReplica: () => this.replicas === 1,
      isParent: true,
    };
    this.#reconcile();
    // A node that loses its parent gets the full time to find the next one.
    this.#catchUp.start();
  }

  #reconcile(): void {
    const parent = this.#parent;
    const partner = this.#cache.compares ? parent : undefined;
    if (partner !== this.#partner) {
      void this.#antiEntropy.stop();
      this.#partner = partner;
      this.#isAhead = partner !== undefined;
      this.#attachedMs = this.#parts.clock.monotonicMs();
      if (partner !== undefined) this.#antiEntropy.start();
    }
    if (this.#parts.cluster.state.now.isBehind) this.#antiEntropy.compareWithin(CATCH_UP.periodMs);
    if (parent === undefined || !this.#cache.isOn) return this.#poller.stop();
    this.#poller.start(parent.ask, (reply) => this.#cache.polled(reply, parent.ask));
    this.#parts.cluster.state.apply({ kind: 'caught-up' });
  }

  /** Resolves when the current session has finished. */
  stop(): Promise<void> {
    this.#parent = undefined;
    this.#poller.stop();
    this.#catchUp.stop();
    return this.#antiEntropy.stop();
  }

  get exist(): boolean {
    return this.#partner !== undefined;
  }

  /** Catch-up times out only without a parent, so that a node that is offline can serve its own data. */
  get mustTell(): boolean {
    return this.exist;
  }

  /** Until the first session completes, this node waits for a parent, even if it doesn't have one yet. */
  awaited(): readonly string[] {
    return this.#hasCompared ? [] : [this.#partner?.id ?? 'no parent'];
  }

  choose(): Partner | undefined {
    const isNew = this.#parts.clock.monotonicMs() - this.#attachedMs < CATCHING_UP_MS;
    return this.#partner && { ...this.#partner, ...(isNew && { rush: CATCH_UP }) };
  }

  compared(_parent: Partner, outcome: SessionOutcome, session: Comparison): void {
    if (outcome === 'failed') return;
    const { partnerMayLack, copiedUpToMs } = session;
    const { missedWrites } = this.#parts.cluster.repair;
    this.#cache.compared(session);
    if (partnerMayLack) missedWrites.open();
    else missedWrites.hasAllUpTo(copiedUpToMs);
    if (this.#isAhead && copiedUpToMs >= this.#attachedMs) {
      this.#isAhead = false;
      this.#parts.cluster.state.reconcilers.wake();
    }
    this.#hasCompared = true;
    this.#parts.cluster.repair.stalls.succeeded(ANY_PARENT);
  }

  async #ask<Op extends ReplicaOp>(
    parent: Parent,
    question: QuestionOf<Op>,
    tellWhy: (reason: string) => void = () => undefined,
  ): Promise<ReplicaReply<Op> | undefined> {
    const { id: from, enclave } = this.#parts.self;
    const request = {
      purges: this.#parts.cluster.applier.purges.stamp,
      ...question,
      from,
      enclave,
      ...this.#parts.clock.sent(),
    };
    const { status, body } = await parent.requests.ask(
      'replica',
      encodeReplicaRequest<Op>(request),
      this.#answerTimeoutMs,
    );
    if (status !== 'ok') {
      // A lost packet blocks the link until a heartbeat closes it. The small handshake then succeeds again.
      if (parent.isLost) this.#parts.cluster.repair.stalls.failed(ANY_PARENT);
      tellWhy(`the request to the parent failed: ${status}`);
      return undefined;
    }
    const answer = decodeReplicaAnswer<Op>(body, question.op, this.#parts.clock);
    if (answer === undefined || answer.from !== parent.info.id) return undefined;
    // A long catch-up may lose its link several times. Large values arriving in between show that the path works.
    if ('entries' in answer && body.byteLength > LARGE_VALUE_BYTES)
      this.#parts.cluster.repair.stalls.succeeded(ANY_PARENT);
    this.#parts.clock.follow({ ms: answer.clusterMs, logical: 0 });
    this.#parts.cluster.applier.purges.hear(answer.purges);
    if ('expired' in answer)
      for (const expired of answer.expired ?? []) this.#parts.cluster.applier.mergeExpired(expired);
    if ('bytes' in answer) this.parentStorage = answer;
    return answer;
  }
}
