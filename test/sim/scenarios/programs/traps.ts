import type { World } from '../../world/world.js';
import { running, type Seat, SimCluster } from '../cluster.js';
import { recovered } from '../jobs/jobs.js';
import type { Scenario } from '../scenario.js';
import { lock } from './claims.js';
import { counter } from './counters.js';
import { Program } from './program.js';
import { conclude, FIRST_LIST_MS, finish } from './programs.js';
import { session } from './sessions.js';
import { type Action, type Subject, TTL_S } from './subject.js';
import { queue } from './tasks.js';
import { keyvValue, plainValue } from './values.js';

interface Stage {
  readonly world: World;
  readonly cluster: SimCluster;
  /** Its client starts with the coordinator. */
  readonly program: Program;
  readonly coordinator: Seat;
  readonly others: readonly Seat[];
  readonly run: (...actions: readonly Action[]) => Promise<void>;
}

function trap<Used extends Subject>(
  name: string,
  summary: string,
  kind: (key: string) => Used,
  script: (stage: Stage, subject: Used) => Promise<void>,
): Scenario {
  const play = async (world: World): Promise<void> => {
    world.resetObservers();
    const cluster = await running(new SimCluster(world), 3);
    await recovered(cluster);
    const { voters = [] } = cluster.members[0]?.core.cluster.listChanger.list ?? {};
    const seats = voters.map(({ id }) => cluster.seats.find((seat) => seat.id === id)) as [Seat, ...Seat[]];
    const [coordinator, ...others] = seats;
    const program = new Program(cluster, 'p1');
    const subject = kind('key');
    program.wall.offsetMs = 0;
    program.client = program.connect(seats);
    const run: Stage['run'] = async (...actions) => {
      for (const action of actions) await finish(world, action(program));
    };
    await run(subject.read);
    await script({ world, cluster, program, coordinator, others, run }, subject);
    await conclude(cluster, program, [subject]);
  };
  return { name, summary, isUnrestricted: true, play };
}

/** A client's first change starts with a health check, so it would never reach a stalled node. */
function warmUp({ run }: Stage): Promise<void> {
  return run(async ({ client }) => void (await client.delete('unused')));
}

function stall({ world, coordinator: { node } }: Stage, ms: number): void {
  if (node) world.stall(node, ms);
}

function delayRequests({ cluster, coordinator, program }: Stage, ms: number): void {
  program.links.faults.set(cluster.machine(coordinator), { direction: 'requests', delayMs: () => ms });
}

const queueOfOne = (name: string): ReturnType<typeof queue> => queue(name, 1);

export const PROGRAM_TRAPS: readonly Scenario[] = [
  trap(
    'thaw-after-logout',
    'a node thaws with a login, after the logout',
    session,
    async (stage, { logIn, logOut }) => {
      await warmUp(stage);
      stall(stage, 4000);
      return stage.run(logIn, logOut);
    },
  ),
  trap('thaw-after-release', 'a node thaws with a claim, after its release', lock, async (stage, { hold }) => {
    await warmUp(stage);
    stall(stage, 4000);
    return stage.run(hold);
  }),
  trap('claim-with-clock-ahead', 'a late claim has a deadline in the future', lock, async (stage, { read }) => {
    const { program, coordinator, others, run } = stage;
    const rival = program.connect(others);
    program.wall.offsetMs = 5000;
    program.client = program.connect([coordinator, ...others]);
    await run(read);
    delayRequests(stage, 5000);
    // Both claims end here, so the model expects a free key.
    await run(async () => {
      const held = await rival.claim('key');
      await program.client.claim('key', { wait: 0, ttl: TTL_S, value: 'late' });
      await held.release();
    });
  }),
  trap(
    'cache-write-with-clock-ahead',
    "a store's first write goes to a silent node",
    keyvValue,
    async (stage, { read, changes }) => {
      const { program, coordinator, others, run } = stage;
      program.wall.offsetMs = 8000;
      program.client = program.connect([coordinator, ...others]);
      await run(read);
      program.expectsSuccess = true;
      delayRequests(stage, Number.POSITIVE_INFINITY);
      return run(...changes);
    },
  ),
  trap('duplicated-increments', 'forwarded increments arrive twice', counter, async (stage, { changes }) => {
    const { world, program, others, run } = stage;
    world.network.setBase({ duplication: 1 });
    // A node forwards an increment only if others write the counter too.
    for (const seat of [...others, ...others, ...others]) {
      program.client = program.connect([seat]);
      await run(...changes);
    }
  }),
  trap('lost-answer', 'an increment counts, but its answer is lost', counter, async (stage, { changes }) => {
    const { cluster, coordinator, program, run } = stage;
    await run(...changes);
    await stage.world.run(FIRST_LIST_MS);
    program.expectsSuccess = true;
    program.links.faults.set(cluster.machine(coordinator), { direction: 'answers', delayMs: () => 4000 });
    await run(...changes);
  }),
  trap('late-put', 'a request arrives after its repeat and the next write', plainValue, (stage, { put }) => {
    delayRequests(stage, 4000);
    return stage.run(put, put);
  }),
  trap(
    'reused-task-id',
    'a stalled coordinator resumes with an old add',
    queueOfOne,
    async (stage, { add, cancel }) => {
      stage.program.client = stage.program.connect(stage.others);
      await stage.run(add);
      stall(stage, 800);
      await stage.run(add, cancel);
    },
  ),
  trap('clear-after-missed-add', 'the coordinator has missed a task', queueOfOne, async (stage, { add, clear }) => {
    const { world, cluster, program, coordinator, others, run } = stage;
    await run(clear);
    world.network.partition([[coordinator], others].map((side) => side.map((seat) => cluster.machine(seat))));
    program.client = program.connect(others);
    await run(add);
    world.network.heal();
    program.client = program.connect([coordinator]);
    await run(clear);
  }),
];
