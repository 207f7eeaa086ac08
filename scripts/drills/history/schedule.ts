import { setTimeout as delay } from 'node:timers/promises';
import { type Figure, figureOf, NONE } from '../figures.js';
import { msUntil } from '../nodes.js';
import type { Progress } from '../options.js';
import type { Choices } from './choices.js';
import { BLOCKED_MS, type DrillFault, type FaultContext, LONG_ABSENCE, PARTITION, PROCESS_FAULTS } from './faults.js';

const NEXT_TIMEOUT_MS = 60_000;
/** Poll `repram-node next` often, because it might wrongly approve stopping a node for only a moment. */
const NEXT_EVERY_MS = 10;
const MIN_CALM_MS = 500;
const MAX_CALM_MS = 2000;
/** The minimum run length for the long-absence fault. Shorter runs skip that fault. */
const LONG_RUN_MS = 180_000;

interface Setup extends Pick<FaultContext, 'cluster' | 'network' | 'recorder'> {
  readonly adminToken: string;
  readonly durationMs: number;
  readonly progress: Progress;
  readonly print: Progress;
}

/**
 * Applies one fault at a time. After each fault, waits until `repram-node next` reports that it is safe to stop a node.
 */
export class Schedule {
  readonly #setup: Setup;
  /** Never trimmed, because a run is finite. The same goes for `#waitsMs`. */
  readonly #applied: DrillFault[] = [];
  readonly #waitsMs: (number | undefined)[] = [];
  #blocked = 0;

  constructor(setup: Setup) {
    this.#setup = setup;
  }

  /** Stops early if the cluster is stuck, because another fault could then take away its majority. */
  async run(choices: Choices): Promise<void> {
    const { recorder, durationMs } = this.#setup;
    // This wait doesn't count towards the run's duration. It can take 30 s if the nodes started as two clusters and had
    // to merge.
    await this.#untilNext();
    const endMs = recorder.nowMs + durationMs;
    for (const fault of this.#faults(choices)) {
      if (this.#isStuck) return;
      await delay(choices.between(MIN_CALM_MS, MAX_CALM_MS));
      if (recorder.nowMs >= endMs) return;
      await this.#apply(fault, choices.fork());
      if (!this.#isStuck) await this.#untilNext();
    }
  }

  get figures(): readonly Figure[] {
    const count = (fault: DrillFault): number => this.#applied.filter((each) => each === fault).length;
    const kinds = [...PROCESS_FAULTS, PARTITION, LONG_ABSENCE];
    return [
      ...kinds.map((fault) => figureOf(`faults: ${fault.name}`, '', [count(fault)])),
      figureOf('until next says yes', 'ms', this.#waitsMs, { of: 'max', most: NEXT_TIMEOUT_MS }),
      figureOf('blocked after next', '', [this.#blocked], NONE),
    ];
  }

  get #isStuck(): boolean {
    return this.#blocked > 0 || this.#waitsMs.includes(undefined);
  }

  /** Each round includes every kind of fault once, so that even short runs cover them all. */
  *#faults(choices: Choices): Generator<DrillFault> {
    const { network, durationMs } = this.#setup;
    if (durationMs >= LONG_RUN_MS) yield LONG_ABSENCE;
    const round = network === undefined ? PROCESS_FAULTS : [...PROCESS_FAULTS, PARTITION];
    for (;;) yield* choices.shuffled(round);
  }

  async #apply(fault: DrillFault, choices: Choices): Promise<void> {
    const { cluster, network, recorder, progress, print } = this.#setup;
    const victim = choices.oneOf(cluster.nodes);
    const number = this.#applied.push(fault);
    progress(`fault ${number} at ${recorder.nowMs.toFixed(0)} ms: ${fault.name}, ${victim.id}`);
    const onBlocked: FaultContext['onBlocked'] = (stopped) => {
      this.#blocked += 1;
      print(
        `next said yes after ${victim.id} crashed, but without ${stopped.id} no conditional write succeeded ` +
          `for ${BLOCKED_MS} ms. Stopping the run.`,
      );
    };
    const untilNext = (): Promise<boolean> => this.#untilNext();
    await fault.apply({ cluster, network, recorder, choices, victim, number, untilNext, onBlocked });
  }

  async #untilNext(): Promise<boolean> {
    let objections: readonly string[] = [];
    const tookMs = await msUntil({ timeoutMs: NEXT_TIMEOUT_MS, everyMs: NEXT_EVERY_MS }, async () => {
      objections = await this.#objections();
      return objections.length === 0;
    });
    this.#waitsMs.push(tookMs);
    if (tookMs === undefined) this.#setup.print(`next keeps saying no. Stopping the run.\n${objections.join('\n')}`);
    return tookMs !== undefined;
  }

  /** Returns one line for each node on which `repram-node next` reports that it isn't safe to stop a node. */
  async #objections(): Promise<readonly string[]> {
    const { cluster, adminToken } = this.#setup;
    const headers = { Authorization: `Bearer ${adminToken}` };
    const lines = cluster.nodes.map(async (node) => {
      const answer = await node.request('/v1/cluster/next', { headers }).catch(() => undefined);
      if (answer?.status === 200 && (JSON.parse(answer.text) as { ok: boolean }).ok) return [];
      return [`  ${node.id}: ${answer?.text.trim() ?? `no answer; its log ends with: ${node.lastLines(1)}`}`];
    });
    return (await Promise.all(lines)).flat();
  }
}
