import { INVARIANTS } from '../../oracle/invariant.js';
import type { Program } from '../programs/program.js';
import { finish } from '../programs/programs.js';
import { MODELS, TTL_S } from '../programs/subject.js';
import { between } from '../random.js';
import { PROGRAM_KEYS, type Stage } from './stage.js';

export const SHARED_INCREMENT = 'shared increment';

const ROUND_MS = 1200;
const OPTIONS = { ttl: TTL_S } as const;

/** A call that has returned or thrown. */
export interface Sample {
  readonly kind: string;
  readonly caller: string;
  readonly startMs: number;
  readonly tookMs: number;
}

/**
 * Makes and times every kind of call at a steady rate, however long earlier calls take. The programs share one counter.
 * Each has its own keys, and a queue with its name.
 */
export class Traffic {
  readonly #stage: Stage;
  readonly #samples: Sample[] = [];
  readonly #work: Promise<void>[] = [];
  readonly #counts = new Set<number>();
  #isOver = false;

  /** @param incrementsPerSecond the total rate on the shared counter */
  constructor(stage: Stage, programs: readonly Program[], incrementsPerSecond: number) {
    this.#stage = stage;
    for (const program of programs) {
      void this.#repeat(program, ROUND_MS, () => this.#useKeys(program));
      void this.#repeat(program, ROUND_MS, () => this.#useQueue(program));
      void this.#repeat(program, (1000 * programs.length) / incrementsPerSecond, () =>
        this.#raiseSharedCounter(program),
      );
    }
  }

  /** Waits for the open calls, and returns all calls. */
  async stop(): Promise<readonly Sample[]> {
    this.#isOver = true;
    await finish(this.#stage.world, Promise.all(this.#work));
    return this.#samples;
  }

  async #repeat(program: Program, periodMs: number, round: () => Promise<void>): Promise<void> {
    await program.pause(periodMs);
    while (!this.#isOver) {
      this.#work.push(round());
      await program.world.clock.sleep(periodMs * between(program.rng, 0.5, 1.5));
    }
  }

  async #useKeys(program: Program): Promise<void> {
    const { client, name } = program;
    const key = PROGRAM_KEYS + program.newValue();
    await this.#time(program, 'put', () => client.put(`${key}/plain`, 'x', OPTIONS));
    await this.#time(program, 'create', () => client.create(key, 'x', OPTIONS));
    await this.#time(program, 'get', () => client.get(key));
    const etag = (await this.#time(program, 'quorum read', () => client.getEntry(key, { quorum: true })))?.version;
    if (etag) await this.#time(program, 'replace', () => client.replace(key, 'y', { ...OPTIONS, etag }));
    await this.#time(program, 'delete', () => client.delete(key));
    const claim = await this.#time(program, 'claim', () => client.claim(`${key}/lock`, { ...OPTIONS, wait: 0 }));
    if (claim) await this.#time(program, 'release', () => claim.release());
    await this.#time(program, 'increment', () => client.increment(PROGRAM_KEYS + name));
  }

  async #useQueue(program: Program): Promise<void> {
    const queue = program.client.queue(program.name, { lease: TTL_S });
    await this.#time(program, 'add', () => queue.add('x'));
    const task = await this.#time(program, 'take', () => queue.take({ wait: 0 }));
    if (task) await this.#time(program, 'done', () => task.done());
  }

  async #raiseSharedCounter(program: Program): Promise<void> {
    const key = `${PROGRAM_KEYS}shared`;
    const count = await this.#time(program, SHARED_INCREMENT, () => program.client.increment(key));
    if (count === undefined) return;
    if (this.#counts.has(count.value)) program.world.violated(MODELS.counters, `${key} returned ${count.value} twice`);
    this.#counts.add(count.value);
  }

  async #time<Result>(program: Program, kind: string, call: () => Promise<Result>): Promise<Result | undefined> {
    const { world, name: caller } = program;
    const startMs = world.elapsedMs;
    const result = await expectSuccess(this.#stage, program, kind, call());
    const tookMs = world.elapsedMs - startMs;
    world.note('call', `${caller} ${kind} took ${tookMs.toFixed(0)} ms`);
    this.#samples.push({ kind, caller, startMs, tookMs });
    return result;
  }
}

/** Returns `undefined` if the call throws, and records that as a broken promise. */
export async function expectSuccess<Result>(
  stage: Stage,
  { name, code }: Program,
  kind: string,
  call: Promise<Result>,
): Promise<Result | undefined> {
  try {
    return await call;
  } catch (error) {
    if (!code.errors.isPassing(error)) throw error;
    stage.broke(INVARIANTS.noErrors, `${name} ${kind}: ${error}`);
    return undefined;
  }
}

/** Returns a quantile of one kind of call, for the caller that waits longest. */
export function worstMs(samples: readonly Sample[], kind: string, quantile: number): number {
  const ofKind = samples.filter((sample) => sample.kind === kind).sort((a, b) => a.tookMs - b.tookMs);
  const times = [...new Set(ofKind.map(({ caller }) => caller))].map((caller) => {
    const own = ofKind.filter((sample) => sample.caller === caller);
    return (own[Math.floor(quantile * own.length)] as Sample).tookMs;
  });
  return times.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...times);
}
