import type { Gossip } from '../../gossip/gossip.js';
import type { Clock } from '../../gossip/ports/ports.js';
import { AntiEntropy, type Partner, type Partners, type RepairStatus } from '../../gossip/replication/anti-entropy.js';
import type { SessionOutcome } from '../../gossip/replication/anti-entropy-session.js';
import { LocalReplica, type LocalReplicaOptions } from '../../gossip/replication/local-replica.js';
import { askTimeoutMs } from '../../gossip/replication/replica-client.js';
import type { QuestionOf, ReplicaOp, ReplicaReply } from '../../gossip/replication/requests.js';
import type { Self } from '../../gossip/self.js';
import { decodeReplicaAnswer, encodeReplicaRequest } from '../../gossip/wire/replica-codec.js';
import type { TreePorts } from '../ports.js';
import type { Parent } from './parent.js';

/**
 * How long this node syncs more frequently after attaching, in milliseconds. Writes made while it was detached aren't
 * pushed to it, and the parent may still be missing some of them too.
 */
export const CATCHING_UP_MS = 5000;
const CATCH_UP = { periodMs: 250 } as const;

export interface UpstreamRepairOptions extends LocalReplicaOptions {
  /** The timeout for requests to the parent, in milliseconds. It is extended for requests that carry entries. */
  readonly answerTimeoutMs: number;
}

/** Keeps this node's data in sync with its parent by running anti-entropy over the tree link. */
export class UpstreamRepair {
  readonly #ports: TreePorts;
  readonly #self: Self;
  readonly #answerTimeoutMs: number;
  readonly #gossip: Gossip;
  readonly #partner: ParentPartner;
  readonly #antiEntropy: AntiEntropy;

  constructor(ports: TreePorts, self: Self, options: UpstreamRepairOptions, gossip: Gossip) {
    this.#ports = ports;
    this.#self = self;
    this.#answerTimeoutMs = options.answerTimeoutMs;
    this.#gossip = gossip;
    this.#partner = new ParentPartner(ports.clock);
    this.#antiEntropy = new AntiEntropy(
      ports,
      new LocalReplica(ports, (entry) => gossip.applier.merge(entry), options),
      this.#partner,
    );
  }

  /** True once this node has completed a sync with a parent, or has given up waiting for one. */
  get hasCaughtUp(): boolean {
    return this.#antiEntropy.catchUp.kind === 'over';
  }

  get status(): RepairStatus {
    return this.#antiEntropy.status;
  }

  /** Starts syncing with a new parent, or stops if there is none. */
  setParent(parent: Parent | undefined): void {
    void this.#antiEntropy.stop();
    this.#partner.set(
      parent && {
        id: parent.info.id,
        instance: parent.info.id,
        ask: (question, bytes, tellWhy) => this.#ask(parent, question, bytes, tellWhy),
      },
    );
    if (parent !== undefined) this.#antiEntropy.start();
  }

  /** Resolves when the current session has finished. */
  stop(): Promise<void> {
    return this.#antiEntropy.stop();
  }

  async #ask<Op extends ReplicaOp>(
    parent: Parent,
    question: QuestionOf<Op>,
    bytes = 0,
    tellWhy: (reason: string) => void = () => undefined,
  ): Promise<ReplicaReply<Op> | undefined> {
    const { id: from, enclave } = this.#self;
    const request = { ...question, from, enclave, ...this.#ports.clock.sent() };
    const timeoutMs = askTimeoutMs(this.#answerTimeoutMs, bytes);
    const { status, body } = await parent.ask('replica', encodeReplicaRequest<Op>(request), timeoutMs);
    if (status !== 'ok') {
      tellWhy(`the request to the parent failed: ${status}`);
      return undefined;
    }
    const answer = decodeReplicaAnswer<Op>(body, question.op, this.#ports.clock);
    if (answer === undefined || answer.from !== parent.info.id) return undefined;
    if (answer.clusterMs !== undefined) this.#ports.clock.follow({ ms: answer.clusterMs, logical: 0 });
    if ('expired' in answer) for (const expired of answer.expired ?? []) this.#gossip.applier.mergeExpired(expired);
    return answer;
  }
}

/** Offers the parent as the only partner for anti-entropy. */
class ParentPartner implements Partners {
  readonly #clock: Clock;
  #parent: Partner | undefined;
  #attachedMs = Number.NEGATIVE_INFINITY;
  #hasCompared = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get exist(): boolean {
    return this.#parent !== undefined;
  }

  set(parent: Partner | undefined): void {
    this.#parent = parent;
    this.#attachedMs = this.#clock.monotonicMs();
  }

  /** False, so that catch-up can time out. An older parent can't report what it stores. */
  readonly mustTell = false;

  /** Until the first session completes, this node waits for a parent, even if it doesn't have one yet. */
  awaited(): readonly string[] {
    return this.#hasCompared ? [] : [this.#parent?.id ?? 'no parent'];
  }

  choose(): Partner | undefined {
    const isNew = this.#clock.monotonicMs() - this.#attachedMs < CATCHING_UP_MS;
    return this.#parent && { ...this.#parent, ...(isNew && { rush: CATCH_UP }) };
  }

  compared(_parent: Partner, outcome: SessionOutcome): void {
    this.#hasCompared ||= outcome !== 'failed';
  }
}
