import { expect, test } from 'vitest';
import { MESSAGE_PATH } from '../../src/network/envelope/paths.js';
import type { Message } from '../../src/wire/message.js';
import { encodeMessage } from '../../src/wire/message-codec.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { watch } from './oracle/oracle.js';
import { FRAMES, MESSAGES, QUESTIONS, UPDATES } from './scenarios/liar/lies.js';
import { playWith } from './scenarios/liar/lying-volunteer.js';
import { OpenNetwork } from './scenarios/open-network/network.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

/** A node has a counter for each message type and each replica operation that it knows. */
function labelsOf({ metrics }: SimNode, counter: string): readonly string[] {
  return metrics.counterIds.flatMap((id) => (id.startsWith(counter) ? (/"(.+)"/.exec(id)?.[1] ?? []) : []));
}

test('the liar sends every kind of message in a form that the nodes can decode', async () => {
  const frames = Object.keys(FRAMES).map((type) => `${type} frame`);
  const kinds = [...[MESSAGES, UPDATES, QUESTIONS].flatMap(Object.keys), ...frames, 'join'];
  const sent = new Set<string>();
  // The liar draws the kinds at random, so a single run can miss one.
  for (let seed = 2; seed < 6 && sent.size < kinds.length; seed++) {
    const world = new World(seed);
    const liar = await playWith(world, watch(world), ["roots' names", 'the far future', 'responses', 'tree frames']);
    const node = world.nodes[0] as SimNode;
    expect(labelsOf(node, 'repram_messages_received_total').toSorted()).toEqual(Object.keys(MESSAGES).sort());
    expect(labelsOf(node, 'repram_replica_questions_total').toSorted()).toEqual(Object.keys(QUESTIONS).sort());
    for (const kind of liar.sent) sent.add(kind);
  }
  expect([...sent].sort()).toEqual(kinds.sort());
});

test("a new root doesn't spread a goodbye that a volunteer has sent under another root's id", async () => {
  const world = new World(1);
  const network = new OpenNetwork(world, 'lan', 3_600_000);
  const start = (): SimNode => network.start('r', false);
  const victim = start();
  const witness = start();
  const lost = start();
  network.publish([victim, witness, lost]);
  await world.run(8000);
  world.kill(lost);
  await world.run(5000);
  world.network.partition([[lost.machine], [victim.machine, witness.machine]], 'refused');
  const fresh = network.restartRoot(lost);
  await world.run(700);

  const send = (message: Message) => fresh.answer({ path: MESSAGE_PATH, headers: {}, body: encodeMessage(message) });
  const envelope = { from: victim.id, timestampS: Math.floor(world.trueMs / 1000), messageId: 'lie' };
  const incarnation = Number.MAX_SAFE_INTEGER;
  const elsewhere = { address: '10.9.0.1', port: 0, httpPort: 8080, enclave: 'default' };
  const nodeInfo = { id: victim.id, ...elsewhere, extension: { incarnation, instance: 'bad0' } };
  void send({ type: 'PING', ...envelope, to: fresh.id, nodeInfo });
  void send({ type: 'LEAVE', ...envelope, incarnation });
  world.network.heal();
  await world.run(10_000);
  expect([witness, fresh].map(({ core }) => core.cluster.members.get(victim.id)?.state)).toEqual(['alive', 'alive']);
});

test.each([1, 2, 3])('a volunteer keeps its id if a liar has used it at a restarted root (seed %i)', async (seed) => {
  const world = new World(seed);
  const network = new OpenNetwork(world, 'lan', 3_600_000);
  const start = (): SimNode => network.start('r', false);
  const first = start();
  const second = start();
  const lost = start();
  network.publish([first, second, lost]);
  const victim = network.start('v', false);
  await world.run(8000);
  world.kill(lost);
  await world.run(5000);
  world.network.partition([[lost.machine], [first.machine, second.machine, victim.machine]], 'refused');
  const fresh = network.restartRoot(lost);
  await world.run(700);

  const extension = { incarnation: victim.self.incarnation + 3_600_000, instance: 'bad0', protocol: PROTOCOL };
  const nodeInfo = { id: victim.id, address: '10.9.0.1', port: 0, httpPort: 8080, enclave: 'default', extension };
  const envelope = { from: 'liar', to: fresh.id, timestampS: Math.floor(world.trueMs / 1000), messageId: 'lie' };
  const updates = [{ kind: 'alive', info: nodeInfo }] as const;
  const body = encodeMessage({ type: 'PING', ...envelope, nodeInfo: { ...nodeInfo, id: 'liar' }, updates });
  await fresh.answer({ path: MESSAGE_PATH, headers: {}, body });
  const hostAt = ({ core }: SimNode) => core.cluster.members.get(victim.id)?.address.host;
  expect(hostAt(fresh)).toBe(nodeInfo.address);

  const events: string[] = [];
  for (const { core } of [first, second]) core.cluster.members.subscribe(({ kind }) => events.push(kind));
  world.network.heal();
  // Only the other roots can tell the new root where the volunteer is.
  world.network.partition([[lost.machine], [victim.machine]], 'refused');
  await world.run(10_000);
  expect(events).not.toContain('moved');
  expect(hostAt(fresh)).toBe(victim.address.host);
});
