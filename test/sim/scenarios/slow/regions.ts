import { INVARIANTS } from '../../oracle/invariant.js';
import { setDistance } from '../../world/slowness.js';
import type { Program } from '../programs/program.js';
import { finish } from '../programs/programs.js';
import { TTL_S } from '../programs/subject.js';
import { between } from '../random.js';
import { watchCoordinators } from './coordinators.js';
import { ADAPT_MS, PROGRAM_KEYS, type Stage } from './stage.js';
import { expectHealthy } from './status.js';
import { expectSuccess, SHARED_INCREMENT, Traffic, worstMs } from './traffic.js';

const COUNTING_MS = 6000;
const INCREMENTS_PER_SECOND = 30;
/** An increment may wait for a batch on its own node and on the coordinator, and each batch needs a vote. */
const INCREMENT_TRIPS = 10;
const SLACK_MS = 100;
const TURNS_PER_NODE = 10;
const HOLD_MS = 200;

/** Gives each link its own round trip, and checks that every node gets its share of a counter and of a lock. */
export async function acrossRegions(stage: Stage, maxRoundTripMs: number): Promise<void> {
  const { world, cluster, rng } = stage;
  const machines = cluster.nodes.map(({ machine }) => machine);
  let longestMs = 0;
  for (const [index, one] of machines.entries()) {
    for (const other of machines.slice(0, index)) {
      const roundTripMs = between(rng, 0, maxRoundTripMs);
      setDistance(world, [one, other], roundTripMs);
      longestMs = Math.max(longestMs, roundTripMs);
    }
  }
  await checkCounter(stage, INCREMENT_TRIPS * longestMs + SLACK_MS);
  await checkLock(stage);
  await expectHealthy(stage);
  world.network.heal();
}

async function checkCounter(stage: Stage, limitMs: number): Promise<void> {
  const fromMs = stage.world.elapsedMs + ADAPT_MS;
  watchCoordinators(stage, fromMs);
  const traffic = new Traffic(stage, stage.programs, INCREMENTS_PER_SECOND);
  await stage.world.run(ADAPT_MS + COUNTING_MS);
  const samples = (await traffic.stop()).filter(({ startMs }) => startMs >= fromMs);
  const tookMs = worstMs(samples, SHARED_INCREMENT, 0.9);
  if (tookMs > limitMs)
    stage.broke(INVARIANTS.fairCounter, `an increment's p90 is ${tookMs.toFixed(0)} ms, above ${limitMs.toFixed(0)}`);
}

async function checkLock(stage: Stage): Promise<void> {
  const { world } = stage;
  let turnsLeft = TURNS_PER_NODE * stage.programs.length;
  let holders = 0;
  const takeTurns = async (program: Program): Promise<number> => {
    let turns = 0;
    while (turnsLeft-- > 0) {
      const claimed = program.client.claim(`${PROGRAM_KEYS}turns`, { ttl: TTL_S });
      const claim = await expectSuccess(stage, program, 'claim', claimed);
      if (claim === undefined) break;
      turns++;
      if (++holders > 1) world.violated(INVARIANTS.oneHolder, `${program.name} got a lock that is held`);
      await world.clock.sleep(HOLD_MS);
      holders--;
      await expectSuccess(stage, program, 'release', claim.release());
    }
    return turns;
  };
  const work = Promise.all(stage.programs.map(takeTurns));
  await finish(world, work);
  const turns = await work;
  if (Math.max(...turns) > 2 * Math.min(...turns))
    stage.broke(INVARIANTS.fairLock, `the nodes got ${turns.join(', ')} turns`);
}
