import { viewOf } from '../../../../src/api/status/cluster-view.js';
import { noticesOf } from '../../../../src/api/status/notices.js';
import { reportOf } from '../../../../src/api/status/own-report.js';
import { votersOf } from '../../../../src/api/status/status-fields.js';
import { isMissing } from '../../../../src/operations/node-facts.js';
import type { SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { answerTo } from './calls.js';

const REMOVAL_MS = 60_000;

/** Returns what `repram-node status` shows on the node, and the first advised command that changes something. */
export async function statusOf(world: World, { core }: SimNode) {
  const nodes = await answerTo(world, core.operations.nodes());
  const answerOf = (id: string) => {
    const answer = nodes?.find((node) => node.id === id)?.answer;
    const other = world.nodes.find((node) => node.id === id);
    if (other === undefined || (answer === undefined && core.tree.role !== 'transient')) return answer;
    return {
      role: other.core.tree.role,
      children: [],
      peers: other.peers,
      dead: [],
      ...answer,
      ...reportOf(other.core),
    };
  };
  const view = viewOf(core, reportOf(core), { answerOf });
  const { state, detail, advice = '' } = view.assessment;
  const text = `${state}: ${detail}. ${advice}`;
  const command = noticesOf(core, view)
    .filter(({ level }) => level !== 'warning')
    .map((notice) => notice.command?.replace('repram-node ', ''))
    .find((words) => words && !['du', 'group plan'].includes(words));
  return { state, text, command, voters: votersOf(view.facts) };
}

/** Runs a command that `status` advises. Returns why it failed, if it did. */
export async function runCommand(world: World, node: SimNode, command: string): Promise<string | undefined> {
  if (command === 'begin') return node.begin() ? undefined : 'the node waits for nothing';
  if (!/^nodes rm --dead( --force)?$/.test(command)) return 'unknown command';
  const { operations } = node.core;
  for (const { id } of (await answerTo(world, operations.nodes()))?.filter(isMissing) ?? []) {
    const now = await answerTo(world, operations.node(id));
    if (now === undefined || !isMissing(now)) continue;
    const answer = await answerTo(world, operations.remove(id, { force: command.endsWith('--force') }));
    if (answer?.kind !== 'accepted') return `the removal of ${id} was refused: ${answer?.kind}`;
    const state = () => operations.get(answer.operation.id)?.state;
    await world.runUntil(() => state() !== 'running', REMOVAL_MS);
    if (state() !== 'done') return `the removal of ${id} is ${state()}`;
  }
  return undefined;
}
