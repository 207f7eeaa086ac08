import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { median } from '../../../scripts/lib/figures.js';
import { eventually } from '../../../scripts/lib/node-process.js';
import { type Figure, figureOf, NONE } from '../figures.js';
import { type DrillCluster, type DrillNode, loopbackPlaces, withCluster } from '../nodes.js';
import type { Drill, Progress } from '../options.js';
import { type Expectation, MIN_TTL_SECONDS, NumberedWrites, readBack, Tally, Writer } from '../soak-load.js';

interface MemorySample {
  /** How much of the run had passed, from 0 to 1. */
  readonly share: number;
  readonly mib: number;
}

/**
 * Returns the memory growth: the median of the run's last quarter divided by the median of its second quarter. The load
 * is steady by the second quarter, and medians smooth out garbage collection. Returns NaN if either quarter has no
 * reading.
 */
function growthOf(readings: readonly MemorySample[]): number {
  const between = (from: number, to: number): number =>
    median(readings.filter(({ share }) => share >= from && share < to).map(({ mib }) => mib));
  return between(0.75, 1) / between(0.25, 0.5);
}

const NODES = 3;
/**
 * Warm-up before measuring the peak write rate. Until values expire as fast as they are written, the rate is higher
 * than a node can sustain.
 */
const PEAK_WARM_UP_MS = 60_000;
const PEAK_MS = 15_000;
/** The steady load, as a share of the peak rate. */
const LOAD = 0.7;
/**
 * The time allowed for an acknowledged write to reach every running node. A restarted node gets the same time after it
 * is ready.
 */
const SETTLE_MS = 10_000;
/** The time allowed for a restarted node to catch up. */
const CATCH_UP_MS = 120_000;
const LOOK_EVERY_MS = 1000;
/** Keys read from each node per check. */
const SAMPLE = 100;
/**
 * When a node is killed, the other nodes must have every write acknowledged in this many milliseconds before the kill.
 */
const LAST_WORDS_MS = 500;
const GROWTH = 1.15;
const NAMED_FAULTS = 10;
const MIB = 2 ** 20;
const MINUTE_MS = 60_000;
/** Determines how many keys the peak-rate test uses. Large enough that writes to the same key never overlap. */
const PEAK_KEYS_A_SECOND = 10_000;

/** When nodes are killed and restarted, as fractions of the run. The first node stays up. */
const ABSENCES = [
  { index: 2, from: 0.5, to: 0.54 },
  { index: 1, from: 0.6, to: 0.7 },
] as const;

export const soak: Drill = {
  name: 'soak',
  title: 'Steady load with two node crashes, checking for lost values and memory growth',
  isolated: false,
  async run({ minutes, environment }, progress) {
    const variables = { REPRAM_MIN_TTL: String(MIN_TTL_SECONDS), ...environment };
    return withCluster(await loopbackPlaces(NODES), variables, async (cluster) => {
      const peak = await peakOf(cluster.nodes);
      const rate = Math.round(peak * LOAD);
      progress(`peak: ${Math.round(peak)} writes per second; continuing at ${rate}`);
      const figures = await new Soak(cluster, rate, minutes, progress).run();
      return [figureOf('peak write rate', '/s', [peak]), figureOf('  steady write rate', '/s', [rate]), ...figures];
    });
  },
};

/** Measures the rate of 201 responses per second when writes are sent as fast as the nodes answer. */
async function peakOf(nodes: readonly DrillNode[]): Promise<number> {
  let count = 0;
  const writer = new Writer(
    nodes,
    new NumberedWrites('peak', PEAK_KEYS_A_SECOND),
    Number.POSITIVE_INFINITY,
    (status) => {
      if (status === 201) count += 1;
    },
  );
  await delay(PEAK_WARM_UP_MS);
  const before = count;
  const startedMs = performance.now();
  await delay(PEAK_MS);
  const perSecond = ((count - before) * 1000) / (performance.now() - startedMs);
  await writer.end();
  return perSecond;
}

const PHASES = ['before a node was killed', 'while a node was down', 'after it restarted'] as const;
type SoakPhase = 0 | 1 | 2;

class Soak {
  readonly #cluster: DrillCluster;
  readonly #minutes: number;
  readonly #progress: Progress;
  readonly #writes: NumberedWrites;
  readonly #writer: Writer;
  readonly #startedMs: number = performance.now();
  readonly #phases = PHASES.map(() => new Tally());
  #phase: SoakPhase = 0;
  #minute = new Tally();
  #minutesTold = 0;
  /** The node that is currently down. */
  #away: DrillNode | undefined;
  /** The time from which each restarted node is expected to have all values. */
  readonly #settledMs = new Map<DrillNode, number>();
  /** How long each restarted node took to catch up, in milliseconds. */
  readonly #caughtUp: Promise<number>[] = [];
  /** Memory readings per node, one per check. */
  readonly #memory: ReadonlyMap<DrillNode, MemorySample[]>;
  #reads = 0;
  #faults = 0;

