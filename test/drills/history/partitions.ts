// Faults in which nodes restart during a partition. The nodes that are crashed, cut off or catching up never form a
// majority of the voter list, so every answer can be checked. A graceful stop takes a node off that list.
import { setTimeout as delay } from 'node:timers/promises';
import { longest } from '../figures.js';
import { type DrillNode, untilEach } from '../nodes.js';
import { type DrillFault, type FaultContext, OUTAGES_MS } from './faults.js';

/** How long a partition lasts after the restarts. A node that finds no cluster may start its own after 2 to 3 s. */
const APART_MS: readonly number[] = [4000, 6000, 9000];
/** Longer than the minute for which restarted voters wait until old claims have expired. */
const LONG_APART_MS = 75_000;
const BETWEEN_STOPS_MS: readonly number[] = [0, 300, 1000];
const EVICTION_TIMEOUT_MS = 30_000;

/** The largest number of nodes that may fail at once. */
function minorityOf(nodes: number): number {
  return Math.floor((nodes - 1) / 2);
}

/** Picks `count` nodes, starting with the victim. */
function groupOf({ cluster, choices, victim }: FaultContext, count: number): readonly DrillNode[] {
  return [victim, ...choices.shuffled(cluster.without(victim))].slice(0, count);
}

function idsOf(nodes: readonly DrillNode[]): string {
  return nodes.map(({ id }) => id).join(', ');
}

/** Cuts the group off from the other nodes while `meanwhile` runs, and for `afterMs` more. */
async function apart(
  { cluster, network, progress }: FaultContext,
  group: readonly DrillNode[],
  afterMs: number,
  meanwhile: () => Promise<unknown>,
): Promise<void> {
  progress(`  cutting off ${idsOf(group)}`);
  network?.cut(
    group.map(({ place }) => place),
    cluster.without(...group).map(({ place }) => place),
  );
  await meanwhile();
  await delay(afterMs);
  network?.heal();
}

/** Waits a random time, kills or gracefully stops the node, and starts it again. */
async function restartSoon({ choices, progress }: FaultContext, node: DrillNode): Promise<void> {
  const afterMs = choices.oneOf(OUTAGES_MS);
  const how = choices.oneOf(['kill', 'stop'] as const);
  await delay(afterMs);
  progress(`  ${how === 'kill' ? 'killing' : 'stopping'} and restarting ${node.id}`);
  await node[how]();
  await node.start();
}

function minorityRestarts(scene: FaultContext): Promise<void> {
  const group = groupOf(scene, minorityOf(scene.cluster.nodes.length));
  return apart(scene, group, scene.choices.oneOf(APART_MS), () =>
    Promise.all(group.map((node) => restartSoon(scene, node))),
  );
}

/** Cuts off one node less than the cluster can lose, so that the large side keeps a majority during the restart. */
function majorityNodeRestarts(scene: FaultContext): Promise<void> {
  const { cluster, choices, victim } = scene;
  const group = groupOf(scene, minorityOf(cluster.nodes.length)).slice(1);
  return apart(scene, group, choices.oneOf(APART_MS), () => restartSoon(scene, victim));
}

function returnCutOff(scene: FaultContext, group: readonly DrillNode[], apartMs: number): Promise<void> {
  return apart(scene, group, apartMs, () => Promise.all(group.map((node) => node.start())));
}

/** Most nodes stop gracefully, one after another. They return cut off, as a majority of a list that is out of date. */
async function stopsThenPartition(scene: FaultContext): Promise<void> {
  const { cluster, choices, progress } = scene;
  const { length } = cluster.nodes;
  const group = groupOf(scene, choices.between(minorityOf(length) + 1, length - 1));
  progress(`  stopping ${idsOf(group)}`);
  for (const node of group) {
    await node.stop();
    await delay(choices.oneOf(BETWEEN_STOPS_MS));
  }
  await returnCutOff(scene, group, choices.oneOf(APART_MS));
}

/** A minority crashes, and one more node stops gracefully. They all return before their uplink does. */
async function siteOutage(scene: FaultContext, apartMs: number): Promise<void> {
  const { cluster, victim, progress } = scene;
  const site = groupOf(scene, minorityOf(cluster.nodes.length) + 1);
  const crashed = site.slice(1);
  progress(`  killing ${idsOf(crashed)}, then stopping ${victim.id}`);
  await Promise.all(crashed.map((node) => node.kill()));
  // The stop drops the crashed nodes from the list only if they are known to be dead.
  const times = await untilEach(
    cluster.without(...crashed),
    { timeoutMs: EVICTION_TIMEOUT_MS, everyMs: 250 },
    (_, listed) => crashed.every(({ id }) => !listed.has(id)),
  );
  if (longest(times) === undefined) throw new Error(`still listed long after a kill: ${idsOf(crashed)}`);
  await victim.stop();
  await returnCutOff(scene, site, apartMs);
}

const AT_EVERY_SIZE: readonly DrillFault[] = [
  { name: 'restart of a cut-off minority', apply: minorityRestarts },
  { name: 'graceful stops, then a partition', apply: stopsThenPartition },
  { name: 'site outage', apply: (scene) => siteOutage(scene, scene.choices.oneOf(APART_MS)) },
];
const ON_MAJORITY_SIDE: DrillFault = { name: 'restart on the majority side', apply: majorityNodeRestarts };

export const LONG_SITE_OUTAGE: DrillFault = {
  name: 'long site outage',
  apply: (scene) => siteOutage(scene, LONG_APART_MS),
};

/** Returns the faults that a cluster of this size must survive. */
export function restartsInPartitions(nodes: number): readonly DrillFault[] {
  return minorityOf(nodes) > 1 ? [...AT_EVERY_SIZE, ON_MAJORITY_SIDE] : AT_EVERY_SIZE;
}
