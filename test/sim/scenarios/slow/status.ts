// What `status` and `next` must tell an operator.
import { reportOf } from '../../../../src/api/status/own-report.js';
import { type NextAnswer, nextNode } from '../../../../src/operations/rollout.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import type { SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { answerTo } from '../advice/calls.js';
import { statusOf } from '../advice/operator.js';
import type { Stage } from './stage.js';

/** A passing suspicion also names a node, so one look isn't enough. */
const LOOKS = 5;
const LOOK_MS = 1000;

export async function expectHealthy(stage: Stage): Promise<void> {
  for (const node of stage.cluster.nodes) {
    const { state, text } = await statusOf(stage.world, node);
    const next = await nextOn(stage.world, node);
    if (state !== 'healthy' || !next.ok)
      stage.broke(INVARIANTS.noFalseAlarm, `${node.id} says "${text.trim()}", and next says "${next.detail}"`);
  }
}

export async function expectVictimNamed(stage: Stage): Promise<void> {
  const { world, slowNode } = stage;
  for (let look = 0; look < LOOKS; look++) {
    await world.run(LOOK_MS);
    // A real request for a node's status would wait for the end of a short pause. The simulated request fails.
    await world.runUntil(() => !slowNode.process.isStalled, LOOK_MS);
    for (const node of stage.otherNodes) {
      const { state, text } = await statusOf(world, node);
      if (state !== 'degraded' || !text.includes(slowNode.id))
        stage.broke(INVARIANTS.stallsAreNamed, `${slowNode.id} stalls, but ${node.id} says "${text.trim()}"`);
    }
  }
}

/** The victim can't vote, so three voters can't spare another. Five can, so either answer is safe there. */
export async function expectSafeNext(stage: Stage): Promise<void> {
  if (stage.cluster.nodes.length > 3) return;
  for (const node of stage.otherNodes) {
    const { ok, detail } = await nextOn(stage.world, node);
    if (ok) stage.broke(INVARIANTS.safeNext, `${stage.victim.id} can't vote, but next on ${node.id} says "${detail}"`);
  }
}

async function nextOn(world: World, { core }: SimNode): Promise<NextAnswer> {
  const reports = (await answerTo(world, core.operations.nodes())) ?? [];
  const withProblems = reports.map((report) => {
    const node = world.nodes.find(({ id }) => id === report.id);
    return node && report.answer ? { ...report, answer: { ...report.answer, ...reportOf(node.core) } } : report;
  });
  return nextNode(withProblems, core.operations.all(), core.cluster.quorums.replication);
}
