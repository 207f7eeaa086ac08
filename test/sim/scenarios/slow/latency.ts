import { INVARIANTS } from '../../oracle/invariant.js';
import { watchCoordinators } from './coordinators.js';
import { ADAPT_MS, type Stage } from './stage.js';
import { Traffic, worstMs } from './traffic.js';

const HEALTHY_MS = 4000;
const SLOW_MS = 6000;
const INCREMENTS_PER_SECOND = 8;
const SLACK_MS = 10;

/** Times the other nodes' calls before and after `slowDown`, and compares the medians. Returns what `slowDown` returns. */
export async function checkLatency<Result>(stage: Stage, slowDown: () => Result): Promise<Result> {
  const { world } = stage;
  const changeMs = world.elapsedMs + HEALTHY_MS;
  watchCoordinators(stage, changeMs + ADAPT_MS);
  const traffic = new Traffic(stage, stage.others, INCREMENTS_PER_SECOND);
  await world.run(HEALTHY_MS);
  const result = slowDown();
  await world.run(ADAPT_MS + SLOW_MS);
  const samples = await traffic.stop();
  const before = samples.filter(({ startMs, tookMs }) => startMs + tookMs < changeMs);
  const after = samples.filter(({ startMs }) => startMs >= changeMs + ADAPT_MS);
  const slowed = [...new Set(before.map(({ kind }) => kind))].flatMap((kind) => {
    const healthyMs = worstMs(before, kind, 0.5);
    const slowMs = worstMs(after, kind, 0.5);
    const text = `${kind} takes ${slowMs.toFixed(0)} ms instead of ${healthyMs.toFixed(0)}`;
    return slowMs > 2 * healthyMs + SLACK_MS ? [text] : [];
  });
  if (slowed.length > 0) stage.broke(INVARIANTS.latency, slowed.join(', '));
  return result;
}
