import { setTimeout as delay } from 'node:timers/promises';
import type { RolledCluster } from '../changes/rolled-cluster.js';
import type { Choices } from '../history/choices.js';
import type { Recorder } from '../history/recorder.js';
import { atRate } from '../load.js';
import type { DrillNode } from '../nodes.js';

const STEPS_PER_SECOND = 15;
const VALUE_TTL_SECONDS = 3600;
/** A longer TTL would make the voters wait ten minutes after a full stop, instead of one. */
const HELD_TTL_SECONDS = 60;
const HELD_LOCKS = 8;
const SHARED_TTL_SECONDS = 3;
const HOLD_MS = 200;
/** Clients move on to a new shared lock this often, because short histories are cheaper to check. */
const ROTATE_MS = 10_000;

/** HTTP clients that use every running node, ready or not. */
export class UpgradeClients {
  /** The keys whose write returned 201. Each is written only once. */
  readonly written: string[] = [];
  readonly #cluster: RolledCluster;
  readonly #recorder: Recorder;
  readonly #choices: Choices;
  readonly #label: string;
  #writes = 0;

  /** @param label keeps these clients' keys apart from the keys of earlier clients */
  constructor(cluster: RolledCluster, recorder: Recorder, choices: Choices, label: string) {
    this.#cluster = cluster;
    this.#recorder = recorder;
    this.#choices = choices;
    this.#label = label;
  }

  /** Takes the locks that are never released. Resolves with false if none was granted. */
  async takeLocks(): Promise<boolean> {
    const outcomes = Array.from({ length: HELD_LOCKS }, (_, index) => this.#tryHeldLock(this.#anyNode(), index));
    return (await Promise.all(outcomes)).includes(true);
  }

  /** Competes for the locks while `meanwhile` runs. */
  contesting(meanwhile: () => Promise<void>): Promise<void> {
    return this.#during(meanwhile, (node) =>
      Promise.all([this.#tryHeldLock(node, this.#choices.between(0, HELD_LOCKS - 1)), this.#useSharedLock(node)]),
    );
  }

  /** Writes new values, and reads earlier values from a quorum, while `meanwhile` runs. */
  writing(meanwhile: () => Promise<void>): Promise<void> {
    return this.#during(meanwhile, async (node) => {
      const key = `value/${this.#label}-${++this.#writes}`;
      if ((await this.#recorder.put(node, key, VALUE_TTL_SECONDS)) === 'done') this.written.push(key);
      if (this.written.length > 0) await this.#recorder.read(this.#anyNode(), this.#choices.oneOf(this.written));
    });
  }

  async #during(meanwhile: () => Promise<void>, step: (node: DrillNode) => Promise<unknown>): Promise<void> {
    const stop = atRate(STEPS_PER_SECOND, async () => {
      if (this.#cluster.nodes.length > 0) await step(this.#anyNode());
    });
    await meanwhile().finally(stop);
  }

  #anyNode(): DrillNode {
    return this.#choices.oneOf(this.#cluster.nodes);
  }

  async #tryHeldLock(node: DrillNode, index: number): Promise<boolean> {
    return (await this.#recorder.create(node, `held/${this.#label}-${index}`, HELD_TTL_SECONDS)) === 'done';
  }

  /** Takes the lock if it is free, renews it and releases it. */
  async #useSharedLock(node: DrillNode): Promise<void> {
    const recorder = this.#recorder;
    const key = `shared/${this.#label}-${Math.floor(recorder.nowMs / ROTATE_MS)}`;
    if ((await recorder.create(node, key, SHARED_TTL_SECONDS)) !== 'done') return;
    const taken = recorder.lastSeen(key);
    await delay(HOLD_MS);
    if ((await recorder.replace(node, key, SHARED_TTL_SECONDS, taken)) !== 'done') return;
    await recorder.delete(node, key, recorder.lastSeen(key));
  }
}