  constructor(cluster: DrillCluster, perSecond: number, minutes: number, progress: Progress) {
    this.#cluster = cluster;
    this.#minutes = minutes;
    this.#progress = progress;
    this.#memory = new Map(cluster.nodes.map((node) => [node, []]));
    this.#writes = new NumberedWrites('soak', perSecond);
    this.#writer = new Writer(cluster.nodes, this.#writes, perSecond, (status, elapsedMs) => {
      this.#phases[this.#phase]?.add(status, elapsedMs);
      this.#minute.add(status, elapsedMs);
    });
  }

  /** A restarted node reports ready once it has caught up. Until then it may be missing values. */
  async #untilCaughtUp(node: DrillNode): Promise<number> {
    const elapsedMs = await eventually(() => node.isReady(), `${node.id} to catch up`, CATCH_UP_MS);
    this.#settledMs.set(node, performance.now() + SETTLE_MS);
    this.#progress(`${node.id} caught up after ${(elapsedMs / 1000).toFixed(0)} s`);
    return elapsedMs;
  }

  async run(): Promise<readonly Figure[]> {
    for (const { index, from, to } of ABSENCES) {
      const node = this.#cluster.node(index);
      await this.#watchUntil(from);
      await this.#kill(node);
      await this.#watchUntil(to);
      await node.start();
      this.#away = undefined;
      this.#settledMs.set(node, Number.POSITIVE_INFINITY);
      this.#phase = 2;
      this.#progress(`${node.id} is back`);
      const caughtUp = this.#untilCaughtUp(node);
      // Avoid an unhandled rejection. The promise is awaited at the end.
      caughtUp.catch(() => undefined);
      this.#caughtUp.push(caughtUp);
    }
    await this.#watchUntil(1);
    if (this.#minutesTold < this.#minutes) this.#tell();
    await this.#writer.end();
    const caughtUpMs = await Promise.all(this.#caughtUp);
    await this.#check(this.#cluster.nodes, this.#writes.since(0));
    return [figureOf('restart until caught up', 'ms', caughtUpMs), ...this.#figures()];
  }

  get #share(): number {
    return (performance.now() - this.#startedMs) / (this.#minutes * MINUTE_MS);
  }

  /** Checks the nodes once a second until this fraction of the run has passed. */
  async #watchUntil(share: number): Promise<void> {
    while (this.#share < share) {
      const dueMs = performance.now() + LOOK_EVERY_MS;
      await this.#look();
      if (this.#share * this.#minutes >= this.#minutesTold + 1) this.#tell();
      await delay(Math.max(0, dueMs - performance.now()));
    }
  }

  /**
   * Reads back a sample of the values, and records each node's memory.
   *
   * @throws if a node exited without being killed
   */
  async #look(): Promise<void> {
    const running = this.#cluster.nodes.filter((node) => node !== this.#away);
    for (const node of running) {
      if (node.hasExited) throw new Error(`${node.id} exited with ${await node.exited()}:\n${node.lastLines(12)}`);
      // If a node is too busy to answer, skip this reading.
      const memory = await node.memory().catch(() => undefined);
      if (memory !== undefined) this.#memory.get(node)?.push({ share: this.#share, mib: memory.rss / MIB });
    }
    const settled = running.filter((node) => (this.#settledMs.get(node) ?? 0) < performance.now());
    const slots = Array.from({ length: SAMPLE }, () => randomInt(this.#writes.slots));
    const sample = slots.map((slot) => this.#writes.expectationOf(slot)).filter((expected) => expected !== undefined);
    await this.#check(settled, sample);
  }

  /** Kills a node, and checks that the other nodes have the most recent acknowledged writes. */
  async #kill(node: DrillNode): Promise<void> {
    const killedMs = performance.now();
    this.#phase = 1;
    this.#away = node;
    await node.kill();
    this.#progress(`killed ${node.id}`);
    await this.#check(this.#cluster.without(node), this.#writes.since(killedMs - LAST_WORDS_MS));
  }

  async #check(nodes: readonly DrillNode[], expected: readonly Expectation[]): Promise<void> {
    const faults = await readBack(nodes, expected, SETTLE_MS);
    for (const fault of faults.slice(0, Math.max(0, NAMED_FAULTS - this.#faults))) this.#progress(`WRONG: ${fault}`);
    this.#faults += faults.length;
    this.#reads += nodes.length * expected.length;
  }

  #tell(): void {
    this.#minutesTold += 1;
    const memory = [...this.#memory.values()].map((readings) => Math.round(readings.at(-1)?.mib ?? 0));
    this.#progress(`minute ${this.#minutesTold}: ${this.#minute}; resident ${memory.join(', ')} MiB`);
    this.#minute = new Tally();
  }

  #figures(): readonly Figure[] {
    const [before] = this.#phases;
    const refused = (before?.count ?? 0) - (before?.statuses.get(201) ?? 0);
    for (const [index, phase] of PHASES.entries()) this.#progress(`${phase}: ${this.#phases[index]}`);
    return [
      ...PHASES.flatMap((phase, index) =>
        [50, 99].map((percent) => {
          return figureOf(`write p${percent} ${phase}`, 'ms', [this.#phases[index]?.percentile(percent)]);
        }),
      ),
      figureOf(`writes not answered with 201 ${PHASES[0]}`, '', [refused], NONE),
      figureOf('values read', '', [this.#reads]),
      figureOf('  lost, stale, or readable after expiry', '', [this.#faults], NONE),
      figureOf(
        'resident memory per node, last quarter ÷ second quarter',
        '×',
        [...this.#memory.values()].map(growthOf),
        {
          of: 'max',
          most: GROWTH,
        },
      ),
    ];
  }
}
