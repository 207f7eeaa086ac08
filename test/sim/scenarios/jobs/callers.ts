import { type JobCall, type JobOutcome, UNKNOWN } from '../../../../src/jobs/calls.js';
import type { Rng } from '../../../../src/ports/ports.js';
import type { SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { between, pick } from '../random.js';

/** A client gives up after this long. Its call may still run later. */
const TIMEOUT_MS = 6000;
const WAIT_MS = 2000;

interface Answer {
  readonly outcome: JobOutcome;
  /** The earliest time at which the call can have taken effect, as far as its client knows. */
  readonly startMs: number;
}

/** Sends each call to a random node. */
export class Callers {
  readonly world: World;
  readonly rng: Rng;
  /** The time in which most voters were down or recovering. Only then may counters and tasks lose writes. */
  readonly outage = { fromMs: Infinity, untilMs: Infinity };
  #ids = 0;

  constructor(world: World) {
    this.world = world;
    this.rng = world.fork('callers');
  }

  newId(): string {
    return String(++this.#ids).padStart(16, '0');
  }

  pause(minMs: number, maxMs: number): Promise<void> {
    return new Promise((resolve) => this.world.after(between(this.rng, minMs, maxMs), resolve));
  }

  meetsOutage(fromMs: number, untilMs = this.world.elapsedMs): boolean {
    return fromMs <= this.outage.untilMs && untilMs >= this.outage.fromMs;
  }

  anyNode(): SimNode | undefined {
    return pick(
      this.rng,
      this.world.nodes.filter(({ refusesClients }) => !refusesClients),
    );
  }

  call(call: JobCall, node = this.anyNode()): Promise<Answer> {
    const { world } = this;
    const sentMs = world.elapsedMs;
    return new Promise((resolve) => {
      world.after(TIMEOUT_MS, () => resolve({ outcome: UNKNOWN, startMs: sentMs }));
      node?.process.input(async () => {
        const { outcome, waitedMs } = await serve(node, call);
        world.count(`${call.kind} ${outcome.kind}`);
        world.note(
          'job',
          `${JSON.stringify({ ...call, data: undefined, calls: undefined })} → ${outcome.kind}`,
          node.id,
        );
        world.after(0, () => resolve({ outcome, startMs: sentMs + waitedMs }));
      });
    });
  }
}

export async function serve({ core: { jobs }, clock }: SimNode, call: JobCall) {
  if (call.kind === 'get' && call.isAwaited) {
    const { result, stopWaiting } = jobs.outcomes.begin(call);
    clock.setTimer(WAIT_MS, stopWaiting);
    return { outcome: await result, waitedMs: 0 };
  }
  if (call.kind !== 'take') return { outcome: await jobs.run(call), waitedMs: 0 };
  const { result, stopWaiting } = jobs.takes.begin(call);
  clock.setTimer(WAIT_MS, stopWaiting);
  return result;
}
