import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../../lib/node-process.js';
import { type CheckVerdict, expect, expectEqual, group, passed, show } from '../check.js';
import type { ChildRecorder } from '../recorders/child-recorder.js';
import { isPutOf, type Recorder } from '../recorders/recorder.js';
import { Nursery } from '../single/nursery.js';
import { Subject } from '../single/subject.js';
import { SOPHOLETH } from '../wire/dialect.js';
import { isObject } from '../wire/message.js';
import { type Arena, checkOfSopholethSpeakers } from './arena.js';
import type { KindNode } from './nodes.js';
import { mayNotReachChildren, treeCheck } from './trees.js';

/** Upstream nodes ping every peer this often. */
const ROUND_MS = 30_000;
const MISSES_TO_EVICT = 3;
/** Sopholeth judges each PING a round later, so it evicts a node in the fourth round. */
const ENDURANCE_MS = (MISSES_TO_EVICT + 1) * ROUND_MS + 10_000;
const WRITE_PAUSE_MS = 200;
const ARRIVAL_MS = 10_000;

interface ConfirmedWrite {
  readonly key: string;
  readonly writer: KindNode;
}

/** Writes on each node in turn, for the whole time. Every write must be confirmed, because no node fails. */
async function keepWriting(writers: readonly KindNode[], prefix: string): Promise<readonly ConfirmedWrite[]> {
  const writes: ConfirmedWrite[] = [];
  const startedMs = performance.now();
  while (performance.now() - startedMs < ENDURANCE_MS) {
    for (const writer of writers) {
      const key = `${prefix}${writes.length}`;
      const seconds = Math.round((performance.now() - startedMs) / 1000);
      expectEqual(await writer.put(key, 'x'), 201, `PUT on ${writer.name} after ${seconds} s`);
      writes.push({ key, writer });
      await delay(WRITE_PAUSE_MS);
    }
  }
  return writes;
}

async function expectHeld(
  holder: string,
  writes: readonly ConfirmedWrite[],
  readKeys: () => Promise<readonly string[]>,
): Promise<void> {
  const holdsAll = async (): Promise<boolean> => {
    const held = new Set(await readKeys());
    const lost = writes.filter(({ key }) => !held.has(key));
    const writers = [...new Set(lost.map(({ writer }) => writer.name))];
    expect(lost.length === 0, `${lost.length} of ${writes.length} are lost, written on ${writers.join(' and ')}`);
    return true;
  };
  await eventually(holdsAll, `${holder} to have every confirmed write`, ARRIVAL_MS);
}

/** Returns how many peers each node has evicted. An evicted peer may return too soon for a poll to notice. */
function evictionsOf(arena: Arena, nodes: readonly KindNode[]): Promise<readonly number[]> {
  const counts = nodes.map(async (node) => {
    const { metricPrefix } = await arena.dialectOf(node.kind);
    return (await node.metric(`${metricPrefix}_peer_evictions_total`)) || 0;
  });
  return Promise.all(counts);
}

async function endure(arena: Arena, members: readonly KindNode[], transient?: KindNode): Promise<CheckVerdict> {
  const nodes = transient === undefined ? members : [...members, transient];
  const prefix = arena.key('endures-');
  const before = await evictionsOf(arena, nodes);
  const writes = await keepWriting(nodes, prefix);
  for (const member of members) await expectHeld(member.name, writes, () => member.keys(prefix));
  if (transient !== undefined) {
    const exempt = await mayNotReachChildren(arena, members);
    const due = writes.filter(({ writer }) => !exempt.includes(writer));
    await expectHeld(transient.name, due, () => transient.keys(prefix));
  }
  const after = await evictionsOf(arena, nodes);
  for (const [index, node] of nodes.entries()) expectEqual(after[index], before[index], `evictions by ${node.name}`);
  return passed(`${writes.length} writes`, { writes: writes.length });
}

/** Pings the node as Sopholeth does. Rejects when Sopholeth would evict it. */
async function keepPinging({ url, nodeId }: Subject, member: Recorder): Promise<void> {
  let misses = 0;
  for (let round = 0; round <= MISSES_TO_EVICT; round += 1) {
    const mark = member.processed.mark();
    await member.deliver(url, member.message('PING', { to: nodeId }));
    await delay(ROUND_MS);
    misses = member.processed.since(mark, ({ type }) => type === 'PONG').length > 0 ? 0 : misses + 1;
    expect(misses < MISSES_TO_EVICT, `evicted: ${misses} PINGs in a row got no PONG that names them`);
  }
}

/** Only repram-node assesses its cluster. */
async function expectNotMissed(subject: Subject, child: ChildRecorder): Promise<void> {
  const { assessment } = await subject.json('/v1/status?verbose');
  const blames =
    isObject(assessment) && assessment['state'] !== 'healthy' && JSON.stringify(assessment).includes(child.id);
  expect(!blames, `the status blames the attached transient: ${show(assessment)}`);
}

async function endureFakes(arena: Arena, node: KindNode, subject: Subject, nursery: Nursery): Promise<CheckVerdict> {
  const member = await subject.peer('home');
  const child = await nursery.attach('hidden', { isHidden: true });
  await eventually(async () => (await node.put(arena.key('first'), 'x')) === 201, 'a confirmed write');
  const [writes] = await Promise.all([keepWriting([node], arena.key('endures-')), keepPinging(subject, member)]);
  const keys = writes.map(({ key }) => key);
  await expectHeld(member.id, writes, async () => keys.filter((key) => member.holds(key)));
  await expectHeld(child.id, writes, async () => keys.filter((key) => child.inbox.since(0, isPutOf(key)).length > 0));
  expect(await subject.lists(member.id), 'the node has evicted the member');
  expect(child.socket.isOpen, 'the transient has lost its socket');
  await expectNotMissed(subject, child);
  return passed(`${writes.length} writes`, { writes: writes.length });
}

const SECONDS = ENDURANCE_MS / 1000;

export const enduranceGroup = group<Arena>(
  'Outlasting the ping rounds of upstream nodes',
  {
    [`endurance.members: In ${SECONDS} s of writes on every member, no node is evicted and no write is lost (Messages: PING)`]:
      async (arena) => {
        const cluster = await arena.form('endurance');
        await cluster.untilComplete(arena.options.topologyTimeoutMs);
        for (const node of cluster.nodes)
          await eventually(async () => (await node.put(arena.key('first'), 'x')) === 201, 'a confirmed write');
        return endure(arena, cluster.nodes);
      },
    'endurance.attached: The same with a transient, for each pair of kinds (WebSocket attachment)': treeCheck(
      (arena, _tree, { substrates, transient }) => endure(arena, substrates, transient),
    ),
    'endurance.sopholeth: The same beside a fake Sopholeth member, and a fake transient behind NAT that the status does not miss (Sopholeth: in_reply_to)':
      checkOfSopholethSpeakers(async (arena, kind) => {
        const node = await arena.newCluster({ prefix: `wc-${arena.run}-pinged` }).add(kind);
        const subject = await Subject.meet({ url: node.base, dialect: SOPHOLETH, strict: arena.isStrictFor(kind) });
        const nursery = new Nursery(subject);
        try {
          return await endureFakes(arena, node, subject, nursery);
        } finally {
          await nursery.close();
          await node.kill();
          await subject.close();
        }
      }),
  },
  { apart: true },
);
