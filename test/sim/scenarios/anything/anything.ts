import { describeRegisterOperation } from '../../../support/history/register/operation.js';
import { checkReconciled } from '../../oracle/reconciled.js';
import type { World } from '../../world/world.js';
import { reached } from '../cluster.js';
import { between } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Clients } from './clients.js';
import { Faults } from './faults.js';
import { Fleet } from './fleet.js';
import { Incidents } from './incidents.js';
import { Lists } from './lists.js';
import { Losses } from './losses.js';
import { describePlan, drawPlan, type Plan, withZones } from './plan.js';
import { ALL_SERVE, type Check, MAJORITY_SERVES, Recovery, SPARE_VOTES } from './recovery.js';
import { Sides } from './sides.js';
import { type Evidence, type Finding, judge } from './verdict.js';
import { Waits } from './waits.js';

const SECOND_MS = 1000;

/** How long a value may outlive its TTL if no node pauses. Each voter starts the TTL when it learns of the write. */
const LATE_MS = 20 * SECOND_MS;

/** Starts the plan's clusters, and waits until each has a list and all its nodes are ready. */
async function form(plan: Plan, { fleet, lists }: Evidence): Promise<void> {
  const { world } = fleet;
  const rng = world.fork('start');
  for (const [home, size] of plan.sizes.entries()) for (let count = 0; count < size; count++) fleet.add(home);
  if (plan.hasTransient) fleet.add(0, true);
  for (const server of fleet.servers) world.after(between(rng, 0, SECOND_MS), () => fleet.start(server));
  const isFormed = (): boolean =>
    fleet.members.every(({ id, home, node }) => {
      const mates = fleet.members.filter((other) => other.home === home);
      const list = lists.lastAt(id);
      const isShared = list !== undefined && mates.every((mate) => lists.lastAt(mate.id)?.era === list.era);
      return isShared && node?.isReady === true && node.peers.length === mates.length - 1;
    });
  await reached(world, 'a new cluster gets a list', isFormed, 30 * SECOND_MS);
  await world.run(between(rng, 0, 2 * SECOND_MS));
}

async function firstFailure(checks: readonly Check[]): Promise<Omit<Finding, 'history'> | undefined> {
  for (const { invariant, run } of checks) {
    const summary = await run();
    if (summary !== undefined) return { invariant, summary };
  }
  return undefined;
}

async function play(world: World): Promise<void> {
  const plan = withZones(world.fork('zones'), drawPlan(world.fork('plan')));
  const fleet = new Fleet(world, plan);
  const lists = new Lists(fleet);
  const sides = new Sides(fleet, lists);
  const evidence = { fleet, lists, sides, losses: new Losses(fleet, lists) };
  const clients = new Clients(fleet, plan, sides);
  const faults = new Faults(fleet, plan, sides, lists);
  const waits = new Waits(fleet, plan, lists, sides);
  const recovery = new Recovery(fleet, lists, waits);
  world.note('fault', describePlan(plan));
  await form(plan, evidence);

  sides.start();
  clients.storeOldKeys();
  await world.run(SECOND_MS);
  faults.onFault = () => clients.burst();
  lists.onNewList.push(() => clients.burst());
  clients.start();
  const storm = async (): Promise<Check> => {
    faults.start();
    await world.run(plan.stormMs);
    faults.stop();
    return { invariant: MAJORITY_SERVES, run: () => recovery.majority() };
  };
  const check = await (plan.incident ? new Incidents(fleet, lists, recovery, waits).play(plan.incident) : storm());

  // The clients slow down, because the wait for old claims can take minutes.
  clients.slowDown();
  const outage = await firstFailure([
    check,
    { invariant: ALL_SERVE, run: () => recovery.everything() },
    { invariant: SPARE_VOTES, run: () => recovery.spares() },
  ]);
  clients.stop();
  clients.readAll();
  await world.run(SECOND_MS);

  const finding = judge(evidence, LATE_MS + fleet.longestPauseMs);
  const story = [describePlan(plan), ...fleet.journal].join('\n');
  if (finding !== undefined) {
    const history = finding.history.map((call) => `  ${describeRegisterOperation(call)}`).join('\n');
    world.violated(finding.invariant, `${finding.summary}\n\n${story}\n\nThe key's history:\n${history}`);
  }
  if (outage !== undefined) world.violated(outage.invariant, `${outage.summary}\n\n${story}`);
  await world.run(0);
  await checkReconciled(world);
}

export const anything: Scenario = {
  name: 'anything',
  summary:
    '1 to 15 nodes with any mix of faults, growth, removals and merges; answers fit one order; a majority serves',
  isUnrestricted: true,
  play,
};
