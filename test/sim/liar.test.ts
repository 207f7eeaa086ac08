import { expect, test } from 'vitest';
import { watch } from './oracle/oracle.js';
import { FRAMES, MESSAGES, QUESTIONS, UPDATES } from './scenarios/liar/lies.js';
import { playWith } from './scenarios/liar/lying-volunteer.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

/** A node has a counter for each message type and each replica operation that it knows. */
function labelsOf({ metrics }: SimNode, counter: string): readonly string[] {
  return metrics.counterIds.flatMap((id) => (id.startsWith(counter) ? (/"(.+)"/.exec(id)?.[1] ?? []) : []));
}

test('the liar sends every kind of message in a form that the nodes can decode', async () => {
  const world = new World(2);
  const liar = await playWith(world, watch(world), ["roots' names", 'the far future', 'responses', 'tree frames']);
  const node = world.nodes[0] as SimNode;
  expect(labelsOf(node, 'repram_messages_received_total').toSorted()).toEqual(Object.keys(MESSAGES).sort());
  expect(labelsOf(node, 'repram_replica_questions_total').toSorted()).toEqual(Object.keys(QUESTIONS).sort());
  const kinds = [MESSAGES, UPDATES, QUESTIONS].flatMap(Object.keys);
  const frames = Object.keys(FRAMES).map((type) => `${type} frame`);
  expect([...liar.sent].sort()).toEqual([...kinds, ...frames, 'join'].sort());
});
