import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import { BoundsHold } from '../../oracle/bounds.js';
import type { World } from '../../world/world.js';
import type { Seat } from '../cluster.js';
import { FIRST_LIST_MS } from '../programs/programs.js';
import { between, chance, pick } from '../random.js';
import type { Scenario } from '../scenario.js';
import { FAILURES, type Failure, LOOPS, type Role } from './failures.js';
import { Fleet } from './fleet.js';
import { Findings, PROMISES } from './promises.js';
import { missDeletions, offlineWork, type Stage } from './stories.js';
import { Users } from './users.js';

/** A medium failure outlasts a purge. A long one outlasts the members' room, unless they purge meanwhile. */
const LENGTHS_MS = { short: [500, 20_000], medium: [55_000, 75_000], long: [185_000, 215_000] } as const;
/** The users work for this long before each failure, and after the nodes have recovered. */
const MARGIN_MS = 2000;

interface Round {
  readonly failure: Failure;
  readonly role: Role;
  readonly length: keyof typeof LENGTHS_MS;
}

function hits({ roles }: Failure, role: Role): boolean {
  return roles?.includes(role) ?? true;
}

/** Every failure once. One is long and hits a member, and two are of medium length. */
function everyFailure(rng: Rng): readonly Round[] {
  const failures = shuffled(rng, FAILURES);
  const longest = failures.find((failure) => hits(failure, 'member'));
  const rounds = failures.map((failure, index): Round => {
    if (failure === longest) return { failure, role: 'member', length: 'long' };
    const roles = (['member', 'member', 'laptop', 'cache'] as const).filter((role) => hits(failure, role));
    return { failure, role: pick(rng, roles) as Role, length: index >= failures.length - 2 ? 'medium' : 'short' };
  });
  return shuffled(rng, rounds);
}

function everyRole(failure: Failure, rng: Rng): readonly Round[] {
  const [longer, shorter] = shuffled(rng, ['laptop', 'cache'] as const) as [Role, Role];
  const rounds: readonly Round[] = [
    { failure, role: 'member', length: 'long' },
    { failure, role: 'member', length: 'short' },
    { failure, role: longer, length: chance(rng, 0.25) ? 'long' : 'medium' },
    { failure, role: shorter, length: 'short' },
    ...(hits(failure, 'member') ? [] : [{ failure, role: longer, length: 'short' } as const]),
  ];
  return shuffled(rng, rounds).filter(({ role }) => hits(failure, role));
}

/** Half of the members' failures hit the first voter, which coordinates. */
function victimFor({ fleet, rng }: Stage, role: Role): Seat {
  if (role !== 'member') return fleet[role];
  const first = fleet.cluster.members[0]?.core.cluster.listChanger.list?.voters[0];
  return (chance(rng, 0.5) ? fleet.members.find(({ id }) => id === first?.id) : pick(rng, fleet.members)) as Seat;
}

/** The sleeper may go offline, work there, and fall asleep. If it sleeps, it may wake up within `ms`. */
async function moveSleeper(stage: Stage, ms: number): Promise<void> {
  const { world, fleet, users, rng } = stage;
  const { sleeper } = fleet;
  if (fleet.isCutOff(sleeper)) {
    if (chance(rng, 0.5)) users.spawn(world.clock.sleep(between(rng, 0, ms)).then(() => fleet.openLid()));
  } else if (chance(rng, 0.7)) {
    const work = await offlineWork(stage, sleeper);
    await missDeletions(stage, sleeper);
    fleet.cut(sleeper, 'silent');
    users.spawn(work().then(() => fleet.closeLid()));
  }
}

async function playRound(stage: Stage, findings: Findings, round: Round, maySleep: boolean): Promise<void> {
  const { failure, role, length } = round;
  const { world, fleet, users, rng } = stage;
  const [minMs, maxMs] = LENGTHS_MS[length];
  const victim = victimFor(stage, role);
  const ms = between(rng, minMs, maxMs);
  findings.failure = `${failure.name} of ${victim.id} for ${(ms / 1000).toFixed(0)} s`;
  fleet.victim = victim;
  users.start(victim);
  await world.run(MARGIN_MS);
  if (maySleep) await moveSleeper(stage, ms);
  world.note('fault', `FAILURE: ${findings.failure}`, victim.id);
  const { purged } = fleet;
  await failure.strike(stage, victim, ms);
  if (fleet.purged > purged) world.count('failures with a purge');
  await fleet.recover();
  await world.run(MARGIN_MS);
  await users.stop();
  fleet.isFull = false;
  const alarmed = fleet.cluster.members.find(({ core }) => core.cluster.listChanger.lostAtMs !== undefined);
  if (alarmed) world.violated(PROMISES.noAlarm, `${alarmed.id} does`);
}

async function play(world: World, findings: Findings, only: Failure | undefined): Promise<void> {
  const rng = world.fork('plan');
  const fleet = new Fleet(world, rng);
  await fleet.cluster.startAll();
  await fleet.recover();
  await world.run(FIRST_LIST_MS);
  const users = new Users(fleet);
  const stage = { world, fleet, users, rng };
  await users.writeBallast();
  let hasPurged = false;
  for (const round of only ? everyRole(only, rng) : everyFailure(rng)) {
    await playRound(stage, findings, round, only === undefined || world.seed % 2 === 0);
    hasPurged ||= fleet.purged > 0;
  }
  findings.failure = 'the end';
  if (fleet.isCutOff(fleet.sleeper)) fleet.openLid();
  await users.stop();
  await users.drain();
  if (!hasPurged) world.violated(PROMISES.purges, 'no member has forgotten a deletion');
}

function scenarioOf(name: string, summary: string, only?: Failure): Scenario {
  return {
    name,
    summary,
    isUnrestricted: true,
    play: (world, oracle) => {
      // The other invariants know only the writes of the oracle's own clients.
      oracle.unrestrict([BoundsHold]);
      const findings = new Findings(world);
      return findings.collect(() => play(world, findings, only));
    },
  };
}

export const oneFailure: Scenario = scenarioOf(
  'one-failure',
  'every kind of single failure in turn breaks no promise, while purges run',
);

export const ONE_KIND_OF_FAILURE: readonly Scenario[] = [...FAILURES, ...LOOPS].map((failure) =>
  scenarioOf(`one-failure-${failure.name}`, `one-failure with a single kind: a node ${failure.summary}`, failure),
);
