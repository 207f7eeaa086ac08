import type { Repram } from '../../../../src/client/types.js';
import type { World } from '../../world/world.js';
import { running, type Seat, SimCluster } from '../cluster.js';
import { recovered } from '../jobs/jobs.js';
import { between, chance, pick } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Program } from './program.js';
import { finish } from './programs.js';

const PROMISE = 'calls and waits go on when their node fails';
const LIMIT_MS = 2000;

type Calls = Record<string, Promise<unknown>>;

/** Starts a wait of each kind. Returns them, and a function that makes `other` supply what they wait for. */
async function startWaits(own: Repram, other: Repram): Promise<[Calls, () => Promise<unknown>]> {
  const { id } = await other.queue('results').add('x');
  const task = await other.queue('results').take();
  const claim = await other.claim('lock');
  const waits = {
    wait: own.wait('value'),
    claim: own.claim('lock'),
    work: new Promise((resolve, reject) => own.queue('tasks').work(resolve, { onError: reject })),
    outcome: own.queue('results').wait(id),
  };
  const supply = () =>
    Promise.all([other.put('value', 'x'), claim.release(), other.queue('tasks').add('x'), task?.done()]);
  return [waits, supply];
}

function startCalls(own: Repram): Calls {
  return {
    get: own.get('key', { quorum: true }),
    put: own.put('key', 'x'),
    add: own.queue('more').add('x'),
    'new claim': own.claim('free'),
  };
}

function expectWithin(world: World, limitMs: number, calls: Calls): Promise<unknown> {
  const sinceMs = world.elapsedMs;
  const check = async ([name, call]: [string, Promise<unknown>]): Promise<void> => {
    await call.catch((error) => world.violated(PROMISE, `${name} threw ${error}`));
    const ms = Math.round(world.elapsedMs - sinceMs);
    if (ms > limitMs) world.violated(PROMISE, `${name} took ${ms} ms`);
  };
  return Promise.all(Object.entries(calls).map(check));
}

async function start(world: World): Promise<{ victim: Seat; others: Seat[]; program: Program }> {
  world.resetObservers();
  const rng = world.fork('own node');
  const cluster = await running(new SimCluster(world, { haveDisks: true }), chance(rng, 0.65) ? 3 : 5);
  await recovered(cluster);
  const victim = pick(rng, cluster.seats) as Seat;
  const program = new Program(cluster, 'p1');
  return { victim, others: cluster.seats.filter((seat) => seat !== victim), program };
}

function fail({ world, rng }: Program, { node }: Seat): void {
  if (node === undefined) return;
  if (chance(rng, 0.4)) world.stall(node, between(rng, 500, 8000));
  else world[chance(rng, 0.5) ? 'kill' : 'cutPower'](node);
}

async function ownNodeFails(world: World): Promise<void> {
  const { victim, others, program } = await start(world);
  // Of five nodes, the program's second choice fails too.
  const further = others.length / 2 - 1;
  const { rng } = program;
  const own = program.connect([victim, ...others]);
  const other = program.connect(others.slice(further));
  const play = async (): Promise<void> => {
    const held = await own.claim('held');
    const [waits, supply] = await startWaits(own, other);
    await world.clock.sleep(between(rng, 100, 25_000));
    for (const seat of [victim, ...others.slice(0, further)]) fail(program, seat);
    await expectWithin(world, LIMIT_MS, { ...waits, supply: supply(), ...(chance(rng, 0.5) && startCalls(own)) });
    await world.clock.sleep(16_000);
    if (held.signal.aborted) world.violated(PROMISE, 'a held claim was lost');
    await own.close();
  };
  await finish(world, play());
}

async function onlyNodeStalls(world: World): Promise<void> {
  const { victim, others, program } = await start(world);
  const { rng } = program;
  const own = program.connect([victim]);
  const play = async (): Promise<void> => {
    const [waits, supply] = await startWaits(own, program.connect(others));
    await world.clock.sleep(between(rng, 100, 8000));
    const stallMs = between(rng, 1000, 8000);
    if (victim.node) world.stall(victim.node, stallMs);
    const calls = { ...startCalls(own), increment: own.increment('counter') };
    await expectWithin(world, stallMs + 2 * LIMIT_MS, { ...waits, supply: supply(), ...calls });
    await own.close();
  };
  await finish(world, play());
}

export const OWN_NODE: readonly Scenario[] = [
  {
    name: 'own-node-fails',
    summary: "a program's calls and waits leave its frozen or dead node within 2 s",
    isUnrestricted: true,
    play: ownNodeFails,
  },
  {
    name: 'only-node-stalls',
    summary: 'a program that knows one node outlasts a stall without errors',
    isUnrestricted: true,
    play: onlyNodeStalls,
  },
];
