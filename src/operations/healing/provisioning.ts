import { distinctHostPorts, type HostPort } from '../../basics/address.js';
import { durationText } from '../../basics/duration.js';
import { isAvailable, isLive } from '../../gossip/peers/member.js';
import type { Invitations } from '../invitations.js';
import { operationIdOf, type RunnableStep, type StepResult } from '../operation-runner.js';
import type { Parts } from '../parts.js';
import { Cleanup, type CleanupParts } from './cleanup.js';
import { type GroupNow, START, targetOf } from './cluster-groups.js';
import { logicalIdOf } from './managers.js';
import type { ManagerOrder, Provisioner, ProvisionerAnswer, ProvisionerVerb } from './provisioner.js';

/** Polling interval while waiting for a new manager to take its slot. */
const LOOK_MS = 500;
/** Maximum number of seed addresses to pass to a new manager. */
const MAX_PASSED_SEEDS = 32;

/** The slot that a node is configured to hold in a group. */
export interface ConfiguredSlot {
  readonly group: string;
  readonly size: number;
  /** The slot number, from 1 to `size`, or `SPARE`. */
  readonly slot: number;
  /** Id of the operation that started this node, if any. */
  readonly start: string | undefined;
}

/** The slot number of a spare, which holds no slot until it replaces another manager. */
export const SPARE = 0;

export interface ProvisioningParts extends CleanupParts, Pick<Parts, 'metrics' | 'seeds'> {
  readonly provisioner: Provisioner | undefined;
  readonly invitations: Pick<Invitations, 'create'>;
}

/**
 * Starts and destroys managers of this node's group through the provisioner. Each start or destroy runs as an
 * operation.
 */
export class Provisioning {
  readonly #parts: ProvisioningParts;
  readonly #own: ConfiguredSlot;
  readonly #cleanup: Cleanup;
  #isStopped = false;

  constructor(parts: ProvisioningParts, own: ConfiguredSlot) {
    this.#parts = parts;
    this.#own = own;
    this.#cleanup = new Cleanup(parts, own.group, (verb, slot, start) => this.#ask(verb, slot, start));
  }

  /** Prevents further provisioner calls. Calls in progress continue. */
  stop(): void {
    this.#isStopped = true;
  }

  start(slot: number): void {
    const { runner, clock, self, log } = this.#parts;
    const { group } = this.#own;
    const logicalId = logicalIdOf(slot);
    const id = operationIdOf(START, `${group} ${slot} ${self.instance} ${clock.clusterMs()}`);
    log.info('starting a manager', { group, logicalId, task: id });
    const steps: readonly RunnableStep[] = [
      { name: 'start', isVital: true, run: () => this.#start(slot, id) },
      { name: 'appear', run: () => this.#appearance(slot, id) },
    ];
    runner.begin({ id, kind: START, target: targetOf(group, logicalId) }, steps);
  }

  /** Destroys the machines that the group doesn't need. */
  cleanUp(group: GroupNow): void {
    this.#cleanup.look(group);
  }

  /**
   * After a failure, checks with `describe`: a provisioner that timed out or reported an error may still have started
   * the node.
   */
  async #start(slot: number, id: string): Promise<StepResult> {
    const answer = await this.#ask('start', slot, id);
    if (answer.kind === 'done') return { state: 'done', detail: answer.detail };
    const seen = await this.#ask('describe', slot, id);
    if (seen.kind !== 'done') return { state: 'failed', detail: answer.detail };
    return { state: 'done', detail: `the node is running despite an error: ${answer.detail}` };
  }

  async #appearance(slot: number, id: string): Promise<StepResult> {
    const { clock, groups, healAfterMs, healTimeoutMs } = this.#parts;
    const deadlineMs = clock.monotonicMs() + healTimeoutMs;
    let describeMs = clock.monotonicMs() + healAfterMs;
    while (clock.monotonicMs() < deadlineMs && !this.#isStopped) {
      const holder = groups.now(this.#own.group)?.holders.get(slot);
      if (holder !== undefined) return { state: 'done', detail: `${holder.nodeId} holds the slot` };
      await clock.sleep(LOOK_MS);
      if (clock.monotonicMs() < describeMs) continue;
      const { kind, detail } = await this.#ask('describe', slot, id);
      if (kind === 'absent') return this.#givenUp(slot, id, `the node exited before taking its slot: ${detail}`);
      describeMs = clock.monotonicMs() + healAfterMs;
    }
    if (this.#isStopped) return { state: 'failed', detail: STOPPED.detail };
    return this.#givenUp(slot, id, `the node did not take its slot within ${durationText(healTimeoutMs)}`);
  }

  /**
   * Fails the start and destroys the node, which may still be running without ever finding the cluster. If the slot was
   * taken at the last moment, the holder may be that node.
   */
  #givenUp(slot: number, id: string, detail: string): StepResult {
    if (!this.#parts.groups.now(this.#own.group)?.holders.has(slot)) this.#cleanup.abandon(slot, id);
    return { state: 'failed', detail };
  }

  async #ask(verb: ProvisionerVerb, slot: number, start: string): Promise<ProvisionerAnswer> {
    const { provisioner, log } = this.#parts;
    const { group, size } = this.#own;
    const logicalId = logicalIdOf(slot);
    const order = { group, size, logicalId, start, ...this.#invitation() };
    if (this.#isStopped) return STOPPED;
    const answer = provisioner === undefined ? NO_PROVISIONER : await provisioner.run(verb, order);
    log[answer.kind === 'failed' ? 'warn' : 'info']('provisioner call finished', { verb, group, logicalId, ...answer });
    this.#count(verb, answer.kind);
    return answer;
  }

  #count(verb: ProvisionerVerb, outcome: ProvisionerAnswer['kind']): void {
    const help = 'Provisioner calls, by verb and outcome.';
    this.#parts.metrics.counter('repram_provisioner_calls_total', help, { verb, outcome }).inc();
  }

  #invitation(): Pick<ManagerOrder, 'peers' | 'joinToken'> {
    const token = this.#parts.invitations.create();
    return { peers: this.#peers(), ...(token.kind === 'created' && { joinToken: token.token }) };
  }

  /**
   * Returns the seeds for a new manager. They include dead and removed managers, which may just be on the other side of
   * a partition. Without them, the two sides might never meet again.
   */
  #peers(): readonly HostPort[] {
    const { self, cluster, seeds } = this.#parts;
    const members = cluster.members.enclavePeers().filter(isAvailable);
    const lost = [...cluster.members.all()].filter(
      (member) => !isLive(member) && !member.saidGoodbye && member.extension?.heldSlot !== undefined,
    );
    const known = [self, ...members.slice(0, MAX_PASSED_SEEDS / 2), ...lost].map(({ address }) => address);
    return distinctHostPorts([...known, ...seeds.current()]).slice(0, MAX_PASSED_SEEDS);
  }
}

const STOPPED: ProvisionerAnswer = { kind: 'failed', detail: 'the manager running this operation has stopped' };

const NO_PROVISIONER: ProvisionerAnswer = {
  kind: 'failed',
  detail: 'this node has no provisioner; set --heal-command',
};
